//! Events of the scheduler, in the form of `events.k8s.io`.
//!
//! # Invariants
//! - An Event that the server refuses is dropped; one that it cannot take now is sent again, a few times.
//! - Notes end after 1024 bytes.
//!
//! Source: client-go `tools/events`, k8s.io/kubernetes `pkg/scheduler/schedule_one.go`.

use std::borrow::Cow;
use std::sync::Arc;

use bytes::Bytes;
use keelson_client::backoff::Backoff;
use keelson_client::views::{Metadata, Pod, Uid};
use keelson_client::{Client, Clock, Timestamp};
use serde::{Serialize, Serializer};

/// Limits of the API server.
const NOTE_BYTES_MAX: usize = 1024;
const INSTANCE_BYTES_MAX: usize = 128;
const NAME_BYTES_MAX: usize = 253;
/// A dot and sixteen digits.
const SUFFIX_BYTES: usize = 17;
const TRUNCATED: &str = " ...";
/// With the back-off's delays, five to ten seconds.
const ATTEMPTS: usize = 12;

/// An Event that is yet to be written. It takes about a hundred bytes, and keeps no pod in memory.
#[derive(Debug)]
pub(crate) struct Record {
    regarding: Reference,
    /// The profile that reports it.
    scheduler_name: Arc<str>,
    at: Timestamp,
    reason: Reason,
}

#[derive(Debug)]
enum Reason {
    Scheduled { node: Arc<str> },
    FailedScheduling { message: Arc<str> },
    SchedulingAdvice { advice: Arc<str> },
    Preempted { by: Box<Reference>, node: Arc<str> },
}

/// The `ObjectReference` of a pod.
#[derive(Debug, Serialize)]
#[serde(tag = "kind", rename = "Pod", rename_all = "camelCase")]
struct Reference {
    api_version: CoreVersion,
    namespace: Arc<str>,
    name: Arc<str>,
    uid: Uid,
    #[serde(serialize_with = "as_text")]
    resource_version: u64,
}

#[derive(Debug, Serialize)]
enum CoreVersion {
    #[serde(rename = "v1")]
    V1,
}

fn as_text<S: Serializer>(number: &u64, to: S) -> Result<S::Ok, S::Error> {
    to.collect_str(number)
}

impl Reference {
    fn of(pod: &Pod) -> Reference {
        let Metadata { namespace, name, uid, resource_version, .. } = &pod.metadata;
        Reference {
            api_version: CoreVersion::V1,
            namespace: Arc::clone(namespace),
            name: Arc::clone(name),
            uid: uid.clone(),
            resource_version: *resource_version,
        }
    }
}

impl Record {
    pub(crate) fn scheduled(pod: &Pod, node: Arc<str>, at: Timestamp) -> Record {
        Record::new(pod, Reason::Scheduled { node }, at)
    }

    pub(crate) fn failed(pod: &Pod, message: Arc<str>, at: Timestamp) -> Record {
        Record::new(pod, Reason::FailedScheduling { message }, at)
    }

    pub(crate) fn advice(pod: &Pod, advice: Arc<str>, at: Timestamp) -> Record {
        Record::new(pod, Reason::SchedulingAdvice { advice }, at)
    }

    /// An Event about a victim, which the preemptor's profile reports.
    pub(crate) fn preempted(victim: &Pod, by: &Pod, node: Arc<str>, at: Timestamp) -> Record {
        let reason = Reason::Preempted { by: Box::new(Reference::of(by)), node };
        Record { scheduler_name: Arc::clone(&by.spec.scheduler_name), ..Record::new(victim, reason, at) }
    }

    fn new(pod: &Pod, reason: Reason, at: Timestamp) -> Record {
        Record {
            regarding: Reference::of(pod),
            scheduler_name: Arc::clone(&pod.spec.scheduler_name),
            at,
            reason,
        }
    }

    /// The Event in JSON. `identity` names the process, and `random` makes the Event's name unique.
    fn encode(&self, identity: &str, random: u64) -> Vec<u8> {
        #[derive(Serialize)]
        #[serde(rename_all = "camelCase")]
        struct Event<'a> {
            api_version: &'a str,
            kind: &'a str,
            metadata: Name<'a>,
            event_time: &'a str,
            reporting_controller: &'a str,
            reporting_instance: &'a str,
            action: &'a str,
            reason: &'a str,
            regarding: &'a Reference,
            #[serde(skip_serializing_if = "Option::is_none")]
            related: Option<&'a Reference>,
            note: &'a str,
            r#type: &'a str,
        }
        #[derive(Serialize)]
        struct Name<'a> {
            name: &'a str,
            namespace: &'a str,
        }
        let Reference { namespace, name, .. } = &self.regarding;
        let ([r#type, reason, action], note, related): (_, Cow<'_, str>, _) = match &self.reason {
            Reason::Scheduled { node } => {
                let note = ["Successfully assigned ", namespace, "/", name, " to ", node].concat();
                (["Normal", "Scheduled", "Binding"], note.into(), None)
            }
            Reason::FailedScheduling { message } => {
                (["Warning", "FailedScheduling", "Scheduling"], truncated(message), None)
            }
            Reason::SchedulingAdvice { advice } => {
                (["Normal", "SchedulingAdvice", "Scheduling"], truncated(advice), None)
            }
            Reason::Preempted { by, node } => {
                let note = format!("Preempted by pod {} on node {node}", by.uid);
                (["Normal", "Preempted", "Preempting"], note.into(), Some(&**by))
            }
        };
        let stem = prefix(name, NAME_BYTES_MAX - SUFFIX_BYTES).trim_end_matches(['.', '-']);
        let instance = [&self.scheduler_name, "-", identity].concat();
        let event = Event {
            api_version: "events.k8s.io/v1",
            kind: "Event",
            metadata: Name { name: &format!("{stem}.{random:016x}"), namespace },
            event_time: &self.at.micro(),
            reporting_controller: &self.scheduler_name,
            reporting_instance: prefix(&instance, INSTANCE_BYTES_MAX),
            action,
            reason,
            regarding: &self.regarding,
            related,
            note: &note,
            r#type,
        };
        let mut bytes = Vec::with_capacity(1024);
        serde_json::to_writer(&mut bytes, &event).expect("texts can be encoded");
        bytes
    }
}

/// The writer of a process's Events.
pub(crate) struct Events {
    client: Client,
    clock: Arc<dyn Clock>,
    /// Name of this process.
    identity: String,
}

impl Events {
    pub(crate) fn new(client: Client, clock: Arc<dyn Clock>, identity: &str) -> Events {
        Events { client, clock, identity: identity.to_owned() }
    }

    pub(crate) async fn write(&self, record: Record) {
        let mut random = [0; 8];
        self.clock.random(&mut random);
        let event = Bytes::from(record.encode(&self.identity, u64::from_be_bytes(random)));
        let path = ["/apis/events.k8s.io/v1/namespaces/", &record.regarding.namespace, "/events"].concat();
        let mut backoff = Backoff::new(Arc::clone(&self.clock));
        for _ in 0..ATTEMPTS {
            backoff.wait().await;
            // The name stays, so an attempt after a lost response makes no second Event.
            let Err(error) = self.client.post(&path, event.clone()).await else { return };
            tracing::debug!(%error, pod = &*record.regarding.name, "cannot create an Event");
            if !matches!(error.code, 0 | 429 | 500..) {
                return;
            }
        }
    }
}

fn prefix(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}

/// A note within the limit.
fn truncated(note: &str) -> Cow<'_, str> {
    match note.len() > NOTE_BYTES_MAX {
        true => [prefix(note, NOTE_BYTES_MAX - TRUNCATED.len()), TRUNCATED].concat().into(),
        false => note.into(),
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

    #[test]
    fn a_waiting_event_is_small() {
        assert!(size_of::<Record>() <= 128, "{}", size_of::<Record>());
    }
}
