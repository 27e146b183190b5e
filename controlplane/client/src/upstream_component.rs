//! Detects a running kube-controller-manager or kube-scheduler, so that the built-in one can yield to it.
//!
//! # Invariants
//! - The component is active while it holds and renews its leader lease.
//! - Remote clocks are not trusted: a Lease expires when it has not changed for its duration on the local clock.
//! - A short overlap of the two does no harm, since both are level-driven.
//!
//! Source: client-go `tools/leaderelection`.

use std::sync::Arc;
use std::time::Duration;

use futures::future;
use parking_lot::Mutex;
use tokio::sync::Notify;

use crate::clock::Clock;
use crate::informers::{Cache, Informers, Selection, Subscription};
use crate::views::Lease;

const NAMESPACE: &str = "kube-system";
/// How long it may take to find out whether there is a Lease.
const SYNC_TIMEOUT: Duration = Duration::from_secs(30);
/// The age from which a Lease counts as abandoned, however wrong the clocks are.
const ABANDONED_AFTER: Duration = Duration::from_secs(3600);

pub struct UpstreamComponent {
    informers: Arc<Informers>,
    clock: Arc<dyn Clock>,
    /// Its name, and that of its Lease.
    name: &'static str,
    leases: Cache<Lease>,
    lease_changed: Arc<Notify>,
    _subscription: Subscription,
    /// The Lease's last resource version, and when it was first observed.
    observed: Mutex<(u64, Duration)>,
}

impl UpstreamComponent {
    /// The component whose leader lease has this name in `kube-system`.
    pub fn new(informers: &Arc<Informers>, clock: &Arc<dyn Clock>, name: &'static str) -> UpstreamComponent {
        let leases = informers.cache_of::<Lease>(Selection::one(NAMESPACE, name));
        let lease_changed = Arc::new(Notify::new());
        let notify = Arc::clone(&lease_changed);
        UpstreamComponent {
            informers: Arc::clone(informers),
            clock: Arc::clone(clock),
            name,
            _subscription: leases.subscribe(move |_| notify.notify_one()),
            leases,
            lease_changed,
            observed: Mutex::default(),
        }
    }

    /// Whether the component is active; waits for the cache to sync.
    pub async fn is_active(&self) -> bool {
        tokio::select! {
            biased;
            () = self.leases.synced() => {}
            () = self.informers.run() => {}
            // Without permission to watch the Lease, the component counts as inactive.
            () = self.clock.sleep(SYNC_TIMEOUT) => tracing::warn!(component = self.name, "cannot watch the component's leader lease"),
        }
        self.time_left().is_some()
    }

    /// Waits until the component is active, or inactive. One waiter at a time; the informers must be running.
    pub async fn until(&self, is_active: bool) {
        loop {
            let left = self.time_left();
            if left.is_some() == is_active {
                let what = if is_active {
                    "upstream component holds its leader lease; yielding to it"
                } else {
                    "upstream component no longer holds its leader lease; taking over"
                };
                tracing::info!(component = self.name, "{what}");
                return;
            }
            let over = async {
                match left {
                    Some(left) => self.clock.sleep(left).await,
                    None => future::pending().await,
                }
            };
            tokio::select! {
                biased;
                () = self.lease_changed.notified() => {}
                () = over => {}
            }
        }
    }

    /// Runs `work` whenever the component is inactive; never returns.
    pub async fn run_while_inactive<F: Future<Output = ()>>(&self, work: impl Fn() -> F) {
        let mut is_active = self.is_active().await;
        loop {
            if is_active {
                tokio::select! {
                    biased;
                    () = self.until(false) => {}
                    () = self.informers.run() => {}
                }
            } else {
                tokio::select! {
                    biased;
                    () = self.until(true) => {}
                    () = work() => return,
                }
            }
            is_active = !is_active;
        }
    }

    /// The time until its Lease expires; none if it has no holder.
    fn time_left(&self) -> Option<Duration> {
        let lease = self.leases.get(NAMESPACE, self.name)?;
        let (version, now) = (lease.metadata.resource_version, self.clock.uptime());
        let mut seen = self.observed.lock();
        if seen.0 != version {
            *seen = (version, now);
        }
        let end = seen.1 + Duration::from_secs(lease.spec.lease_duration_seconds.into());
        let is_abandoned =
            lease.spec.renew_time.is_some_and(|renewed| self.clock.now().since(renewed) > ABANDONED_AFTER);
        let is_held = !lease.spec.holder_identity.is_empty() && !is_abandoned;
        end.checked_sub(now).filter(|left| is_held && !left.is_zero())
    }
}
