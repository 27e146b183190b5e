//! The leader's knowledge of a Job beyond the caches.
//!
//! # Invariants
//! - Pure.
//! - A pod that lost its finalizer is never taken for one that has it, however late the watch is: it would count twice.
//! - That holds for the previous leader's pods too, by one live list before the first sync.
//!
//! Source: k8s.io/kubernetes `pkg/controller/job/tracking_utils.go`.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;

use keelson_client::Selector;
use keelson_client::views::{Metadata, PartialObjectMetadata, Pod, Uid};
use serde::Deserialize;

use super::backoff::Backoff;
use super::object::Spec;
use super::pods::{FINALIZER, JobPod};

#[derive(Debug, Default)]
pub(super) struct Memory {
    /// The state after the pods that the status has. A new leader begins without one, as upstream's.
    pub(super) backoff: Backoff,
    /// Pods whose finalizer was removed, until the cache shows that.
    pub(super) untracked: HashSet<Uid>,
    /// The revision of the first list.
    listed_at: u64,
    /// The versions of the pods in that list.
    listed: HashMap<Uid, u64>,
}

/// The pods that a Job's selector matches, from the API server.
#[derive(Deserialize)]
pub(super) struct PodList {
    metadata: Metadata,
    items: Option<Vec<PartialObjectMetadata>>,
}

impl From<PodList> for Memory {
    fn from(list: PodList) -> Memory {
        let pods =
            list.items.into_iter().flatten().map(|pod| (pod.metadata.uid, pod.metadata.resource_version));
        Memory { listed_at: list.metadata.resource_version, listed: pods.collect(), ..Memory::default() }
    }
}

impl Memory {
    /// The cached pods without those that were gone before the list; none while the cache is behind the list.
    pub(super) fn fresh(&self, mut pods: Vec<Arc<Pod>>, selector: &Selector) -> Option<Vec<Arc<Pod>>> {
        let listed = |pod: &Pod| self.listed.get(&pod.metadata.uid).copied();
        pods.retain(|pod| {
            pod.metadata.resource_version > self.listed_at
                || listed(pod).is_some()
                || !selector.matches(|name| pod.metadata.labels.get(name))
        });
        pods.iter().all(|pod| Some(pod.metadata.resource_version) >= listed(pod)).then_some(pods)
    }

    /// The Job's pods as it sees them, the lowest indexes first.
    pub(super) fn classify(&mut self, pods: Vec<Arc<Pod>>, spec: &Spec) -> Vec<JobPod> {
        let before = std::mem::take(&mut self.untracked);
        let mut classified = Vec::with_capacity(pods.len());
        for pod in pods {
            let mut is_tracked = pod.metadata.has_finalizer(FINALIZER);
            if is_tracked && before.contains(&pod.metadata.uid) {
                self.untracked.insert(pod.metadata.uid.clone());
                is_tracked = false;
            }
            classified.push(JobPod::new(pod, is_tracked, spec));
        }
        classified.sort_by_key(|pod| pod.index);
        classified
    }
}
