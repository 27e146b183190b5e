//! The running pods that an earlier process has left, until each has had its first sync.
//!
//! # Invariants
//! - Pure.
//! - Few of them are in the work queue at a time, so a new or changed pod does not wait for all the others.

use std::collections::{HashSet, VecDeque};

use keelson_client::views::NamespacedName;

/// Half of the pod workers.
const QUEUED_MAX: usize = super::WORKERS / 2;

#[derive(Default)]
pub(super) struct Inherited {
    waiting: VecDeque<NamespacedName>,
    queued: HashSet<NamespacedName>,
}

impl Inherited {
    /// Adds a pod; returns the pod to queue now, if there is room for one.
    pub(super) fn add(&mut self, pod: NamespacedName) -> Option<NamespacedName> {
        self.waiting.push_back(pod);
        self.next()
    }

    /// Notes the sync of any pod; returns the pod to queue in its place.
    pub(super) fn synced(&mut self, pod: &NamespacedName) -> Option<NamespacedName> {
        self.queued.remove(pod).then(|| self.next())?
    }

    fn next(&mut self) -> Option<NamespacedName> {
        while self.queued.len() < QUEUED_MAX {
            let Some(pod) = self.waiting.pop_front() else {
                self.waiting.shrink_to_fit();
                return None;
            };
            if self.queued.insert(pod.clone()) {
                return Some(pod);
            }
        }
        None
    }
}
