//! The API server's part of the configuration, and what its presence means for the store beside it.
//!
//! Owns [`ApiServer`], the reader of its settings, and the defaults and rules of a store that holds a cluster's objects: who can
//! read it can read every Secret.
//!
//! # Invariants
//! - Such a store answers processes of its own user, or those who show a certificate, and nobody else.
//!
//! Source: kube-apiserver's validation of the same settings.

use std::net::IpAddr;
use std::path::{Path, PathBuf};

use keelson_apiserver::addresses::PortRange;
use keelson_apiserver::admission::Settings as Admission;
use keelson_apiserver::offer::Offer;
use keelson_apiserver::streams::Kubelets;
use keelson_controllers::registry;
use keelson_controlplane::clients::NODES_MAX;
use keelson_controlplane::range::ServiceRange;

use super::Flavor;
use super::access::{self, Access};
use super::admission;
use super::effective::{EffectiveConfig, Reader};
use super::error::ConfigError;
use super::given::{Given, Source};
use super::protection::{self, Protection};
use super::table;
use super::url::{Scheme, Url};

/// The socket of the store's clients, below the data folder.
const CLIENT_SOCKET: &str = "store.sock";
/// That of other members, while there are none.
const PEER_SOCKET: &str = "peers.sock";
/// A path of a socket can have so many bytes.
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// What the API server is told.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApiServer {
    /// Where it listens.
    pub address: IpAddr,
    /// On which port.
    pub port: u16,
    /// Whether the next free port will do.
    pub port_may_differ: bool,
    /// Where members of the cluster reach it.
    pub advertised: Option<IpAddr>,
    /// Folder of the certificates that are made.
    pub certificates: PathBuf,
    /// Certificate and key that were given.
    pub own_certificate: Option<(PathBuf, PathBuf)>,
    /// Whether it is what kube-apiserver is: it makes nothing but a certificate for its port, and only if there is none.
    pub as_upstream: bool,
    /// Authorities of users, if others than the one that is made.
    pub client_ca: Option<PathBuf>,
    /// Who is recognised, and who judges what they may.
    pub access: Access,
    /// Which versions are served.
    pub offer: Offer,
    /// What the cluster wants of objects.
    pub admission: Admission,
    /// Addresses of services.
    pub services: ServiceRange,
    /// Ports of nodes that services get.
    pub node_ports: PortRange,
    /// How nodes are reached.
    pub kubelets: Nodes,
    /// Which controllers run beside it.
    pub controllers: Vec<String>,
    /// Whether a scheduler does.
    pub schedules: bool,
    /// How many simulated nodes there are.
    pub nodes: u32,
    /// What protects the cluster.
    pub protection: Protection,
    /// The store, where it is not the one beside it.
    pub elsewhere: Option<Elsewhere>,
    /// Whether this is somebody's first cluster, to be entered into the kubeconfig and told about.
    pub first_steps: Option<FirstSteps>,
}

/// How the kubelets of nodes are reached.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Nodes {
    /// Which of their addresses, and the usual port.
    pub found: Kubelets,
    /// Authorities that signed their certificates, if those are checked.
    pub ca: Option<PathBuf>,
    /// Certificate and key to show to them, if others than the administrator's.
    pub certificate: Option<(PathBuf, PathBuf)>,
}

/// A store elsewhere.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Elsewhere {
    /// Its servers.
    pub servers: Vec<Url>,
    /// Authorities that signed their certificates.
    pub ca: Option<PathBuf>,
    /// Certificate and key to show.
    pub certificate: Option<(PathBuf, PathBuf)>,
    /// What all keys begin with.
    pub prefix: String,
}

/// What `keelson up` does besides.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FirstSteps {
    /// Enter the cluster into the kubeconfig.
    pub kubeconfig: bool,
}

/// Gives the store beside an API server sockets of its own where nothing else is said: files that only its user can open.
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
    // Others reach no socket of this machine.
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
pub(super) fn read(given: &Given, data_dir: &Path, flavor: Flavor) -> Result<ApiServer, ConfigError> {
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
    let services = read.text("service-cluster-ip-range");
    let controllers = if as_upstream { Vec::new() } else { read.list("controllers") };
    check_controllers(&controllers)?;
    let certificates = read.path("cert-dir").unwrap_or_else(|| match as_upstream {
        true => PathBuf::from("/var/run/kubernetes"),
        false => data_dir.join("certificates"),
    });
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
        own_certificate: match pair("tls-cert-file", "tls-private-key-file")? {
            None if as_upstream => found_in(&certificates),
            given => given,
        },
        // What somebody has put there stays.
        certificates: if as_upstream { certificates.join("made") } else { certificates },
        as_upstream,
        client_ca: read.path("client-ca-file"),
        access: access::read(given)?,
        offer: read
            .text("runtime-config")
            .parse()
            .map_err(|expected: String| wrong("runtime-config", &expected))?,
        admission: admission::read(given)?,
        services: services
            .parse()
            .map_err(|expected: String| wrong("service-cluster-ip-range", &expected))?,
        node_ports: read
            .text("service-node-port-range")
            .parse()
            .map_err(|expected: String| wrong("service-node-port-range", &expected))?,
        kubelets: Nodes {
            found: Kubelets {
                address_types: read.list("kubelet-preferred-address-types"),
                port: port("kubelet-port")?,
            },
            ca: read.path("kubelet-certificate-authority"),
            certificate: pair("kubelet-client-certificate", "kubelet-client-key")?,
        },
        controllers,
        schedules: !as_upstream && !read.switch("disable-scheduler"),
        nodes: match (as_upstream, first_steps && !given.is_set("nodes")) {
            (true, _) => 0,
            (_, true) => 1,
            _ => {
                let nodes = u32::try_from(read.unsigned("nodes")).ok().filter(|nodes| *nodes <= NODES_MAX);
                nodes.ok_or_else(|| wrong("nodes", &format!("a number up to {NODES_MAX}")))?
            }
        },
        protection: protection::read(given)?,
        elsewhere: match read.urls("etcd-servers") {
            servers if servers.is_empty() && as_upstream => {
                return Err(ConfigError::contradiction(
                    "--etcd-servers is not set".to_owned(),
                    "give --etcd-servers=http://127.0.0.1:2379, or start keelson server, which has a store",
                ));
            }
            servers if servers.is_empty() => {
                let idle = ["etcd-cafile", "etcd-certfile", "etcd-keyfile", "etcd-prefix"];
                if let Some(name) = idle.iter().find(|name| given.is_changed(name)) {
                    return Err(ConfigError::contradiction(
                        format!("--{name} is set and --etcd-servers is not"),
                        "give --etcd-servers, or drop it: the store beside the API server needs none of it",
                    ));
                }
                None
            }
            servers => Some(Elsewhere {
                servers,
                ca: read.path("etcd-cafile"),
                certificate: pair("etcd-certfile", "etcd-keyfile")?,
                prefix: read.text("etcd-prefix"),
            }),
        },
        first_steps: first_steps.then(|| FirstSteps { kubeconfig: !read.switch("no-kubeconfig") }),
    })
}

/// Whether `--controllers` names such as there are.
///
/// # Errors
/// It does not.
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

/// The certificate that kube-apiserver would take from its folder, where somebody has put one.
fn found_in(folder: &Path) -> Option<(PathBuf, PathBuf)> {
    let files = (folder.join("apiserver.crt"), folder.join("apiserver.key"));
    (files.0.is_file() && files.1.is_file()).then_some(files)
}

/// Refuses a store that shows the cluster's objects to whoever asks.
pub(super) fn check(config: &EffectiveConfig, remarks: &mut Vec<String>) -> Result<(), ConfigError> {
    let Some(api) = &config.api_server else { return Ok(()) };
    if let Some(elsewhere) = &api.elsewhere {
        let wants_tls = elsewhere.servers.iter().find(|url| url.is_secure());
        if let Some(url) = wants_tls.filter(|_| elsewhere.ca.is_none()) {
            return Err(ConfigError::contradiction(
                format!("--etcd-servers: {url} has a certificate that nobody can check"),
                "give --etcd-cafile, the authority that signed it",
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
    let open = |url: &&Url| {
        url.socket_path().is_none() && !(url.is_secure() && config.peer_tls.demands_client_cert())
    };
    if let Some(url) = listen.peer_urls.iter().find(open) {
        remarks.push(format!(
            "--listen-peer-urls: {url} shows every Secret of the cluster to whoever reaches it; give https and \
             --peer-trusted-ca-file, or keep others off that network"
        ));
    }
    Ok(())
}

#[cfg(test)]
#[path = "apiserver_test.rs"]
mod tests;
