//! The eviction manager of a real node: the loops around [`crate::core::eviction`].
//!
//! # Invariants
//! - Nothing here waits for the API. An evicted pod loses its volumes, containers and logs before the API knows.
//! - Garbage goes before a pod does, and the node is measured again after each pod.
//!
//! Cost: a reading of the node every 2 s. Pods are measured only in a shortage, or if they have limits on local storage.

use std::sync::Arc;
use std::time::Duration;

use futures::future::{self, BoxFuture};
use keelson_client::EventType;
use keelson_client::views::Pod as PodView;
use serde_json::{Value, json};

use super::Kubelet;
use super::pods::{Claim, Entry};
use crate::core::eviction::{
    Candidate, Observer, PodUsage, Pressure, Shortage, Supplies, Thresholds, has_storage_limits, is_critical,
};
use crate::core::pod::Failure;

/// A fifth of the kubelet's, which has the kernel notify it about memory instead.
const PERIOD: Duration = Duration::from_secs(2);
const LIMITS_PERIOD: Duration = Duration::from_secs(10);
/// The pause after measuring files, in multiples of the time that it took.
const PAUSE_FACTOR: u32 = 10;
/// The time between collections of garbage in a shortage that lasts.
const RECLAIM_PERIOD: Duration = Duration::from_secs(10);
/// The age of the runtime's figures about writable layers, at most.
const LAYERS_AGE_MAX: Duration = Duration::from_secs(25);
/// The longest wait for a pod's release after its grace period.
const CLEANUP_TIME: Duration = Duration::from_secs(30);
const CLEANUP_POLL: Duration = Duration::from_millis(250);
/// A pod that takes longer after its grace period may be held up by a full disk.
const STUCK_TIME: Duration = Duration::from_secs(4);

/// The machine's resources, as eviction measures and frees them. No method hangs on the container runtime.
pub trait Meter: Send + Sync {
    /// A reading of the node.
    fn supplies(&self) -> BoxFuture<'_, Supplies>;

    /// The usage of each of the pods; without `files` only memory and processes.
    fn usage(&self, pods: Vec<Arc<PodView>>, files: bool) -> BoxFuture<'_, Vec<PodUsage>>;

    /// Removes the exited containers of a pod that has terminated, with their logs.
    fn remove_containers<'a>(&'a self, uid: &'a str) -> BoxFuture<'a, ()>;

    /// Removes the images that nothing uses.
    fn remove_images(&self) -> BoxFuture<'_, ()>;

    /// Frees a little of a disk that is completely full, on which the runtime can neither record an exit nor remove anything.
    fn make_room(&self) -> BoxFuture<'_, ()>;
}

/// A pod that holds resources and is not critical.
struct Holder {
    entry: Arc<Entry>,
    view: Arc<PodView>,
    object: Arc<Value>,
}

impl Kubelet {
    /// Evicts pods for shortages and for their limits on local storage; never returns. It runs beside [`Kubelet::run`].
    pub async fn run_eviction(&self, thresholds: &Thresholds, meter: &dyn Meter) {
        future::join(self.relieve_pressure(thresholds, meter), self.enforce_limits(meter)).await;
    }

    async fn relieve_pressure(&self, thresholds: &Thresholds, meter: &dyn Meter) {
        let (mut observer, mut announced, mut reclaim_at) = (Observer::default(), None, Duration::ZERO);
        loop {
            let supplies = meter.supplies().await;
            let shortage = observer.observe(thresholds, &supplies, self.clock.uptime());
            if self.health.lock().pressures != observer.pressures() {
                self.change_health(|health| health.pressures = observer.pressures());
            }
            let before = std::mem::replace(&mut announced, shortage.map(|shortage| shortage.signal));
            if let Some(shortage) = shortage {
                if before != announced {
                    self.announce(&shortage);
                }
                if shortage.signal.pressure() == Pressure::Disk && self.clock.uptime() >= reclaim_at {
                    self.reclaim(meter).await;
                    reclaim_at = self.clock.uptime() + RECLAIM_PERIOD;
                    continue;
                }
                let grace_period =
                    if shortage.is_soft { thresholds.pod_grace_period_max } else { Duration::ZERO };
                self.evict_for(&shortage, grace_period, meter).await;
            }
            self.clock.sleep(PERIOD).await;
        }
    }

    fn announce(&self, Shortage { signal, threshold, available, .. }: &Shortage) {
        tracing::warn!(%signal, threshold, available, "an eviction threshold is met; see --eviction-hard");
        let name = &self.description.name;
        let about = json!({ "kind": "Node", "name": name, "uid": name });
        let message = format!("Attempting to reclaim {}", signal.resource());
        self.record(about, EventType::Warning, "EvictionThresholdMet".to_owned(), message);
    }

    async fn reclaim(&self, meter: &dyn Meter) {
        for entry in self.entries() {
            if entry.state.lock().is_released {
                meter.remove_containers(&entry.uid).await;
            }
        }
        meter.remove_images().await;
    }

    async fn evict_for(&self, shortage: &Shortage, grace_period: Duration, meter: &dyn Meter) {
        let (signal, holders) = (shortage.signal, self.holders());
        let is_disk = signal.pressure() == Pressure::Disk;
        let usages = meter.usage(views(&holders), is_disk).await;
        let used: u64 = usages.iter().map(|usage| usage.of(signal)).sum();
        // The pod that has filled the disk through its writable layer may not show yet.
        if is_disk && shortage.available + used < shortage.threshold && shortage.age < LAYERS_AGE_MAX {
            return;
        }
        let candidates = holders
            .iter()
            .zip(&usages)
            .map(|(holder, usage)| (holder, Candidate { pod: &holder.view, usage }));
        let first = candidates.min_by_key(|(_, candidate)| candidate.rank(signal));
        let Some((holder, candidate)) = first else { return meter.make_room().await };
        self.evict(&holder.entry, candidate.message(shortage), true, grace_period, meter).await;
    }

    async fn enforce_limits(&self, meter: &dyn Meter) {
        let mut pause = LIMITS_PERIOD;
        loop {
            self.clock.sleep(pause).await;
            let (began, mut holders) = (self.clock.uptime(), self.holders());
            holders.retain(|holder| has_storage_limits(&holder.view, &holder.object));
            let usages = meter.usage(views(&holders), true).await;
            pause = LIMITS_PERIOD.max(self.clock.uptime().saturating_sub(began) * PAUSE_FACTOR);
            let mut evictions = Vec::new();
            for (holder, usage) in holders.iter().zip(&usages) {
                let message = Candidate { pod: &holder.view, usage }.exceeded_limit(&holder.object);
                evictions.extend(
                    message.map(|message| self.evict(&holder.entry, message, false, Duration::ZERO, meter)),
                );
            }
            future::join_all(evictions).await;
        }
    }

    /// A pod that has terminated counts until it is released, or another would be evicted for its volumes.
    fn holders(&self) -> Vec<Holder> {
        let holder = |entry: &Arc<Entry>| {
            let state = entry.state.lock();
            let holds = state.claim != Claim::Pending && !state.is_released && !is_critical(&state.view);
            let object = state.object.clone().filter(|_| holds)?;
            Some(Holder { entry: Arc::clone(entry), view: Arc::clone(&state.view), object })
        };
        self.entries().iter().filter_map(holder).collect()
    }

    /// Has a pod's worker end it, and waits for its release.
    async fn evict(
        &self,
        entry: &Entry,
        message: String,
        is_disruption: bool,
        grace_period: Duration,
        meter: &dyn Meter,
    ) {
        tracing::warn!(pod = %entry.key, cause = message.trim_end(), "evicting a pod");
        entry.state.lock().eviction =
            Some((Failure { reason: "Evicted", message, is_disruption }, grace_period));
        entry.wake_worker.notify_one();
        let killed_at = self.clock.uptime() + grace_period;
        let mut stuck_at = killed_at + STUCK_TIME;
        while !entry.state.lock().is_released {
            let now = self.clock.uptime();
            if now >= killed_at + CLEANUP_TIME {
                return;
            }
            if now >= stuck_at {
                meter.make_room().await;
                stuck_at = now + STUCK_TIME;
            }
            self.clock.sleep(CLEANUP_POLL).await;
        }
        meter.make_room().await;
        meter.remove_containers(&entry.uid).await;
    }
}

fn views(holders: &[Holder]) -> Vec<Arc<PodView>> {
    holders.iter().map(|holder| Arc::clone(&holder.view)).collect()
}
