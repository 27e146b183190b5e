//! The real node of `keelson up` and `keelson server`: the choice of the runtime, the agent's supervisor, and giving up root.
//!
//! ```text
//! sudo keelson up        the server, as the calling user
//! └ agent supervise      root; restarts the agent
//!   └ agent              root
//!     └ containerd       root; in a session of its own, and outlives the three
//! ```
//!
//! `keelson server --runtime=containerd` has the same processes. It becomes the owner of its data folder instead of the calling user.
//!
//! # Invariants
//! - Root is given up before the server writes to a log, a data folder or a kubeconfig, and before it has a thread.
//! - The agent's flags are fixed before that. Afterwards the supervisor takes only certificates from the server.

pub(crate) mod servers;
mod supervisor;

use std::net::{IpAddr, Ipv4Addr, SocketAddr, TcpListener};
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};

use keelson_agent::{Account, NodeCredentials, Options, Reserved};
use keelson_controlplane::machine;
use rustix::process::DumpableBehavior;
use rustix::thread::{CapabilitySet, CapabilitySets};

use crate::config::apiserver::{ApiServer, RealNode, Runtime};
use crate::config::effective::Logging;
use crate::config::{ConfigError, Given, Resolved, agent};
use crate::join::Joining;
use crate::join::folder::Folder;
pub(crate) use supervisor::{send, stop};

/// The number of further ports that are tried if a kubelet has the default one.
const PORTS_TRIED: u16 = 100;
/// The loopback balancer's port beside a server, which has 6443 itself.
const BALANCER_PORT: u16 = 6444;
/// A workstation's disk is often nine tenths full. These are just above the store's own alarm.
const WORKSTATION_THRESHOLDS: &str =
    "memory.available<100Mi,nodefs.available<300Mi,nodefs.inodesFree<5000,pid.available<10%";

/// The reasons for which `keelson up` does not go on.
#[derive(Debug)]
pub(crate) enum Failure {
    Config(ConfigError),
    /// The supervisor has said why it ends.
    Reported,
}

impl From<ConfigError> for Failure {
    fn from(error: ConfigError) -> Failure {
        Failure::Config(error)
    }
}

/// Chooses the runtime. For containerd it starts the supervisor, becomes the calling user, and fits the configuration to the node.
/// The process must have no other thread.
pub(crate) fn prepare(resolved: &mut Resolved, joining: Option<&Joining>) -> Result<(), Failure> {
    let Resolved { config, given, remarks, .. } = resolved;
    let Some(api) = config.api_server.as_mut().filter(|api| api.up.is_some() || api.join.is_server) else {
        return Ok(());
    };
    let is_root = rustix::process::geteuid().is_root();
    let data_dir = &config.member.data_dir;
    let caller = if api.up.is_some() { caller() } else { owner(data_dir) }.filter(|_| is_root);
    match api.node.runtime {
        Runtime::Containerd if !is_root => {
            let problem = "--runtime=containerd needs root".to_owned();
            return Err(ConfigError::contradiction(problem, "run the command with sudo").into());
        }
        Runtime::Containerd => {}
        Runtime::Auto if api.up.is_some() && caller.is_some() && !given.is_set("nodes") => {}
        Runtime::Auto | Runtime::Simulated => {
            if !api.node.agent_args.is_empty() {
                remarks.push("--agent-arg is ignored: the nodes are simulated (see --runtime)".to_owned());
            }
            return Ok(());
        }
    }
    let user = caller.filter(|caller| caller.uid != 0);
    if let Some(user) = user.as_ref().filter(|user| is_of_another(data_dir, user)) {
        let problem = format!("{} belongs to another user than the one who ran sudo", data_dir.display());
        let remedy = format!("sudo chown -R {}:{} {}", user.uid, user.gid, data_dir.display());
        if api.node.runtime == Runtime::Containerd {
            return Err(ConfigError::contradiction(problem, format!("run {remedy}")).into());
        }
        remarks.push(format!("nodes are simulated, because {problem}; for real containers run {remedy}"));
        return Ok(());
    }
    let balancer_port = balancer_port(api);
    let joined_at = || Some(Folder(data_dir.clone()).record().ok()??.servers);
    let servers =
        api.join.is_server.then(joined_at).flatten().or(joining.map(|joining| joining.token.servers.clone()));
    let routed = machine::address_for(&servers.unwrap_or_default());
    let (arguments, options) = agent_flags(api, &config.logging, user.as_ref(), balancer_port, routed)?;
    fit(api, given, &options, balancer_port, remarks);
    if let Err(error) = keelson_agent::lower_oom_score() {
        remarks.push(format!("cannot lower the server's OOM score: {error}"));
    }
    supervisor::start(&arguments)?;
    if let Some(user) = user {
        become_user(&user).map_err(|error| {
            let problem = format!("cannot become the user {}: {error}", user.uid);
            ConfigError::contradiction(
                problem,
                "to run the server as root, unset SUDO_UID and give a --data-dir of root's",
            )
        })?;
    }
    Ok(())
}

/// The user who ran sudo.
fn caller() -> Option<Account> {
    let number = |name: &str| std::env::var(name).ok()?.parse::<u32>().ok();
    let uid = number("SUDO_UID")?;
    let known = Account::find(uid);
    let gid = number("SUDO_GID").or(known.as_ref().map(|known| known.gid)).unwrap_or(uid);
    let (groups, home) = known.map_or((vec![gid], None), |known| (known.groups, known.home));
    Some(Account { uid, gid, groups, home: std::env::var_os("SUDO_HOME").map(PathBuf::from).or(home) })
}

/// The owner of a folder, if there is such a folder.
fn owner(folder: &Path) -> Option<Account> {
    let found = std::fs::metadata(folder).ok()?;
    let (uid, gid) = (found.uid(), found.gid());
    Some(Account::find(uid).unwrap_or(Account { uid, gid, groups: vec![gid], home: None }))
}

/// The port for the loopback balancer of a server's node. There is none if the server's own port is not known yet, or if its
/// certificate is the operator's and so may lack the loopback address.
fn balancer_port(api: &ApiServer) -> Option<u16> {
    if api.up.is_some() || api.port == 0 || api.serving_cert.is_some() {
        return None;
    }
    let is_free = |port: &u16| *port != api.port && TcpListener::bind((Ipv4Addr::LOCALHOST, *port)).is_ok();
    (BALANCER_PORT..BALANCER_PORT + PORTS_TRIED).find(is_free)
}

fn is_of_another(folder: &Path, user: &Account) -> bool {
    std::fs::metadata(folder).is_ok_and(|found| found.uid() != user.uid)
}

fn become_user(user: &Account) -> std::io::Result<()> {
    // With this one capability the server may use the blocks that ext4 keeps for root. A pod can fill those, and the store's reserve
    // would then go back to them.
    let kept = rustix::thread::capabilities(None)?.effective & CapabilitySet::SYS_RESOURCE;
    rustix::thread::set_keep_capabilities(true)?;
    user.assume()?;
    rustix::thread::set_capabilities(
        None,
        CapabilitySets { effective: kept, permitted: kept, inheritable: CapabilitySet::empty() },
    )?;
    // The change of user has made this process's files in /proc root's, and its own metrics read them.
    rustix::process::set_dumpable_behavior(DumpableBehavior::Dumpable)?;
    // SAFETY: the process has no other thread, so nothing reads the environment meanwhile.
    unsafe {
        match &user.home {
            Some(home) => std::env::set_var("HOME", home),
            None => std::env::remove_var("HOME"),
        }
    }
    Ok(())
}

/// The agent's flags, and their meaning: the defaults of the command, then those of `--agent-arg`. `routed` is this machine's
/// address on the way to the other servers.
fn agent_flags(
    api: &ApiServer,
    logging: &Logging,
    user: Option<&Account>,
    balancer_port: Option<u16>,
    routed: Option<IpAddr>,
) -> Result<(Vec<String>, Options), ConfigError> {
    let with_defaults = |defaults: &[String]| {
        let all = [defaults, &api.node.agent_args].concat();
        let matches = agent::matches(&all).map_err(|error| {
            let text = error.to_string();
            let first = text.lines().next().unwrap_or_default().trim_start_matches("error: ");
            ConfigError::contradiction(
                format!("--agent-arg: {first}"),
                "keelson agent --help lists its flags",
            )
        })?;
        Ok::<_, ConfigError>((all, matches))
    };
    let (_, given) = with_defaults(&["--kubeconfig=/".to_owned()])?;
    if agent::is_given(&given, "container-runtime-endpoint") {
        return Err(ConfigError::contradiction(
            "--agent-arg=--container-runtime-endpoint: keelson up runs a containerd of its own".to_owned(),
            "drop it, or start keelson up --nodes=0 and keelson agent separately",
        ));
    }
    let first = agent::read(&given)?.options;
    let mut defaults = NodeCredentials::flags(&first.root_dir);
    let mut address = first.node_ips[0];
    if !agent::is_given(&given, "node-ip") {
        let is_own = |address: &IpAddr| machine::names().contains(&address.to_string());
        let chosen = api
            .advertised
            .into_iter()
            .chain([api.address])
            .find(is_own)
            .or(routed.filter(|routed| *routed != address));
        address = chosen.unwrap_or(address);
        // Without the flag, a server's node follows the machine's address.
        if chosen.is_some() || api.up.is_some() {
            let addresses = agent::with_other_family(address, &api.network.cluster_cidrs);
            defaults.extend(addresses.iter().map(|address| format!("--node-ip={address}")));
        }
    }
    let is_free = |port: &u16| TcpListener::bind((address, *port)).is_ok();
    let port = (first.port..first.port.saturating_add(PORTS_TRIED)).find(is_free).unwrap_or(first.port);
    let level =
        if ["debug", "info", "warn"].contains(&logging.level.as_str()) { &logging.level } else { "error" };
    defaults.extend([
        format!("--port={port}"),
        "--healthz-port=0".to_owned(),
        format!("--cluster-dns={}", api.services.dns()),
        format!("--cluster-cidr={}", api.network.cluster_cidr()),
        format!("--cluster-domain={}", api.network.domain),
        Reserved::flag_for_server(),
        format!("--log-level={level}"),
        format!("--logging-format={}", if logging.json { "json" } else { "text" }),
    ]);
    if api.up.is_some() {
        defaults.extend([
            format!("--address={address}"),
            // A kube-proxy on this machine serves another cluster.
            "--service-proxy=on".to_owned(),
            // On a workstation's full disk it would remove loaded images, which no registry has.
            "--image-gc-high-threshold=100".to_owned(),
            format!("--eviction-hard={WORKSTATION_THRESHOLDS}"),
            "--local-image-engines=docker,podman".to_owned(),
        ]);
        defaults.extend(user.map(|user| format!("--local-image-user={}", user.uid)));
    }
    if balancer_port.is_some() {
        let local = if api.address.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { api.address };
        defaults.push(format!("--api-servers={}", SocketAddr::new(local, api.port)));
    }
    let (all, matches) = with_defaults(&defaults)?;
    Ok((all, agent::read(&matches)?.options))
}

/// Changes the defaults of the server to those of a cluster with a real node.
fn fit(
    api: &mut ApiServer,
    given: &Given,
    node: &Options,
    balancer_port: Option<u16>,
    remarks: &mut Vec<String>,
) {
    let address = node.node_ips[0];
    if !given.is_set("nodes") {
        api.nodes = 0;
    }
    if !given.is_set("kubelet-preferred-address-types") {
        // The host name may resolve to a loopback address, on which the agent does not listen.
        api.kubelets.addressing.address_types = ["InternalIP", "Hostname"].map(str::to_owned).into();
    }
    let is_loopback = api.address.is_loopback();
    if is_loopback || api.address.is_unspecified() {
        api.advertised = api.advertised.or(Some(address));
    }
    if is_loopback && given.is_set("bind-address") {
        remarks.push(format!(
            "pods cannot reach the API server at --bind-address={}; drop that flag",
            api.address
        ));
    }
    let has_own_certificate = api.node.agent_args.iter().any(|flag| flag.starts_with("--tls-cert-file"));
    api.node.real = Some(RealNode {
        name: node.node_name.clone(),
        addresses: node.node_ips.clone(),
        listen: (is_loopback && !given.is_set("bind-address")).then_some(address),
        balancer_port,
        is_verified: !has_own_certificate,
    });
}
