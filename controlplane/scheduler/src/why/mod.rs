//! Answers to `keelson why`: where a pod stands, the obstacles on each node, and the smallest change that helps.
//!
//! A [`Cluster`] is a [`Core`] with a snapshot of the API in it. [`Core::advice`] is the short form for Events.
//!
//! # Invariants
//! - Every verdict is the core's; no rule of scheduling is repeated here.
//! - A change is proposed only after the core has found a node with it.
//! - There is no IO, and the time is given.

mod advice;
mod answer;
mod change;
mod obstacles;
mod pod;
mod remedies;
mod text;
mod workload;

use std::sync::Arc;
use std::time::Duration;

use keelson_client::Event;
use keelson_client::views::{Metadata, Node, Object, Pod, Uid, View};

use crate::core::Core;
use crate::profile::{Configuration, Profile};
pub use answer::{Answer, Group, Nearest, NodeScores, Reason, Remedy, Scores, State, Step, Weight};
pub use pod::Circumstances;
pub use text::printable;
pub use workload::Workload;

/// A snapshot of a cluster, and a core that knows it.
pub struct Cluster {
    core: Core,
    profiles: Vec<Profile>,
    objects: Vec<Object>,
}

impl Cluster {
    /// A cluster of these objects. Nodes are searched in their order.
    pub fn new(configuration: &Configuration, objects: impl IntoIterator<Item = Object>) -> Cluster {
        let mut cluster = Cluster {
            core: Core::configured(configuration),
            profiles: configuration.profiles.clone(),
            objects: objects.into_iter().collect(),
        };
        // Pods come last, as in the scheduler: their classes depend on the other kinds.
        cluster.objects.sort_by_key(|object| matches!(object, Object::Pod(_)));
        cluster.objects.iter().for_each(|object| apply(&mut cluster.core, object.clone()));
        cluster
    }

    /// Adds a node, or replaces the one of its name.
    pub fn imagine(&mut self, node: Node) {
        let name = &node.metadata.name;
        self.objects.retain(|held| Node::of(held).is_none_or(|held| held.metadata.name != *name));
        let node = Object::from(node);
        apply(&mut self.core, node.clone());
        self.objects.push(node);
    }

    fn all<T: View>(&self) -> impl Iterator<Item = &Arc<T>> {
        self.objects.iter().filter_map(T::of)
    }

    fn by_uid<T: View>(&self, uid: &Uid) -> Option<&Arc<T>> {
        self.all::<T>().find(|object| object.metadata().uid == *uid)
    }

    /// The controller of an object, if it is of this kind.
    fn controller<T: View>(&self, metadata: &Metadata) -> Option<&Arc<T>> {
        self.by_uid(&metadata.controller()?.uid)
    }

    fn pods_on<'a>(&'a self, node: &'a str) -> impl Iterator<Item = &'a Arc<Pod>> {
        self.all::<Pod>().filter(move |pod| pod.node_name.as_deref() == Some(node) && !pod.is_terminal())
    }
}

fn apply(core: &mut Core, new: Object) {
    core.on_event(&Event::Applied { old: None, new }, Duration::ZERO);
}

fn delete(core: &mut Core, object: Object) {
    core.on_event(&Event::Deleted(object), Duration::ZERO);
}

#[cfg(test)]
#[path = "why_test.rs"]
mod tests;
