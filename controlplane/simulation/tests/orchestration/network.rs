//! A faulty network to the API server: requests and responses are lost, delayed or rejected, as drawn from the seed.
//!
//! # Invariants
//! - A delayed request arrives even if its sender is gone by then.
//! - A watch delivers all events in order until it breaks.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::StreamExt;
use futures::channel::{mpsc, oneshot};
use futures::future::BoxFuture;
use futures::stream::{self, BoxStream};
use http::{Method, Request, Response, StatusCode, header};
use keelson_client::{Api, ApiError, Body, Clock, User};
use keelson_simulation::World;
use keelson_simulation::invariants::LATE_MAX;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::planted::Bug;
use crate::random::Random;

pub(crate) struct Faults {
    pub(crate) world: Arc<World>,
    pub(crate) random: Random,
    pub(crate) bug: Option<Bug>,
    state: Mutex<State>,
    /// What is under way.
    wire: mpsc::UnboundedSender<BoxFuture<'static, ()>>,
}

#[derive(Default)]
struct State {
    are_over: bool,
    /// The newest revision of the store.
    revision: u64,
    /// Partitioned processes and users, and until when.
    cut_off: BTreeMap<String, Duration>,
    /// Requests by user agent, method and resource.
    requests: BTreeMap<String, u64>,
    /// Writes that only a leader may do and that were done since they were taken last.
    leader_writes: Vec<LeaderWrite>,
}

/// A write that only the holder of a Lease may do.
#[derive(Clone, Debug)]
pub(crate) struct LeaderWrite {
    pub(crate) lease: &'static str,
    pub(crate) by: String,
    pub(crate) revision: u64,
    pub(crate) what: String,
}

/// What becomes of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fate {
    Arrives,
    /// It never arrives.
    Lost,
    /// It is executed, and the response is lost.
    ResponseLost,
    /// An overloaded or stopping server rejects it.
    Rejected(u16),
    /// It is done later.
    Late(Duration),
}

impl Faults {
    /// Faults, and what has to run for requests to arrive.
    pub(crate) fn new(
        world: &Arc<World>,
        random: Random,
        bug: Option<Bug>,
    ) -> (Arc<Faults>, BoxFuture<'static, ()>) {
        let (wire, sent) = mpsc::unbounded();
        let faults = Faults { world: Arc::clone(world), random, bug, state: Mutex::default(), wire };
        (Arc::new(faults), Box::pin(sent.for_each_concurrent(None, |sent: BoxFuture<'static, ()>| sent)))
    }

    pub(crate) fn end(&self) {
        let mut state = self.state.lock();
        state.are_over = true;
        state.cut_off.clear();
    }

    pub(crate) fn are_over(&self) -> bool {
        self.state.lock().are_over
    }

    /// The store is at a revision.
    pub(crate) fn reached(&self, revision: u64) {
        self.state.lock().revision = revision;
    }

    /// Partitions a process or user for a time.
    pub(crate) fn cut_off(&self, name: &str, time: Duration) {
        let until = self.world.uptime() + time;
        self.state.lock().cut_off.insert(name.to_owned(), until);
    }

    /// Requests by user agent, method and resource since they were taken last.
    pub(crate) fn take_requests(&self) -> BTreeMap<String, u64> {
        std::mem::take(&mut self.state.lock().requests)
    }

    /// Writes of leaders up to a revision that were not taken yet.
    pub(crate) fn take_leader_writes(&self, revision: u64) -> Vec<LeaderWrite> {
        self.state.lock().leader_writes.extract_if(.., |led| led.revision <= revision).collect()
    }

    fn fate(&self, is_write: bool) -> Fate {
        if self.are_over() {
            return Fate::Arrives;
        }
        if is_write && matches!(self.bug, Some(Bug::NoFence)) && self.random.permille(200) {
            return Fate::Late(self.random.seconds(15, LATE_MAX.as_secs()));
        }
        match self.random.below(1000) {
            0..10 => Fate::Lost,
            10..20 if is_write => Fate::ResponseLost,
            20..25 => Fate::Rejected(*self.random.one_of(&[429, 500, 503]).expect("there are some")),
            25..45 => Fate::Late(self.random.seconds(0, 2)),
            45..48 => Fate::Late(self.random.seconds(2, LATE_MAX.as_secs())),
            _ => Fate::Arrives,
        }
    }

    /// Waits while a process or user is partitioned; returns whether it was.
    async fn silence(&self, process: &str, user: &str) -> bool {
        let is_cut_off = || {
            let (state, now) = (self.state.lock(), self.world.uptime());
            [process, user].iter().any(|name| state.cut_off.get(*name).is_some_and(|until| *until > now))
        };
        let was_cut_off = is_cut_off();
        while is_cut_off() {
            self.world.sleep(Duration::from_secs(1)).await;
        }
        was_cut_off
    }
}

pub(crate) struct Network {
    pub(crate) faults: Arc<Faults>,
    pub(crate) api: Arc<dyn Api>,
    /// The client's process.
    pub(crate) process: String,
}

#[async_trait]
impl Api for Network {
    async fn round_trip(&self, mut request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let faults = &self.faults;
        let user = request.extensions().get::<User>().map(|user| user.name.to_string()).unwrap_or_default();
        let is_write = request.method() != Method::GET;
        let is_watch = request.uri().query().is_some_and(|query| query.contains("watch=1"));
        *faults.state.lock().requests.entry(resource(&request)).or_default() += 1;
        if faults.silence(&self.process, &user).await {
            return Err(lost());
        }
        if let Some(bug) = faults.bug {
            bug.on_request(&mut request);
            if bug.doubles(&request) {
                drop(self.api.round_trip(copy(&request)).await);
            }
        }
        let fate = faults.fate(is_write);
        match fate {
            Fate::Lost => return Err(lost()),
            Fate::Rejected(code) => return Ok(error_response(code)),
            _ => {}
        }
        let response = match fate {
            Fate::Late(time) => self.send(request, time).await?,
            _ => arrive(&self.api, faults, &self.process, request).await?,
        };
        if fate == Fate::ResponseLost {
            return Err(lost());
        }
        Ok(if is_watch { response.map(|body| self.watched(body, user)) } else { response })
    }
}

impl Network {
    /// Sends a request that takes its time, and arrives even if nobody waits for it any more.
    async fn send(&self, request: Request<Bytes>, time: Duration) -> Result<Response<Body>, ApiError> {
        let (response, answered) = oneshot::channel();
        let (api, faults, process) = (Arc::clone(&self.api), Arc::clone(&self.faults), self.process.clone());
        let sent = async move {
            faults.world.sleep(time).await;
            drop(response.send(arrive(&api, &faults, &process, request).await));
        };
        self.faults.wire.unbounded_send(Box::pin(sent)).expect("the network is there as long as its users");
        answered.await.unwrap_or_else(|_| Err(lost()))
    }

    /// A watch that is late at times, and breaks at some.
    fn watched(&self, body: Body, user: String) -> Body {
        let pieces: BoxStream<'static, Bytes> = match body {
            Body::Full(bytes) => stream::once(std::future::ready(bytes)).boxed(),
            Body::Stream(pieces) => pieces,
        };
        let begin = (pieces, Arc::clone(&self.faults), self.process.clone(), user, false);
        let told = stream::unfold(begin, |(mut pieces, faults, process, user, is_broken)| async move {
            if is_broken {
                return None;
            }
            let mut piece = pieces.next().await?;
            if faults.silence(&process, &user).await {
                return None;
            }
            let mut is_broken = false;
            if !faults.are_over() {
                match faults.random.below(1000) {
                    0..4 => return None,
                    4..8 => {
                        piece.truncate(piece.len() / 2);
                        is_broken = true;
                    }
                    8..18 => faults.world.sleep(faults.random.seconds(0, 3)).await,
                    18..20 => {
                        let time = faults.random.seconds(3, LATE_MAX.as_secs());
                        faults.world.sleep(time).await;
                    }
                    _ => {}
                }
            }
            Some((piece, (pieces, faults, process, user, is_broken)))
        });
        Body::Stream(told.boxed())
    }
}

/// Delivers a request, and records it if it is a leader's write.
async fn arrive(
    api: &Arc<dyn Api>,
    faults: &Faults,
    process: &str,
    request: Request<Bytes>,
) -> Result<Response<Body>, ApiError> {
    let Some(lease) = required_lease(&request) else { return api.round_trip(request).await };
    let (known, what) = (faults.state.lock().revision, format!("{} {}", request.method(), request.uri()));
    let (parts, body) = api.round_trip(request).await?.into_parts();
    let body = body.into_bytes().await;
    let object: Value = serde_json::from_slice(&body).unwrap_or_default();
    let revision = object["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok());
    // What changed nothing has the revision of an earlier write.
    if let Some(revision) = revision.filter(|revision| parts.status.is_success() && *revision > known) {
        faults.state.lock().leader_writes.push(LeaderWrite { lease, by: process.to_owned(), revision, what });
    }
    Ok(Response::from_parts(parts, Body::Full(body)))
}

/// The Lease that a write needs; none for reads, Leases and Events.
fn required_lease(request: &Request<Bytes>) -> Option<&'static str> {
    let path = request.uri().path();
    if request.method() == Method::GET || path.contains("/leases") || path.contains("/events") {
        return None;
    }
    let agent = request.headers().get(header::USER_AGENT)?.to_str().ok()?;
    match agent.split('/').next()? {
        "kube-controller-manager" => Some("keelson-controllers"),
        "kube-scheduler" => Some("kube-scheduler"),
        _ => None,
    }
}

fn copy(request: &Request<Bytes>) -> Request<Bytes> {
    let mut copy = Request::new(request.body().clone());
    *copy.method_mut() = request.method().clone();
    *copy.uri_mut() = request.uri().clone();
    *copy.headers_mut() = request.headers().clone();
    *copy.extensions_mut() = request.extensions().clone();
    copy
}

/// User agent, method and resource.
fn resource(request: &Request<Bytes>) -> String {
    let agent = request.headers().get(header::USER_AGENT).and_then(|agent| agent.to_str().ok());
    let agent = agent.and_then(|agent| agent.split('/').next()).unwrap_or_default();
    let parts: Vec<&str> = request.uri().path().split('/').collect();
    let names =
        ["pods", "nodes", "leases", "events", "replicasets", "deployments", "endpointslices", "endpoints"];
    let name = parts.iter().find(|part| names.contains(part)).or(parts.last()).copied().unwrap_or_default();
    let verb = match request.uri().query() {
        Some(query) if query.contains("watch=1") => "WATCH",
        _ => request.method().as_str(),
    };
    format!("{agent} {verb} {name}")
}

fn lost() -> ApiError {
    ApiError::new("connection reset by peer")
}

fn error_response(code: u16) -> Response<Body> {
    let status = json!({ "kind": "Status", "apiVersion": "v1", "status": "Failure", "message": "overloaded", "code": code });
    let mut response = Response::new(Body::Full(status.to_string().into()));
    *response.status_mut() = StatusCode::from_u16(code).expect("it is a status");
    response
}
