//! The API server's configuration, and the stricter defaults and checks of the embedded store, which holds every Secret.
//!
//! # Invariants
//! - The embedded store serves only processes of its own user and clients with a certificate.
//!
//! Source: kube-apiserver's validation of the same settings.

use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use keelson_apiserver::addresses::PortRange;
use keelson_apiserver::admission::Settings as Admission;
use keelson_apiserver::behavior::Behavior;
use keelson_apiserver::health::StoreChecks;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::streams::Kubelets;
use keelson_controllers::{AutoscalerOptions, registry};
use keelson_controlplane::components::NODES_MAX;
use keelson_controlplane::service_cidr::ServiceRange;

use super::Flavor;
use super::admission;
use super::auth::{self, AuthConfig};
use super::autoscaler;
use super::behavior::{self, KubernetesService};
use super::effective::{EffectiveConfig, Reader};
use super::error::ConfigError;
use super::given::{Given, Source};
use super::join::{self, Join};
use super::kubernetes_gates::KubernetesGates;
use super::network::{self, Network};
use super::protection::{self, Protection};
use super::quorum::{self, Quorum};
use super::scheduler;
use super::serving::{self, Serving};
use super::table;
use super::url::{Scheme, Url};

/// The socket of the store's clients, below the data folder.
pub(crate) const CLIENT_SOCKET: &str = "store.sock";
/// The peer socket of a single-member cluster.
pub(super) const PEER_SOCKET: &str = "peers.sock";
/// The maximum length of a Unix socket's path.
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// The API server's configuration.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiServer {
    /// `--bind-address`.
    pub address: IpAddr,
    /// `--secure-port`.
    pub port: u16,
    /// Whether the next free port will do.
    pub port_may_differ: bool,
    /// `--advertise-address`.
    pub advertised: Option<IpAddr>,
    /// The folder of generated certificates.
    pub certificates: PathBuf,
    /// `--tls-cert-file` and its key.
    pub serving_cert: Option<(PathBuf, PathBuf)>,
    /// Whether the program was started as `kube-apiserver`, which only generates a serving certificate, and only if it has none.
    pub as_upstream: bool,
    /// `--client-ca-file`; by default the generated CA.
    pub client_ca: Option<PathBuf>,
    /// Authentication and authorization.
    pub auth: AuthConfig,
    /// `--runtime-config`.
    pub served_versions: ServedVersions,
    pub admission: Admission,
    /// `--service-cluster-ip-range`.
    pub services: ServiceRange,
    /// Pod ranges, domain and further names.
    pub network: Network,
    /// `--service-node-port-range`.
    pub node_ports: PortRange,
    pub kubelets: KubeletFlags,
    /// `--controllers`.
    pub controllers: Vec<String>,
    /// The settings of the horizontal pod autoscaler.
    pub autoscaler: AutoscalerOptions,
    /// Whether `metrics.k8s.io` is served. A server without controllers has the API of a bare kube-apiserver.
    pub serves_metrics: bool,
    /// Whether the scheduler runs.
    pub schedules: bool,
    /// `--scheduler-config`.
    pub scheduler_config: Option<PathBuf>,
    /// How many simulated nodes there are.
    pub nodes: u32,
    /// The node on this machine that runs real containers.
    pub node: Node,
    /// Encryption at rest, audit, and limits on requests in flight.
    pub protection: Protection,
    /// TLS, connections, HTTP filters and shutdown.
    pub serving: Serving,
    /// The settings of the handlers.
    pub behavior: Behavior,
    /// The settings of the `kubernetes` Service.
    pub kubernetes_service: KubernetesService,
    /// Joining, and being joined by other machines.
    pub join: Join,
    /// The external store, if the embedded one is not used.
    pub external_store: Option<ExternalStore>,
    /// The health checks of either store.
    pub store_checks: StoreChecks,
    /// The choice of voters and the following of addresses; none with `--voters=manual`.
    pub quorum: Option<Quorum>,
    /// Set for `keelson up`, which writes the user's kubeconfig and prints how to begin.
    pub up: Option<UpOptions>,
}

/// The `--kubelet-*` flags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KubeletFlags {
    /// The preferred address types and the default port.
    pub addressing: Kubelets,
    /// The kubelets' CA; without it their certificates are not verified.
    pub ca: Option<PathBuf>,
    /// The client certificate and key; by default the administrator's.
    pub certificate: Option<(PathBuf, PathBuf)>,
}

/// The `--etcd-*` flags.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ExternalStore {
    pub servers: Vec<Url>,
    /// The CA of the servers' certificates.
    pub ca: Option<PathBuf>,
    /// The client certificate and key.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// The prefix of all keys.
    pub prefix: String,
    /// The time between two rounds of compaction; zero for none.
    pub compaction_interval: Duration,
    /// The servers of a second store, for Events; empty if there is none.
    pub event_servers: Vec<Url>,
}

/// The settings that only `keelson up` has.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UpOptions {
    /// Whether to add the cluster to the user's kubeconfig.
    pub kubeconfig: bool,
    /// `--servers`.
    pub servers: u64,
}

/// The settings of the real node of `keelson up` or `keelson server`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Node {
    /// `--runtime`.
    pub runtime: Runtime,
    /// `--agent-arg`, each with its dashes.
    pub agent_args: Vec<String>,
    /// Set at the start, once the runtime is known to be containerd.
    pub real: Option<RealNode>,
}

/// The values of `--runtime`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Runtime {
    /// For `keelson up`: containerd under sudo and without `--nodes`, else simulated.
    Auto,
    /// A node agent with its own containerd.
    Containerd,
    /// No containers.
    Simulated,
}

/// A node whose agent this server has started.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RealNode {
    /// The Node's name.
    pub name: String,
    /// Its addresses, one of each IP family at most.
    pub addresses: Vec<IpAddr>,
    /// A further address to listen on, for its pods.
    pub listen: Option<IpAddr>,
    /// The port of its loopback balancer on 127.0.0.1, if it has one.
    pub balancer_port: Option<u16>,
    /// Whether its serving certificate is of the cluster's CA.
    pub is_verified: bool,
}

/// Defaults the embedded store's addresses to Unix sockets that only its user can open.
pub(super) fn protect(given: &mut Given, data_dir: &Path) -> Result<(), ConfigError> {
    let mut default = |names: &[&str], socket: &str| {
        if names.iter().any(|name| given.is_set(name)) {
            return Ok(());
        }
        let path = socket_path(&data_dir.join(socket), names[0])?;
        for name in &names[..2] {
            let setting = table::find(name).expect("the table has the addresses of the store");
            given.set(setting, &format!("unix://{}", path.display()), Source::Default)?;
        }
        Ok(())
    };
    default(&["listen-client-urls", "advertise-client-urls"], CLIENT_SOCKET)?;
    // Only for a single member: other machines cannot reach a Unix socket.
    let alone = [
        "listen-peer-urls",
        "initial-advertise-peer-urls",
        "initial-cluster",
        "discovery-token",
        "discovery-srv",
    ];
    default(&alone, PEER_SOCKET)
}

/// The path as it is, or as seen from the working folder if that is what fits.
fn socket_path(path: &Path, setting: &str) -> Result<PathBuf, ConfigError> {
    let fits = |path: &Path| path.as_os_str().len() <= SOCKET_PATH_BYTES_MAX;
    let here = || Some(path.strip_prefix(std::env::current_dir().ok()?).ok()?.to_owned());
    if fits(path) { Some(path.to_owned()) } else { here().filter(|path| fits(path)) }.ok_or_else(|| {
        ConfigError::contradiction(
            format!("--data-dir is too long for the socket {}", path.display()),
            format!("choose a shorter folder, or give --{setting}=unix:///run/keelson.sock"),
        )
    })
}

/// Reads the settings of the API server.
pub(super) fn read(
    given: &Given,
    data_dir: &Path,
    flavor: Flavor,
    remarks: &mut Vec<String>,
) -> Result<ApiServer, ConfigError> {
    let first_steps = matches!(flavor, Flavor::Up { .. });
    let as_upstream = flavor == Flavor::KubeApiserver;
    let read = Reader(given);
    let wrong = |name: &str, expected: &str| {
        ConfigError::contradiction(
            format!("--{name}: {:?} is not {expected}", read.text(name)),
            format!("give {expected}"),
        )
    };
    let address = |name: &str| {
        let text = read.text(name);
        text.parse::<IpAddr>().map_err(|_| wrong(name, "an address such as 192.0.2.7"))
    };
    let pair = |certificate: &str, key: &str| match (read.path(certificate), read.path(key)) {
        (Some(certificate), Some(key)) => Ok(Some((certificate, key))),
        (None, None) => Ok(None),
        (found, _) => {
            let (set, missing) = if found.is_some() { (certificate, key) } else { (key, certificate) };
            Err(ConfigError::contradiction(
                format!("--{set} is set and --{missing} is not"),
                format!("give --{missing}"),
            ))
        }
    };
    let port =
        |name: &str| u16::try_from(read.unsigned(name)).map_err(|_| wrong(name, "a port from 0 to 65535"));
    let services = read.text("service-cluster-ip-range").parse();
    let services = services.map_err(|expected: String| wrong("service-cluster-ip-range", &expected))?;
    let controllers = if as_upstream { Vec::new() } else { read.list("controllers") };
    check_controllers(&controllers)?;
    let certificates = read.path("cert-dir").unwrap_or_else(|| match as_upstream {
        true => PathBuf::from("/var/run/kubernetes"),
        false => data_dir.join("certificates"),
    });
    let node_ports = read
        .text("service-node-port-range")
        .parse()
        .map_err(|expected: String| wrong("service-node-port-range", &expected))?;
    let gates = KubernetesGates::read(&read.text("feature-gates"), flavor, remarks)?;
    Ok(ApiServer {
        address: if first_steps && !given.is_set("bind-address") {
            IpAddr::from([127, 0, 0, 1])
        } else {
            address("bind-address")?
        },
        port: port("secure-port")?,
        port_may_differ: first_steps && !given.is_set("secure-port"),
        advertised: if read.text("advertise-address").is_empty() {
            None
        } else {
            Some(address("advertise-address")?)
        },
        serving_cert: match pair("tls-cert-file", "tls-private-key-file")? {
            None if as_upstream => found_in(&certificates),
            given => given,
        },
        // A subfolder, so that the operator's files are never overwritten.
        certificates: if as_upstream { certificates.join("made") } else { certificates },
        as_upstream,
        client_ca: read.path("client-ca-file"),
        auth: auth::read(given)?,
        served_versions: read
            .text("runtime-config")
            .parse()
            .map_err(|expected: String| wrong("runtime-config", &expected))?,
        admission: admission::read(given)?,
        services,
        network: network::read(given, &services)?,
        node_ports,
        kubelets: KubeletFlags {
            addressing: Kubelets {
                address_types: read.list("kubelet-preferred-address-types"),
                port: port("kubelet-port")?,
            },
            ca: read.path("kubelet-certificate-authority"),
            certificate: pair("kubelet-client-certificate", "kubelet-client-key")?,
        },
        autoscaler: autoscaler::read(given)?,
        serves_metrics: !controllers.is_empty() && !read.switch("disable-metrics-api"),
        controllers,
        schedules: !as_upstream && !read.switch("disable-scheduler"),
        scheduler_config: if as_upstream { None } else { scheduler::path(given, remarks) },
        nodes: match (as_upstream, first_steps && !given.is_set("nodes")) {
            (true, _) => 0,
            (_, true) => 1,
            _ => {
                let nodes = u32::try_from(read.unsigned("nodes")).ok().filter(|nodes| *nodes <= NODES_MAX);
                nodes.ok_or_else(|| wrong("nodes", &format!("a number up to {NODES_MAX}")))?
            }
        },
        node: node(&read),
        protection: protection::read(given)?,
        serving: serving::read(given, &gates, remarks)?,
        behavior: behavior::read(given)?,
        kubernetes_service: behavior::service(given, node_ports, remarks)?,
        join: join::read(given, flavor)?,
        external_store: match read.urls("etcd-servers") {
            servers if servers.is_empty() && as_upstream => {
                return Err(ConfigError::contradiction(
                    "--etcd-servers is not set".to_owned(),
                    "give --etcd-servers=http://127.0.0.1:2379, or start keelson server, which has a store",
                ));
            }
            servers if servers.is_empty() => {
                let idle = [
                    "etcd-cafile",
                    "etcd-certfile",
                    "etcd-keyfile",
                    "etcd-prefix",
                    "etcd-compaction-interval",
                    "etcd-servers-overrides",
                ];
                if let Some(name) = idle.iter().find(|name| given.is_changed(name)) {
                    return Err(ConfigError::contradiction(
                        format!("--{name} is set and --etcd-servers is not"),
                        "give --etcd-servers, or drop it: the store beside the API server needs none of it",
                    ));
                }
                None
            }
            servers => Some(ExternalStore {
                servers,
                ca: read.path("etcd-cafile"),
                certificate: pair("etcd-certfile", "etcd-keyfile")?,
                prefix: read.text("etcd-prefix"),
                compaction_interval: read.duration("etcd-compaction-interval"),
                event_servers: event_servers(&read.list("etcd-servers-overrides"))?,
            }),
        },
        store_checks: StoreChecks {
            health_timeout: read.duration("etcd-healthcheck-timeout"),
            ready_timeout: read.duration("etcd-readycheck-timeout"),
            has_override: !read.list("etcd-servers-overrides").is_empty(),
        },
        quorum: quorum::read(given, flavor)?,
        up: first_steps.then(|| UpOptions {
            kubeconfig: !read.switch("no-kubeconfig"),
            servers: read.unsigned("servers"),
        }),
    })
}

fn node(read: &Reader<'_>) -> Node {
    let runtime = match read.text("runtime").as_str() {
        "containerd" => Runtime::Containerd,
        "simulated" => Runtime::Simulated,
        _ => Runtime::Auto,
    };
    let flags = read.text("agent-arg");
    let flags = flags.split(';').map(str::trim).filter(|flag| !flag.is_empty());
    let agent_args = flags.map(|flag| format!("--{}", flag.trim_start_matches('-'))).collect();
    Node { runtime, agent_args, real: None }
}

/// Reads `--etcd-servers-overrides`. Of several entries the last one counts, as upstream.
fn event_servers(overrides: &[String]) -> Result<Vec<Url>, ConfigError> {
    let mut servers = Vec::new();
    for entry in overrides {
        let wrong = |why: &str| {
            ConfigError::contradiction(
                format!("--etcd-servers-overrides: {entry:?}: {why}"),
                "give /events#URL;URL, and keep all other resources in --etcd-servers",
            )
        };
        let parts = entry.split_once('#').filter(|(resource, _)| resource.matches('/').count() == 1);
        let (resource, urls) = parts.ok_or_else(|| wrong("must be of format group/resource#servers"))?;
        if resource != "/events" {
            return Err(wrong(
                "only /events can have a store of its own, since the others share transactions",
            ));
        }
        servers = urls.split(';').map(Url::parse).collect::<Result<_, _>>().map_err(|why| wrong(&why))?;
    }
    Ok(servers)
}

/// Validates `--controllers`.
///
/// # Errors
/// An unknown controller name.
pub fn check_controllers(names: &[String]) -> Result<(), ConfigError> {
    let known = |name: &&String| *name == "*" || registry::is_known(name.strip_prefix('-').unwrap_or(name));
    match names.iter().find(|name| !known(name)) {
        None => Ok(()),
        Some(unknown) => Err(ConfigError::contradiction(
            format!("--controllers: there is no {unknown:?}"),
            format!("give *, or some of {}", registry::names().collect::<Vec<_>>().join(", ")),
        )),
    }
}

/// The certificate and key that kube-apiserver would load from `--cert-dir`, if they exist.
fn found_in(folder: &Path) -> Option<(PathBuf, PathBuf)> {
    let files = (folder.join("apiserver.crt"), folder.join("apiserver.key"));
    (files.0.is_file() && files.1.is_file()).then_some(files)
}

/// Rejects settings that expose the store to unauthenticated clients.
pub(super) fn check(config: &EffectiveConfig, remarks: &mut Vec<String>) -> Result<(), ConfigError> {
    let Some(api) = &config.api_server else { return Ok(()) };
    if let Some(external) = &api.external_store {
        let wants_tls = external.servers.iter().chain(&external.event_servers).find(|url| url.is_secure());
        if let Some(url) = wants_tls.filter(|_| external.ca.is_none()) {
            return Err(ConfigError::contradiction(
                format!("--etcd-servers: there is no CA to verify the certificate of {url}"),
                "give --etcd-cafile, the CA that signed it",
            ));
        }
        return Ok(());
    }
    let listen = &config.listen;
    let open = |url: &&Url| {
        let is_file = matches!(url.scheme(), Scheme::Unix | Scheme::Unixs);
        let asks = url.is_secure() && config.client_tls.demands_client_cert();
        !is_file && !asks
    };
    if let Some(url) = listen.client_urls.iter().chain(&listen.client_http_urls).find(open) {
        return Err(ConfigError::contradiction(
            format!("{url} would show every Secret of the cluster to whoever reaches it"),
            "drop --listen-client-urls for a socket in the data folder, or give https, --cert-file, --key-file and \
             --trusted-ca-file, so that clients must show a certificate",
        ));
    }
    // The start knows whether generated peer settings replace these.
    if !api.join.may_generate_peers() {
        remarks.extend(open_peer_port(config));
    }
    Ok(())
}

/// A warning about a peer URL that asks for no certificate.
pub(crate) fn open_peer_port(config: &EffectiveConfig) -> Option<String> {
    let is_open = |url: &&Url| {
        url.socket_path().is_none() && !(url.is_secure() && config.peer_tls.demands_client_cert())
    };
    let url = config.listen.peer_urls.iter().find(is_open)?;
    Some(format!(
        "--listen-peer-urls: {url} shows every Secret of the cluster to whoever reaches it; give https and --peer-trusted-ca-file, or \
         keep others off that network"
    ))
}

#[cfg(test)]
#[path = "apiserver_test.rs"]
mod tests;
