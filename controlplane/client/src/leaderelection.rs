//! Leader election on a Lease.
//!
//! # Invariants
//! - The holder of the Lease is the leader.
//! - Remote clocks are not trusted: a Lease expires when it has not changed for its duration on the local clock.
//! - With our API server, safety needs no clock: every write carries the Lease's resource version and is rejected under another
//!   ([`Fence`]). With other servers, the work stops before the Lease expires.
//!
//! Source: client-go `tools/leaderelection`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, Either};
use serde_json::{Value, json};

use crate::api::Fence;
use crate::client::Client;
use crate::clock::Clock;
use crate::error::ApiError;
use crate::watched::Watched;

/// The namespace of the Leases that a [`Fence`] can name.
const NAMESPACE: &str = "kube-system";
/// The longest wait after a renewal that failed.
const RETRY_AFTER_FAILURE: Duration = Duration::from_secs(1);
/// Among failures in a row to acquire the Lease: the first that is a warning, and the distance to the next.
const FIRST_WARNED: u64 = 3;
const WARNED_EVERY: u64 = 30;

/// The Lease and the times of an election; upstream's `LeaderElectionConfiguration`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaderElection {
    /// Namespace of the Lease.
    pub namespace: String,
    /// Name of the Lease.
    pub name: String,
    /// How long other candidates wait for a Lease that does not change.
    pub lease_duration: Duration,
    /// A leader that cannot renew for this long stops its work. It must be less than `lease_duration`.
    pub renew_deadline: Duration,
    /// The time between renewals, and between attempts to acquire the Lease. It must be less than `renew_deadline`.
    pub retry_period: Duration,
}

impl LeaderElection {
    /// The defaults for a Lease of `kube-system`.
    pub fn new(name: &str) -> LeaderElection {
        LeaderElection {
            namespace: NAMESPACE.to_owned(),
            name: name.to_owned(),
            lease_duration: Duration::from_secs(15),
            renew_deadline: Duration::from_secs(10),
            // Upstream takes two seconds; each renewal is a write, and wakes disks.
            retry_period: Duration::from_secs(5),
        }
    }
}

pub struct LeaderElector {
    client: Client,
    clock: Arc<dyn Clock>,
    /// The holder identity, by which a restarted process recognizes its Lease.
    identity: String,
    election: LeaderElection,
    /// The Lease as it was written last.
    fence: Arc<Watched<Fence>>,
}

/// A Lease as it was read or written.
struct ObservedLease {
    object: Value,
    version: u64,
    /// When this version was first observed; for a write of this process, when it was sent. Others may have seen it since then.
    since: Duration,
}

impl LeaderElector {
    /// A candidate for a Lease of `kube-system`. `identity` must be unique, and stable across restarts.
    pub fn new(
        client: Client,
        clock: Arc<dyn Clock>,
        lease: &'static str,
        identity: String,
    ) -> LeaderElector {
        let fence = Arc::new(Watched::new(Fence { lease, version: 0 }));
        LeaderElector { client, clock, identity, election: LeaderElection::new(lease), fence }
    }

    /// The same candidate with other times, or for another Lease. Writes under another Lease carry no [`Fence`]: the renew
    /// deadline guards them, as with a remote server.
    #[must_use]
    pub fn with_election(self, election: LeaderElection) -> LeaderElector {
        LeaderElector { election, ..self }
    }

    /// A client for the work that only the leader may do.
    pub fn client(&self) -> Client {
        if self.election.namespace == NAMESPACE && self.lease() == self.fence.get().lease {
            self.client.with_fence(Arc::clone(&self.fence))
        } else {
            self.client.clone()
        }
    }

    /// Runs `work` while this process is the leader, and cancels it when leadership is lost; never returns.
    pub async fn run<F: Future<Output = ()>>(&self, work: impl Fn() -> F) {
        loop {
            let observed = self.acquire().await;
            tracing::info!(lease = self.lease(), identity = self.identity, "acquired leader lease");
            tokio::select! {
                biased;
                () = self.renew_until_lost(observed) => {}
                () = work() => {}
            }
            tracing::info!(lease = self.lease(), identity = self.identity, "lost leader lease");
        }
    }

    /// Releases the Lease, so that other candidates need not wait for it to expire.
    pub async fn release(&self) {
        // A renewal that was cancelled in flight can land between the read and the update.
        for _ in 0..2 {
            let Ok(Some(ObservedLease { mut object, .. })) = self.read(None).await else { return };
            if holder(&object) != self.identity {
                return;
            }
            object["spec"]["holderIdentity"] = "".into();
            object["spec"]["leaseDurationSeconds"] = 1.into();
            // After any other failure, the Lease expires.
            if !self.client.update(&self.path(), &object).await.is_err_and(|error| error.is_conflict()) {
                return;
            }
        }
    }

    /// Waits until the Lease is acquired.
    async fn acquire(&self) -> ObservedLease {
        let (mut seen, mut failures) = (None, 0_u64);
        loop {
            match self.try_acquire(seen).await {
                Ok((observed, true)) => return observed,
                Ok((observed, false)) => (seen, failures) = (Some((observed.version, observed.since)), 0),
                Err(error) => {
                    failures += 1;
                    self.log_failure(&error, failures);
                }
            }
            self.clock.sleep(self.election.retry_period).await;
        }
    }

    /// Logs the last of some failures in a row. Single ones are normal: a lost race, or a server that is starting.
    fn log_failure(&self, error: &ApiError, failures: u64) {
        if failures % WARNED_EVERY != FIRST_WARNED {
            return tracing::debug!(%error, "cannot acquire leader lease");
        }
        let remedy = match error.code {
            0 => "check the server's address and certificate authority",
            401 => "check the credentials",
            403 => "allow this user to get, create and update the Lease",
            404 => "create the Lease's namespace",
            _ => "see the API server's log",
        };
        let (lease, namespace) = (self.lease(), &self.election.namespace);
        tracing::warn!(lease, namespace, %error, remedy, "cannot acquire leader lease");
    }

    /// Returns when the Lease is lost or the renew deadline passes.
    async fn renew_until_lost(&self, mut observed: ObservedLease) {
        let LeaderElection { renew_deadline, retry_period, .. } = self.election;
        let mut pause = retry_period;
        loop {
            let deadline = observed.since + renew_deadline;
            let left = || deadline.saturating_sub(self.clock.uptime());
            if left().is_zero() {
                return;
            }
            self.clock.sleep(pause.min(left())).await;
            let renew = Box::pin(self.renew(observed.object.clone()));
            match future::select(renew, self.clock.sleep(left())).await {
                Either::Left((Ok(renewed), _)) => {
                    // A slow response has used up the pause.
                    pause = (renewed.since + retry_period).saturating_sub(self.clock.uptime());
                    observed = renewed;
                }
                Either::Left((Err(error), _)) if error.is_conflict() || error.is_not_found() => return,
                Either::Left((Err(error), _)) => {
                    tracing::warn!(%error, "cannot renew leader lease");
                    pause = retry_period.min(RETRY_AFTER_FAILURE);
                }
                Either::Right(_) => return,
            }
        }
    }

    /// Renews the Lease. After a conflict it may still be ours: a renewal's response was lost, or another client changed other
    /// fields.
    async fn renew(&self, object: Value) -> Result<ObservedLease, ApiError> {
        let acquired = object["spec"]["acquireTime"].clone();
        match self.take(object).await {
            Err(error) if error.is_conflict() => match self.read(None).await? {
                Some(ObservedLease { object, .. })
                    if holder(&object) == self.identity && object["spec"]["acquireTime"] == acquired =>
                {
                    self.take(object).await
                }
                _ => Err(error),
            },
            done => done,
        }
    }

    /// Acquires the Lease if it is free; returns its state and whether it was acquired.
    async fn try_acquire(&self, seen: Option<(u64, Duration)>) -> Result<(ObservedLease, bool), ApiError> {
        let Some(observed) = self.read(seen).await? else {
            let new = json!({
                "apiVersion": "coordination.k8s.io/v1",
                "kind": "Lease",
                "metadata": { "name": self.lease(), "namespace": self.election.namespace },
                "spec": self.spec(0, &self.clock.now().micro()),
            });
            return Ok((self.write(self.client.create(&self.leases(), &new)).await?, true));
        };
        let spec = &observed.object["spec"];
        let seconds = spec["leaseDurationSeconds"].as_u64().unwrap_or_default();
        let is_expired = self.clock.uptime() >= observed.since + Duration::from_secs(seconds);
        let holder = holder(&observed.object);
        if holder != self.identity && !holder.is_empty() && !is_expired {
            return Ok((observed, false));
        }
        Ok((self.take(observed.object).await?, true))
    }

    /// The Lease as it is, if there is one; `seen` is the version that was seen last, and since when.
    async fn read(&self, seen: Option<(u64, Duration)>) -> Result<Option<ObservedLease>, ApiError> {
        let Some(object) = self.client.find(&self.path()).await? else { return Ok(None) };
        let version = version(&object);
        let since = seen.filter(|(seen, _)| *seen == version).map_or(self.clock.uptime(), |(_, since)| since);
        Ok(Some(ObservedLease { object, version, since }))
    }

    /// Updates the Lease with this process as holder, conditional on the resource version of `object`.
    async fn take(&self, mut object: Value) -> Result<ObservedLease, ApiError> {
        let old = &object["spec"];
        let (transitions, since) =
            (old["leaseTransitions"].as_u64().unwrap_or_default(), &old["acquireTime"]);
        object["spec"] = match since.as_str().filter(|_| holder(&object) == self.identity) {
            Some(since) => self.spec(transitions, since),
            None => self.spec(transitions + 1, &self.clock.now().micro()),
        };
        self.write(self.client.update(&self.path(), &object)).await
    }

    async fn write(
        &self,
        request: impl Future<Output = Result<Value, ApiError>>,
    ) -> Result<ObservedLease, ApiError> {
        let since = self.clock.uptime();
        let object = request.await?;
        let version = version(&object);
        self.fence.set(Fence { version, ..self.fence.get() });
        Ok(ObservedLease { object, version, since })
    }

    fn spec(&self, transitions: u64, since: &str) -> Value {
        json!({
            "holderIdentity": self.identity,
            "leaseDurationSeconds": self.election.lease_duration.as_millis().div_ceil(1000) as u64,
            "acquireTime": since,
            "renewTime": self.clock.now().micro(),
            "leaseTransitions": transitions,
        })
    }

    fn lease(&self) -> &str {
        &self.election.name
    }

    fn leases(&self) -> String {
        format!("/apis/coordination.k8s.io/v1/namespaces/{}/leases", self.election.namespace)
    }

    fn path(&self) -> String {
        format!("{}/{}", self.leases(), self.lease())
    }
}

fn holder(lease: &Value) -> &str {
    lease["spec"]["holderIdentity"].as_str().unwrap_or_default()
}

fn version(lease: &Value) -> u64 {
    lease["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok()).unwrap_or_default()
}

#[cfg(test)]
#[path = "leaderelection_test.rs"]
mod tests;
