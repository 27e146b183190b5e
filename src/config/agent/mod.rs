//! The flags of `keelson agent`, under the kubelet's names where it has them.
//!
//! # Invariants
//! - With `--container-runtime-endpoint` the defaults are the kubelet's. Without it no folder or cgroup is one that a kubelet uses.
//! - Of a repeated flag the last one counts, and lists add up.
//!
//! Source: kubelet 1.37 and its help.

mod resources;

use std::io::IsTerminal as _;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Command, ValueHint, value_parser};
use ipnet::IpNet;
use keelson_agent::{
    CgroupDriver, DEFAULT_CGROUP_ROOT, DEFAULT_ROOT_DIR, DEFAULT_STATE_DIR, Options, OwnRuntime,
    RuntimeOptions, Switch, parse,
};
use keelson_controlplane::machine;

use super::effective::Logging;
use super::{ConfigError, DEBUG_VERBOSITY};

/// The tenth address of the default Service range, as with kubeadm.
const CLUSTER_DNS: [u8; 4] = [10, 96, 0, 10];
/// The flags that have no meaning with another runtime.
const OF_OWN_RUNTIME: [&str; 8] = [
    "state-dir",
    "pod-network",
    "service-proxy",
    "host-routes",
    "containerd-bin-dir",
    "cluster-cidr",
    "local-image-engines",
    "local-image-user",
];

/// The agent's configuration.
#[derive(Debug, Clone)]
pub(crate) struct Flags {
    pub(crate) options: Options,
    pub(crate) logging: Logging,
}

fn flag(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    Arg::new(name).long(name).value_name(value).help(help)
}

fn path(name: &'static str, value: &'static str, help: &'static str) -> Arg {
    flag(name, value, help).value_hint(ValueHint::AnyPath).value_parser(absolute)
}

fn boolean(name: &'static str, help: &'static str) -> Arg {
    let arg = flag(name, "BOOL", help).value_parser(value_parser!(bool)).num_args(0..=1).require_equals(true);
    arg.default_missing_value("true").default_value("false")
}

/// The switch of a built-in part.
fn switch(name: &'static str, help: &'static str) -> Arg {
    let parse = |text: &str| text.parse::<Switch>().map_err(|_| "expected auto, on or off");
    flag(name, "auto|on|off", help).value_parser(parse).default_value("auto")
}

/// A flag with comma-separated values, of which an empty one stands for none.
fn list<T: Clone + Send + Sync + 'static>(arg: Arg, item: fn(&str) -> Result<T, String>) -> Arg {
    let items = move |text: &str| {
        let items = text.split(',').map(str::trim).filter(|item| !item.is_empty());
        items.map(item).collect::<Result<Vec<T>, String>>()
    };
    arg.action(ArgAction::Append).value_parser(items)
}

/// A path as seen from anywhere: containerd and runc have other working folders.
pub(crate) fn absolute(text: &str) -> Result<PathBuf, String> {
    let path = std::path::absolute(text).map_err(|_| "expected a path".to_owned())?;
    Ok(path.components().collect())
}

fn word(text: &str) -> Result<String, String> {
    Ok(text.to_owned())
}

fn address(text: &str) -> Result<IpAddr, String> {
    text.parse().map_err(|_| "expected an IP address such as 10.96.0.10".to_owned())
}

fn host_and_port(text: &str) -> Result<String, String> {
    let parsed = text.parse::<http::uri::Authority>().ok().filter(|_| !text.contains('@'));
    let is_whole = parsed
        .is_some_and(|parsed| !parsed.host().is_empty() && parsed.port_u16().is_some_and(|port| port > 0));
    is_whole
        .then(|| text.to_owned())
        .ok_or_else(|| "expected a host and a port, such as 192.0.2.7:6443".to_owned())
}

fn interval(text: &str) -> Result<Duration, String> {
    let parsed = keelson_go::duration::parse_unsigned(text).filter(|time| !time.is_zero());
    parsed.ok_or_else(|| "expected a duration such as 10s".to_owned())
}

/// The command.
pub(crate) fn command() -> Command {
    Command::new("agent")
        .about("Run the node agent: real containers for any Kubernetes API server, in a kubelet's place")
        .args_override_self(true)
        .arg(path("kubeconfig", "FILE", "Kubeconfig with the API server's address and the node's credentials").required(true))
        .arg(list(
            flag(
                "api-servers",
                "HOST:PORT",
                "API servers to begin with. The agent then listens at the kubeconfig's loopback address, and passes connections on \
                 to a server that is ready; it learns and remembers the others",
            ),
            host_and_port,
        ))
        .next_help_heading("Node")
        .args(node())
        .next_help_heading("Container runtime")
        .args(runtime())
        .next_help_heading("Pods")
        .args(pods())
        .next_help_heading("Resources")
        .args(resources::flags())
        .next_help_heading("Serving")
        .args(serving())
        .next_help_heading("Logging")
        .args([
            flag("log-level", "LEVEL", "Least severe level that is logged")
                .value_parser(["debug", "info", "warn", "error"])
                .default_value("info"),
            flag("v", "LEVEL", "The kubelet's verbosity; 4 and above mean --log-level=debug")
                .short('v')
                .value_parser(value_parser!(u64)),
            flag("logging-format", "FORMAT", "Format of the log [default: text on a terminal, else json]")
                .value_parser(["text", "json"]),
        ])
        .after_help(
            "Needs root. Without --container-runtime-endpoint the agent runs a containerd of its own, with the built-in pod \
             network, service proxy and DNS. With it, those are the cluster's, as for a kubelet.\n\n\
             Stopping the agent stops no container.\n\nExample:\n  keelson agent --kubeconfig=/etc/kubernetes/kubelet.conf \
             --cluster-dns=10.96.0.10 \\\n    --container-runtime-endpoint=unix:///run/containerd/containerd.sock",
        )
}

fn node() -> [Arg; 6] {
    [
        flag("hostname-override", "NAME", "Name of the node [default: the host name]")
            .value_parser(parse::node_name),
        list(
            flag(
                "node-ip",
                "IP",
                "Addresses of the node, one per IP family [default: the source of the route to --api-servers, else of the default route]",
            ),
            parse::node_ip,
        ),
        list(flag("node-labels", "KEY=VALUE", "Labels of the node, comma separated"), parse::label),
        list(
            flag("register-with-taints", "KEY=VALUE:EFFECT", "Taints of the node at its first registration"),
            parse::taint,
        ),
        flag("max-pods", "NUMBER", "Number of pods that the node takes")
            .value_parser(value_parser!(u32).range(1..))
            .default_value("110"),
        path(
            "root-dir",
            "FOLDER",
            "Folder of volumes and other files of the agent [default: /var/lib/keelson-agent; with another runtime \
             /var/lib/kubelet]",
        ),
    ]
}

fn runtime() -> [Arg; 13] {
    [
        flag(
            "container-runtime-endpoint",
            "URL",
            "Socket of a CRI runtime to use instead of an own containerd",
        )
        .value_parser(parse::endpoint),
        flag(
            "cgroup-root",
            "CGROUP",
            "Parent of the cgroup kubepods [default: /keelson; with another runtime /]",
        )
        .value_parser(parse::cgroup),
        flag(
            "cgroup-driver",
            "DRIVER",
            "cgroupfs or systemd [default: the runtime's if it says, else cgroupfs]",
        )
        .value_parser(|text: &str| text.parse::<CgroupDriver>().map_err(|_| "expected cgroupfs or systemd")),
        flag(
            "image-gc-high-threshold",
            "PERCENT",
            "Disk usage above which unused images are removed; 100 for never",
        )
        .value_parser(value_parser!(u8).range(0..=100))
        .default_value("85"),
        flag("image-gc-low-threshold", "PERCENT", "Disk usage down to which they are removed")
            .value_parser(value_parser!(u8).range(0..=100))
            .default_value("80"),
        path("state-dir", "FOLDER", "Folder of the own containerd's socket and state")
            .default_value(DEFAULT_STATE_DIR),
        path(
            "containerd-bin-dir",
            "FOLDER",
            "Folder with containerd, containerd-shim-runc-v2, ctr and runc [default: those on PATH, else unpacked from the \
             packages of Debian or Ubuntu]",
        ),
        switch(
            "pod-network",
            "The built-in CNI plugin; auto yields to another configuration in cni/net.d of --root-dir",
        ),
        switch("service-proxy", "The built-in service proxy; auto yields to a kube-proxy on this machine"),
        switch(
            "host-routes",
            "Plain routes to the pods of nodes in the same subnet, instead of VXLAN; auto tests whether the link carries them",
        ),
        list(
            flag(
                "cluster-cidr",
                "CIDR",
                "Ranges of all pods, for the built-in network; only these are routed, and traffic to them is not masqueraded",
            ),
            parse::cidr,
        ),
        list(
            flag(
                "local-image-engines",
                "PROGRAM",
                "Programs that are asked for an absent image, such as docker,podman",
            ),
            word,
        )
        .action(ArgAction::Set),
        flag("local-image-user", "UID", "User whose engines are asked before root's")
            .value_parser(value_parser!(u32)),
    ]
}

fn pods() -> [Arg; 11] {
    [
        list(
            flag(
                "cluster-dns",
                "IP",
                "DNS servers of pods; the built-in one listens on the first [default: 10.96.0.10; with another runtime none]",
            ),
            address,
        )
        .action(ArgAction::Set),
        flag("cluster-domain", "DOMAIN", "Domain of the cluster").default_value("cluster.local"),
        flag("resolv-conf", "FILE", "The node's resolver configuration, the basis of the pods'; empty for none")
            .value_hint(ValueHint::FilePath)
            .default_value("/etc/resolv.conf"),
        list(flag("allowed-unsafe-sysctls", "NAME", "Unsafe sysctls that pods may set; a name may end in *"), word),
        flag("pod-max-pids", "NUMBER", "Number of processes that a pod may have; -1 for no limit")
            .value_parser(value_parser!(i64))
            .allow_negative_numbers(true)
            .default_value("-1"),
        boolean("seccomp-default", "Use RuntimeDefault for containers without a seccomp profile"),
        boolean("single-process-oom-kill", "With cgroup v2, kill only the process that ran out of memory, not its container"),
        path(
            "pod-logs-dir",
            "FOLDER",
            "Folder of the containers' logs [default: logs/pods in --root-dir; with another runtime /var/log/pods]",
        ),
        flag("container-log-max-size", "SIZE", "Size at which a container's log is rotated")
            .value_parser(parse::bytes)
            .default_value("10Mi"),
        flag("container-log-max-files", "NUMBER", "Log files of a container, the current one included")
            .value_parser(value_parser!(u16).range(2..))
            .default_value("5"),
        flag("container-log-monitor-interval", "DURATION", "Time between checks of the logs' sizes")
            .value_parser(interval)
            .default_value("10s"),
    ]
}

fn serving() -> [Arg; 6] {
    [
        flag("address", "IP", "Address to listen on").value_parser(address).default_value("0.0.0.0"),
        flag("port", "PORT", "HTTPS port for logs, exec, port-forward and metrics")
            .value_parser(value_parser!(u16).range(1..))
            .default_value("10250"),
        flag("healthz-port", "PORT", "Port of /healthz on 127.0.0.1; 0 for none")
            .value_parser(value_parser!(u16))
            .default_value("10248"),
        path(
            "client-ca-file",
            "FILE",
            "CA bundle that authenticates client certificates [default: the kubeconfig's]",
        ),
        path("tls-cert-file", "FILE", "Serving certificate [default: self-signed, in pki of --root-dir]")
            .requires("tls-private-key-file"),
        path("tls-private-key-file", "FILE", "Key of --tls-cert-file").requires("tls-cert-file"),
    ]
}

/// Parses the agent's flags, which come without a program's name.
pub(crate) fn matches(arguments: &[String]) -> Result<ArgMatches, clap::Error> {
    command().no_binary_name(true).try_get_matches_from(arguments)
}

/// Whether the command line has a flag.
pub(crate) fn is_given(matches: &ArgMatches, name: &str) -> bool {
    matches.value_source(name) == Some(ValueSource::CommandLine)
}

fn one<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, name: &str) -> Option<T> {
    matches.get_one::<T>(name).cloned()
}

fn value<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, name: &str) -> T {
    one(matches, name).expect("the flag is required or has a default")
}

fn all<T: Clone + Send + Sync + 'static>(matches: &ArgMatches, name: &str) -> Vec<T> {
    matches.get_many::<Vec<T>>(name).into_iter().flatten().flatten().cloned().collect()
}

/// The configuration of parsed flags, on this machine.
pub(crate) fn read(matches: &ArgMatches) -> Result<Flags, ConfigError> {
    let runtime = read_runtime(matches)?;
    let is_own = matches!(runtime, RuntimeOptions::Own(_));
    let default_root = if is_own { DEFAULT_ROOT_DIR } else { "/var/lib/kubelet" };
    let root_dir: PathBuf = one(matches, "root-dir").unwrap_or_else(|| default_root.into());
    let default_logs = if is_own { root_dir.join("logs/pods") } else { "/var/log/pods".into() };
    let cluster_dns = match is_own && !is_given(matches, "cluster-dns") {
        true => vec![CLUSTER_DNS.into()],
        false => all(matches, "cluster-dns"),
    };
    let (high, low): (u8, u8) =
        (value(matches, "image-gc-high-threshold"), value(matches, "image-gc-low-threshold"));
    if low >= high {
        return Err(ConfigError::contradiction(
            format!("--image-gc-low-threshold={low} is not below --image-gc-high-threshold={high}"),
            "lower the first, or raise the second",
        ));
    }
    let [system_reserved, kube_reserved] = resources::reserved(matches, is_own);
    let options = Options {
        kubeconfig: value(matches, "kubeconfig"),
        api_servers: all(matches, "api-servers"),
        node_name: node_name(matches)?,
        node_ips: node_ips(matches, &cluster_dns)?,
        labels: all(matches, "node-labels"),
        taints: all(matches, "register-with-taints"),
        pods_max: value(matches, "max-pods"),
        pod_pids_max: one::<i64>(matches, "pod-max-pids").filter(|limit| *limit > 0),
        image_gc_percent: (high, low),
        system_reserved,
        kube_reserved,
        eviction: resources::thresholds(matches, is_own)?,
        shutdown_grace_period: resources::shutdown_grace_period(matches, is_own),
        pod_logs_dir: one(matches, "pod-logs-dir").unwrap_or(default_logs),
        root_dir,
        runtime,
        cgroup_root: one(matches, "cgroup-root")
            .unwrap_or_else(|| if is_own { DEFAULT_CGROUP_ROOT } else { "/" }.to_owned()),
        cgroup_driver: one(matches, "cgroup-driver"),
        cluster_dns,
        cluster_domain: value(matches, "cluster-domain"),
        resolv_conf: absolute(&value::<String>(matches, "resolv-conf")).ok(),
        allowed_unsafe_sysctls: all(matches, "allowed-unsafe-sysctls"),
        seccomp_default: value(matches, "seccomp-default"),
        single_process_oom_kill: value(matches, "single-process-oom-kill"),
        address: value(matches, "address"),
        port: value(matches, "port"),
        healthz_port: value(matches, "healthz-port"),
        client_ca_file: one(matches, "client-ca-file"),
        serving_certificate: one(matches, "tls-cert-file").zip(one(matches, "tls-private-key-file")),
        log_bytes_max: value(matches, "container-log-max-size"),
        log_files_max: value::<u16>(matches, "container-log-max-files").into(),
        log_monitor_interval: value(matches, "container-log-monitor-interval"),
    };
    let is_verbose = one::<u64>(matches, "v").is_some_and(|verbosity| verbosity >= DEBUG_VERBOSITY);
    let logging = Logging {
        level: if is_verbose { "debug".to_owned() } else { value(matches, "log-level") },
        json: one::<String>(matches, "logging-format")
            .map_or_else(|| !std::io::stderr().is_terminal(), |format| format == "json"),
        outputs: vec!["default".to_owned()],
        rotation: None,
    };
    Ok(Flags { options, logging })
}

fn read_runtime(matches: &ArgMatches) -> Result<RuntimeOptions, ConfigError> {
    let Some(socket) = one(matches, "container-runtime-endpoint") else {
        return Ok(RuntimeOptions::Own(OwnRuntime {
            state_dir: value(matches, "state-dir"),
            bin_dir: one(matches, "containerd-bin-dir"),
            pod_network: value(matches, "pod-network"),
            service_proxy: value(matches, "service-proxy"),
            host_routes: value(matches, "host-routes"),
            cluster_cidrs: all(matches, "cluster-cidr"),
            local_image_engines: all(matches, "local-image-engines"),
            local_image_user: one(matches, "local-image-user"),
        }));
    };
    match OF_OWN_RUNTIME.iter().find(|name| is_given(matches, name)) {
        None => Ok(RuntimeOptions::External(socket)),
        Some(name) => Err(ConfigError::contradiction(
            format!(
                "--{name} is for the agent's own containerd, and --container-runtime-endpoint names another runtime"
            ),
            "drop one of the two",
        )),
    }
}

fn node_name(matches: &ArgMatches) -> Result<String, ConfigError> {
    let host = machine::host();
    one(matches, "hostname-override").map_or_else(|| parse::node_name(&host), Ok).map_err(|problem| {
        ConfigError::contradiction(
            format!("the host name {host:?} is an {problem}"),
            "give --hostname-override=NAME (to keelson up: --agent-arg=--hostname-override=NAME)",
        )
    })
}

/// `cluster_dns` may be on an interface from an earlier start.
fn node_ips(matches: &ArgMatches, cluster_dns: &[IpAddr]) -> Result<Vec<IpAddr>, ConfigError> {
    let given: Vec<IpAddr> = all(matches, "node-ip");
    let own = || machine::names().into_iter().filter_map(|name| name.parse::<IpAddr>().ok());
    let any = || own().find(|address| !cluster_dns.contains(address));
    let routed = || machine::address_for(&all(matches, "api-servers")).or_else(machine::main_address);
    match given.as_slice() {
        [] => routed()
            .or_else(any)
            .map(|first| with_other_family(first, &all(matches, "cluster-cidr")))
            .ok_or_else(|| {
                ConfigError::contradiction(
                    "this machine has no address but loopback ones, and pods cannot reach those".to_owned(),
                    "connect it to a network, or give it an address: ip address add 192.0.2.1/32 dev lo",
                )
            }),
        [first, rest @ ..]
            if rest.len() > 1 || rest.iter().any(|other| other.is_ipv4() == first.is_ipv4()) =>
        {
            Err(ConfigError::contradiction(
                "--node-ip has several addresses of one IP family".to_owned(),
                "give one address, or one IPv4 and one IPv6 address",
            ))
        }
        _ => match given.iter().find(|address| !own().any(|own| own == **address)) {
            None => Ok(given),
            Some(foreign) => Err(ConfigError::contradiction(
                format!("--node-ip: no interface of this machine has the address {foreign}"),
                format!("give one of {}", own().map(|own| own.to_string()).collect::<Vec<_>>().join(", ")),
            )),
        },
    }
}

/// A node's first address, and the machine's address of the other IP family if pods have that one.
pub(crate) fn with_other_family(first: IpAddr, cluster_cidrs: &[IpNet]) -> Vec<IpAddr> {
    let is_other = |address: &IpAddr| address.is_ipv4() != first.is_ipv4();
    // The node's own addresses in its pod range are left from an earlier start.
    let is_outside = |address: &IpAddr| !cluster_cidrs.iter().any(|range| range.contains(address));
    let any =
        || machine::names().iter().filter_map(|name| name.parse().ok()).filter(is_other).find(is_outside);
    let other = (cluster_cidrs.len() > 1 && cluster_cidrs.iter().any(|range| is_other(&range.addr())))
        .then(|| machine::default_source(!first.is_ipv4()).or_else(any));
    [first].into_iter().chain(other.flatten()).collect()
}
