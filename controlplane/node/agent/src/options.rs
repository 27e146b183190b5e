//! The agent's settings, under the kubelet's names.

use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use keelson_cgroups::Driver;
use serde_json::Value;

use crate::{Reserved, Thresholds};

/// The root directory with a containerd of the agent's own. `/var/lib/kubelet` may be a kubelet's.
pub const DEFAULT_ROOT_DIR: &str = "/var/lib/keelson-agent";
/// The folder of that containerd's socket and of all else that must not survive a reboot.
pub const DEFAULT_STATE_DIR: &str = "/run/keelson-agent";
/// The cgroup above `kubepods` with that containerd.
pub const DEFAULT_CGROUP_ROOT: &str = "/keelson";

/// The settings of one agent. All paths are absolute.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Options {
    /// `--kubeconfig`.
    pub kubeconfig: PathBuf,
    /// `--api-servers`, as `host:port`; none if the agent runs no balancer.
    pub api_servers: Vec<String>,
    /// `--hostname-override`, or the host name in lower case.
    pub node_name: String,
    /// `--node-ip`, or the machine's main address; one of each family at most.
    pub node_ips: Vec<IpAddr>,
    /// `--node-labels`.
    pub labels: Vec<(String, String)>,
    /// `--register-with-taints`, as in a Node's spec.
    pub taints: Vec<Value>,
    /// `--max-pods`.
    pub pods_max: u32,
    /// `--pod-max-pids`; none for no limit.
    pub pod_pids_max: Option<i64>,
    /// `--image-gc-high-threshold` and `--image-gc-low-threshold`.
    pub image_gc_percent: (u8, u8),
    /// `--system-reserved`.
    pub system_reserved: Reserved,
    /// `--kube-reserved`.
    pub kube_reserved: Reserved,
    /// The `--eviction-*` flags.
    pub eviction: Thresholds,
    /// `--shutdown-grace-period`; zero leaves the pods alone.
    pub shutdown_grace_period: Duration,
    /// `--root-dir`.
    pub root_dir: PathBuf,
    /// `--pod-logs-dir`.
    pub pod_logs_dir: PathBuf,
    /// The container runtime.
    pub runtime: RuntimeOptions,
    /// `--cgroup-root`.
    pub cgroup_root: String,
    /// `--cgroup-driver`; by default the runtime's.
    pub cgroup_driver: Option<Driver>,
    /// `--cluster-dns`.
    pub cluster_dns: Vec<IpAddr>,
    /// `--cluster-domain`.
    pub cluster_domain: String,
    /// `--resolv-conf`; none if it is empty.
    pub resolv_conf: Option<PathBuf>,
    /// `--allowed-unsafe-sysctls`.
    pub allowed_unsafe_sysctls: Vec<String>,
    /// `--seccomp-default`.
    pub seccomp_default: bool,
    /// `--single-process-oom-kill`.
    pub single_process_oom_kill: bool,
    /// `--address`.
    pub address: IpAddr,
    /// `--port`.
    pub port: u16,
    /// `--healthz-port`; 0 for none.
    pub healthz_port: u16,
    /// `--client-ca-file`; by default the CA of the kubeconfig.
    pub client_ca_file: Option<PathBuf>,
    /// `--tls-cert-file` and its key; by default self-signed.
    pub serving_certificate: Option<(PathBuf, PathBuf)>,
    /// `--container-log-max-size`, in bytes.
    pub log_bytes_max: u64,
    /// `--container-log-max-files`.
    pub log_files_max: usize,
    /// `--container-log-monitor-interval`.
    pub log_monitor_interval: Duration,
}

/// The container runtime of an agent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RuntimeOptions {
    /// The socket of `--container-runtime-endpoint`. The pod network, the service proxy and DNS are then the cluster's.
    External(PathBuf),
    /// A containerd that the agent starts, with the built-in pod network, service proxy and DNS.
    Own(OwnRuntime),
}

/// The settings of the agent's own containerd and network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnRuntime {
    /// `--state-dir`.
    pub state_dir: PathBuf,
    /// `--containerd-bin-dir`.
    pub bin_dir: Option<PathBuf>,
    /// `--pod-network`.
    pub pod_network: keelson_network::Switch,
    /// `--service-proxy`.
    pub service_proxy: keelson_network::Switch,
    /// `--host-routes`.
    pub host_routes: keelson_network::Switch,
    /// `--cluster-cidr`.
    pub cluster_cidrs: Vec<keelson_network::IpNet>,
    /// `--local-image-engines`.
    pub local_image_engines: Vec<String>,
    /// `--local-image-user`: the ID of the user whose engines are asked before root's.
    pub local_image_user: Option<u32>,
}

/// Parsers of flag values. Each error says what is allowed.
pub mod parse {
    use std::net::IpAddr;
    use std::path::PathBuf;

    use keelson_schema::names;
    use keelson_schema::special::quantity;
    use serde_json::{Value, json};

    /// The labels in Kubernetes' namespaces that a node may give itself, besides those below [`NODE_NAMESPACES`].
    const NODE_LABELS: &[&str] = &[
        "kubernetes.io/hostname",
        "kubernetes.io/arch",
        "kubernetes.io/os",
        "beta.kubernetes.io/arch",
        "beta.kubernetes.io/os",
        "beta.kubernetes.io/instance-type",
        "failure-domain.beta.kubernetes.io/region",
        "failure-domain.beta.kubernetes.io/zone",
        "topology.kubernetes.io/region",
        "topology.kubernetes.io/zone",
    ];
    const NODE_NAMESPACES: [&str; 2] = ["kubelet.kubernetes.io", "node.kubernetes.io"];

    fn valid(what: &str, faults: Vec<String>) -> Result<(), String> {
        faults.into_iter().next().map_or(Ok(()), |fault| Err(format!("{what}: {fault}")))
    }

    /// A node's name, in lower case.
    ///
    /// # Errors
    /// It is no DNS subdomain.
    pub fn node_name(text: &str) -> Result<String, String> {
        let name = text.trim().to_lowercase();
        valid("invalid node name", names::dns_subdomain(&name))?;
        Ok(name)
    }

    /// A node's address.
    ///
    /// # Errors
    /// It is no address, or one that pods cannot reach.
    pub fn node_ip(text: &str) -> Result<IpAddr, String> {
        let address = text.trim().parse::<IpAddr>().ok();
        let address = address
            .filter(|address| !address.is_loopback() && !address.is_unspecified() && !address.is_multicast());
        address.ok_or_else(|| "expected an IP address of this machine other than a loopback one".to_owned())
    }

    /// `key=value`.
    ///
    /// # Errors
    /// It is no label, or one that the API server does not let a node set.
    pub fn label(text: &str) -> Result<(String, String), String> {
        let (key, value) = text.trim().split_once('=').ok_or("expected key=value")?;
        valid("invalid label key", names::label_key(key))?;
        valid("invalid label value", names::label_value(value))?;
        let namespace = key.split_once('/').map_or("", |(namespace, _)| namespace);
        let is_in = |domain: &&str| {
            namespace.strip_suffix(*domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
        };
        let is_reserved = ["kubernetes.io", "k8s.io"].iter().any(is_in);
        if is_reserved && !NODE_NAMESPACES.iter().any(is_in) && !NODE_LABELS.contains(&key) {
            return Err(format!(
                "in the namespaces kubernetes.io and k8s.io a node may set only labels below {}, and {}; set others with \
                 kubectl label node",
                NODE_NAMESPACES.join(" and "),
                NODE_LABELS.join(", ")
            ));
        }
        Ok((key.to_owned(), value.to_owned()))
    }

    /// `key=value:effect` or `key:effect`.
    ///
    /// # Errors
    /// It is no taint.
    pub fn taint(text: &str) -> Result<Value, String> {
        let parts = text.trim().rsplit_once(':');
        let parts =
            parts.filter(|(_, effect)| matches!(*effect, "NoSchedule" | "PreferNoSchedule" | "NoExecute"));
        let (pair, effect) = parts
            .ok_or("expected key=value:effect, with the effect NoSchedule, PreferNoSchedule or NoExecute")?;
        let (key, value) = pair.split_once('=').unwrap_or((pair, ""));
        valid("invalid taint key", names::label_key(key))?;
        valid("invalid taint value", names::label_value(value))?;
        let mut taint = json!({ "key": key, "effect": effect });
        if !value.is_empty() {
            taint["value"] = value.into();
        }
        Ok(taint)
    }

    /// The socket of a `unix://` URL; a plain path is accepted, as by the kubelet.
    ///
    /// # Errors
    /// Another scheme, or a relative path.
    pub fn endpoint(text: &str) -> Result<PathBuf, String> {
        let path = PathBuf::from(text.strip_prefix("unix://").unwrap_or(text));
        if path.is_absolute() {
            return Ok(path);
        }
        Err("expected a Unix socket, such as unix:///run/containerd/containerd.sock".to_owned())
    }

    /// A quantity of bytes.
    ///
    /// # Errors
    /// It is no positive whole quantity.
    pub fn bytes(text: &str) -> Result<u64, String> {
        let whole = |(mantissa, exponent): (i64, i32)| {
            u64::try_from(mantissa).ok()?.checked_mul(10_u64.checked_pow(exponent.try_into().ok()?)?)
        };
        let amount = quantity::int64_amount(text).ok().and_then(|(_, amount)| amount).and_then(whole);
        amount.filter(|bytes| *bytes > 0).ok_or_else(|| "expected a size such as 10Mi or 512Ki".to_owned())
    }

    /// The path of a cgroup; empty is the root.
    ///
    /// # Errors
    /// It is relative, or leaves the hierarchy.
    pub fn cgroup(text: &str) -> Result<String, String> {
        if !(text.is_empty() || text.starts_with('/')) || text.split('/').any(|part| part == "..") {
            return Err("expected the absolute path of a cgroup, such as / or /keelson".to_owned());
        }
        Ok(format!("/{}", text.trim_matches('/')))
    }

    /// A range of addresses.
    ///
    /// # Errors
    /// It is no CIDR.
    pub fn cidr(text: &str) -> Result<keelson_network::IpNet, String> {
        text.trim().parse().map_err(|_| "expected a CIDR such as 10.244.0.0/16".to_owned())
    }

    #[cfg(test)]
    mod tests {
        use super::*;

        #[test]
        fn a_node_gives_itself_only_the_labels_that_it_may() {
            for text in
                ["a=b", "a=", "topology.kubernetes.io/zone=z", "x.node.kubernetes.io/y=1", "notk8s.io/a=b"]
            {
                assert!(label(text).is_ok(), "{text}");
            }
            for text in ["a", "a b=c", "a=b c", "node-role.kubernetes.io/worker=", "k8s.io/a=b"] {
                assert!(label(text).is_err(), "{text}");
            }
        }

        #[test]
        fn taints_have_an_effect_and_perhaps_a_value() {
            assert_eq!(taint("a=b:NoExecute"), Ok(json!({"key": "a", "value": "b", "effect": "NoExecute"})));
            assert_eq!(taint("a:NoSchedule"), Ok(json!({"key": "a", "effect": "NoSchedule"})));
            for text in ["a=b", "a=b:noschedule", ":NoSchedule"] {
                assert!(taint(text).is_err(), "{text}");
            }
        }

        #[test]
        fn sizes_sockets_and_cgroups_are_read() {
            assert_eq!(["10Mi", "5k", "1"].map(bytes), [Ok(10 << 20), Ok(5000), Ok(1)]);
            assert!(["0", "-1", "10MB", "1m", ""].map(bytes).iter().all(Result::is_err));
            assert_eq!(endpoint("unix:///run/a.sock"), Ok("/run/a.sock".into()));
            assert!(["tcp://localhost:1", "unix://run/a.sock", ""].map(endpoint).iter().all(Result::is_err));
            assert_eq!(["", "/", "/a/b/"].map(|text| cgroup(text).unwrap()), ["/", "/", "/a/b"]);
            assert!(["a", "/a/../.."].map(cgroup).iter().all(Result::is_err));
        }
    }
}
