//! `keelson agent`: the start of the parts of a node, in order.
//!
//! # Invariants
//! - Flags, credentials, locks and ports are checked before any pod is looked at.
//! - Nothing waits for the API server: a restart without it still supervises containerd and serves the node's port.
//! - Dropping the future touches no container, mount, cgroup or rule.

use std::io;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use async_trait::async_trait;
use futures::future::{self, BoxFuture, FutureExt as _};
use keelson_balancer::Balancer;
use keelson_cgroups::{Cgroups, Driver, Version};
use keelson_client::{Client, Clock, Informers, User};
use keelson_cri::v1;
use keelson_kuberuntime::{Endpoints, ImageGc, KubeRuntime, LocalImages};
use keelson_network::{Cluster, DnsSockets, Network};
use keelson_node::{Kubelet, NodeDescription};
use keelson_node_server::{Rotation, Server, StartError};
use keelson_volumes::Volumes;
use rustix::process::{Resource, Rlimit};
use serde_json::Value;
use tokio::task::{AbortHandle, JoinSet};

use crate::configz::configuration;
use crate::containerd::{self, Containerd};
use crate::credentials::Credentials;
use crate::error::{chain, need_root};
use crate::images::Images;
use crate::images::engines::Engines;
use crate::lock::{self, Lock};
use crate::machine::{self, Resources};
use crate::meter::{MachineMeter, Sources};
use crate::{
    Account, DEFAULT_CGROUP_ROOT, Error, Installation, Options, OwnRuntime, RuntimeOptions, balancer, files,
    process, reserved, systemd, upstreams,
};

pub(crate) const CGROUP_MOUNT: &str = "/sys/fs/cgroup";
const USER_AGENT: &str = "kubelet/v1.37.0";
/// A shell's 1024 are too few for the probes and streams of a full node.
const OPEN_FILES_MAX: u64 = 1 << 20;
const RETRY_INTERVAL: Duration = Duration::from_secs(1);
/// The attempts between two warnings about an absent runtime.
const ATTEMPTS_PER_WARNING: u64 = 30;
/// The time of a shutdown after the grace period, for kills and sandboxes.
pub(crate) const SHUTDOWN_MARGIN: Duration = Duration::from_secs(20);

/// A part of the agent; it never ends.
type Part = BoxFuture<'static, ()>;

/// Runs the agent; returns only if it cannot start, or a part of it has failed. `started` is called once all parts run.
pub async fn run(options: &Options, clock: Arc<dyn Clock>, started: impl FnOnce()) -> Error {
    run_until(options, clock, started, future::pending()).await.expect_err("it is never asked to stop")
}

/// The same until `stop` completes. If the machine is shutting down then, the pods are stopped first.
///
/// # Errors
/// Those of [`run`].
pub async fn run_until(
    options: &Options,
    clock: Arc<dyn Clock>,
    started: impl FnOnce(),
    stop: impl Future<Output = ()>,
) -> Result<(), Error> {
    let mut stop = pin!(stop);
    let mut running = tokio::select! {
        running = start(options, Arc::clone(&clock)) => running?,
        () = &mut stop => return Ok(()),
    };
    started();
    tokio::select! {
        () = stop => {}
        ended = running.tasks.join_next() => {
            let cause = ended.and_then(Result::err).map_or_else(|| "it has returned".to_owned(), |error| error.to_string());
            let problem = format!("a part of the node agent has ended: {cause}");
            return Err(Error::new(problem, "start the agent again; containers keep running"));
        }
    }
    let grace_period = options.shutdown_grace_period;
    // DNS and the service proxy go on for the pods that are stopping.
    running.kubelet.abort();
    if grace_period.is_zero() || !systemd::is_stopping().await {
        tracing::info!("node agent stopped; containers keep running");
        return Ok(());
    }
    tracing::info!("the machine is shutting down; stopping all pods");
    match process::within(&*clock, grace_period + SHUTDOWN_MARGIN, running.pods.shut_down(grace_period)).await
    {
        Some(Ok(())) => tracing::info!("all pods have stopped"),
        Some(Err(status)) => tracing::warn!(error = keelson_cri::error_text(&status), "cannot stop all pods"),
        None => tracing::warn!("some pods have not stopped within --shutdown-grace-period"),
    }
    Ok(())
}

/// An agent whose parts run until it is dropped.
struct Running {
    tasks: JoinSet<()>,
    /// The task of the pod machines and of eviction.
    kubelet: AbortHandle,
    pods: Arc<KubeRuntime>,
    _server: Server,
    _runtime: ReadyRuntime,
}

async fn start(options: &Options, clock: Arc<dyn Clock>) -> Result<Running, Error> {
    let credentials = Arc::new(Credentials::load(&options.kubeconfig, clock.now())?);
    need_root("keelson agent")?;
    set_up_process();
    let user = User::new(&format!("system:node:{}", options.node_name), ["system:nodes".to_owned()]);
    let client = Client::new(credentials.clone(), user, USER_AGENT);
    let informers = Informers::new(client.clone(), Arc::clone(&clock));
    let context = Context { options, clock, client, informers };
    let mut runtime = match &options.runtime {
        RuntimeOptions::Own(own) => context.own_runtime(own).await?,
        RuntimeOptions::External(socket) => context.external_runtime(socket).await?,
    };
    let balancer =
        balancer::start(options, &credentials, &context.informers, &context.clock)?.map(|started| {
            runtime.parts.push(started.run);
            started.balancer
        });
    let capacity = Resources::capacity(&options.root_dir, options.pods_max)?;
    let of_pods = capacity.without([&options.system_reserved, &options.kube_reserved])?;
    let allocatable = of_pods.allocatable(&capacity, &options.eviction);
    let cgroups = Arc::new(context.cgroups(&runtime.cri, &of_pods).await?);
    let client_ca_file = context.client_ca_file(&credentials)?;

    // Nothing is awaited from here until the ports are bound, so no part acts beside a kubelet that has them.
    let pods = context.pods(&runtime, &cgroups, &capacity, &allocatable);
    let clock = &context.clock;
    let kubelet = Kubelet::new(
        credentials.clone(),
        Arc::clone(clock),
        describe(options, &capacity, &allocatable),
        pods.clone(),
    );
    let server = context.serve(
        ServedNode { kubelet: Arc::clone(&kubelet), balancer },
        &runtime.cri,
        Arc::clone(&cgroups),
        client_ca_file,
    )?;
    let rotation = Rotation {
        bytes_max: options.log_bytes_max,
        files_max: options.log_files_max,
        interval: options.log_monitor_interval,
    };
    let (cri, own_clock) = (runtime.cri.clone(), Arc::clone(clock));
    runtime.parts.extend([
        keelson_node_server::rotate_logs(cri.clone(), Arc::clone(clock), rotation).boxed(),
        announce_pod_cidrs(Arc::clone(&kubelet), cri, Arc::clone(clock)).boxed(),
        context.local_path(),
        async move { credentials.follow(&*own_clock).await }.boxed(),
        reserved::keep_capping(Arc::clone(&cgroups), of_pods.clone(), Arc::clone(clock)).boxed(),
    ]);
    let sources = Arc::new(Sources {
        cgroups,
        root_dir: options.root_dir.clone(),
        pod_logs_dir: options.pod_logs_dir.clone(),
        image_dir: OnceLock::new(),
        capacity,
        pods_memory_bytes: of_pods.memory_bytes,
    });
    let meter =
        MachineMeter { sources, cri: runtime.cri.clone(), pods: Arc::clone(&pods), clock: Arc::clone(clock) };
    let (mut tasks, thresholds): (JoinSet<()>, _) =
        (runtime.parts.drain(..).collect(), options.eviction.clone());
    let kubelet = tasks.spawn(async move {
        future::join(kubelet.run(), kubelet.run_eviction(&thresholds, &meter)).await;
    });
    Ok(Running { tasks, kubelet, pods, _server: server, _runtime: runtime })
}

/// Sets what containerd and containers inherit, so that it does not depend on the caller's shell.
fn set_up_process() {
    rustix::process::umask(rustix::fs::Mode::from_raw_mode(0o022));
    let files = rustix::process::getrlimit(Resource::Nofile);
    let current = Some(files.maximum.map_or(OPEN_FILES_MAX, |hard| hard.min(OPEN_FILES_MAX)));
    if let Err(error) = rustix::process::setrlimit(Resource::Nofile, Rlimit { current, ..files }) {
        tracing::warn!(%error, "cannot raise the limit of open files");
    }
    if let Err(error) = machine::lower_oom_score() {
        tracing::warn!(%error, "cannot lower the agent's OOM score");
    }
}

/// The surroundings that all parts share.
struct Context<'a> {
    options: &'a Options,
    clock: Arc<dyn Clock>,
    client: Client,
    informers: Arc<Informers>,
}

/// A container runtime that is ready, with all that comes with it.
struct ReadyRuntime {
    cri: keelson_cri::Client,
    local_images: Option<Arc<dyn LocalImages>>,
    endpoints: Option<Arc<dyn Endpoints>>,
    unsynced_dir: Option<PathBuf>,
    parts: Vec<Part>,
    _locks: Vec<Lock>,
}

impl Context<'_> {
    async fn own_runtime(&self, own: &OwnRuntime) -> Result<ReadyRuntime, Error> {
        let Context { options, clock, .. } = self;
        Installation::claim(options, own)?;
        let mut locks = Vec::new();
        for folder in [&options.root_dir, &own.state_dir] {
            locks.push(Lock::acquire(folder, lock::AGENT, &**clock).await?);
        }
        let installation = Installation::prepare(options, own)?;
        let program = installation.own_program()?;
        // Not the root directory itself: `keelson down` could not tell that mount from an operator's.
        share(&options.root_dir.join("pods"))?;
        let (mut parts, cluster) = self.network(own, &installation, program)?;
        let containerd = Containerd::start(&installation, Arc::clone(clock)).await?;
        let cri = keelson_cri::Client::new(installation.socket());
        let unsynced_dir = Some(installation.unsynced_dir());
        let images = Images::new(installation, Arc::clone(clock));
        if let Err(error) = images.repair().await {
            let remedy = "reboot, or use keelson image remove for an image whose pods fail";
            tracing::warn!(error, remedy, "cannot repair the images that a power cut may have damaged");
        }
        images.ensure_pause().await?;
        parts.push(containerd.supervise().boxed());
        let programs = own.local_image_engines.clone();
        let engines = Engines { images, programs, user: own.local_image_user.and_then(Account::find) };
        let local_images = (!engines.programs.is_empty()).then(|| Arc::new(engines) as Arc<dyn LocalImages>);
        Ok(ReadyRuntime {
            cri,
            local_images,
            endpoints: Some(Arc::new(Proxies(cluster))),
            unsynced_dir,
            parts,
            _locks: locks,
        })
    }

    async fn external_runtime(&self, socket: &Path) -> Result<ReadyRuntime, Error> {
        let root_dir = &self.options.root_dir;
        share(root_dir)?;
        let lock = Lock::acquire(root_dir, lock::AGENT, &*self.clock).await?;
        let cri = keelson_cri::Client::new(socket);
        let mut attempts = 0_u64;
        while let Err(error) = containerd::check_ready(&cri).await {
            if attempts.is_multiple_of(ATTEMPTS_PER_WARNING) {
                let remedy = "start it with its CRI plugin enabled, or correct --container-runtime-endpoint";
                tracing::warn!(socket = %socket.display(), error, remedy, "waiting for the container runtime");
            }
            attempts += 1;
            self.clock.sleep(RETRY_INTERVAL).await;
        }
        Ok(ReadyRuntime {
            cri,
            local_images: None,
            endpoints: None,
            unsynced_dir: None,
            parts: Vec::new(),
            _locks: vec![lock],
        })
    }

    /// The built-in pod network, service proxy and DNS. `program` becomes the CNI plug-in.
    fn network(
        &self,
        own: &OwnRuntime,
        installation: &Installation,
        program: PathBuf,
    ) -> Result<(Vec<Part>, Cluster), Error> {
        let Context { options, clock, client, informers } = self;
        let mut parts = Vec::new();
        let (mut dns, mut endpoint) = (None, None);
        if let Some(address) = options.cluster_dns.first() {
            let (udp, tcp, bound) =
                keelson_network::bind_dns(*address).and_then(register).map_err(|error| {
                    let problem = format!("cannot listen for DNS at {address}: {error}");
                    Error::new(problem, "give another address of the Service range as --cluster-dns")
                })?;
            dns = Some(bound);
            let settings = keelson_dns::Options {
                domain: options.cluster_domain.clone(),
                upstreams: upstreams::read(options),
            };
            let server = keelson_dns::Server::new(informers, Arc::clone(clock), settings);
            server.set_address(*address);
            parts.push(
                upstreams::follow(Options::clone(options), Arc::clone(&server), Arc::clone(clock)).boxed(),
            );
            parts.push(Arc::clone(&server).serve(udp, tcp).boxed());
            let node_ip = options.node_ips.iter().find(|own| own.is_ipv4() == address.is_ipv4());
            match node_ip.map(|own| keelson_network::bind_dns_endpoint(*own).and_then(register)) {
                Some(Ok(sockets)) => endpoint = Some((server, sockets)),
                Some(Err(error)) => {
                    tracing::warn!(%error, "cannot answer DNS for nodes with a kube-proxy; check that port 10053 is free")
                }
                None => {}
            }
        }
        let settings = keelson_network::Options {
            node_name: options.node_name.clone(),
            paths: installation.network_paths(),
            program,
            pod_network: own.pod_network,
            service_proxy: own.service_proxy,
            host_routes: own.host_routes,
            cluster_cidrs: own.cluster_cidrs.clone(),
            node_port_addresses: Vec::new(),
            dns,
            dns_endpoint: endpoint.as_ref().map(|(_, (_, _, address))| *address),
            dial_port: Some(options.port),
        };
        let network = Network::new(client, informers, Arc::clone(clock), settings);
        if let Some((server, (udp, tcp, _))) = endpoint {
            let cluster = network.cluster();
            parts.push(
                async move { server.serve_only(udp, tcp, &|client| cluster.is_member(client)).await }.boxed(),
            );
        }
        let cluster = network.cluster();
        parts.push(network.run().boxed());
        Ok((parts, cluster))
    }

    /// Creates the cgroups above the pods', with the runtime's driver.
    async fn cgroups(&self, cri: &keelson_cri::Client, of_pods: &Resources) -> Result<Cgroups, Error> {
        let answer = cri.runtime_config(v1::RuntimeConfigRequest::default()).await;
        let of_runtime =
            answer.ok().and_then(|answer| answer.linux).map(|linux| match linux.cgroup_driver() {
                v1::CgroupDriver::Systemd => Driver::Systemd,
                v1::CgroupDriver::Cgroupfs => Driver::Cgroupfs,
            });
        let driver = keelson_cgroups::choose_driver(self.options.cgroup_driver, of_runtime);
        let driver = driver
            .map_err(|problem| Error::new(problem, "drop --cgroup-driver: the runtime's is used then"))?;
        let root = self.options.cgroup_root.clone();
        let problem = format!("cannot create the cgroup kubepods below {root}");
        let create = || {
            // Another root is the operator's to weigh.
            let is_own = root == DEFAULT_CGROUP_ROOT;
            let cgroups =
                Cgroups::new(keelson_cgroups::Options { mount: CGROUP_MOUNT.into(), root, driver })?;
            if is_own {
                cgroups.weigh_root(of_pods.cpu_shares())?;
            }
            reserved::cap_pods(&cgroups, of_pods).map(|_| cgroups)
        };
        create().map_err(|error| {
            let remedy =
                format!("check --cgroup-root and --cgroup-driver, and that {CGROUP_MOUNT} is writable");
            Error::new(format!("{problem}: {error}"), remedy)
        })
    }

    /// The executor of the pod machines' actions.
    fn pods(
        &self,
        runtime: &ReadyRuntime,
        cgroups: &Arc<Cgroups>,
        capacity: &Resources,
        allocatable: &Resources,
    ) -> Arc<KubeRuntime> {
        let Context { options, clock, client, informers } = self;
        let cgroup_v2 = cgroups.version() == Version::V2;
        let node = keelson_podconfig::Node {
            root_dir: options.root_dir.clone(),
            pod_logs_dir: options.pod_logs_dir.clone(),
            ips: texts(&options.node_ips),
            cluster_domain: options.cluster_domain.clone(),
            cluster_dns: texts(&options.cluster_dns),
            memory_capacity_bytes: signed(capacity.memory_bytes),
            allocatable: keelson_podconfig::Allocatable {
                cpu_milli: signed(allocatable.cpu_milli),
                memory_bytes: signed(allocatable.memory_bytes),
                ephemeral_storage_bytes: signed(allocatable.storage_bytes),
            },
            hugepage_sizes: capacity.huge_page_sizes(),
            cgroup_v2,
            swap_controller: machine::has_swap_controller(cgroup_v2),
            seccomp_default: options.seccomp_default,
            single_process_oom_kill: options.single_process_oom_kill,
            apparmor: machine::has_apparmor(),
            selinux: machine::has_selinux(),
            thermal_throttle_paths: machine::thermal_throttle_paths(),
            ..keelson_podconfig::Node::default()
        };
        let (high_percent, low_percent) = options.image_gc_percent;
        let settings = keelson_kuberuntime::Options {
            node,
            container_logs_dir: options.pod_logs_dir.with_file_name("containers"),
            resolv_conf: options.resolv_conf.clone(),
            home: std::env::var_os("HOME").map(PathBuf::from),
            pod_pids_limit: options.pod_pids_max,
            image_gc: ImageGc { high_percent, low_percent },
            unsynced_dir: runtime.unsynced_dir.clone(),
        };
        let volumes =
            keelson_volumes::Options { root: options.root_dir.clone(), node_name: options.node_name.clone() };
        let ports = keelson_kuberuntime::Ports {
            cri: runtime.cri.clone(),
            client: client.clone(),
            informers: Arc::clone(informers),
            clock: Arc::clone(clock),
            cgroups: cgroups.clone(),
            volumes: Volumes::new(client.clone(), Arc::clone(clock), volumes),
            local_images: runtime.local_images.clone(),
            endpoints: runtime.endpoints.clone(),
        };
        KubeRuntime::new(settings, ports)
    }

    /// The node's half of the local-path provisioner.
    fn local_path(&self) -> Part {
        let Context { options, clock, client, informers } = self;
        let settings =
            keelson_volumes::Options { root: options.root_dir.clone(), node_name: options.node_name.clone() };
        keelson_volumes::serve_local_path(client.clone(), Arc::clone(informers), Arc::clone(clock), settings)
            .boxed()
    }

    /// `--client-ca-file`, or a file with the kubeconfig's CA; none if there is neither.
    fn client_ca_file(&self, credentials: &Credentials) -> Result<Option<PathBuf>, Error> {
        let authority = credentials.authority();
        if self.options.client_ca_file.is_some() || authority.is_empty() {
            return Ok(self.options.client_ca_file.clone());
        }
        let folder = self.options.root_dir.join("pki");
        files::create_folder(&folder)?;
        files::replace(&folder.join("kubeconfig-ca.crt"), &authority)?;
        Ok(Some(folder.join("kubeconfig-ca.crt")))
    }

    fn serve(
        &self,
        node: ServedNode,
        cri: &keelson_cri::Client,
        cgroups: Arc<Cgroups>,
        client_ca_file: Option<PathBuf>,
    ) -> Result<Server, Error> {
        let Context { options, clock, client, .. } = self;
        let settings = keelson_node_server::Options {
            node_name: options.node_name.clone(),
            address: SocketAddr::new(options.address, options.port),
            healthz_address: (options.healthz_port != 0)
                .then(|| (Ipv4Addr::LOCALHOST, options.healthz_port).into()),
            certificate: options.serving_certificate.clone(),
            cert_dir: options.root_dir.join("pki"),
            node_addresses: options.node_ips.clone(),
            root_dir: options.root_dir.clone(),
            pod_logs_dir: options.pod_logs_dir.clone(),
            configuration: configuration(options, cri, cgroups.driver(), client_ca_file.as_deref()),
            client_ca_file,
        };
        let ports = keelson_node_server::Ports {
            node: Arc::new(node),
            runtime: cri.clone(),
            cgroups,
            client: client.clone(),
            clock: Arc::clone(clock),
        };
        Server::start(settings, ports).map_err(|error| match &error {
            StartError::Listen { flag, source, .. } => Error::new(
                chain(source),
                format!("stop the kubelet that has the port, or check --address and --{flag}"),
            ),
            StartError::Tls(_) => Error::new(
                chain(&error),
                "check --client-ca-file, --tls-cert-file and --tls-private-key-file",
            ),
        })
    }
}

/// The pod machines' view of their pods, and the balancer, for the node's port.
struct ServedNode {
    kubelet: Arc<Kubelet>,
    balancer: Option<Arc<Balancer>>,
}

#[async_trait]
impl keelson_node_server::Node for ServedNode {
    async fn pods(&self) -> Vec<Arc<Value>> {
        self.kubelet.pods().into_iter().map(Arc::new).collect()
    }

    async fn pod(&self, namespace: &str, name: &str) -> Option<Arc<Value>> {
        self.kubelet.pod(namespace, name).map(Arc::new)
    }

    fn api_server_is_at(&self, address: SocketAddr) {
        if let Some(balancer) = &self.balancer {
            balancer.suggest(&address.to_string());
        }
    }
}

/// The service proxies of all nodes, for the stop of a pod.
struct Proxies(Cluster);

impl Endpoints for Proxies {
    fn withdrawn(&self, namespace: &str, name: &str, uid: &str) -> BoxFuture<'static, ()> {
        let (cluster, [namespace, name, uid]) = (self.0.clone(), [namespace, name, uid].map(str::to_owned));
        async move { _ = cluster.await_withdrawal(&namespace, &name, &uid).await }.boxed()
    }
}

/// Hands the sockets of the DNS server to the runtime.
fn register(bound: DnsSockets) -> io::Result<(tokio::net::UdpSocket, tokio::net::TcpListener, SocketAddr)> {
    Ok((
        tokio::net::UdpSocket::from_std(bound.udp)?,
        tokio::net::TcpListener::from_std(bound.tcp)?,
        bound.address,
    ))
}

/// Creates a folder on a shared mount, through which mounts reach containers.
fn share(folder: &Path) -> Result<(), Error> {
    keelson_volumes::make_shared(folder).map_err(Error::io("make a shared mount of", folder))
}

fn describe(options: &Options, capacity: &Resources, allocatable: &Resources) -> NodeDescription {
    NodeDescription {
        name: options.node_name.clone(),
        addresses: options.node_ips.clone(),
        labels: options.labels.clone(),
        taints: options.taints.clone(),
        capacity: capacity.quantities(),
        allocatable: allocatable.quantities(),
        node_info: machine::node_info(),
        port: options.port,
        declared_features: vec!["ExtendWebSocketsToKubelet".to_owned()],
        allowed_unsafe_sysctls: options.allowed_unsafe_sysctls.clone(),
        has_apparmor: machine::has_apparmor(),
        ..NodeDescription::default()
    }
}

/// Tells the runtime the node's pod CIDRs, from which a foreign one may fill its CNI template; never returns.
async fn announce_pod_cidrs(kubelet: Arc<Kubelet>, cri: keelson_cri::Client, clock: Arc<dyn Clock>) {
    let mut cidrs = kubelet.pod_cidrs();
    loop {
        let pod_cidr = cidrs.borrow_and_update().join(",");
        if !pod_cidr.is_empty() {
            let config = v1::RuntimeConfig { network_config: Some(v1::NetworkConfig { pod_cidr }) };
            let answer = cri
                .update_runtime_config(v1::UpdateRuntimeConfigRequest { runtime_config: Some(config) })
                .await;
            match answer {
                Err(status) if status.code() == keelson_cri::Code::Unavailable => {
                    clock.sleep(RETRY_INTERVAL).await;
                    continue;
                }
                Err(status) => tracing::warn!(
                    error = keelson_cri::error_text(&status),
                    "the runtime refuses the pod CIDR"
                ),
                Ok(_) => {}
            }
        }
        if cidrs.changed().await.is_err() {
            return future::pending().await;
        }
    }
}

fn texts(addresses: &[IpAddr]) -> Vec<String> {
    addresses.iter().map(IpAddr::to_string).collect()
}

fn signed(amount: u64) -> i64 {
    i64::try_from(amount).unwrap_or(i64::MAX)
}
