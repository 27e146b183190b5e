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

use keelson_client::{Client, Clock, EventType};
use parking_lot::Mutex;
use serde_json::{Value, json};

/// The cache is cleared at this size.
const CACHE_ENTRIES_MAX: usize = 16_384;

#[derive(Default)]
pub(super) struct Events {
    /// The name suffix and count of each Event, by the hash of its content.
    recorded: Mutex<HashMap<u64, (u64, u32)>>,
}

pub(super) struct NewEvent<'a> {
    /// An `ObjectReference`.
    pub(super) involved_object: Value,
    pub(super) kind: EventType,
    pub(super) reason: &'a str,
    pub(super) message: &'a str,
}

impl Events {
    /// Records an Event as a node.
    pub(super) async fn record(
        &self,
        client: &Client,
        node: &str,
        clock: &dyn Clock,
        new_event: NewEvent<'_>,
    ) {
        let NewEvent { involved_object: about, kind, reason, message } = new_event;
        let mut hasher = DefaultHasher::new();
        (about["uid"].as_str(), about["fieldPath"].as_str(), reason, message).hash(&mut hasher);
        let key = hasher.finish();
        let again = self.recorded.lock().get_mut(&key).map(|(name, count)| {
            *count += 1;
            (*name, *count)
        });
        let now = clock.now();
        let namespace = about["namespace"].as_str().unwrap_or("default").to_owned();
        let all = format!("/api/v1/namespaces/{namespace}/events");
        let name = |end: u64| format!("{}.{end:016x}", about["name"].as_str().unwrap_or_default());
        if let Some((end, count)) = again {
            let change = json!({ "count": count, "lastTimestamp": now });
            match client.patch(&format!("{all}/{}", name(end)), &change).await {
                // The Event has expired; create a new one.
                Err(error) if error.is_not_found() => {}
                _ => return,
            }
        }
        let mut random = [0; 8];
        clock.random(&mut random);
        let end = u64::from_be_bytes(random);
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
            }
            Err(error) => tracing::debug!(node, reason, %error, "cannot create an Event"),
        }
    }
}
