//! Events of the scheduler, in the form of `events.k8s.io`.
//!
//! # Invariants
//! - An Event that cannot be created is dropped.
//! - Notes end after 1024 bytes.
//!
//! Source: client-go `tools/events`, k8s.io/kubernetes `pkg/scheduler/schedule_one.go`.

use std::sync::Arc;

use keelson_client::views::Pod;
use keelson_client::{Client, Clock};
use serde_json::json;

const CONTROLLER: &str = "default-scheduler";
/// As the API server allows.
const NOTE_BYTES_MAX: usize = 1024;
const TRUNCATED: &str = " ...";

pub(crate) struct Events {
    client: Client,
    clock: Arc<dyn Clock>,
    /// Name of this process.
    instance: String,
}

impl Events {
    /// Events of a process.
    pub(crate) fn new(client: Client, clock: Arc<dyn Clock>, identity: &str) -> Events {
        Events { client, clock, instance: format!("{CONTROLLER}-{identity}") }
    }

    pub(crate) async fn scheduled(&self, pod: &Pod, node: &str) {
        let note = format!("Successfully assigned {} to {node}", pod.metadata.key());
        self.record(pod, ["Normal", "Scheduled", "Binding"], &note).await;
    }

    pub(crate) async fn failed(&self, pod: &Pod, message: &str) {
        self.record(pod, ["Warning", "FailedScheduling", "Scheduling"], message).await;
    }

    async fn record(&self, pod: &Pod, [kind, reason, action]: [&str; 3], note: &str) {
        let mut random = [0; 8];
        self.clock.random(&mut random);
        let (name, namespace) = (&pod.metadata.name, &pod.metadata.namespace);
        let event = json!({
            "apiVersion": "events.k8s.io/v1",
            "kind": "Event",
            "metadata": { "name": format!("{name}.{:016x}", u64::from_be_bytes(random)), "namespace": namespace },
            "eventTime": self.clock.now().micro(),
            "reportingController": CONTROLLER,
            "reportingInstance": self.instance,
            "action": action,
            "reason": reason,
            "regarding": {
                "apiVersion": "v1",
                "kind": "Pod",
                "namespace": namespace,
                "name": name,
                "uid": pod.metadata.uid,
                "resourceVersion": pod.metadata.resource_version.to_string(),
            },
            "note": truncated(note),
            "type": kind,
        });
        let path = format!("/apis/events.k8s.io/v1/namespaces/{namespace}/events");
        if let Err(error) = self.client.create(&path, &event).await {
            tracing::debug!(%error, reason, "cannot create an Event");
        }
    }
}

/// A note within the limit.
fn truncated(note: &str) -> String {
    match note.len() > NOTE_BYTES_MAX {
        true => format!("{}{TRUNCATED}", &note[..note.floor_char_boundary(NOTE_BYTES_MAX - TRUNCATED.len())]),
        false => note.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_notes_are_truncated() {
        assert_eq!(truncated(&"a".repeat(1024)), "a".repeat(1024));
        assert_eq!(truncated(&"a".repeat(1025)), format!("{} ...", "a".repeat(1020)));
        assert!(truncated(&"ä".repeat(600)).len() <= 1024);
    }
}
