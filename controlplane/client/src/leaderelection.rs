//! One of several processes does the work.
//!
//! # Invariants
//! - Whoever holds the Lease leads.
//! - No clock of another machine is believed, a Lease is over when it has not changed for its whole time here.
//! - And since clocks can lie, nothing rests on them where the server is ours: every write carries the version of the Lease under
//!   which it was meant, and the server refuses it under another ([`Fence`]). Where it is not, the work ends before the Lease
//!   does.
//!
//! Source: client-go `tools/leaderelection`.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, Either};
use serde_json::{Value, json};
use tokio::sync::watch;

use crate::api::Fence;
use crate::client::Client;
use crate::clock::Clock;
use crate::error::ApiError;

const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
/// How long a Lease is good that nobody renews, as upstream's.
const LEASE_SECONDS: u64 = 15;
/// Three chances to renew it. Upstream takes two seconds; each renewal is a write, and wakes disks.
const RENEWED_EVERY: Duration = Duration::from_secs(5);
/// After a renewal that failed.
const RETRIED_AFTER: Duration = Duration::from_secs(1);
/// Who could not renew it for so long lets go of the work, as upstream: before another can take it.
const RENEW_DEADLINE: Duration = Duration::from_secs(10);
const _: () = assert!(RENEW_DEADLINE.as_secs() < LEASE_SECONDS);

pub struct LeaderElector {
    client: Client,
    clock: Arc<dyn Clock>,
    /// By this name a process that was restarted finds what it held.
    identity: String,
    /// The Lease as it was written last.
    fence: watch::Sender<Fence>,
}

/// A Lease as it was read or written.
struct Held {
    object: Value,
    version: u64,
    /// When it was seen first as it is.
    since: Duration,
}

impl LeaderElector {
    /// Stands for election to a Lease of `kube-system`, under another name than all others and the same after a restart.
    pub fn new(
        client: Client,
        clock: Arc<dyn Clock>,
        lease: &'static str,
        identity: String,
    ) -> LeaderElector {
        LeaderElector { client, clock, identity, fence: watch::Sender::new(Fence { lease, version: 0 }) }
    }

    /// A client for the work that only the leader may do.
    pub fn client(&self) -> Client {
        self.client.under(self.fence.subscribe())
    }

    /// Does `work` whenever this one leads, and lets go of it when another does; never ends.
    pub async fn run<F: Future<Output = ()>>(&self, work: impl Fn() -> F) {
        loop {
            let held = self.elected().await;
            tracing::info!(lease = self.lease(), identity = self.identity, "leads");
            tokio::select! {
                biased;
                () = self.renewed(held) => {}
                () = work() => {}
            }
            tracing::info!(lease = self.lease(), identity = self.identity, "no longer leads");
        }
    }

    /// Gives the Lease back, so that nobody has to wait for its end.
    pub async fn resign(&self) {
        let Ok(Some(held)) = self.read(None).await else { return };
        if holder(&held.object) == self.identity {
            let mut object = held.object;
            object["spec"]["holderIdentity"] = "".into();
            object["spec"]["leaseDurationSeconds"] = 1.into();
            // Where it fails, it ends by itself.
            drop(self.client.update(&self.path(), &object).await);
        }
    }

    /// Completes when this one has the Lease.
    async fn elected(&self) -> Held {
        let mut seen = None;
        loop {
            match self.attempt(seen).await {
                Ok((held, true)) => return held,
                Ok((held, false)) => seen = Some((held.version, held.since)),
                Err(error) => tracing::debug!(%error, "cannot take the lead"),
            }
            self.clock.sleep(RENEWED_EVERY).await;
        }
    }

    /// Completes when this one does not have the Lease any more, or cannot know.
    async fn renewed(&self, mut held: Held) {
        let mut pause = RENEWED_EVERY;
        loop {
            self.clock.sleep(pause).await;
            let left = (held.since + RENEW_DEADLINE).saturating_sub(self.clock.uptime());
            let renew = Box::pin(self.renew(held.object.clone()));
            match future::select(renew, self.clock.sleep(left)).await {
                Either::Left((Ok(renewed), _)) => (held, pause) = (renewed, RENEWED_EVERY),
                Either::Left((Err(error), _)) if error.is_conflict() || error.is_not_found() => return,
                Either::Left((Err(error), _)) => {
                    tracing::warn!(%error, "cannot renew the lead");
                    pause = RETRIED_AFTER;
                }
                Either::Right(_) => return,
            }
        }
    }

    /// Takes the Lease once more. It may have changed and still be this one's: by a renewal whose answer was lost, or by somebody who
    /// wrote something else into it.
    async fn renew(&self, object: Value) -> Result<Held, ApiError> {
        let acquired = object["spec"]["acquireTime"].clone();
        match self.take(object).await {
            Err(error) if error.is_conflict() => match self.read(None).await? {
                Some(Held { object, .. })
                    if holder(&object) == self.identity && object["spec"]["acquireTime"] == acquired =>
                {
                    self.take(object).await
                }
                _ => Err(error),
            },
            done => done,
        }
    }

    /// Takes the Lease if it is free; gives it as it is, and whether it was taken.
    async fn attempt(&self, seen: Option<(u64, Duration)>) -> Result<(Held, bool), ApiError> {
        let Some(held) = self.read(seen).await? else {
            let new = json!({
                "apiVersion": "coordination.k8s.io/v1",
                "kind": "Lease",
                "metadata": { "name": self.lease(), "namespace": "kube-system" },
                "spec": self.spec(0, &self.clock.now().micro()),
            });
            return Ok((self.leads(self.client.create(LEASES, &new).await?), true));
        };
        let spec = &held.object["spec"];
        let seconds = spec["leaseDurationSeconds"].as_u64().unwrap_or_default();
        let is_over = self.clock.uptime() >= held.since + Duration::from_secs(seconds);
        let holder = holder(&held.object);
        if holder != self.identity && !holder.is_empty() && !is_over {
            return Ok((held, false));
        }
        Ok((self.take(held.object).await?, true))
    }

    /// The Lease as it is, if there is one; `seen` is the version that was seen last, and since when.
    async fn read(&self, seen: Option<(u64, Duration)>) -> Result<Option<Held>, ApiError> {
        let Some(object) = self.client.find(&self.path()).await? else { return Ok(None) };
        let version = version(&object);
        let since = seen.filter(|(seen, _)| *seen == version).map_or(self.clock.uptime(), |(_, since)| since);
        Ok(Some(Held { object, version, since }))
    }

    /// Writes the Lease as this one's, in the place of `object` and of nothing newer.
    async fn take(&self, mut object: Value) -> Result<Held, ApiError> {
        let old = &object["spec"];
        let (transitions, since) =
            (old["leaseTransitions"].as_u64().unwrap_or_default(), &old["acquireTime"]);
        object["spec"] = match since.as_str().filter(|_| holder(&object) == self.identity) {
            Some(since) => self.spec(transitions, since),
            None => self.spec(transitions + 1, &self.clock.now().micro()),
        };
        Ok(self.leads(self.client.update(&self.path(), &object).await?))
    }

    fn leads(&self, object: Value) -> Held {
        let version = version(&object);
        self.fence.send_modify(|fence| fence.version = version);
        Held { object, version, since: self.clock.uptime() }
    }

    fn spec(&self, transitions: u64, since: &str) -> Value {
        json!({
            "holderIdentity": self.identity,
            "leaseDurationSeconds": LEASE_SECONDS,
            "acquireTime": since,
            "renewTime": self.clock.now().micro(),
            "leaseTransitions": transitions,
        })
    }

    fn lease(&self) -> &'static str {
        self.fence.borrow().lease
    }

    fn path(&self) -> String {
        format!("{LEASES}/{}", self.lease())
    }
}

fn holder(lease: &Value) -> &str {
    lease["spec"]["holderIdentity"].as_str().unwrap_or_default()
}

fn version(lease: &Value) -> u64 {
    lease["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse().ok()).unwrap_or_default()
}
