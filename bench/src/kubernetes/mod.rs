//! Work for a Kubernetes API server with its store: what agents, controllers and users ask for.
//!
//! # Invariants
//! - The same requests for every server, by TLS and HTTP/2.
//! - CPU time and memory are those of the API server and its store together.

mod client;
mod definitions;
mod deploy;
mod events;
mod hostile;
mod objects;
pub mod scheduler;
mod servers;

use std::cell::Cell;
use std::path::Path;
use std::rc::Rc;
use std::time::Duration;

use bytes::Bytes;
use http::Method;
use tokio::task::JoinHandle;

use self::client::{Answer, JSON, PROTOBUF, Prepared};
pub use self::hostile::Attack;
pub(crate) use self::hostile::{AttackOptions, attack};
use self::objects::{CONFIG_MAPS, LEASES, PODS};
use self::servers::Servers;
use crate::client::{CallError, Connection};
use crate::clock::pause;
use crate::compare::scenario::RunError;
use crate::compare::servers::Program;
use crate::figures::{Figures, Metric};
use crate::load::{self, Client, Timing};
use crate::progress::Progress;
use crate::recorder::Recorder;
use crate::target::Target;

/// A kind of work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// One Pod of many, in JSON.
    Get,
    /// New Pods.
    Create,
    /// All Pods in JSON.
    ListJson,
    /// All Pods in protobuf.
    ListProtobuf,
    /// Updates of one ConfigMap, watched by many.
    Watch,
    /// Renewals of a Lease per client.
    Renew,
    /// One Pod of many, a hundred times a second, while others attack.
    Beside(Attack),
    /// Memory after `kubectl explain`, a download of the OpenAPI document and twenty informers.
    Footprint,
    /// A Deployment with so many pods, until all are ready on simulated nodes.
    Deploy,
    /// New CustomResourceDefinitions beside so many others, until they are established.
    Define(u64),
}

/// What to do, and how much of it.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The kind.
    pub kind: Kind,
    /// Concurrent clients, ten to a connection; for [`Kind::Watch`] the watchers.
    pub clients: usize,
    /// Pods that exist before a read.
    pub pods: u64,
    /// When, and for how long.
    pub timing: Timing,
    /// How long memory is given to settle.
    pub settle: Duration,
}

/// Starts the servers, does the work, and says what it took.
///
/// # Errors
/// A server does not start, or the first refused request.
pub async fn run(
    options: Options,
    program: &Program,
    directory: &Path,
    cores: Option<&str>,
    progress: &Progress,
) -> Result<Figures, RunError> {
    let servers = Servers::start(program, directory, cores).await?;
    let target = servers.target();
    let mut connections = target.connect(options.clients.div_ceil(10)).await?;
    let first = &mut connections[0];
    let namespace = Prepared::send(first, Method::POST, "/api/v1/namespaces", objects::namespace());
    client::call(first, &namespace).await?;
    let seats = || {
        (0..options.clients).map(|number| (number as u64, connections[number % connections.len()].clone()))
    };
    let timing = options.timing;
    let figures = match options.kind {
        Kind::Get => {
            fill(&connections, options.pods, progress).await?;
            let clients = seats().map(|(number, connection)| Get::new(connection, number, options)).collect();
            load::run(&target, clients, timing, progress).await?
        }
        Kind::Create => {
            let step = options.clients as u64;
            let clients = seats().map(|(next, connection)| Create { connection, next, step }).collect();
            load::run(&target, clients, timing, progress).await?
        }
        Kind::ListJson | Kind::ListProtobuf => {
            fill(&connections, options.pods, progress).await?;
            let accept = if options.kind == Kind::ListJson { JSON } else { PROTOBUF };
            let clients =
                seats().map(|(_, connection)| List::new(connection, accept, options.pods)).collect();
            load::run(&target, clients, timing, progress).await?
        }
        Kind::Renew => {
            let mut clients = Vec::with_capacity(options.clients);
            for (number, connection) in seats() {
                clients.push(Renew::new(connection, number).await?);
            }
            load::run(&target, clients, timing, progress).await?
        }
        Kind::Watch => watch(&target, &connections, options, progress).await?,
        Kind::Beside(attack) => {
            fill(&connections, options.pods, progress).await?;
            hostile::beside(attack, &servers, &mut connections[0], options, progress).await?
        }
        Kind::Deploy => deploy::run(&servers, &mut connections[0], options, directory, progress).await?,
        Kind::Define(existing) => {
            definitions::run(&target, &connections[0], existing, options.settle, progress).await?
        }
        Kind::Footprint => {
            let mut figures = Figures::default();
            figures.set(Metric::StartMs, servers.ready_after.as_secs_f64() * 1e3);
            let _informers = use_as_people_do(&connections[0]).await?;
            pause(options.settle).await;
            let usage = target.usage().ok_or(CallError::NoPids)?;
            figures.set(Metric::Resident, usage.resident_bytes as f64);
            figures
        }
    };
    Ok(figures)
}

/// Creates this many Pods, with many requests in flight.
async fn fill(connections: &[Connection], pods: u64, progress: &Progress) -> Result<(), CallError> {
    const WRITERS: u64 = 50;
    let done = Rc::new(Cell::new(0));
    let writers: Vec<JoinHandle<Result<(), CallError>>> = (0..WRITERS)
        .map(|writer| {
            let connection = connections[writer as usize % connections.len()].clone();
            let (progress, done) = (progress.clone(), done.clone());
            tokio::task::spawn_local(async move {
                let mut client = Create { connection, next: writer, step: WRITERS };
                while client.next < pods {
                    client.operate().await?;
                    done.set(done.get() + 1);
                    progress.pieces(done.get(), pods, "Pods");
                }
                Ok(())
            })
        })
        .collect();
    for writer in writers {
        writer.await.expect("a load task does not panic")?;
    }
    progress.clear();
    Ok(())
}

/// Reads Pods in turn.
struct Get {
    connection: Connection,
    requests: Vec<Prepared>,
    next: usize,
}

impl Get {
    fn new(connection: Connection, number: u64, options: Options) -> Self {
        Get::by(None, connection, number, options)
    }

    /// As the user with this token instead of the administrator.
    fn by(token: Option<&str>, connection: Connection, number: u64, options: Options) -> Self {
        /// Enough that no cache of single answers helps.
        const READY: u64 = 100;
        let pods = (0..READY).map(|turn| (number + turn * options.clients as u64) % options.pods);
        let get = |pod| {
            let get = Prepared::get(&connection, &format!("{PODS}/{}", objects::pod_name(pod)), JSON);
            token.into_iter().fold(get, Prepared::by)
        };
        let requests = pods.map(get).collect();
        Get { connection, requests, next: 0 }
    }
}

impl Client for Get {
    async fn operate(&mut self) -> Result<(), CallError> {
        self.next = (self.next + 1) % self.requests.len();
        client::call_and_drop(&mut self.connection, &self.requests[self.next]).await.map(drop)
    }
}

/// Makes a new Pod with each request.
struct Create {
    connection: Connection,
    next: u64,
    step: u64,
}

impl Client for Create {
    async fn operate(&mut self) -> Result<(), CallError> {
        let request = Prepared::send(&self.connection, Method::POST, PODS, objects::pod(self.next));
        self.next += self.step;
        client::call_and_drop(&mut self.connection, &request).await.map(drop)
    }
}

/// Reads all Pods at once.
struct List {
    connection: Connection,
    request: Prepared,
    bytes_min: u64,
}

impl List {
    fn new(connection: Connection, accept: &str, pods: u64) -> Self {
        /// No Pod is shorter than this in any form.
        const POD_BYTES_MIN: u64 = 500;
        let request = Prepared::get(&connection, "/api/v1/pods", accept);
        List { connection, request, bytes_min: pods * POD_BYTES_MIN }
    }
}

impl Client for List {
    async fn operate(&mut self) -> Result<(), CallError> {
        let bytes = client::call_and_drop(&mut self.connection, &self.request).await?;
        if bytes >= self.bytes_min {
            return Ok(());
        }
        let reason = format!("{bytes} bytes, where at least {} are stored", self.bytes_min);
        Err(CallError::Answer { path: "/api/v1/pods", reason })
    }
}

/// Renews one Lease as a node does: each renewal names the version that the one before it got.
struct Renew {
    connection: Connection,
    path: String,
    holder: u64,
    renewals: u64,
    version: String,
}

impl Renew {
    async fn new(mut connection: Connection, holder: u64) -> Result<Self, CallError> {
        let create = Prepared::send(&connection, Method::POST, LEASES, objects::lease(holder, 0, None));
        let version = version(&client::call(&mut connection, &create).await?)?;
        Ok(Renew { connection, path: format!("{LEASES}/node-{holder}"), holder, renewals: 0, version })
    }
}

impl Client for Renew {
    async fn operate(&mut self) -> Result<(), CallError> {
        self.renewals += 1;
        let lease = objects::lease(self.holder, self.renewals, Some(&self.version));
        let renewal = Prepared::send(&self.connection, Method::PUT, &self.path, lease);
        self.version = version(&client::call(&mut self.connection, &renewal).await?)?;
        Ok(())
    }
}

/// The version in an object, without decoding all of it.
fn version(object: &Bytes) -> Result<String, CallError> {
    let text = String::from_utf8_lossy(object);
    let found = text.split_once(r#""resourceVersion":""#).and_then(|(_, rest)| rest.split_once('"'));
    let version = found.map(|(version, _)| version.to_owned());
    version.ok_or_else(|| CallError::Answer { path: LEASES, reason: "it has no resourceVersion".into() })
}

/// Updates one object at a fixed rate while all watch it; what an event costs.
async fn watch(
    target: &Target,
    connections: &[Connection],
    options: Options,
    progress: &Progress,
) -> Result<Figures, CallError> {
    let mut writer = connections[0].clone();
    let create = Prepared::send(&writer, Method::POST, CONFIG_MAPS, objects::watched(0));
    client::call(&mut writer, &create).await?;
    let mut watches = Vec::with_capacity(options.clients);
    for number in 0..options.clients {
        let mut connection = connections[number % connections.len()].clone();
        let request = Prepared::get(&connection, &format!("{CONFIG_MAPS}?watch=true"), JSON);
        let mut watch = client::open(&mut connection, &request).await?;
        // The object as it is comes first: from here on it is watched.
        lines(&mut watch).await?;
        watches.push(watch);
    }
    let recorder = Rc::new(Recorder::new(options.timing.warm_up, options.timing.duration));
    let mut readers: Vec<JoinHandle<Result<(), CallError>>> = Vec::new();
    for mut watch in watches {
        let recorder = recorder.clone();
        readers.push(tokio::task::spawn_local(async move {
            loop {
                recorder.done_more(lines(&mut watch).await?);
            }
        }));
    }
    let updates = {
        let recorder = recorder.clone();
        tokio::task::spawn_local(async move {
            let crate::pace::Pace::Open { rate } = options.timing.pace else { return Ok(()) };
            for number in 1.. {
                let due = Duration::from_secs_f64(number as f64 / rate);
                if due >= recorder.until {
                    break;
                }
                recorder.clock.sleep_until(due).await;
                let path = format!("{CONFIG_MAPS}/watched");
                let update = Prepared::send(&writer, Method::PUT, &path, objects::watched(number));
                client::call_and_drop(&mut writer, &update).await?;
            }
            Ok::<(), CallError>(())
        })
    };
    let (before, after) = load::window(target, &recorder, &readers, progress).await;
    updates.await.expect("a load task does not panic")?;
    for reader in readers {
        if reader.is_finished() {
            reader.await.expect("a load task does not panic")?;
        } else {
            reader.abort();
        }
    }
    let mut figures = Figures::default();
    figures.set(Metric::EventsPerS, recorder.done() as f64 / options.timing.duration.as_secs_f64());
    figures.spent_on_events(before, after, recorder.done());
    Ok(figures)
}

/// Waits for events and counts them: each is a line.
async fn lines(watch: &mut Answer) -> Result<u64, CallError> {
    loop {
        let piece = watch.piece().await?;
        let piece =
            piece.ok_or_else(|| CallError::Answer { path: CONFIG_MAPS, reason: "the watch ended".into() })?;
        let ends = piece.iter().filter(|byte| **byte == b'\n').count() as u64;
        if ends > 0 {
            return Ok(ends);
        }
    }
}

/// What `kubectl explain`, a client that reads the whole document, and the informers of a controller manager ask for;
/// the informers stay as long as the answer does.
async fn use_as_people_do(connection: &Connection) -> Result<Vec<Answer>, CallError> {
    const DOCUMENTS: [(&str, &str); 4] = [
        ("/openapi/v3", JSON),
        ("/openapi/v3/api/v1", JSON),
        ("/openapi/v3/apis/apps/v1", JSON),
        ("/openapi/v2", "application/com.github.proto-openapi.spec.v2@v1.0+protobuf"),
    ];
    const INFORMED: [&str; 20] = [
        "/api/v1/namespaces",
        "/api/v1/nodes",
        "/api/v1/pods",
        "/api/v1/services",
        "/api/v1/endpoints",
        "/api/v1/configmaps",
        "/api/v1/secrets",
        "/api/v1/serviceaccounts",
        "/api/v1/persistentvolumes",
        "/api/v1/persistentvolumeclaims",
        "/apis/apps/v1/deployments",
        "/apis/apps/v1/replicasets",
        "/apis/apps/v1/statefulsets",
        "/apis/apps/v1/daemonsets",
        "/apis/batch/v1/jobs",
        "/apis/batch/v1/cronjobs",
        "/apis/discovery.k8s.io/v1/endpointslices",
        "/apis/networking.k8s.io/v1/ingresses",
        "/apis/rbac.authorization.k8s.io/v1/clusterroles",
        "/apis/storage.k8s.io/v1/storageclasses",
    ];
    let mut connection = connection.clone();
    for (path, accept) in DOCUMENTS {
        let request = Prepared::get(&connection, path, accept);
        client::call_and_drop(&mut connection, &request).await?;
    }
    let mut informers = Vec::new();
    for path in INFORMED {
        let list = Prepared::get(&connection, &format!("{path}?limit=500&resourceVersion=0"), PROTOBUF);
        client::call_and_drop(&mut connection, &list).await?;
        let watch =
            format!("{path}?watch=true&allowWatchBookmarks=true&timeoutSeconds=600&resourceVersion=0");
        let watch = Prepared::get(&connection, &watch, PROTOBUF);
        informers.push(client::open(&mut connection, &watch).await?);
    }
    Ok(informers)
}
