//! A mount namespace, a clock and an API server for the tests.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use futures::StreamExt;
use futures::channel::mpsc::{self, UnboundedSender};
use futures::future::BoxFuture;
use http::{Method, Request, Response};
use keelson_client::{Api, ApiError, Body, Clock, Timestamp};
use keelson_testkit::{rerun, skip};
use parking_lot::Mutex;
use proptest::test_runner::{Config, RngSeed};
use rustix::mount::{MountFlags, mount};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::mount_table;

/// Runs the calling test again in a mount namespace of its own. There it returns an empty tmpfs; in the outer run, `None`.
pub(crate) fn in_mount_namespace() -> Option<PathBuf> {
    const VARIABLE: &str = "KEELSON_TEST_MOUNT_FOLDER";
    if let Some(folder) = std::env::var_os(VARIABLE) {
        mount_tmpfs(Path::new(&folder));
        return Some(Path::new(&folder).canonicalize().unwrap());
    }
    let folder = tempfile::tempdir().unwrap();
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--mount", "--propagation", "private"]).env(VARIABLE, folder.path());
        command
    };
    match rerun::is_possible(&mut unshare()) {
        true => rerun::through(&mut unshare()),
        false => skip("root"),
    }
    None
}

pub(crate) fn mount_tmpfs(directory: &Path) {
    std::fs::create_dir_all(directory).unwrap();
    mount("tmpfs", directory, "tmpfs", MountFlags::empty(), None).unwrap();
}

/// The mount points below a directory, sorted.
pub(crate) fn mounts_below(directory: &Path) -> Vec<PathBuf> {
    let mut points: Vec<PathBuf> =
        mount_table().unwrap().into_iter().map(|mount| mount.mount_point).collect();
    points.retain(|point| point.starts_with(directory) && point != directory);
    points.sort();
    points
}

pub(crate) fn seeded() -> Config {
    Config { rng_seed: RngSeed::Fixed(1), failure_persistence: None, ..Config::default() }
}

/// An unsigned token with these times in seconds.
pub(crate) fn jwt(issued: i64, expires: i64) -> String {
    format!(
        "header.{}.signature",
        URL_SAFE_NO_PAD.encode(json!({ "iat": issued, "exp": expires }).to_string())
    )
}

/// A clock that only the test moves.
pub(crate) struct TestClock {
    uptime: watch::Sender<Duration>,
    /// The time of day at uptime zero.
    start: Mutex<Timestamp>,
    draws: AtomicU64,
}

impl TestClock {
    pub(crate) fn new() -> Arc<TestClock> {
        let start = Mutex::new(Timestamp::parse("2026-01-02T03:04:05Z").unwrap());
        Arc::new(TestClock { uptime: watch::Sender::new(Duration::ZERO), start, draws: AtomicU64::new(1) })
    }

    pub(crate) fn advance(&self, seconds: u64) {
        self.uptime.send_modify(|uptime| *uptime += Duration::from_secs(seconds));
    }

    /// Moves the time of day alone.
    pub(crate) fn suspend(&self, seconds: u64) {
        let mut start = self.start.lock();
        *start = *start + Duration::from_secs(seconds);
    }
}

impl Clock for TestClock {
    fn now(&self) -> Timestamp {
        *self.start.lock() + self.uptime()
    }

    fn uptime(&self) -> Duration {
        *self.uptime.borrow()
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        let (end, mut uptime) = (self.uptime() + time, self.uptime.subscribe());
        Box::pin(async move { drop(uptime.wait_for(|uptime| *uptime >= end).await) })
    }

    fn random(&self, bytes: &mut [u8]) {
        let draw =
            self.draws.fetch_add(1, Ordering::Relaxed).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
        bytes.iter_mut().zip(draw.iter().cycle()).for_each(|(byte, drawn)| *byte = *drawn);
    }
}

/// An API server that has objects by path, watches of single objects, and tokens.
pub(crate) struct Server {
    clock: Arc<TestClock>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    objects: BTreeMap<String, Value>,
    version: u64,
    /// With the path of their object.
    watches: Vec<(String, UnboundedSender<Bytes>)>,
    is_away: bool,
    /// Path and body of the requests that were answered, without the watches.
    requests: Vec<(String, Value)>,
}

impl Server {
    pub(crate) fn new(clock: &Arc<TestClock>) -> Arc<Server> {
        Arc::new(Server { clock: Arc::clone(clock), state: Mutex::default() })
    }

    /// Stores an object at a path below `/api/v1/`; null deletes it.
    pub(crate) fn put(&self, path: &str, mut object: Value) {
        let (path, state) = (format!("/api/v1/{path}"), &mut *self.state.lock());
        state.version += 1;
        let is_deleted = object.is_null();
        if is_deleted {
            object = state.objects.remove(&path).unwrap();
        }
        let name = path.rsplit('/').next().unwrap();
        object["metadata"]["name"] = name.into();
        object["metadata"]["uid"] = name.into();
        object["metadata"]["resourceVersion"] = state.version.to_string().into();
        for (_, watch) in state.watches.iter().filter(|(own, _)| *own == path) {
            watch.unbounded_send(event(if is_deleted { "DELETED" } else { "MODIFIED" }, &object)).ok();
        }
        if !is_deleted {
            state.objects.insert(path, object);
        }
    }

    pub(crate) fn set_away(&self, is_away: bool) {
        let mut state = self.state.lock();
        state.is_away = is_away;
        state.watches.retain(|_| !is_away);
    }

    /// The number of open watches.
    pub(crate) fn watches(&self) -> usize {
        self.state.lock().watches.iter().filter(|(_, watch)| !watch.is_closed()).count()
    }

    /// The bodies of the requests to paths with an ending.
    pub(crate) fn requests(&self, ending: &str) -> Vec<Value> {
        let state = self.state.lock();
        state
            .requests
            .iter()
            .filter(|(path, _)| path.ends_with(ending))
            .map(|(_, body)| body.clone())
            .collect()
    }
}

#[async_trait]
impl Api for Server {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let (path, state) = (request.uri().path(), &mut *self.state.lock());
        let respond = |status: u16, body: Body| Ok(Response::builder().status(status).body(body).unwrap());
        if state.is_away {
            return Err(ApiError::new("connection refused"));
        }
        if let Some(query) = request.uri().query() {
            let (_, name) =
                query.split_once("fieldSelector=metadata.name%3D").expect("a node watches single objects");
            let (path, (watch, lines)) = (format!("{path}/{name}"), mpsc::unbounded());
            let end = json!({ "metadata": {
                "resourceVersion": state.version.to_string(), "annotations": { "k8s.io/initial-events-end": "true" },
            } });
            let first = state.objects.get(&path).map(|object| event("ADDED", object));
            first
                .into_iter()
                .chain([event("BOOKMARK", &end)])
                .for_each(|line| watch.unbounded_send(line).unwrap());
            state.watches.push((path, watch));
            return respond(200, Body::Stream(lines.boxed()));
        }
        let mut body: Value = serde_json::from_slice(request.body()).unwrap_or_default();
        state.requests.push((path.to_owned(), body.clone()));
        let (status, object) = if request.method() == Method::POST {
            let now = self.clock.now().seconds();
            body["status"]["token"] =
                jwt(now, now + body["spec"]["expirationSeconds"].as_i64().unwrap()).into();
            (201, body)
        } else {
            state
                .objects
                .get(path)
                .map_or((404, json!({ "message": "not found" })), |object| (200, object.clone()))
        };
        respond(status, Body::Full(object.to_string().into()))
    }
}

fn event(kind: &str, object: &Value) -> Bytes {
    format!("{}\n", json!({ "type": kind, "object": object })).into()
}

/// Waits for a state, for at most a minute.
pub(crate) async fn until(state: &str, mut is_reached: impl FnMut() -> bool) {
    let mut ticks = tokio::time::interval(Duration::from_millis(2));
    let wait = async {
        while !is_reached() {
            ticks.tick().await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), wait)
        .await
        .unwrap_or_else(|_| panic!("never reached: {state}"));
}
