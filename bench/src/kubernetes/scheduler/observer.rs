//! The cluster as its watches show it: pods, nodes, and the number of `Scheduled` events.
//!
//! # Invariants
//! - Watches are in protobuf and only the fields needed are decoded: the load shares its core with the API server.
//! - A pod that was bound stays counted after its deletion.

use std::collections::HashMap;
use std::time::Duration;

use bytes::{Buf as _, Bytes, BytesMut};
use prost::{DecodeError, Message};

use crate::client::{CallError, Connection};
use crate::kubernetes::client::{self, Answer, PROTOBUF, Prepared};

/// The state of a pod.
#[derive(Clone, Debug, Default)]
pub(super) struct Pod {
    /// Its node, and the time at which the binding was seen.
    pub(super) bound: Option<(String, Duration)>,
    /// It has a `PodScheduled` condition.
    pub(super) is_attempted: bool,
    /// It is being deleted, or gone.
    pub(super) is_deleted: bool,
    /// It has the condition by which a scheduler announces a preemption.
    pub(super) is_victim: bool,
    /// Requested CPUs.
    pub(super) cpu: f64,
}

/// The state of a node.
#[derive(Clone, Debug, Default)]
pub(super) struct Node {
    pub(super) zone: Option<String>,
    /// Allocatable CPUs.
    pub(super) cpu: f64,
    /// Allocatable pods.
    pub(super) pods: f64,
}

/// All that was seen.
#[derive(Default)]
pub(super) struct Observed {
    /// Pods by namespace and name.
    pods: HashMap<String, HashMap<String, Pod>>,
    pub(super) nodes: HashMap<String, Node>,
    /// Bindings of any pod.
    pub(super) bindings: usize,
    /// `Scheduled` events.
    pub(super) events: usize,
}

/// The subject of a watch.
#[derive(Clone, Copy)]
pub(super) enum Subject {
    Pods,
    Nodes,
    Events,
}

impl Observed {
    /// A pod, once it was seen.
    pub(super) fn pod(&self, namespace: &str, name: &str) -> Option<&Pod> {
        self.pods.get(namespace)?.get(name)
    }

    /// The state of a pod, which is added if it is new.
    pub(super) fn entry(&mut self, namespace: String, name: String) -> &mut Pod {
        self.pods.entry(namespace).or_default().entry(name).or_default()
    }

    /// All pods that were seen.
    pub(super) fn pods(&self) -> impl Iterator<Item = &Pod> {
        self.pods.values().flat_map(HashMap::values)
    }

    /// Takes in one event of a watch.
    pub(super) fn note(&mut self, subject: Subject, frame: Bytes, now: Duration) -> Result<(), CallError> {
        let undecoded = |error: DecodeError| subject.error(error.to_string());
        let event = WatchEvent::decode(frame).map_err(undecoded)?;
        let wrapped = event.object.unwrap_or_default().raw;
        let Some(wrapped) = wrapped.strip_prefix(b"k8s\0").filter(|_| event.kind != "ERROR") else {
            return Err(subject.error(format!("the watch failed: {}", String::from_utf8_lossy(&wrapped))));
        };
        let object = || Envelope::decode(wrapped).map(|envelope| envelope.raw);
        let is_gone = event.kind == "DELETED";
        match subject {
            Subject::Events => self.events += usize::from(event.kind == "ADDED"),
            Subject::Pods => {
                self.note_pod(object().and_then(WirePod::decode).map_err(undecoded)?, is_gone, now)
            }
            Subject::Nodes => {
                self.note_node(object().and_then(WireNode::decode).map_err(undecoded)?, is_gone)
            }
        }
        Ok(())
    }

    fn note_pod(&mut self, wire: WirePod, is_gone: bool, now: Duration) {
        let (metadata, spec) = (wire.metadata.unwrap_or_default(), wire.spec.unwrap_or_default());
        let pod = self.entry(metadata.namespace, metadata.name);
        let cpu = |resources: &Resources| amount(&resources.requests, "cpu");
        let containers = spec.containers.iter().filter_map(|container| container.resources.as_ref());
        pod.cpu = containers.map(cpu).sum::<f64>().max(spec.resources.as_ref().map_or(0.0, cpu));
        let conditions = wire.status.unwrap_or_default().conditions;
        pod.is_attempted |= conditions.iter().any(|condition| condition.kind == "PodScheduled");
        pod.is_victim |= conditions.iter().any(|condition| condition.kind == "DisruptionTarget");
        pod.is_deleted = is_gone || metadata.deletion_timestamp.is_some();
        if pod.bound.is_none() && !spec.node_name.is_empty() {
            pod.bound = Some((spec.node_name, now));
            self.bindings += 1;
        }
    }

    fn note_node(&mut self, wire: WireNode, is_gone: bool) {
        let mut metadata = wire.metadata.unwrap_or_default();
        if is_gone {
            self.nodes.remove(&metadata.name);
            return;
        }
        let room = wire.status.unwrap_or_default().allocatable;
        let zone = metadata.labels.remove("topology.kubernetes.io/zone");
        self.nodes
            .insert(metadata.name, Node { zone, cpu: amount(&room, "cpu"), pods: amount(&room, "pods") });
    }
}

impl Subject {
    fn path(self) -> &'static str {
        match self {
            Subject::Pods => "/api/v1/pods?watch=true",
            Subject::Nodes => "/api/v1/nodes?watch=true",
            Subject::Events => "/api/v1/events?watch=true&fieldSelector=reason%3DScheduled",
        }
    }

    fn error(self, reason: String) -> CallError {
        CallError::Answer { path: self.path(), reason }
    }
}

/// The events of one watch.
pub(super) struct Frames {
    subject: Subject,
    answer: Answer,
    unread: BytesMut,
}

impl Frames {
    /// Begins with the objects that exist.
    pub(super) async fn open(connection: &mut Connection, subject: Subject) -> Result<Frames, CallError> {
        let request =
            Prepared::get(connection, &format!("{}&timeoutSeconds=86400", subject.path()), PROTOBUF);
        Ok(Frames { subject, answer: client::open(connection, &request).await?, unread: BytesMut::new() })
    }

    /// The next event, without the four bytes of its length.
    pub(super) async fn next(&mut self) -> Result<Bytes, CallError> {
        loop {
            if let Some((length, rest)) = self.unread.split_first_chunk() {
                let length = u32::from_be_bytes(*length) as usize;
                if rest.len() >= length {
                    self.unread.advance(4);
                    return Ok(self.unread.split_to(length).freeze());
                }
            }
            let piece = self.answer.piece().await?;
            self.unread
                .extend_from_slice(&piece.ok_or_else(|| self.subject.error("the watch ended".into()))?);
        }
    }
}

/// A quantity of CPUs or pods in its canonical form; 0 if it is absent.
fn amount(list: &HashMap<String, Quantity>, name: &str) -> f64 {
    const SUFFIXES: [(&str, f64); 5] = [("u", 1e-6), ("m", 1e-3), ("k", 1e3), ("M", 1e6), ("", 1.0)];
    let text = list.get(name).map_or("", |quantity| &quantity.text);
    let read =
        |(suffix, factor): &(&str, f64)| Some(text.strip_suffix(suffix)?.parse::<f64>().ok()? * factor);
    SUFFIXES.iter().find_map(read).unwrap_or(0.0)
}

#[derive(Message)]
struct WatchEvent {
    #[prost(string, tag = "1")]
    kind: String,
    #[prost(message, optional, tag = "2")]
    object: Option<RawExtension>,
}

#[derive(Message)]
struct RawExtension {
    #[prost(bytes = "bytes", tag = "1")]
    raw: Bytes,
}

#[derive(Message)]
struct Envelope {
    #[prost(bytes = "bytes", tag = "2")]
    raw: Bytes,
}

#[derive(Message)]
struct Metadata {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, tag = "3")]
    namespace: String,
    #[prost(bytes = "bytes", optional, tag = "9")]
    deletion_timestamp: Option<Bytes>,
    #[prost(map = "string, string", tag = "11")]
    labels: HashMap<String, String>,
}

#[derive(Message)]
struct WirePod {
    #[prost(message, optional, tag = "1")]
    metadata: Option<Metadata>,
    #[prost(message, optional, tag = "2")]
    spec: Option<PodSpec>,
    #[prost(message, optional, tag = "3")]
    status: Option<PodStatus>,
}

#[derive(Message)]
struct PodSpec {
    #[prost(message, repeated, tag = "2")]
    containers: Vec<Container>,
    #[prost(string, tag = "10")]
    node_name: String,
    #[prost(message, optional, tag = "40")]
    resources: Option<Resources>,
}

#[derive(Message)]
struct Container {
    #[prost(message, optional, tag = "8")]
    resources: Option<Resources>,
}

#[derive(Message)]
struct Resources {
    #[prost(map = "string, message", tag = "2")]
    requests: HashMap<String, Quantity>,
}

#[derive(Message, PartialEq)]
struct Quantity {
    #[prost(string, tag = "1")]
    text: String,
}

#[derive(Message)]
struct PodStatus {
    #[prost(message, repeated, tag = "2")]
    conditions: Vec<Condition>,
}

#[derive(Message)]
struct Condition {
    #[prost(string, tag = "1")]
    kind: String,
}

#[derive(Message)]
struct WireNode {
    #[prost(message, optional, tag = "1")]
    metadata: Option<Metadata>,
    #[prost(message, optional, tag = "3")]
    status: Option<NodeStatus>,
}

#[derive(Message)]
struct NodeStatus {
    #[prost(map = "string, message", tag = "2")]
    allocatable: HashMap<String, Quantity>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: &str, node: &str) -> Bytes {
        let requests = HashMap::from([("cpu".to_owned(), Quantity { text: "250m".into() })]);
        let containers = vec![Container { resources: Some(Resources { requests }) }];
        let pod = WirePod {
            metadata: Some(Metadata { name: "web".into(), namespace: "shop".into(), ..Metadata::default() }),
            spec: Some(PodSpec { containers, node_name: node.into(), resources: None }),
            status: None,
        };
        let raw = [&b"k8s\0"[..], &Envelope { raw: pod.encode_to_vec().into() }.encode_to_vec()].concat();
        WatchEvent { kind: kind.into(), object: Some(RawExtension { raw: raw.into() }) }
            .encode_to_vec()
            .into()
    }

    #[test]
    fn a_binding_counts_once_at_its_first_sight_and_outlasts_the_pod() {
        let mut observed = Observed::default();
        for (second, kind, node) in
            [(1, "ADDED", ""), (2, "MODIFIED", "a"), (3, "MODIFIED", "a"), (4, "DELETED", "a")]
        {
            observed.note(Subject::Pods, frame(kind, node), Duration::from_secs(second)).expect("a pod");
        }
        let pod = observed.pod("shop", "web").expect("seen");
        assert_eq!(pod.bound, Some(("a".to_owned(), Duration::from_secs(2))));
        assert_eq!((observed.bindings, pod.is_deleted, pod.cpu), (1, true, 0.25));
    }

    #[test]
    fn a_failed_watch_is_an_error() {
        assert!(Observed::default().note(Subject::Events, frame("ERROR", ""), Duration::ZERO).is_err());
    }

    #[test]
    fn quantities_are_read_with_their_suffix() {
        for (text, value) in [("4", 4.0), ("500m", 0.5), ("90k", 90_000.0)] {
            assert_eq!(
                amount(&HashMap::from([("x".to_owned(), Quantity { text: text.into() })]), "x"),
                value
            );
        }
    }
}
