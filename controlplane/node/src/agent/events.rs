//! The kubelet's Events about its node and pods.
//!
//! Separate from the client's `EventRecorder`, since each Event is written by its node, names it, and may be about one container.
//!
//! # Invariants
//! - A repeated Event increments the count of the first.
//! - Best effort: a failure to record never fails the caller.
//!
//! Source: client-go `tools/record`.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use keelson_client::{Client, Clock, EventType, Timestamp};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::core::manifest::Manifest;

/// The cache is cleared at this size.
const CACHE_ENTRIES_MAX: usize = 16_384;

#[derive(Default)]
pub(crate) struct Events {
    /// The name suffix and count of each Event, by the hash of its content.
    recorded: Mutex<HashMap<u64, (u64, u32)>>,
    /// The last name suffix that was made of a time.
    last_suffix: Mutex<u64>,
}

pub(crate) struct NewEvent<'a> {
    /// An `ObjectReference`.
    pub(crate) involved_object: Value,
    pub(crate) kind: EventType,
    pub(crate) reason: &'a str,
    pub(crate) message: &'a str,
    /// The time of an Event that has waited in a queue. Its name is made of it, so that a list shows Events in order.
    pub(crate) at: Option<Timestamp>,
}

/// The `ObjectReference` of a pod, or of one of its containers.
pub(crate) fn involved_pod(object: &Value, pod: &Manifest, container: Option<usize>) -> Value {
    let metadata = &object["metadata"];
    let mut about = json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "namespace": metadata["namespace"],
        "name": metadata["name"],
        "uid": metadata["uid"],
        "resourceVersion": metadata["resourceVersion"],
    });
    if let Some((at, spec)) = container.and_then(|at| Some((at, pod.container(at)?))) {
        about["fieldPath"] = format!("spec.{}{{{}}}", pod.list(at), spec.name).into();
    }
    about
}

impl Events {
    /// Records an Event as a node; returns whether the server has answered.
    pub(crate) async fn record(
        &self,
        client: &Client,
        node: &str,
        clock: &dyn Clock,
        new_event: NewEvent<'_>,
    ) -> bool {
        let NewEvent { involved_object: about, kind, reason, message, at } = new_event;
        let mut hasher = DefaultHasher::new();
        (about["uid"].as_str(), about["fieldPath"].as_str(), reason, message).hash(&mut hasher);
        let key = hasher.finish();
        let again = self.recorded.lock().get_mut(&key).map(|(name, count)| {
            *count += 1;
            (*name, *count)
        });
        let now = at.unwrap_or_else(|| clock.now());
        let namespace = about["namespace"].as_str().unwrap_or("default").to_owned();
        let all = format!("/api/v1/namespaces/{namespace}/events");
        let name = |end: u64| format!("{}.{end:016x}", about["name"].as_str().unwrap_or_default());
        if let Some((end, count)) = again {
            let change = json!({ "count": count, "lastTimestamp": now });
            match client.patch(&format!("{all}/{}", name(end)), &change).await {
                // The Event has expired; create a new one.
                Err(error) if error.is_not_found() => {}
                Err(error) if error.code == 0 => {
                    self.recorded.lock().entry(key).and_modify(|(_, count)| *count -= 1);
                    return false;
                }
                _ => return true,
            }
        }
        let end = self.suffix(at, clock);
        let event = json!({
            "apiVersion": "v1",
            "kind": "Event",
            "metadata": { "name": name(end), "namespace": namespace },
            "involvedObject": about,
            "reason": reason,
            "message": message,
            "type": format!("{kind:?}"),
            "source": { "component": "kubelet", "host": node },
            "reportingComponent": "kubelet",
            "reportingInstance": node,
            "firstTimestamp": now,
            "lastTimestamp": now,
            "count": 1,
        });
        match client.create(&all, &event).await {
            Ok(_) => {
                let mut recorded = self.recorded.lock();
                if recorded.len() >= CACHE_ENTRIES_MAX {
                    recorded.clear();
                }
                recorded.insert(key, (end, 1));
                true
            }
            Err(error) => {
                tracing::debug!(node, reason, %error, "cannot create an Event");
                error.code != 0
            }
        }
    }

    /// The end of a new Event's name: its time in nanoseconds, or a random number.
    fn suffix(&self, at: Option<Timestamp>, clock: &dyn Clock) -> u64 {
        let Some(at) = at else {
            let mut random = [0; 8];
            clock.random(&mut random);
            return u64::from_be_bytes(random);
        };
        let nanos = u64::try_from(at.since(Timestamp::from_seconds(0)).as_nanos()).unwrap_or(0);
        let mut last = self.last_suffix.lock();
        *last = nanos.max(*last + 1);
        *last
    }
}
