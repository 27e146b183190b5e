//! Allocates pod CIDRs to nodes.
//!
//! # Invariants
//! - A node's CIDRs are written once, and released when it is deleted.
//! - No CIDR is allocated twice: a new leader first lists all nodes, and late writes of the old leader are fenced.
//! - Subnets that overlap a ServiceCIDR are never allocated.
//! - A node for which no CIDR is left costs nothing until one is released.
//!
//! Source: k8s.io/kubernetes `pkg/controller/nodeipam`.

mod cidr_set;

use std::collections::{BTreeSet, HashMap};
use std::ops::RangeInclusive;
use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::backoff::Backoff;
use keelson_client::views::{Node, Object, Uid, View};
use keelson_client::{
    ApiError, Cache, Client, Clock, Controller, Event, EventRecorder, EventType, IgnoreNotFound, Resource,
    WorkQueue,
};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::Context;
use cidr_set::{Cidr, CidrSet};

const WORKERS: usize = 30;
const SERVICES: &str = "/apis/networking.k8s.io/v1/servicecidrs";

/// The prefix lengths of a node's pod CIDRs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeMaskSizes {
    /// `--node-cidr-mask-size-ipv4`.
    pub ipv4: u8,
    /// `--node-cidr-mask-size-ipv6`.
    pub ipv6: u8,
}

impl Default for NodeMaskSizes {
    fn default() -> NodeMaskSizes {
        NodeMaskSizes { ipv4: 24, ipv6: 64 }
    }
}

pub(crate) struct NodeIpam {
    client: Client,
    /// Reads the ranges of services; the account above has no right to.
    reader: Client,
    clock: Arc<dyn Clock>,
    events: EventRecorder,
    nodes: Cache<Node>,
    allocator: Mutex<Allocator>,
    /// The nodes for which no CIDR was left.
    waiting: Mutex<BTreeSet<Arc<str>>>,
    queue: WorkQueue<Work>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Work {
    /// A node without pod CIDRs.
    Node(Arc<str>),
    /// The ranges of services.
    Services,
    /// The waiting nodes, after CIDRs may have become free.
    Waiting,
}

#[derive(Debug, Default)]
struct Allocator {
    /// One for each family.
    sets: Vec<CidrSet>,
    nodes: HashMap<Uid, Allocation>,
}

/// A node's CIDRs, perhaps not written yet.
#[derive(Debug, Default)]
struct Allocation {
    cidrs: Vec<String>,
    /// The index of a set, and subnets in it.
    subnets: Vec<(usize, RangeInclusive<usize>)>,
}

impl Allocator {
    /// An allocator for the cluster CIDRs.
    ///
    /// # Errors
    /// A CIDR is malformed, or too small or large to be divided.
    fn new(ranges: &[String], masks: NodeMaskSizes) -> Result<Allocator, String> {
        let set = |text: &String| {
            let range = Cidr::parse(text).ok_or_else(|| format!("{text} is not a valid CIDR"))?;
            let part = if text.contains(':') { masks.ipv6 } else { masks.ipv4 };
            CidrSet::new(range, part).map_err(|error| format!("{text}: {error}"))
        };
        Ok(Allocator { sets: ranges.iter().map(set).collect::<Result<_, _>>()?, nodes: HashMap::new() })
    }

    /// Marks a node's existing CIDRs as used.
    fn occupy(&mut self, node: &Uid, cidrs: &[Box<str>]) {
        let cidrs: Vec<String> = cidrs.iter().map(|cidr| cidr.to_string()).collect();
        if self.nodes.get(node).is_some_and(|held| held.cidrs == cidrs) {
            return;
        }
        self.release(node);
        let mut parts = Vec::new();
        for cidr in cidrs.iter().filter_map(|text| Cidr::parse(text)) {
            for (at, set) in self.sets.iter_mut().enumerate() {
                if let Some(shared) = set.overlapping(cidr) {
                    set.occupy(shared.clone());
                    parts.push((at, shared));
                }
            }
        }
        self.nodes.insert(node.clone(), Allocation { cidrs, subnets: parts });
    }

    /// Ranges for a node; the same ones until it is gone. None if there are none left.
    fn allocate(&mut self, node: &Uid) -> Option<Vec<String>> {
        if let Some(held) = self.nodes.get(node) {
            return Some(held.cidrs.clone());
        }
        let mut held = Allocation::default();
        for (at, set) in self.sets.iter_mut().enumerate() {
            let Some(cidr) = set.allocate() else {
                held.subnets.into_iter().for_each(|(at, parts)| self.sets[at].release(parts));
                return None;
            };
            held.cidrs.push(cidr.to_string());
            held.subnets.extend(set.overlapping(cidr).map(|parts| (at, parts)));
        }
        let cidrs = held.cidrs.clone();
        self.nodes.insert(node.clone(), held);
        Some(cidrs)
    }

    fn release(&mut self, node: &Uid) {
        let held = self.nodes.remove(node).unwrap_or_default();
        held.subnets.into_iter().for_each(|(at, parts)| self.sets[at].release(parts));
    }
}

impl NodeIpam {
    pub(crate) fn new(context: &Context) -> NodeIpam {
        let allocator = Allocator::new(&context.cluster_cidrs, context.node_masks).unwrap_or_else(|error| {
            tracing::error!(%error, "invalid cluster CIDR; nodes get no pod CIDRs");
            Allocator::default()
        });
        NodeIpam {
            client: context.client.clone(),
            reader: context.reader.clone(),
            clock: Arc::clone(&context.clock),
            events: EventRecorder::new(&context.client, &context.clock, "cidrAllocator"),
            nodes: context.informers.cache(),
            allocator: Mutex::new(allocator),
            waiting: Mutex::default(),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, work: Work) -> Result<(), ApiError> {
        match work {
            Work::Node(name) => self.allocate_cidrs(&name).await,
            Work::Services => self.reserve().await.inspect(|()| self.queue.add(Work::Waiting)),
            Work::Waiting => {
                self.serve_waiting();
                Ok(())
            }
        }
    }

    /// The node, if it needs pod CIDRs.
    fn lacking(&self, name: &str) -> Option<Arc<Node>> {
        self.nodes.get("", name).filter(|node| !node.metadata.is_deleting() && node.spec.pod_cidrs.is_empty())
    }

    /// Queues as many waiting nodes as there are free CIDRs.
    fn serve_waiting(&self) {
        let mut waiting = self.waiting.lock();
        while let Some(name) = waiting.first() {
            if let Some(node) = self.lacking(name) {
                if self.allocator.lock().allocate(&node.metadata.uid).is_none() {
                    return;
                }
                self.queue.add(Work::Node(Arc::clone(name)));
            }
            waiting.pop_first();
        }
    }

    /// Allocates and writes a node's pod CIDRs, unless it has some.
    async fn allocate_cidrs(&self, name: &str) -> Result<(), ApiError> {
        let Some(node) = self.lacking(name) else { return Ok(()) };
        let uid = &node.metadata.uid;
        let cidrs = self.allocator.lock().allocate(uid);
        let Some(cidrs) = cidrs else {
            let is_new = self.waiting.lock().insert(Arc::clone(&node.metadata.name));
            if is_new {
                self.record_status_change(&node, "CIDRNotAvailable").await;
            }
            return Ok(());
        };
        let spec = json!({ "podCIDR": cidrs[0], "podCIDRs": cidrs });
        let change = json!({ "metadata": { "uid": uid }, "spec": spec });
        // If the response is lost, the retry writes the same CIDRs.
        let written = self.client.patch(&Node::path("", name), &change).await.ignore_not_found();
        if written.is_err() {
            self.record_status_change(&node, "CIDRAssignmentFailed").await;
        }
        written.map(drop)
    }

    async fn record_status_change(&self, node: &Node, status: &str) {
        let message = format!("Node {} status is now: {status}", node.metadata.name);
        self.events.event(node, EventType::Normal, status, &message).await;
    }

    /// Excludes the ServiceCIDRs from allocation.
    async fn reserve(&self) -> Result<(), ApiError> {
        let ranges: Vec<Value> = self.reader.list(SERVICES).await?;
        let cidrs = ranges.iter().filter_map(|range| range["spec"]["cidrs"].as_array()).flatten();
        let cidrs: Vec<_> = cidrs.filter_map(Value::as_str).filter_map(Cidr::parse).collect();
        for set in &mut self.allocator.lock().sets {
            set.reserve(&cidrs);
        }
        Ok(())
    }

    /// Marks all nodes' CIDRs as used, from a live list: the cache may lack the previous leader's writes.
    async fn occupy(&self) -> Result<(), ApiError> {
        self.reserve().await?;
        let nodes: Vec<Node> = self.client.list(&Node::path("", "")).await?;
        let mut allocator = self.allocator.lock();
        for node in nodes.iter().filter(|node| !node.spec.pod_cidrs.is_empty()) {
            allocator.occupy(&node.metadata.uid, &node.spec.pod_cidrs);
        }
        Ok(())
    }
}

impl Controller for NodeIpam {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("", "nodes") || resource.is("networking.k8s.io", "servicecidrs")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        match event {
            Event::Applied { old, new: Object::Node(node) } => {
                let before = old.as_ref().map(|old| &old.metadata().uid);
                if let Some(gone) = before.filter(|uid| **uid != node.metadata.uid) {
                    self.allocator.lock().release(gone);
                    self.queue.add(Work::Waiting);
                }
                if node.spec.pod_cidrs.is_empty() {
                    self.queue.add(Work::Node(Arc::clone(&node.metadata.name)));
                } else {
                    self.allocator.lock().occupy(&node.metadata.uid, &node.spec.pod_cidrs);
                    // CIDRs that were given by hand release the ones that were allocated for the node.
                    self.queue.add(Work::Waiting);
                }
            }
            Event::Deleted(Object::Node(node)) => {
                self.allocator.lock().release(&node.metadata.uid);
                self.waiting.lock().remove(&node.metadata.name);
                self.queue.add(Work::Waiting);
            }
            Event::Applied { new: Object::Other(_), .. } | Event::Deleted(Object::Other(_)) => {
                self.queue.add(Work::Services)
            }
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(async {
            if self.allocator.lock().sets.is_empty() {
                return std::future::pending().await;
            }
            let mut backoff = Backoff::new(Arc::clone(&self.clock));
            loop {
                backoff.wait().await;
                match self.occupy().await {
                    Ok(()) => break,
                    Err(error) => {
                        tracing::warn!(%error, "cannot list nodes and ServiceCIDRs to allocate pod CIDRs; retrying")
                    }
                }
            }
            self.queue.run(WORKERS, |work| self.reconcile(work)).await;
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_the_same_ranges_until_it_is_gone() {
        let ranges = ["10.244.0.0/23".to_owned(), "fd00::/63".to_owned()];
        let mut allocator = Allocator::new(&ranges, NodeMaskSizes::default()).unwrap();
        let first = allocator.allocate(&"a".into()).unwrap();
        assert_eq!(first, ["10.244.0.0/24", "fd00::/64"]);
        assert_eq!(allocator.allocate(&"a".into()), Some(first));
        assert_eq!(allocator.sets[1].allocate().unwrap().to_string(), "fd00:0:0:1::/64");
        assert_eq!(allocator.allocate(&"b".into()), None, "there are none left of one family");
        // Somebody gives the free one of the other family by hand.
        allocator.occupy(&"b".into(), &["10.244.1.0/24".into()]);
        allocator.release(&"a".into());
        assert_eq!(allocator.allocate(&"c".into()).unwrap(), ["10.244.0.0/24", "fd00::/64"]);
        allocator.release(&"b".into());
        assert_eq!(allocator.sets[0].allocate().unwrap().to_string(), "10.244.1.0/24");
        assert!(
            Allocator::new(&["10.0.0.0".to_owned()], NodeMaskSizes::default()).is_err()
                && Allocator::new(&["10.0.0.0/25".to_owned()], NodeMaskSizes::default()).is_err()
        );
    }
}
