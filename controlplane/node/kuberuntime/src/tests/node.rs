//! A node of the tests: the runtime on a mock, with a clock that only the test moves.

use std::collections::{BTreeSet, VecDeque};
use std::io;
use std::net::IpAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use keelson_cgroups::{Limits, Qos};
use keelson_client::{Api, ApiError, Body, Client, Clock, Informers, Timestamp, User};
use keelson_cri::v1::image_service_server::ImageServiceServer;
use keelson_cri::v1::runtime_service_server::RuntimeServiceServer;
use keelson_node::runtime::{Action, Manifest, PodRef, RealRuntime, Report, Reports, Run, Runtime};
use keelson_volumes::Volumes;
use parking_lot::{Mutex, MutexGuard};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::sync::watch;
use tokio_stream::wrappers::UnixListenerStream;

use super::mock::{Fault, Machine, Mock};
use crate::{Endpoints, ImageGc, KubeRuntime, LocalImages, Options, PodCgroups, Ports};

/// The clock's step for each millisecond that a test waits.
const STEP: Duration = Duration::from_millis(100);
/// The most steps of one wait.
const STEPS_MAX: u32 = 30_000;

pub(super) struct Node {
    pub(super) runtime: Arc<KubeRuntime>,
    pub(super) parts: Parts,
}

/// The parts that outlive an agent.
pub(super) struct Parts {
    mock: Mock,
    pub(super) clock: Arc<ManualClock>,
    pub(super) cgroups: Arc<Cgroups>,
    /// The names of the pods that Services still send connections to.
    pub(super) endpoints: watch::Sender<BTreeSet<String>>,
    directory: tempfile::TempDir,
}

pub(super) struct ManualClock {
    now: watch::Sender<Duration>,
    /// The uptime at which the clock stands still.
    pub(super) limit: Mutex<Duration>,
}

#[derive(Default)]
pub(super) struct Cgroups(pub(super) Mutex<BTreeSet<String>>);

/// A pod, and the reports about it that the test has not taken yet.
pub(super) struct TestPod {
    pub(super) object: Value,
    inbox: Arc<Inbox>,
}

#[derive(Default)]
struct Inbox(Mutex<VecDeque<Report>>);

/// An API server without objects.
struct EmptyApi;

/// An engine that has the images whose names begin with `built`.
struct Engine(Mock);

impl Node {
    pub(super) async fn new() -> Node {
        Node::with(|_| {}).await
    }

    pub(super) async fn with(prepare: impl FnOnce(&mut Machine)) -> Node {
        let clock = ManualClock { now: watch::Sender::new(Duration::ZERO), limit: Mutex::new(Duration::MAX) };
        let directory = tempfile::tempdir().unwrap();
        let parts = Parts {
            mock: Mock::default(),
            clock: Arc::new(clock),
            cgroups: Arc::default(),
            endpoints: watch::Sender::default(),
            directory,
        };
        parts.mock.0.lock().add_image("app:1");
        prepare(&mut parts.mock.0.lock());
        let listener = tokio::net::UnixListener::bind(parts.path("cri.sock")).unwrap();
        let server = tonic::transport::Server::builder()
            .add_service(RuntimeServiceServer::new(parts.mock.clone()))
            .add_service(ImageServiceServer::new(parts.mock.clone()));
        tokio::spawn(server.serve_with_incoming(UnixListenerStream::new(listener)));
        parts.start().await
    }

    /// The same machine with a new agent.
    pub(super) async fn restarted(self) -> Node {
        drop(self.runtime);
        self.parts.start().await
    }

    pub(super) fn machine(&self) -> MutexGuard<'_, Machine> {
        self.parts.mock.0.lock()
    }

    /// Decides the fate of the next call, given as `method subject`.
    pub(super) fn inject(&self, call: &str, fault: Fault) {
        self.machine().faults.entry(call.to_owned()).or_default().push_back(fault);
    }

    pub(super) fn calls(&self, call: &str) -> usize {
        self.machine().calls.iter().filter(|made| *made == call).count()
    }

    pub(super) fn begin(&self, pod: &TestPod, action: Action) {
        let (object, manifest) = (Arc::new(pod.object.clone()), Manifest::deserialize(&pod.object).unwrap());
        let ips = [IpAddr::from([10, 244, 0, 2])];
        let given =
            PodRef { node: "node", object: &object, manifest: &manifest, pod_ips: &ips, host_ips: &[] };
        let reports: Arc<dyn Reports> = pod.inbox.clone();
        self.runtime.begin(given, action, &reports);
    }

    /// Moves the clock until `check` has a result.
    pub(super) async fn until<T>(&self, mut check: impl FnMut() -> Option<T>) -> T {
        self.complete(async {
            loop {
                match check() {
                    Some(result) => return result,
                    None => tick().await,
                }
            }
        })
        .await
    }

    /// Moves the clock until `future` completes.
    pub(super) async fn complete<T>(&self, future: impl Future<Output = T>) -> T {
        let time = async {
            for _ in 0..STEPS_MAX {
                tick().await;
                self.parts.clock.advance(STEP);
            }
        };
        tokio::select! {
            biased;
            result = future => result,
            () = time => panic!("waited in vain; calls: {:?}", self.machine().calls.iter().take(40).collect::<Vec<_>>()),
        }
    }

    /// The next report that is neither an Event nor about the progress of a start.
    pub(super) async fn next(&self, pod: &TestPod) -> Report {
        let is_progress = |report: &Report| {
            matches!(
                report,
                Report::Event(_) | Report::Pulling { .. } | Report::Pulled { .. } | Report::Created { .. }
            )
        };
        self.until(|| {
            std::iter::from_fn(|| pod.inbox.0.lock().pop_front()).find(|report| !is_progress(report))
        })
        .await
    }

    /// The message of the next Event with this reason; the reports before it are dropped.
    pub(super) async fn event(&self, pod: &TestPod, reason: &str) -> String {
        let message = |report| match report {
            Report::Event(event) if event.reason == reason => Some(event.message),
            _ => None,
        };
        self.until(|| std::iter::from_fn(|| pod.inbox.0.lock().pop_front()).find_map(message)).await
    }

    pub(super) async fn run_sandbox(&self, pod: &TestPod) {
        self.begin(pod, Action::RunPodSandbox);
        let report = self.next(pod).await;
        assert!(matches!(report, Report::SandboxRunning(_)), "{report:?}");
    }

    pub(super) async fn start(&self, pod: &TestPod, attempt: u32) -> Run {
        self.begin(pod, Action::StartContainer { at: 0, attempt });
        match self.next(pod).await {
            Report::Started { run, .. } => run,
            report => panic!("{report:?}"),
        }
    }

    pub(super) async fn run(&self, pod: &TestPod) -> Run {
        self.run_sandbox(pod).await;
        self.start(pod, 0).await
    }
}

impl Parts {
    pub(super) fn path(&self, below: &str) -> PathBuf {
        self.directory.path().join(below)
    }

    async fn start(self) -> Node {
        let client = Client::new(Arc::new(EmptyApi), User::new("node", []), "test");
        let clock: Arc<dyn Clock> = self.clock.clone();
        let (root_dir, pod_logs_dir) = (self.path("root"), self.path("pods"));
        let volumes = keelson_volumes::Options { root: root_dir.clone(), node_name: "node".into() };
        let options = Options {
            node: keelson_podconfig::Node { root_dir, pod_logs_dir, ..Default::default() },
            container_logs_dir: self.path("containers"),
            resolv_conf: None,
            home: None,
            pod_pids_limit: None,
            // Every disk is too full.
            unsynced_dir: None,
            image_gc: ImageGc { high_percent: 0, low_percent: 0 },
        };
        let ports = Ports {
            cri: keelson_cri::Client::new(self.path("cri.sock")),
            informers: Informers::new(client.clone(), Arc::clone(&clock)),
            volumes: Volumes::new(client.clone(), Arc::clone(&clock), volumes),
            cgroups: self.cgroups.clone(),
            local_images: Some(Arc::new(Engine(self.mock.clone()))),
            endpoints: Some(Arc::new(self.endpoints.clone())),
            client,
            clock,
        };
        let runtime = KubeRuntime::new(options, ports);
        assert_eq!(runtime.status().await.unwrap().version, "containerd://2.2.0");
        Node { runtime, parts: self }
    }
}

impl Endpoints for watch::Sender<BTreeSet<String>> {
    fn withdrawn(&self, _: &str, name: &str, _: &str) -> BoxFuture<'static, ()> {
        let (mut endpoints, name) = (self.subscribe(), name.to_owned());
        Box::pin(async move { drop(endpoints.wait_for(|names| !names.contains(&name)).await) })
    }
}

impl TestPod {
    /// A pod whose UID is its name, with one container `app`.
    pub(super) fn new(name: &str) -> TestPod {
        let container = json!({
            "name": "app",
            "image": "app:1",
            "imagePullPolicy": "IfNotPresent",
            "terminationMessagePath": "/dev/termination-log",
            "terminationMessagePolicy": "FallbackToLogsOnError",
        });
        let object = json!({
            "metadata": { "name": name, "namespace": "default", "uid": name },
            "spec": { "containers": [container], "dnsPolicy": "Default", "terminationGracePeriodSeconds": 30 },
        });
        TestPod { object, inbox: Arc::default() }
    }

    /// The same with a field of its container set.
    pub(super) fn with(mut self, field: &str, value: impl Into<Value>) -> TestPod {
        self.object["spec"]["containers"][0][field] = value.into();
        self
    }
}

/// Lets the other tasks and the sockets work.
#[allow(clippy::disallowed_methods, reason = "the pause between two looks at a state")]
async fn tick() {
    tokio::time::sleep(Duration::from_millis(1)).await;
}

impl ManualClock {
    pub(super) fn advance(&self, time: Duration) {
        self.now.send_modify(|now| *now = (*now + time).min(*self.limit.lock()));
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_seconds(1) + self.uptime()
    }

    fn uptime(&self) -> Duration {
        *self.now.borrow()
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        let (mut now, end) = (self.now.subscribe(), self.uptime().saturating_add(time));
        Box::pin(async move {
            now.wait_for(|now| *now >= end).await.ok();
        })
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.iter_mut().zip(self.uptime().as_millis().to_le_bytes()).for_each(|(byte, time)| *byte = time);
    }
}

impl Reports for Inbox {
    fn send(&self, _: Duration, report: Report) {
        self.0.lock().push_back(report);
    }
}

impl PodCgroups for Cgroups {
    fn parent(&self, uid: &str, _: Qos) -> String {
        format!("/kubepods/pod{uid}")
    }

    fn ensure(&self, uid: &str, _: Qos, _: &Limits) -> io::Result<()> {
        self.0.lock().insert(uid.to_owned());
        Ok(())
    }

    fn remove(&self, uid: &str) -> io::Result<()> {
        self.0.lock().remove(uid);
        Ok(())
    }

    fn uids(&self) -> io::Result<Vec<String>> {
        Ok(self.0.lock().iter().cloned().collect())
    }
}

#[async_trait::async_trait]
impl Api for EmptyApi {
    async fn round_trip(&self, _: http::Request<Bytes>) -> Result<http::Response<Body>, ApiError> {
        let metadata =
            json!({ "resourceVersion": "1", "annotations": { "k8s.io/initial-events-end": "true" } });
        let line = format!("{}\n", json!({ "type": "BOOKMARK", "object": { "metadata": metadata } }));
        Ok(http::Response::new(Body::Stream(stream::iter([line.into()]).chain(stream::pending()).boxed())))
    }
}

#[async_trait::async_trait]
impl LocalImages for Engine {
    async fn load(&self, image: &str) -> Result<bool, String> {
        Ok(image.starts_with("built").then(|| self.0.0.lock().add_image(image)).is_some())
    }
}
