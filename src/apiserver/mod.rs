//! Starts and stops the API server, on the embedded store or an external one.
//!
//! # Invariants
//! - The port is bound before any data is touched, and serves only once the store is readable and the bootstrap objects exist.
//! - Certificates are renewed while the program runs.

mod aggregator;
mod audit;
mod auth;
mod components;
mod encryption;
mod join;
mod moved;
mod real_node;
mod welcome;

pub(crate) use encryption::rotate;
pub(crate) use welcome::{CONTEXT, users_environment};

use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keelson_api::edge::default_server_options;
use keelson_apiserver::audit::Audit;
use keelson_apiserver::edge::Limits;
use keelson_apiserver::store::Store;
use keelson_apiserver::store::remote::EventsApart;
use keelson_controlplane::bootstrap::Bootstrap;
use keelson_controlplane::certificates::{self, Certificates};
use keelson_controlplane::components::{Components, ConfigurationFile};
use keelson_controlplane::dialer::ClusterDialer;
use keelson_controlplane::registration::Registration;
use keelson_controlplane::serve::{ControlPlane, Settings};
use keelson_controlplane::{machine, metrics_api, remote};
use keelson_edge::clock;
use keelson_edge::listener::{BindOptions, ListenError, Listener, Server, ServerOptions};
use keelson_edge::tls::settings::Flags;
use keelson_edge::tls::{ClientTls, PeerConnector, ServerTls, TlsRole, TlsSettings};
use tokio::sync::watch;
use tokio::task::JoinHandle;

use crate::config::apiserver::{ApiServer, ExternalStore};
use crate::config::behavior::KubernetesService;
use crate::config::protection::InflightLimits;
use crate::config::url::Url;
use crate::server::StartError;
use crate::{lifecycle, phases, up, version};
use auth::Auth;

/// The number of further ports that are tried if the default one is in use.
const PORTS_TRIED: u16 = 100;
/// A read that found no quorum has waited for seconds already.
const BOOT_AGAIN_AFTER: Duration = Duration::from_secs(1);
/// How long requests under way may take at a stop.
const STOP_GRACE: Duration = Duration::from_secs(5);
/// The limit for deregistering, which hangs without a quorum, and for flushing audit events.
const SHUTDOWN_STEP_TIMEOUT: Duration = Duration::from_secs(1);
/// Certificates are renewed months before their end.
const CERTIFICATES_CHECKED_EVERY: Duration = Duration::from_secs(24 * 3600);

/// Flag names for TLS errors. Settings for which kube-apiserver has no flag are never set.
const TLS_FLAGS: Flags = Flags {
    cert: "tls-cert-file",
    key: "tls-private-key-file",
    client_cert: "tls-cert-file",
    client_key: "tls-private-key-file",
    ca: "client-ca-file",
    auth: "client-ca-file",
    crl: "client-ca-file",
    names: "client-ca-file",
    hosts: "client-ca-file",
    auto: "cert-dir",
};

/// The API's bound port: clients can connect, but are not served yet.
pub(crate) struct Port {
    config: ApiServer,
    listeners: Vec<Listener>,
    /// As bound.
    port: u16,
    /// The generated certificates; `None` if the configuration supplies all that are needed.
    certificates: Option<Certificates>,
    tls: Arc<ServerTls>,
    /// The content of `--scheduler-config`.
    scheduler: ConfigurationFile,
}

/// An API that is served.
pub(crate) struct Api {
    control_plane: ControlPlane,
    server: Server,
    /// The advertise address, with the port as bound.
    advertised: SocketAddr,
    /// The tasks that run registration, the post-start loops and joining.
    tasks: Vec<JoinHandle<()>>,
    audit: Option<Arc<Audit>>,
    components: Option<components::Running>,
    /// `--shutdown-delay-duration`.
    shutdown_delay: Duration,
}

impl Port {
    /// Finds or makes the certificates and binds the port.
    pub(crate) fn open(config: &ApiServer) -> Result<Port, StartError> {
        let scheduler = components::scheduler_file(config)?;
        let needs_none = config.as_upstream && config.serving_cert.is_some() && config.client_ca.is_some();
        let certificates = if needs_none { None } else { Some(certificates(config)?) };
        phases::done("certificates");
        if config.quorum.as_ref().is_some_and(|quorum| quorum.follows_address) {
            tokio::spawn(moved::reissue_certificates(config.clone()));
        }
        let made = certificates.as_ref();
        let server = made.map(|made| (made.server.certificate.clone(), made.server.key.clone()));
        let (cert_file, key_file) = config.serving_cert.clone().or(server).unzip();
        let authority = config.client_ca.clone().or_else(|| made.map(|made| made.ca.clone()));
        let settings = TlsSettings {
            role: TlsRole::Other(&TLS_FLAGS),
            cert_file,
            key_file,
            trusted_ca_file: authority,
            client_cert_optional: true,
            front_proxy_ca_file: config.auth.front_proxy.ca.clone(),
            version_min: Some(config.serving.tls_min),
            cipher_suites: config.serving.cipher_suites.clone(),
            key_exchange_groups: config.serving.key_exchange_groups.clone(),
            named_certificates: config.serving.named_certificates.clone(),
            http1_only: config.serving.http1_only,
            ..TlsSettings::default()
        };
        let tls = ServerTls::load(settings).map_err(|error| {
            StartError::new(
                "load the certificates of the API server",
                "check --tls-cert-file, --tls-private-key-file, --tls-sni-cert-key, the client CA files and --cert-dir",
            )
            .caused_by(error)
        })?;
        let listeners = bind(config, &tls)?;
        let port =
            listeners.iter().find_map(Listener::local_address).map_or(config.port, |bound| bound.port());
        phases::done("port of the API");
        Ok(Port { config: config.clone(), listeners, port, certificates, tls, scheduler })
    }

    /// Serves the objects of `store`.
    pub(crate) async fn serve(self, store: Arc<dyn Store>) -> Result<Api, StartError> {
        let advertised = SocketAddr::new(self.advertised(), self.port);
        let KubernetesService { node_port, reconciles_endpoints } = self.config.kubernetes_service;
        let shutdown_delay = self.config.serving.shutdown_delay;
        let boot = Bootstrap { services: self.config.services, port: self.port, node_port };
        let store = encryption::wrap_store(&self.config, store).await?;
        phases::done("keys of Secrets");
        let made = self.certificates.as_ref().map(|made| &made.ca);
        let client_ca = self.config.client_ca.as_ref().or(made).expect("without it certificates are made");
        let mut trust = auth::trust(&self.config.auth, client_ca)?;
        aggregator::publish_front_proxy(&mut trust, &self.config, self.certificates.as_ref())?;
        let presence =
            Registration { address: advertised, host: machine::host(), trust, reconciles_endpoints };
        let access = Auth::new(&self.config.auth, client_ca)?;
        let policies = access.policies();
        let audit = self.config.protection.audit.as_ref().map(audit::open).transpose()?;
        let settings = Settings {
            address: external_address(self.config.serving.external_host.as_deref(), advertised),
            version: Bytes::from(version::kubernetes_json()),
            authentication: access.authentication,
            authorizers: access.authorizers,
            served_versions: self.config.served_versions.clone(),
            admission: self.config.admission.clone(),
            node_ports: self.config.node_ports,
            store_checks: self.config.store_checks,
            bootstrap: boot,
            registration: presence,
            audit: audit.clone(),
            limits: limits(&self.config),
            policy: self.config.serving.policy.clone(),
            behavior: self.config.behavior.clone(),
            connection_rate: self.config.serving.connection_rate,
            kubelets: self.config.kubelets.addressing.clone(),
            dialer: self.dialer()?,
        };
        let control_plane = ControlPlane::new(store, settings).following(crate::quorum::address::subscribe());
        if let Some(pair) = aggregator::proxy_client_cert(&self.config, self.certificates.as_ref()) {
            aggregator::load(&pair, &control_plane.server()).map_err(|error| {
                let remedy = "check --proxy-client-cert-file and --proxy-client-key-file";
                StartError::new("read the proxy client certificate", remedy).caused_by(error)
            })?;
            tokio::spawn(aggregator::reload_loop(pair, control_plane.server()));
        }
        phases::done("schema");
        let made = self.bootstrap(&control_plane).await?;
        phases::done("first objects");
        if self.config.serves_metrics {
            tokio::spawn(metrics_api::serve(&control_plane));
        }
        let cores = std::thread::available_parallelism().map_or(1, std::num::NonZero::get);
        let options = ServerOptions { runtimes: cores.saturating_sub(1).max(1), ..default_server_options() };
        let server = control_plane.serve(self.listeners, options).map_err(listen_error)?;
        phases::done("API");
        tracing::info!(address = %advertised, made, "serving the Kubernetes API");
        tokio::spawn(reload_at_hangup(self.tls));
        tokio::spawn(Auth::reload_loop(self.config.auth.clone(), policies, control_plane.server()));
        if self.config.quorum.is_some() && self.config.up.is_none() {
            tokio::spawn(control_plane.recall_nodes());
        }
        let mut clients = None;
        if let Some(certificates) = self.certificates.filter(|_| !self.config.as_upstream) {
            let kubeconfig = welcome::Kubeconfig::new(&self.config, &certificates, self.port, advertised);
            kubeconfig.welcome();
            phases::done("kubeconfig");
            let (trusted, signer) = (kubeconfig.authority(), &certificates.ca);
            let running = components::Running::start(
                &control_plane,
                &self.config,
                self.scheduler,
                advertised,
                trusted,
                signer,
            );
            clients = Some(running?);
            if let Some(node) = &self.config.node.real {
                real_node::start(&control_plane, &self.config, node, &kubeconfig).await?;
            }
            let admin = Components::in_process(&control_plane).admin_client();
            tokio::spawn(renew(admin, self.config, kubeconfig, lifecycle::reload_requests()));
        }
        let tasks = vec![tokio::spawn(control_plane.run_background())];
        Ok(Api { control_plane, server, advertised, tasks, audit, components: clients, shutdown_delay })
    }

    /// Creates the bootstrap objects.
    ///
    /// Retries while the embedded store has no quorum: it is a voter, so exiting would keep the others from forming one.
    async fn bootstrap(&self, control_plane: &ControlPlane) -> Result<usize, StartError> {
        loop {
            let error = match control_plane.bootstrap().await {
                Ok(made) => return Ok(made),
                Err(error) => error,
            };
            let remedy = match self.config.external_store {
                Some(_) => "check that the servers of --etcd-servers run and can be reached",
                None if error.status.is_server_error() => {
                    tracing::warn!(%error, "cannot create the bootstrap objects yet; retrying");
                    clock::sleep(BOOT_AGAIN_AFTER).await;
                    continue;
                }
                None => {
                    "check the admission plugins, webhooks and policies that apply to this object, and --service-cluster-ip-range"
                }
            };
            return Err(StartError::new("create the bootstrap objects", remedy).caused_by(error));
        }
    }

    /// The dialer for kubelets and pods.
    fn dialer(&self) -> Result<ClusterDialer, StartError> {
        let given = self.config.kubelets.certificate.clone();
        let given = given.map(|(certificate, key)| certificates::CertKeyPaths { certificate, key });
        let admin = self.certificates.as_ref().map(|made| made.admin.clone());
        let is_verified = self.config.node.real.as_ref().is_some_and(|node| node.is_verified);
        let own = self.certificates.as_ref().filter(|_| is_verified).map(|made| made.ca.clone());
        ClusterDialer::new(self.config.kubelets.ca.clone().or(own), given.or(admin)).map_err(|error| {
            StartError::new("load the certificates for kubelets", "check --kubelet-certificate-authority, --kubelet-client-certificate and --kubelet-client-key").caused_by(error)
        })
    }

    /// The advertise address. As with kube-apiserver, the machine's main address replaces a loopback bind address.
    fn advertised(&self) -> IpAddr {
        let bound =
            Some(self.config.address).filter(|address| !address.is_unspecified() && !address.is_loopback());
        let found = self.config.advertised.or(bound).or_else(machine::main_address);
        found.unwrap_or_else(|| IpAddr::from([127, 0, 0, 1]))
    }
}

impl Api {
    /// Lets readiness fail and deregisters this server, serves on for the shutdown delay, then drains the requests. Must run
    /// before the store shuts down.
    pub(crate) async fn leave(&mut self) {
        // The agent first, or it would report the loss of its server.
        up::stop().await;
        self.control_plane.server().announce_shutdown();
        let delay = clock::sleep(self.shutdown_delay);
        futures::join!(self.deregister(), delay);
        self.control_plane.drain().await;
    }

    /// Stops the components, and removes this server's endpoint and identity.
    async fn deregister(&mut self) {
        if let Some(clients) = self.components.take() {
            clients.stop().await;
        }
        self.tasks.iter().for_each(JoinHandle::abort);
        let result = tokio::time::timeout(SHUTDOWN_STEP_TIMEOUT, self.control_plane.deregister()).await;
        if let Ok(Err(error)) = result {
            tracing::info!(%error, "could not deregister this API server; its leases will expire");
        }
    }

    /// Lets clients finish, then closes.
    pub(crate) async fn shutdown(self) {
        self.control_plane.begin_shutdown();
        let report = self.server.shutdown(STOP_GRACE).await;
        if report.forced > 0 {
            tracing::info!(
                connections = report.forced,
                "closed connections to the API that did not finish in time"
            );
        }
        if let Some(audit) = self.audit
            && tokio::time::timeout(SHUTDOWN_STEP_TIMEOUT, audit.finish()).await.is_err()
        {
            tracing::warn!("dropping the last audit events: the backend did not accept them in time");
        }
    }
}

/// Runs an API server on an external store, until it is asked to stop.
pub(crate) fn run(config: &ApiServer, external: &ExternalStore) -> Result<(), StartError> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().map_err(|error| {
        StartError::new("start a runtime", "check the limit of open files").caused_by(error)
    })?;
    runtime.block_on(async {
        let port = Port::open(config)?;
        let serving = async { port.serve(connect(external).await?).await };
        let mut api = tokio::select! {
            biased;
            () = lifecycle::stop_requested() => return Ok(()),
            api = serving => api?,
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

/// The store that `--etcd-servers` names, with its background tasks running.
async fn connect(external: &ExternalStore) -> Result<Arc<dyn Store>, StartError> {
    let (cert_file, key_file) = external.certificate.clone().unzip();
    let tls = match &external.ca {
        None => None,
        Some(ca) => {
            let settings = TlsSettings {
                cert_file,
                key_file,
                trusted_ca_file: Some(ca.clone()),
                ..TlsSettings::default()
            };
            let tls = ClientTls::load(settings).map_err(|error| {
                StartError::new(
                    "load the certificates for --etcd-servers",
                    "check --etcd-cafile, --etcd-certfile and --etcd-keyfile",
                )
                .caused_by(error)
            })?;
            Some(tls)
        }
    };
    let connector = PeerConnector::new(tls);
    let start = async |urls: &[Url]| {
        let servers = urls.iter().map(|url| url.to_string().parse()).collect::<Result<Vec<_>, _>>();
        let servers = servers.map_err(|error| {
            StartError::new("read --etcd-servers", "give addresses such as http://10.0.0.9:2379")
                .caused_by(error)
        })?;
        let store = remote::connect(servers, connector.clone());
        remote::start(&store, external.compaction_interval).await;
        Ok::<_, StartError>(store)
    };
    let main = start(&external.servers).await?;
    if external.event_servers.is_empty() {
        return Ok(Arc::new(main));
    }
    Ok(Arc::new(EventsApart::new(main, start(&external.event_servers).await?, &external.prefix)))
}

/// The host and port in the URLs that the server publishes.
fn external_address(host: Option<&str>, advertised: SocketAddr) -> String {
    match host.map(|host| (host, host.parse::<IpAddr>())) {
        None => advertised.to_string(),
        Some((_, Ok(address))) => SocketAddr::new(address, advertised.port()).to_string(),
        Some((with_port, _)) if with_port.contains(':') => with_port.to_owned(),
        Some((name, _)) => format!("{name}:{}", advertised.port()),
    }
}

/// The limits on connections and requests.
fn limits(config: &ApiServer) -> Limits {
    let InflightLimits { reads_max, writes_max, fair } = config.protection.requests;
    let (request_time, defaults) = (config.serving.request_time, Limits::default());
    let streams_max = config.serving.streams_max.unwrap_or(defaults.streams_max);
    Limits { reads_max, writes_max, fair, request_time, streams_max, ..defaults }
}

fn certificates(config: &ApiServer) -> Result<Certificates, StartError> {
    if config.join.member.is_some() {
        crate::join::start::peer_certificates(config)?;
    }
    certificates::ensure(&config.certificates, &names(config), clock::unix_now()).map_err(|error| {
        let folder = config.certificates.display();
        let remedy = format!("check the permissions of {folder}, or give another --data-dir or --cert-dir");
        StartError::new("generate the certificates of the cluster", remedy).caused_by(error)
    })
}

/// The serving certificate's subject alternative names: for local, remote and in-cluster clients.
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
    names.push(format!("kubernetes.default.svc.{}", config.network.domain));
    names.extend_from_slice(&config.network.server_names);
    names.extend(machine::names());
    let mut seen = std::collections::HashSet::new();
    names.retain(|name| seen.insert(name.clone()));
    names
}

fn bind(config: &ApiServer, tls: &Arc<ServerTls>) -> Result<Vec<Listener>, StartError> {
    let last = if config.port_may_differ { config.port.saturating_add(PORTS_TRIED) } else { config.port };
    let options = BindOptions { reuse_port: config.serving.shares_port, ..BindOptions::default() };
    let mut port = config.port;
    loop {
        match bind_port(config, port, tls, &options) {
            Err(ListenError::InUse { .. }) if port < last => port += 1,
            Err(error @ ListenError::InUse { .. }) => {
                let remedy = "stop the other program, or choose another --secure-port";
                return Err(StartError::new("open the port of the Kubernetes API", remedy).caused_by(error));
            }
            bound => return bound.map_err(listen_error),
        }
    }
}

/// Binds a port of `--bind-address`, and the same one of a real node's address, at which its pods reach the server.
fn bind_port(
    config: &ApiServer,
    port: u16,
    tls: &Arc<ServerTls>,
    options: &BindOptions,
) -> Result<Vec<Listener>, ListenError> {
    let bind = |address, port| {
        let url = format!("https://{}", SocketAddr::new(address, port)).parse()?;
        Listener::bind_all(&[url], Some(tls), options)
    };
    let mut listeners = bind(config.address, port)?;
    if let Some(address) = config.node.real.as_ref().and_then(|node| node.listen) {
        let port = listeners.iter().find_map(Listener::local_address).map_or(port, |bound| bound.port());
        listeners.extend(bind(address, port)?);
    }
    Ok(listeners)
}

fn listen_error(error: ListenError) -> StartError {
    StartError::new("open the port of the Kubernetes API", "check --bind-address and --secure-port")
        .caused_by(error)
}

async fn reload_at_hangup(tls: Arc<ServerTls>) {
    let mut requests = lifecycle::reload_requests();
    while requests.changed().await.is_ok() {
        // `reload` logs a failure and keeps the previous certificates.
        drop(tls.reload());
    }
}

/// Renews certificates that are due, checking daily and at each SIGHUP, and follows a move of the machine with the kubeconfig and
/// the node's certificates. The listener reloads changed files by itself.
async fn renew(
    admin: keelson_client::Client,
    mut config: ApiServer,
    mut kubeconfig: welcome::Kubeconfig,
    mut hangups: watch::Receiver<u64>,
) {
    let mut moves = crate::quorum::address::subscribe();
    loop {
        let has_moved = tokio::select! {
            biased;
            _ = moves.changed() => true,
            _ = clock::within(CERTIFICATES_CHECKED_EVERY, hangups.changed()) => false,
        };
        if let Some(address) = moves.borrow_and_update().filter(|_| has_moved) {
            kubeconfig.move_to(address);
            if let Some(node) = config.node.real.as_mut().filter(|node| !node.addresses.contains(&address)) {
                node.addresses = vec![address];
            }
        }
        match certificates(&config) {
            Ok(found) if found.renewed || has_moved => {
                tracing::info!(folder = %config.certificates.display(), "renewed the certificates of the cluster");
                kubeconfig.renew();
                let sent = config
                    .node
                    .real
                    .as_ref()
                    .map(|node| real_node::send_credentials(&admin, &config, node, &kubeconfig));
                if let Some(Err(error)) = sent {
                    tracing::error!(%error, remedy = error.remedy(), "cannot renew the node's certificates");
                }
            }
            Ok(_) => {}
            Err(error) => tracing::error!(%error, remedy = error.remedy(), "cannot renew the certificates"),
        }
    }
}
