//! What nodes tell people of their pods and of themselves.
//!
//! # Invariants
//! - What is told again is counted in the Event that told it first.
//! - What cannot be told keeps nothing from being done. It is not client's `EventRecorder`, since here each Event is written by
//!   the node that it comes from, names it, and may be about one container.
//!
//! Source: client-go `tools/record`.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};

use keelson_client::{Client, Clock, EventType};
use parking_lot::Mutex;
use serde_json::{Value, json};

/// As many Events are remembered; then all are forgotten.
const REMEMBERED_MAX: usize = 16_384;

#[derive(Default)]
pub(super) struct Events {
    /// By all that was said: the end of the Event's name, and how often.
    told: Mutex<HashMap<u64, (u64, u32)>>,
}

/// What is said.
pub(super) struct Said<'a> {
    /// The `ObjectReference` of what it is about.
    pub(super) about: Value,
    pub(super) kind: EventType,
    pub(super) reason: &'a str,
    pub(super) message: &'a str,
}

impl Events {
    /// Tells something as a node.
    pub(super) async fn tell(&self, client: &Client, node: &str, clock: &dyn Clock, said: Said<'_>) {
        let Said { about, kind, reason, message } = said;
        let mut hasher = DefaultHasher::new();
        (about["uid"].as_str(), about["fieldPath"].as_str(), reason, message).hash(&mut hasher);
        let key = hasher.finish();
        let again = self.told.lock().get_mut(&key).map(|(name, count)| {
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
                // It has expired, and is told anew.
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
                let mut told = self.told.lock();
                if told.len() >= REMEMBERED_MAX {
                    told.clear();
                }
                told.insert(key, (end, 1));
            }
            Err(error) => tracing::debug!(node, reason, %error, "cannot create an Event"),
        }
    }
}
