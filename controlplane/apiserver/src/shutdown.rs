//! The steps of a graceful shutdown: readiness fails, then watches end.
//!
//! # Invariants
//! - With a grace period the watches end one by one, so that their clients do not all come to the next server at once.
//!
//! Source: k8s.io/apiserver `server/genericapiserver.go` (`RunWithContext`).

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use tokio::sync::watch;

use crate::server::Ambient;

/// The longest pause between the ends of two watches: upstream ends at least 200 a second.
const WATCH_INTERVAL_MAX: Duration = Duration::from_millis(5);

#[derive(Default)]
pub(crate) struct Shutdown {
    /// Whether readiness fails.
    pub(crate) announced: watch::Sender<bool>,
    /// The pause between the ends of two watches, once the shutdown has begun.
    begun: watch::Sender<Option<Duration>>,
    /// The open watches.
    pub(crate) watches: AtomicU32,
    /// The watches that have been given their turn to end.
    turns: Arc<AtomicU32>,
}

impl Shutdown {
    /// Ends the open watches within `grace`. Only the first call counts.
    pub(crate) fn begin(&self, grace: Duration) {
        self.announced.send_replace(true);
        if !self.has_begun() {
            let interval = grace / self.watches.load(Ordering::Relaxed).max(1);
            self.begun.send_replace(Some(interval.min(WATCH_INTERVAL_MAX)));
        }
    }

    pub(crate) fn has_begun(&self) -> bool {
        self.begun.borrow().is_some()
    }

    /// Completes when the watch that polls it is to end.
    pub(crate) fn end_of_watch(&self, ambient: &Arc<dyn Ambient>) -> impl Future<Output = ()> + Send + use<> {
        let (mut begun, turns, ambient) =
            (self.begun.subscribe(), Arc::clone(&self.turns), Arc::clone(ambient));
        async move {
            // An error means that the server was dropped.
            let interval = begun.wait_for(Option::is_some).await.ok().and_then(|interval| *interval);
            let wait = interval.unwrap_or_default() * turns.fetch_add(1, Ordering::Relaxed);
            if !wait.is_zero() {
                ambient.sleep(wait).await;
            }
        }
    }
}
