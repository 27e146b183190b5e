//! The API server beside the store, or on a store elsewhere: from the configuration to a port that answers.
//!
//! Owns [`Port`] (bound, with its certificates) and [`Api`] (serving).
//!
//! # Invariants
//! - The port is bound before any data is touched, and answers only when the store can be read and the first objects are there.
//! - Certificates are renewed while the program runs.

mod access;
mod audit;
mod clients;
mod extensions;
mod secrets;
mod welcome;

pub(crate) use secrets::rotate;

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keelson_api::edge::clock;
use keelson_api::edge::listener::{BindOptions, ListenError, Listener, Server, ServerOptions};
use keelson_api::edge::tls::{ClientTls, PeerConnector, ServerTls, TlsRole, TlsSettings};
use keelson_apiserver::audit::Audit;
use keelson_apiserver::edge::Limits;
use keelson_apiserver::store::Store;
use keelson_controlplane::boot::Boot;
use keelson_controlplane::certificates::{self, Certificates};
use keelson_controlplane::presence::Presence;
use keelson_controlplane::reach::Reach;
use keelson_controlplane::serve::{ControlPlane, Settings};
use keelson_controlplane::{machine, remote};
use tokio::task::JoinHandle;

use crate::config::apiserver::{ApiServer, Elsewhere};
use crate::config::protection::Requests;
use crate::server::StartError;
use crate::{lifecycle, phases, version};
use access::Access;

/// So many ports are tried where the usual one is taken.
const PORTS_TRIED: u16 = 100;
/// A read that found no quorum has waited for seconds already.
const BOOT_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// How long requests under way may take at a stop.
const STOP_GRACE: Duration = Duration::from_secs(5);
/// Without a quorum nobody can be told.
const FAREWELL_TIME: Duration = Duration::from_secs(1);
/// Certificates are renewed months before their end.
const CERTIFICATES_CHECKED_EVERY: Duration = Duration::from_secs(24 * 3600);

/// The port of the API: clients can connect, and wait.
pub(crate) struct Port {
    config: ApiServer,
    listeners: Vec<Listener>,
    /// As bound.
    port: u16,
    /// None where everything that is needed was given.
    certificates: Option<Certificates>,
    tls: Arc<ServerTls>,
}

/// An API that is served.
pub(crate) struct Api {
    control_plane: ControlPlane,
    server: Server,
    /// Tells the cluster of it.
    presence: JoinHandle<()>,
    /// Whoever is told of requests.
    audit: Option<Arc<Audit>>,
    clients: Option<clients::Running>,
}

impl Port {
    /// Finds or makes the certificates and binds the port.
    pub(crate) fn open(config: &ApiServer) -> Result<Port, StartError> {
        let needs_none = config.as_upstream && config.own_certificate.is_some() && config.client_ca.is_some();
        let certificates = if needs_none { None } else { Some(certificates(config)?) };
        phases::done("certificates");
        let made = certificates.as_ref();
        let server = made.map(|made| (made.server.certificate.clone(), made.server.key.clone()));
        let (cert_file, key_file) = config.own_certificate.clone().or(server).unzip();
        let authority = config.client_ca.clone().or_else(|| made.map(|made| made.authority.clone()));
        let settings = TlsSettings {
            role: TlsRole::Kubernetes,
            cert_file,
            key_file,
            trusted_ca_file: authority,
            client_cert_optional: true,
            front_proxy_ca_file: config.access.front_proxy.ca.clone(),
            ..TlsSettings::default()
        };
        let tls = ServerTls::load(settings).map_err(|error| {
            StartError::new("load the certificates of the API server", "see the cause").caused_by(error)
        })?;
        let listeners = bind(config, &tls)?;
        let port =
            listeners.iter().find_map(Listener::local_address).map_or(config.port, |bound| bound.port());
        phases::done("port of the API");
        Ok(Port { config: config.clone(), listeners, port, certificates, tls })
    }

    /// Serves the objects of `store`.
    pub(crate) async fn serve(self, store: Arc<dyn Store>) -> Result<Api, StartError> {
        let advertised = SocketAddr::new(self.advertised(), self.port);
        let boot = Boot { services: self.config.services, port: self.port };
        let store = secrets::seal(&self.config, store).await?;
        phases::done("keys of Secrets");
        let made = self.certificates.as_ref().map(|made| &made.authority);
        let client_ca = self.config.client_ca.as_ref().or(made).expect("without it certificates are made");
        let mut trust = access::trust(&self.config.access, client_ca)?;
        extensions::tell(&mut trust, &self.config, self.certificates.as_ref())?;
        let presence = Presence { address: advertised, host: machine::host(), trust };
        let access = Access::new(&self.config.access, client_ca)?;
        let policies = access.policies();
        let audit = self.config.protection.audit.as_ref().map(audit::open).transpose()?;
        let settings = Settings {
            address: advertised.to_string(),
            version: Bytes::from(version::kubernetes_json()),
            authentication: access.authentication,
            authorizers: access.authorizers,
            offer: self.config.offer.clone(),
            admission: self.config.admission.clone(),
            node_ports: self.config.node_ports,
            boot,
            presence,
            audit: audit.clone(),
            limits: limits(&self.config),
            kubelets: self.config.kubelets.found.clone(),
            reach: self.reach()?,
        };
        let control_plane = ControlPlane::new(store, settings);
        if let Some(pair) = extensions::pair(&self.config, self.certificates.as_ref()) {
            extensions::show(&pair, &control_plane.server()).map_err(|error| {
                let remedy = "check --proxy-client-cert-file and --proxy-client-key-file";
                StartError::new("read the certificate for extension servers", remedy).caused_by(error)
            })?;
            tokio::spawn(extensions::follow(pair, control_plane.server()));
        }
        phases::done("schema");
        let made = self.boot(&control_plane).await?;
        phases::done("first objects");
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let options = ServerOptions { runtimes: cores.saturating_sub(1).max(1), ..ServerOptions::default() };
        let server = control_plane.serve(self.listeners, options).map_err(listen_error)?;
        phases::done("API");
        tracing::info!(address = %advertised, made, "serving the Kubernetes API");
        tokio::spawn(reload_at_hangup(self.tls));
        tokio::spawn(Access::follow(self.config.access.clone(), policies, control_plane.server()));
        let mut clients = None;
        if let Some(certificates) = self.certificates.filter(|_| !self.config.as_upstream) {
            let kubeconfig = welcome::Kubeconfig::new(&self.config, &certificates, self.port, advertised);
            kubeconfig.welcome();
            phases::done("kubeconfig");
            let (trusted, signer) = (kubeconfig.authority(), &certificates.authority);
            let running = clients::Running::start(&control_plane, &self.config, advertised, trusted, signer);
            clients = Some(running?);
            tokio::spawn(renew(self.config, kubeconfig));
        }
        let presence = tokio::spawn(control_plane.stay());
        Ok(Api { control_plane, server, presence, audit, clients })
    }

    /// Makes the first objects of the cluster.
    ///
    /// The store beside this server may miss its quorum, and is a vote in it: it must stay for the others, so this waits.
    async fn boot(&self, control_plane: &ControlPlane) -> Result<usize, StartError> {
        loop {
            let error = match control_plane.boot().await {
                Ok(made) => return Ok(made),
                Err(error) => error,
            };
            let remedy = match self.config.elsewhere {
                Some(_) => "check that the servers of --etcd-servers run and can be reached",
                None if error.status.is_server_error() => {
                    tracing::warn!(%error, "the first objects of the cluster cannot be made yet; trying again");
                    clock::sleep(BOOT_AGAIN_AFTER).await;
                    continue;
                }
                None => "see the cause",
            };
            return Err(StartError::new("make the first objects of the cluster", remedy).caused_by(error));
        }
    }

    /// The way to kubelets and pods.
    fn reach(&self) -> Result<Reach, StartError> {
        let given = self.config.kubelets.certificate.clone();
        let given = given.map(|(certificate, key)| certificates::Pair { certificate, key });
        let admin = self.certificates.as_ref().map(|made| made.admin.clone());
        Reach::new(self.config.kubelets.ca.clone(), given.or(admin)).map_err(|error| {
            StartError::new("load the certificates for kubelets", "see the cause").caused_by(error)
        })
    }

    /// Where others reach it. A loopback address is no such place: as with kube-apiserver, the machine's main one is told.
    fn advertised(&self) -> IpAddr {
        let bound =
            Some(self.config.address).filter(|address| !address.is_unspecified() && !address.is_loopback());
        let found = self.config.advertised.or(bound).or_else(machine::main_address);
        found.unwrap_or_else(|| IpAddr::from([127, 0, 0, 1]))
    }
}

impl Api {
    /// Lets another server go on with the work, and tells the cluster that this one goes, as long as there is a store to tell
    /// it to.
    pub(crate) async fn leave(&mut self) {
        if let Some(clients) = self.clients.take() {
            clients.stop().await;
        }
        self.presence.abort();
        let told = tokio::time::timeout(FAREWELL_TIME, self.control_plane.depart()).await;
        if let Ok(Err(error)) = told {
            tracing::info!(%error, "the cluster was not told that this server goes; it finds out");
        }
    }

    /// Lets clients finish, then closes.
    pub(crate) async fn shutdown(self) {
        self.control_plane.leave();
        let report = self.server.shutdown(STOP_GRACE).await;
        if report.forced > 0 {
            tracing::info!(
                connections = report.forced,
                "closed connections to the API that did not finish in time"
            );
        }
        if let Some(audit) = self.audit
            && tokio::time::timeout(FAREWELL_TIME, audit.finish()).await.is_err()
        {
            tracing::warn!("the last audit events are lost: nobody takes them");
        }
    }
}

/// Runs an API server whose store is elsewhere, until it is asked to stop.
pub(crate) fn run(config: &ApiServer, elsewhere: &Elsewhere) -> Result<(), StartError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| {
        StartError::new("start a runtime", "check the limit of open files").caused_by(error)
    })?;
    runtime.block_on(async {
        let port = Port::open(config)?;
        let store = connect(elsewhere)?;
        let mut api = tokio::select! {
            biased;
            () = lifecycle::stop_requested() => return Ok(()),
            api = port.serve(store) => api?,
        };
        phases::log();
        lifecycle::ready();
        lifecycle::stop_requested().await;
        lifecycle::stopping();
        api.leave().await;
        api.shutdown().await;
        Ok(())
    })
}

/// The store that `--etcd-servers` names.
fn connect(elsewhere: &Elsewhere) -> Result<Arc<dyn Store>, StartError> {
    let (cert_file, key_file) = elsewhere.certificate.clone().unzip();
    let tls = match &elsewhere.ca {
        None => None,
        Some(ca) => {
            let settings = TlsSettings {
                cert_file,
                key_file,
                trusted_ca_file: Some(ca.clone()),
                ..TlsSettings::default()
            };
            let tls = ClientTls::load(settings).map_err(|error| {
                StartError::new("load the certificates for --etcd-servers", "see the cause").caused_by(error)
            })?;
            Some(tls)
        }
    };
    let servers = elsewhere.servers.iter().map(|url| url.to_string().parse()).collect::<Result<Vec<_>, _>>();
    let servers = servers.map_err(|error| {
        StartError::new("read --etcd-servers", "give addresses such as http://10.0.0.9:2379").caused_by(error)
    })?;
    Ok(Arc::new(remote::connect(servers, PeerConnector::new(tls))))
}

/// What clients may cost.
fn limits(config: &ApiServer) -> Limits {
    let Requests { reads_max, writes_max, fair } = config.protection.requests;
    Limits { reads_max, writes_max, fair, ..Limits::default() }
}

fn certificates(config: &ApiServer) -> Result<Certificates, StartError> {
    certificates::ensure(&config.certificates, &names(config), clock::unix_now()).map_err(|error| {
        let folder = config.certificates.display();
        let remedy = format!("check the rights of {folder}, or give another --data-dir or --cert-dir");
        StartError::new("make the certificates of the cluster", remedy).caused_by(error)
    })
}

/// Under which names clients reach the API: on this machine, from others, and from within the cluster.
fn names(config: &ApiServer) -> Vec<String> {
    let mut names: Vec<String> = ["localhost", "127.0.0.1", "::1"].map(str::to_owned).into();
    let own = [Some(config.address), config.advertised, Some(config.services.first())].into_iter().flatten();
    names.extend(own.filter(|address| !address.is_unspecified()).map(|address| address.to_string()));
    let service = [
        "kubernetes",
        "kubernetes.default",
        "kubernetes.default.svc",
        "kubernetes.default.svc.cluster.local",
    ];
    names.extend(service.map(str::to_owned));
    names.extend(machine::names());
    let mut seen = std::collections::HashSet::new();
    names.retain(|name| seen.insert(name.clone()));
    names
}

fn bind(config: &ApiServer, tls: &Arc<ServerTls>) -> Result<Vec<Listener>, StartError> {
    let last = if config.port_may_differ { config.port.saturating_add(PORTS_TRIED) } else { config.port };
    let mut port = config.port;
    loop {
        let url =
            format!("https://{}", SocketAddr::new(config.address, port)).parse().map_err(listen_error)?;
        match Listener::bind_all(&[url], Some(tls), &BindOptions::default()) {
            Err(ListenError::InUse { .. }) if port < last => port += 1,
            Err(error @ ListenError::InUse { .. }) => {
                let remedy = "stop the other program, or choose another --secure-port";
                return Err(StartError::new("open the port of the Kubernetes API", remedy).caused_by(error));
            }
            bound => return bound.map_err(listen_error),
        }
    }
}

fn listen_error(error: ListenError) -> StartError {
    StartError::new("open the port of the Kubernetes API", "see the cause").caused_by(error)
}

async fn reload_at_hangup(tls: Arc<ServerTls>) {
    let mut requests = lifecycle::reload_requests();
    while requests.changed().await.is_ok() {
        // What is wrong with a file is logged there, and the material of before stays in use.
        drop(tls.reload());
    }
}

/// Looks at the certificates every day. The port takes new files by itself.
async fn renew(config: ApiServer, kubeconfig: welcome::Kubeconfig) {
    loop {
        clock::sleep(CERTIFICATES_CHECKED_EVERY).await;
        match certificates(&config) {
            Ok(found) if found.renewed => {
                tracing::info!(folder = %config.certificates.display(), "renewed the certificates of the cluster");
                kubeconfig.renew();
            }
            Ok(_) => {}
            Err(error) => tracing::error!(%error, remedy = error.remedy(), "cannot renew the certificates"),
        }
    }
}
