//! The upstream component whose work a part here does: where somebody runs that, the part gives way.
//!
//! # Invariants
//! - The component works while it holds its Lease and renews it.
//! - No clock of another machine is believed, a Lease is over when it has not changed for its whole time here. Two that do the
//!   same work for a moment do no harm: each decides by what is there.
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
const PATIENCE: Duration = Duration::from_secs(30);
/// The age from which a Lease counts as abandoned, however wrong the clocks are.
const FORGOTTEN_AFTER: Duration = Duration::from_secs(3600);

pub struct Counterpart {
    informers: Arc<Informers>,
    clock: Arc<dyn Clock>,
    /// Its name, and that of its Lease.
    name: &'static str,
    leases: Cache<Lease>,
    is_told: Arc<Notify>,
    _subscription: Subscription,
    /// The version of the Lease that was seen last, and when it was new.
    seen: Mutex<(u64, Duration)>,
}

impl Counterpart {
    /// The component that leads by the Lease of this name in `kube-system`.
    pub fn new(informers: &Arc<Informers>, clock: &Arc<dyn Clock>, name: &'static str) -> Counterpart {
        let leases = informers.cache_of::<Lease>(Selection::one(NAMESPACE, name));
        let is_told = Arc::new(Notify::new());
        let told = Arc::clone(&is_told);
        Counterpart {
            informers: Arc::clone(informers),
            clock: Arc::clone(clock),
            name,
            _subscription: leases.subscribe(move |_| told.notify_one()),
            leases,
            is_told,
            seen: Mutex::default(),
        }
    }

    /// Whether it works, as soon as that can be known.
    pub async fn works(&self) -> bool {
        tokio::select! {
            biased;
            () = self.leases.synced() => {}
            () = self.informers.run() => {}
            // Whoever may not watch it has nobody to give way to.
            () = self.clock.sleep(PATIENCE) => tracing::warn!(component = self.name, "cannot watch its Lease"),
        }
        self.time_left().is_some()
    }

    /// Completes when it works, or when it does not. To be awaited by one at a time, beside the informers.
    pub async fn until(&self, works: bool) {
        loop {
            let left = self.time_left();
            if left.is_some() == works {
                let what = if works { "works and is given way to" } else { "does not work any more" };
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
                () = self.is_told.notified() => {}
                () = over => {}
            }
        }
    }

    /// Does `work` whenever the component does not; never ends.
    pub async fn unless_works<F: Future<Output = ()>>(&self, work: impl Fn() -> F) {
        let mut works = self.works().await;
        loop {
            if works {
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
            works = !works;
        }
    }

    /// How long its Lease is good for; none if nobody holds it.
    fn time_left(&self) -> Option<Duration> {
        let lease = self.leases.get(NAMESPACE, self.name)?;
        let (version, now) = (lease.metadata.resource_version, self.clock.uptime());
        let mut seen = self.seen.lock();
        if seen.0 != version {
            *seen = (version, now);
        }
        let end = seen.1 + Duration::from_secs(lease.spec.lease_duration_seconds.into());
        let is_forgotten =
            lease.spec.renew_time.is_some_and(|renewed| self.clock.now().since(renewed) > FORGOTTEN_AFTER);
        let is_held = !lease.spec.holder_identity.is_empty() && !is_forgotten;
        end.checked_sub(now).filter(|left| is_held && !left.is_zero())
    }
}
