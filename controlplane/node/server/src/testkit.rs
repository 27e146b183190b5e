//! A server among fakes: a runtime on a Unix socket, an API server, a cgroup tree and a clock that can jump.

use std::collections::BTreeMap;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::future::BoxFuture;
use http_body_util::BodyExt;
use keelson_cgroups::{Cgroups, Driver};
use keelson_client::{Api, ApiError, Body, Client, Clock, Timestamp, User};
use keelson_cri::v1::runtime_service_server::{RuntimeService, RuntimeServiceServer};
use keelson_cri::{Status, labels, v1};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::time::Instant;
use tokio_stream::wrappers::UnixListenerStream;

use crate::request::Request;
use crate::response::Response;
use crate::routes::Routes;
use crate::{Node, Options, Ports};

/// The time of day at which a [`TestClock`] starts: 2026-01-02T03:04:05Z.
pub(crate) const START: i64 = 1_767_323_045;

pub(crate) struct TestClock {
    pub(crate) ahead: Mutex<Duration>,
    /// The real time from which the uptime runs; none while it stands.
    running: Mutex<Option<Instant>>,
}

impl TestClock {
    /// Lets the uptime run with real time. Until then only `ahead` moves it.
    pub(crate) fn run(&self) {
        *self.running.lock() = Some(Instant::now());
    }
}

impl Clock for TestClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_seconds(START) + *self.ahead.lock()
    }

    fn uptime(&self) -> Duration {
        self.running.lock().map_or(Duration::ZERO, |since| since.elapsed()) + *self.ahead.lock()
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        Box::pin(tokio::time::sleep_until(Instant::now() + time))
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(0);
    }
}

/// The state of all fakes. There is one pod, `default/web` with the UID `u1`, whose container `app` has the ID `c1`.
pub(crate) struct State {
    pub(crate) pod: Value,
    pub(crate) container: v1::ContainerStatus,
    pub(crate) health: Result<(), String>,
    /// The grants as `user verb subresource`. The user `admin` has all.
    pub(crate) grants: Vec<&'static str>,
    pub(crate) is_api_down: bool,
    /// The specs of all reviews.
    pub(crate) reviews: Vec<Value>,
    pub(crate) refuses_reopening: bool,
}

#[derive(Clone)]
pub(crate) struct Fakes(pub(crate) Arc<Mutex<State>>);

#[async_trait]
impl Node for Fakes {
    async fn pods(&self) -> Vec<Arc<Value>> {
        vec![Arc::new(self.0.lock().pod.clone())]
    }

    fn health(&self) -> Result<(), String> {
        self.0.lock().health.clone()
    }
}

#[async_trait]
impl Api for Fakes {
    /// The token `token-NAME` is that of the user NAME.
    async fn round_trip(&self, request: http::Request<Bytes>) -> Result<http::Response<Body>, ApiError> {
        let review: Value = serde_json::from_slice(request.body()).unwrap();
        let (spec, mut state) = (&review["spec"], self.0.lock());
        if state.is_api_down {
            return Err(ApiError::new("connection refused"));
        }
        state.reviews.push(spec.clone());
        let status = match spec["token"].as_str().map(|token| token.strip_prefix("token-")) {
            Some(Some(name)) => {
                json!({ "authenticated": true, "user": { "username": name, "groups": ["team"] } })
            }
            Some(None) => json!({ "user": {} }),
            None => {
                let asked = [
                    &spec["user"],
                    &spec["resourceAttributes"]["verb"],
                    &spec["resourceAttributes"]["subresource"],
                ];
                let asked = asked.map(crate::pods::text).join(" ");
                json!({ "allowed": spec["user"] == "admin" || state.grants.contains(&asked.as_str()) })
            }
        };
        Ok(http::Response::new(Body::Full(json!({ "status": status }).to_string().into())))
    }
}

type Answer<T> = Result<tonic::Response<T>, Status>;

fn pod_labels() -> BTreeMap<String, String> {
    let all = [(labels::POD_NAMESPACE, "default"), (labels::POD_NAME, "web"), (labels::POD_UID, "u1")];
    all.map(|(name, value)| (name.to_owned(), value.to_owned())).into()
}

#[async_trait]
impl RuntimeService for Fakes {
    async fn list_pod_sandbox(
        &self,
        _: tonic::Request<v1::ListPodSandboxRequest>,
    ) -> Answer<v1::ListPodSandboxResponse> {
        let sandbox = v1::PodSandbox { id: "s1".to_owned(), labels: pod_labels(), ..Default::default() };
        Ok(v1::ListPodSandboxResponse { items: vec![sandbox] }.into())
    }

    async fn pod_sandbox_status(
        &self,
        _: tonic::Request<v1::PodSandboxStatusRequest>,
    ) -> Answer<v1::PodSandboxStatusResponse> {
        let network = Some(v1::PodSandboxNetworkStatus { ip: "127.0.0.1".to_owned(), ..Default::default() });
        let status = Some(v1::PodSandboxStatus { network, ..Default::default() });
        Ok(v1::PodSandboxStatusResponse { status, ..Default::default() }.into())
    }

    async fn list_containers(
        &self,
        request: tonic::Request<v1::ListContainersRequest>,
    ) -> Answer<v1::ListContainersResponse> {
        let (filter, state) =
            (request.into_inner().filter.unwrap_or_default(), self.0.lock().container.state);
        let mut labels = pod_labels();
        labels.insert(labels::CONTAINER_NAME.to_owned(), "app".to_owned());
        let is_selected = filter.state.is_none_or(|wanted| wanted.state == state)
            && filter.label_selector.iter().all(|(name, value)| labels.get(name) == Some(value));
        let container = v1::Container {
            id: "c1".to_owned(),
            pod_sandbox_id: "s1".to_owned(),
            image: Some(v1::ImageSpec { image: "busybox".to_owned(), ..Default::default() }),
            created_at: START * 1_000_000_000,
            state,
            labels,
            ..Default::default()
        };
        Ok(v1::ListContainersResponse { containers: is_selected.then_some(container).into_iter().collect() }
            .into())
    }

    async fn container_status(
        &self,
        request: tonic::Request<v1::ContainerStatusRequest>,
    ) -> Answer<v1::ContainerStatusResponse> {
        if request.get_ref().container_id != "c1" {
            return Err(Status::not_found("no such container"));
        }
        Ok(v1::ContainerStatusResponse {
            status: Some(self.0.lock().container.clone()),
            ..Default::default()
        }
        .into())
    }

    async fn reopen_container_log(
        &self,
        _: tonic::Request<v1::ReopenContainerLogRequest>,
    ) -> Answer<v1::ReopenContainerLogResponse> {
        let state = self.0.lock();
        if state.refuses_reopening {
            return Err(Status::unknown("container is not running"));
        }
        append(Path::new(&state.container.log_path), b"");
        Ok(v1::ReopenContainerLogResponse {}.into())
    }

    async fn exec_sync(&self, request: tonic::Request<v1::ExecSyncRequest>) -> Answer<v1::ExecSyncResponse> {
        let words = request.into_inner().cmd;
        let exit_code = i32::from(words[0] == "false");
        Ok(v1::ExecSyncResponse { stdout: words.join(",").into(), stderr: b"!".to_vec(), exit_code }.into())
    }
}

pub(crate) struct World {
    pub(crate) directory: tempfile::TempDir,
    pub(crate) fakes: Fakes,
    pub(crate) clock: Arc<TestClock>,
    pub(crate) runtime: keelson_cri::Client,
    /// The log of the container.
    pub(crate) log: PathBuf,
    pub(crate) routes: Routes,
}

impl World {
    pub(crate) fn new() -> World {
        let directory = tempfile::tempdir().unwrap();
        let (log, socket) =
            (directory.path().join("logs/default_web_u1/app/0.log"), directory.path().join("cri.sock"));
        append(&log, b"");
        append(&directory.path().join("cgroup/cgroup.controllers"), b"cpu memory");
        let fakes = Fakes(Arc::new(Mutex::new(State {
            pod: json!({
                "metadata": { "namespace": "default", "name": "web", "uid": "u1" },
                "spec": { "containers": [{ "name": "app" }], "volumes": [{ "name": "data" }] },
                "status": { "containerStatuses": [{ "name": "app", "containerID": "containerd://c1", "state": { "running": {} } }] },
            }),
            container: v1::ContainerStatus {
                id: "c1".to_owned(),
                state: v1::ContainerState::ContainerRunning.into(),
                log_path: log.display().to_string(),
                ..Default::default()
            },
            health: Ok(()),
            grants: Vec::new(),
            is_api_down: false,
            reviews: Vec::new(),
            refuses_reopening: false,
        })));
        let connections = UnixListenerStream::new(tokio::net::UnixListener::bind(&socket).unwrap());
        let service = RuntimeServiceServer::new(fakes.clone());
        tokio::spawn(tonic::transport::Server::builder().serve_with_incoming(service, connections));
        let clock = Arc::new(TestClock { ahead: Mutex::default(), running: Mutex::default() });
        let runtime = keelson_cri::Client::new(socket);
        let routes =
            Routes::new(options(directory.path()), ports(directory.path(), &fakes, &runtime, &clock));
        World { directory, fakes, clock, runtime, log, routes }
    }

    /// The arguments of a server with real ports.
    pub(crate) fn server(&self) -> (Options, Ports) {
        (
            options(self.directory.path()),
            ports(self.directory.path(), &self.fakes, &self.runtime, &self.clock),
        )
    }

    pub(crate) fn state(&self) -> parking_lot::MutexGuard<'_, State> {
        self.fakes.0.lock()
    }

    /// Ends the container, and lets the time pass in which a follower notices that.
    pub(crate) fn exit(&self) {
        self.clock.run();
        self.state().container.state = v1::ContainerState::ContainerExited.into();
    }

    /// The response to `METHOD /path` with a token.
    pub(crate) async fn send(&self, token: &str, line: &str) -> Response {
        let (method, target) = line.split_once(' ').unwrap();
        let request = http::Request::builder()
            .method(method)
            .uri(target)
            .header("authorization", format!("Bearer {token}"));
        self.routes.serve(Request::new(request.body(()).unwrap().into_parts().0)).await
    }

    /// The code and text of that response.
    pub(crate) async fn ask(&self, token: &str, line: &str) -> (u16, String) {
        read(self.send(token, line).await).await
    }

    /// The same for a GET of the user who may do everything.
    pub(crate) async fn get(&self, target: &str) -> (u16, String) {
        self.ask("token-admin", &format!("GET {target}")).await
    }
}

fn options(directory: &Path) -> Options {
    Options {
        node_name: "node-1".to_owned(),
        address: ([127, 0, 0, 1], 0).into(),
        healthz_address: None,
        certificate: None,
        cert_dir: directory.join("pki"),
        node_addresses: vec![[127, 0, 0, 1].into()],
        client_ca_file: None,
        root_dir: directory.to_owned(),
        pod_logs_dir: directory.join("logs"),
        configuration: json!({ "maxPods": 110 }),
    }
}

fn ports(directory: &Path, fakes: &Fakes, runtime: &keelson_cri::Client, clock: &Arc<TestClock>) -> Ports {
    let cgroups = keelson_cgroups::Options {
        mount: directory.join("cgroup"),
        root: "/".to_owned(),
        driver: Driver::Cgroupfs,
    };
    Ports {
        node: Arc::new(fakes.clone()),
        runtime: runtime.clone(),
        cgroups: Arc::new(Cgroups::new(cgroups).unwrap()),
        client: Client::new(Arc::new(fakes.clone()), User::new("system:node:node-1", []), "kubelet"),
        clock: clock.clone(),
    }
}

pub(crate) async fn read(response: Response) -> (u16, String) {
    let code = response.status().as_u16();
    let body = soon(response.into_body().collect()).await.unwrap().to_bytes();
    (code, String::from_utf8_lossy(&body).into_owned())
}

/// Waits for a future, but not for ever.
pub(crate) async fn soon<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(Duration::from_secs(300), future).await.expect("it does not end")
}

/// Appends to a file, which is made with its directory if it is missing.
pub(crate) fn append(file: &Path, bytes: &[u8]) {
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    std::io::Write::write_all(
        &mut fs::OpenOptions::new().create(true).append(true).open(file).unwrap(),
        bytes,
    )
    .unwrap();
}
