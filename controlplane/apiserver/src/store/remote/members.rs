//! The endpoints of an external store: which one gets a call, and when another is tried.
//!
//! # Invariants
//! - Calls go round robin to the members that answered last time and had a leader.
//! - A write goes to a second member only if the first provably did nothing.
//! - A member without a leader gets a call only if no other takes it. The call then waits for the election, unless it is a watch.
//!
//! Source: etcd client/v3 (`retry.go`, `internal/resolver`); k8s.io/apiserver `storage/feature/feature_support_checker.go`.

use std::error::Error;
use std::iter::successors;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::{self, Either};
use keelson_proto::etcdserverpb::StatusRequest;
use keelson_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use parking_lot::Mutex;
use tonic::metadata::MetadataValue;
use tonic::transport::Channel;
use tonic::{Code, ConnectError, Request, Status};

use super::describe;
use crate::server::Ambient;

/// The pause between two probes of a member, which bounds the time until one that has recovered is used again.
const PROBE_INTERVAL: Duration = Duration::from_secs(3);
/// A member that is silent for so long gets no new calls. Those under way end with the connection's pings.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
const NOT_FOR_LEARNER: &str = "etcdserver: rpc not supported for learner";

/// The kind of a call, which decides whether it may be repeated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Call {
    Read,
    Write,
    Watch,
}

/// A call's need for a leader: etcd's `WithRequireLeader`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Leader {
    /// A member without a leader refuses the call, and ends a stream.
    Required,
    /// A member without a leader waits for an election.
    Awaited,
}

/// A failure of the member rather than of the call.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Fault {
    /// There was no connection, or the member is a learner.
    NotServed,
    /// Refused for want of a leader.
    NoLeader,
    /// The connection broke or the member gave up; a write may have been applied.
    Broken,
}

#[derive(Debug)]
pub(super) struct Members {
    all: Vec<Arc<Member>>,
    turn: AtomicUsize,
}

#[derive(Debug)]
pub(super) struct Member {
    url: String,
    pub(super) channel: Channel,
    state: Mutex<State>,
}

#[derive(Debug, Default)]
struct State {
    health: Health,
    /// Forgotten when the member fails, since it may return with another version.
    answers_progress: Option<bool>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum Health {
    #[default]
    Unknown,
    Ready,
    Leaderless,
    Down,
}

impl Members {
    pub(super) fn new(channels: impl IntoIterator<Item = (String, Channel)>) -> Members {
        let member = |(url, channel)| Arc::new(Member { url, channel, state: Mutex::default() });
        Members { all: channels.into_iter().map(member).collect(), turn: AtomicUsize::new(0) }
    }

    /// Runs `attempt` on one member after another, for as long as the call may be repeated.
    pub(super) async fn call<T, F>(
        &self,
        call: Call,
        attempt: impl Fn(Arc<Member>, Leader) -> F,
    ) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Status>>,
    {
        let last_resort = if call == Call::Watch { Leader::Required } else { Leader::Awaited };
        if let [only] = self.all.as_slice() {
            return only.observe(attempt(Arc::clone(only), last_resort).await);
        }
        let mut failure = Status::unavailable("no endpoint of the store is available");
        for is_probed in [false, true] {
            if is_probed {
                self.probe_until(|fault| fault == Some(Fault::NoLeader)).await?;
            }
            for member in self.reachable() {
                match member.observe(attempt(Arc::clone(&member), Leader::Required).await) {
                    Err(status) if call.may_repeat(&status) => failure = status,
                    done => return done,
                }
            }
            if let Some(member) = self.all.iter().find(|member| member.health() == Health::Leaderless) {
                return member.observe(attempt(Arc::clone(member), last_resort).await);
            }
        }
        Err(failure)
    }

    /// The ready members, beginning with the one whose turn it is, then those that had no leader.
    fn reachable(&self) -> Vec<Arc<Member>> {
        let of = |health| self.all.iter().filter(move |member| member.health() == health).cloned();
        let mut members: Vec<_> = of(Health::Ready).collect();
        let first = self.turn.fetch_add(1, Ordering::Relaxed).checked_rem(members.len());
        members.rotate_left(first.unwrap_or(0));
        members.extend(of(Health::Leaderless));
        members
    }

    /// Probes all members at once, until one is ready or fails in a way that `will_do`.
    async fn probe_until(&self, will_do: fn(Option<Fault>) -> bool) -> Result<(), Status> {
        if self.all.is_empty() {
            return Ok(());
        }
        let mut probes = Vec::new();
        for member in &self.all {
            let probe = async move {
                match member.probe().await {
                    Err(status) if !will_do(Fault::of(&status)) => Err(status),
                    _ => Ok(()),
                }
            };
            probes.push(probe.boxed());
        }
        future::select_ok(probes).await.map(drop)
    }

    /// Waits a bounded time for a member that is ready.
    pub(super) async fn connect(&self, ambient: &dyn Ambient) {
        drop(future::select(self.probe_until(|_| false).boxed(), ambient.sleep(PROBE_TIMEOUT)).await);
    }

    /// Probes each member until the future is dropped. A single endpoint leaves nothing to choose, and is not probed.
    pub(super) async fn monitor(&self, ambient: &dyn Ambient) {
        if self.all.len() > 1 {
            let monitors: Vec<_> = self.all.iter().map(|member| member.monitor(ambient)).collect();
            future::join_all(monitors).await;
        }
    }
}

impl Member {
    /// Whether the member's answers to progress requests can be trusted; its version is asked if it is not known.
    pub(super) async fn answers_progress(&self) -> Result<bool, Status> {
        let known = self.state.lock().answers_progress;
        match known {
            Some(known) => Ok(known),
            None => self.probe().await,
        }
    }

    /// Notes what the result of a call says about the member.
    pub(super) fn observe<T>(&self, result: Result<T, Status>) -> Result<T, Status> {
        match &result {
            Ok(_) => self.note_answer(),
            Err(status) => self.note_failure(status),
        }
        result
    }

    /// As [`Member::observe`], for a call or a stream that has failed.
    pub(super) fn note_failure(&self, status: &Status) {
        let Some(fault) = Fault::of(status) else { return self.note_answer() };
        let health = if fault == Fault::NoLeader { Health::Leaderless } else { Health::Down };
        let before = std::mem::replace(&mut *self.state.lock(), State { health, answers_progress: None });
        if before.health != health {
            tracing::warn!(
                server = self.url,
                error = describe(status),
                "a server of --etcd-servers is unavailable"
            );
        }
    }

    fn note_answer(&self) {
        let before = std::mem::replace(&mut self.state.lock().health, Health::Ready);
        if matches!(before, Health::Leaderless | Health::Down) {
            tracing::info!(server = self.url, "a server of --etcd-servers is available again");
        }
    }

    fn health(&self) -> Health {
        self.state.lock().health
    }

    async fn monitor(&self, ambient: &dyn Ambient) {
        loop {
            if let Either::Right(_) = future::select(self.probe().boxed(), ambient.sleep(PROBE_TIMEOUT)).await
            {
                self.note_failure(&Status::unavailable(format!("no answer within {PROBE_TIMEOUT:?}")));
            }
            ambient.sleep(PROBE_INTERVAL).await;
        }
    }

    /// Asks for the member's status; returns whether it answers progress requests rightly.
    async fn probe(&self) -> Result<bool, Status> {
        let mut client = MaintenanceClient::new(self.channel.clone());
        let version = match client.status(Leader::Required.request(StatusRequest::default())).await {
            Ok(status) if status.get_ref().is_learner => Err(Status::failed_precondition(NOT_FOR_LEARNER)),
            Ok(status) => Ok(status.into_inner().version),
            // With authentication, only root may ask.
            Err(status) if Fault::of(&status).is_none() => Ok(String::new()),
            Err(status) => Err(status),
        };
        let version = self.observe(version)?;
        let answers = answers_progress(&version);
        if self.state.lock().answers_progress.replace(answers) != Some(answers) && !answers {
            let (server, remedy) = (&self.url, "use etcd 3.4.31, 3.5.13 or later, and allow the Status call");
            tracing::warn!(server, version, remedy, "not requesting watch progress, so bookmarks are rare");
        }
        Ok(answers)
    }
}

impl Call {
    fn may_repeat(self, status: &Status) -> bool {
        Fault::of(status).is_some_and(|fault| fault != Fault::Broken || self != Call::Write)
    }
}

impl Leader {
    pub(super) fn request<T>(self, message: T) -> Request<T> {
        let mut request = Request::new(message);
        if self == Leader::Required {
            request.metadata_mut().insert("hasleader", MetadataValue::from_static("true"));
        }
        request
    }
}

impl Fault {
    pub(super) fn of(status: &Status) -> Option<Fault> {
        let mut causes = successors(status.source(), |&cause| cause.source());
        if causes.any(|cause| cause.is::<ConnectError>()) || status.message() == NOT_FOR_LEARNER {
            return Some(Fault::NotServed);
        }
        match status.code() {
            Code::Unavailable if status.message() == "etcdserver: no leader" => Some(Fault::NoLeader),
            Code::Unavailable | Code::Cancelled => Some(Fault::Broken),
            // Only the transport's errors have a source.
            _ => status.source().map(|_| Fault::Broken),
        }
    }
}

/// Before 3.4.31 and 3.5.13, etcd's answer to a progress request could overtake events, which a client then never saw.
fn answers_progress(version: &str) -> bool {
    let version = version.trim_start_matches('v').split('+').next().unwrap_or_default();
    let (numbers, prerelease) = version.split_once('-').unwrap_or((version, ""));
    let numbers: Result<Vec<u32>, _> = numbers.split('.').map(str::parse).collect();
    let Ok(&[major, minor, patch]) = numbers.as_deref() else { return false };
    let first_right = if (major, minor) <= (3, 4) { (3, 4, 31, true) } else { (3, 5, 13, true) };
    (major, minor, patch, prerelease.is_empty()) >= first_right
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_is_trusted_from_the_releases_that_upstream_trusts() {
        for version in ["3.4.31", "3.4.40", "3.5.13", "v3.5.13+vendor-1", "3.6.0-alpha.0", "3.7.3", "4.0.0"] {
            assert!(answers_progress(version), "{version}");
        }
        for version in ["2.9.99", "3.3.40", "3.4.30", "3.5.0", "3.5.12", "3.5.13-rc.1", "3.6", "", "new"] {
            assert!(!answers_progress(version), "{version}");
        }
    }
}
