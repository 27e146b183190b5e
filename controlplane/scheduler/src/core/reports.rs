//! The reports about pending pods that are yet to be written.
//!
//! # Invariants
//! - A pod has at most one report waiting, with its newest message.

use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{Pod, Uid};

use super::Core;

/// An unchanged message is reported again after this time, since Events expire after an hour.
const REPEATED_AFTER: Duration = Duration::from_secs(30 * 60);

/// Why a pod waits.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Report {
    /// The pod.
    pub pod: Arc<Pod>,
    /// Reason of the condition: `Unschedulable` or `SchedulerError`.
    pub reason: &'static str,
    /// Message of the condition and of the event.
    pub message: Arc<str>,
    /// The value that `status.nominatedNodeName` is to have.
    pub nominated_node: Option<Arc<str>>,
    /// Whether the message or the nominated node differs from that of the last report.
    pub is_changed: bool,
}

/// The last report about a pending pod.
#[derive(Debug)]
pub(super) struct Reported {
    reason: &'static str,
    message: Arc<str>,
    nominated_node: Option<Arc<str>>,
    at: Duration,
    is_changed: bool,
    is_pending: bool,
    /// The write conflicted, since the cached pod is stale.
    is_stale: bool,
}

impl Core {
    /// The next report to write.
    pub fn next_report(&mut self) -> Option<Report> {
        while let Some(uid) = self.reports.pop_front() {
            let nominated_node = self.nominated_node(&uid);
            let (Some(reported), Some(queued)) = (self.reported.get_mut(&uid), self.queue.get(&uid)) else {
                continue;
            };
            // It has found a node since.
            if self.assigned.contains_key(&uid) {
                self.reported.remove(&uid);
                continue;
            }
            reported.is_pending = false;
            return Some(Report {
                pod: Arc::clone(&queued.pod),
                reason: reported.reason,
                message: Arc::clone(&reported.message),
                is_changed: std::mem::take(&mut reported.is_changed)
                    || nominated_node != reported.nominated_node,
                nominated_node,
            });
        }
        None
    }

    /// A report was not written. The next attempt of the pod makes another.
    pub fn not_reported(&mut self, pod: &Uid) {
        self.reported.remove(pod);
    }

    /// A report conflicted at this resource version. It is repeated once the cache has a newer one.
    pub fn mark_stale(&mut self, pod: &Uid, version: u64) {
        let (Some(reported), Some(queued)) = (self.reported.get_mut(pod), self.queue.get(pod)) else {
            return;
        };
        (reported.is_changed, reported.is_stale) = (true, true);
        if queued.pod.metadata.resource_version != version {
            self.report_again(pod);
        }
    }

    pub(super) fn report_again(&mut self, pod: &Uid) {
        if let Some(reported) = self.reported.get_mut(pod).filter(|reported| reported.is_stale) {
            reported.is_stale = false;
            if !std::mem::replace(&mut reported.is_pending, true) {
                self.reports.push_back(pod.clone());
            }
        }
    }

    pub(super) fn queue_report(&mut self, pod: Uid, reason: &'static str, message: Arc<str>, now: Duration) {
        let known = self.reported.get(&pod);
        let nominated_node = self.nominated_node(&pod);
        let is_same = known.is_some_and(|known| {
            known.message == message && known.reason == reason && known.nominated_node == nominated_node
        });
        if known.is_some_and(|known| is_same && now < known.at + REPEATED_AFTER) {
            return;
        }
        let is_pending = known.is_some_and(|known| known.is_pending);
        // An unreported change stays a change.
        let is_changed = !is_same || known.is_some_and(|known| known.is_changed);
        if !is_pending {
            self.reports.push_back(pod.clone());
        }
        let new = Reported {
            reason,
            message,
            nominated_node,
            at: now,
            is_changed,
            is_pending: true,
            is_stale: false,
        };
        self.reported.insert(pod, new);
    }
}
