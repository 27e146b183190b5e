//! Per-Service state between syncs: the controller's unobserved writes, and trigger times.
//!
//! Source: k8s.io/endpointslice `util/endpointslice_tracker.go`, `util/trigger_time_tracker.go`.

use std::collections::HashMap;
use std::sync::Arc;

use keelson_client::Timestamp;
use keelson_client::views::{NamespacedName, Pod, Service};
use parking_lot::Mutex;
use serde_json::Value;

/// The revision of the last write for each key.
///
/// Readiness can change faster than a watch delivers the resulting write. A controller that compares pods with an object older
/// than its own last write finds nothing to do, and leaves a ready pod out for hours.
#[derive(Default)]
pub(crate) struct WriteTracker(Mutex<HashMap<NamespacedName, u64>>);

impl WriteTracker {
    /// Records a write; `written` is the response.
    pub(crate) fn record(&self, key: &NamespacedName, written: &Value) {
        let revision =
            written["metadata"]["resourceVersion"].as_str().and_then(|text| text.parse::<u64>().ok());
        if let Some(revision) = revision {
            let mut writes = self.0.lock();
            let last = writes.entry(key.clone()).or_default();
            *last = revision.max(*last);
        }
    }

    /// Whether a cache at `revision` has all writes for a key. If not, the write's event requeues the key.
    pub(crate) fn is_observed(&self, key: &NamespacedName, revision: u64) -> bool {
        let mut writes = self.0.lock();
        let is_seen = writes.get(key).is_none_or(|last| *last <= revision);
        if is_seen {
            writes.remove(key);
        }
        is_seen
    }

    /// Drains the keys with unobserved writes after a relist: an object deleted before it produces no event.
    pub(crate) fn take_unobserved(&self) -> Vec<NamespacedName> {
        let mut unseen: Vec<_> = self.0.lock().drain().map(|(key, _)| key).collect();
        unseen.sort_unstable();
        unseen
    }
}

/// The last observed change times of Services and their pods.
#[derive(Default)]
pub(crate) struct TriggerTimeTracker(Mutex<HashMap<NamespacedName, Seen>>);

struct Seen {
    service: Option<Timestamp>,
    /// By name.
    pods: Box<[(Arc<str>, Timestamp)]>,
}

impl TriggerTimeTracker {
    /// The earliest change since the last call for a service; none if there is none that has a time.
    pub(crate) fn compute(&self, service: &Service, pods: &[Arc<Pod>]) -> Option<Timestamp> {
        let changed = |pod: &Arc<Pod>| {
            Some((Arc::clone(&pod.metadata.name), pod.condition("Ready")?.last_transition_time?))
        };
        let mut now: Vec<_> = pods.iter().filter_map(changed).collect();
        now.sort_unstable();
        let created = service.metadata.creation_timestamp;
        let seen = Seen { service: created, pods: now.into() };
        let mut known = self.0.lock();
        let Some(last) = known.remove(&service.metadata.key()) else {
            known.insert(service.metadata.key(), seen);
            return created;
        };
        let is_new = |(name, time): &&(Arc<str>, Timestamp)| {
            let at = last.pods.binary_search_by(|(current, _)| current.cmp(name));
            at.map_or(true, |at| last.pods[at].1 < *time)
        };
        let pods = seen.pods.iter().filter(is_new).map(|(_, time)| *time);
        let first =
            pods.chain(created.filter(|created| last.service.is_none_or(|last| last < *created))).min();
        known.insert(service.metadata.key(), seen);
        first
    }

    /// A service is gone.
    pub(crate) fn forget(&self, key: &NamespacedName) {
        self.0.lock().remove(key);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_write_is_for_the_earliest_change_since_the_last_turn() {
        let pod = |name: &str, second: u32| -> Arc<Pod> {
            let ready = json!({ "type": "Ready", "status": "True", "lastTransitionTime": format!("2026-01-02T03:04:{second:02}Z") });
            let pod = json!({ "metadata": { "name": name }, "status": { "conditions": [ready] } });
            Arc::new(serde_json::from_value(pod).unwrap())
        };
        let created = "2026-01-02T03:04:00Z";
        let service = json!({ "metadata": { "name": "s", "namespace": "n", "creationTimestamp": created } });
        let service: Service = serde_json::from_value(service).unwrap();
        let tracker = TriggerTimeTracker::default();
        let compute = |pods: &[Arc<Pod>]| tracker.compute(&service, pods).map(|time| time.seconds() % 60);
        assert_eq!(compute(&[pod("a", 5)]), Some(0), "a new service");
        assert_eq!(compute(&[pod("a", 5)]), None);
        assert_eq!(compute(&[pod("a", 9), pod("b", 7), pod("c", 8)]), Some(7));
        assert_eq!(compute(&[pod("a", 9), pod("b", 7)]), None, "a pod that is gone has no time");
        assert_eq!(compute(&[pod("c", 8), pod("a", 9), pod("b", 7)]), Some(8));
    }

    #[test]
    fn nothing_is_decided_before_the_last_write_is_seen() {
        let (tracker, key) = (WriteTracker::default(), NamespacedName::new("n", "s"));
        assert!(tracker.is_observed(&key, 0));
        for revision in ["7", "5"] {
            tracker.record(&key, &json!({ "metadata": { "resourceVersion": revision } }));
        }
        assert!(
            !tracker.is_observed(&key, 6) && tracker.is_observed(&key, 7) && tracker.is_observed(&key, 0)
        );
        tracker.record(&key, &json!({ "metadata": { "resourceVersion": "9" } }));
        assert_eq!(tracker.take_unobserved(), std::slice::from_ref(&key));
        assert!(tracker.is_observed(&key, 0));
    }
}
