//! Annotates nodes with the TTL of their Secret and ConfigMap caches, by the size of the cluster.
//!
//! # Invariants
//! - A cluster that grows and shrinks around a limit does not change all its nodes each time.
//! - Where it passes one, each node follows with its next change, and not all at once.
//!
//! Source: k8s.io/kubernetes `pkg/controller/ttl`.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::future::BoxFuture;
use keelson_client::views::{Node, Object, View};
use keelson_client::{ApiError, Cache, Client, Controller, Event, IgnoreNotFound, Resource, WorkQueue};
use serde_json::json;

use crate::Context;

const WORKERS: usize = 5;
const ANNOTATION: &str = "node.alpha.kubernetes.io/ttl";
/// Minimum nodes, maximum nodes, and the TTL in seconds. The ranges overlap for hysteresis.
const STEPS: [(usize, usize, u32); 5] =
    [(0, 100, 0), (90, 500, 15), (450, 1000, 30), (900, 2000, 60), (1800, usize::MAX, 300)];

pub(crate) struct Ttl {
    client: Client,
    nodes: Cache<Node>,
    /// An index into [`STEPS`].
    step: AtomicUsize,
    queue: WorkQueue<Arc<str>>,
}

/// The step for a number of nodes, coming from another.
fn next(mut step: usize, nodes: usize) -> usize {
    while nodes > STEPS[step].1 {
        step += 1;
    }
    while nodes < STEPS[step].0 {
        step -= 1;
    }
    step
}

impl Ttl {
    pub(crate) fn new(context: &Context) -> Ttl {
        Ttl {
            client: context.client.clone(),
            nodes: context.informers.cache(),
            step: AtomicUsize::new(0),
            queue: WorkQueue::new(Arc::clone(&context.clock)),
        }
    }

    async fn reconcile(&self, name: Arc<str>) -> Result<(), ApiError> {
        let Some(node) = self.nodes.get("", &name) else { return Ok(()) };
        if self.is_up_to_date(&node) {
            return Ok(());
        }
        let annotations = json!({ ANNOTATION: self.seconds().to_string() });
        let change = json!({ "annotations": annotations });
        self.client.patch_metadata(&Node::path("", &name), change).await.ignore_not_found().map(drop)
    }

    fn seconds(&self) -> u32 {
        STEPS[self.step.load(Ordering::Relaxed)].2
    }

    fn is_up_to_date(&self, node: &Node) -> bool {
        let held = node.metadata.annotations.get(ANNOTATION).and_then(|text| text.parse().ok());
        held == Some(self.seconds())
    }
}

impl Controller for Ttl {
    fn watches(&self, resource: &Resource) -> bool {
        resource.is("", "nodes")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        // Events of one resource come one after the other.
        let step = next(self.step.load(Ordering::Relaxed), self.nodes.len());
        self.step.store(step, Ordering::Relaxed);
        if let Event::Applied { new: Object::Node(node), .. } = event
            && !self.is_up_to_date(node)
        {
            self.queue.add(Arc::clone(&node.metadata.name));
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |node| self.reconcile(node)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_time_changes_at_other_sizes_upward_and_downward() {
        let mut step = 0;
        let mut seconds = |nodes| {
            step = next(step, nodes);
            STEPS[step].2
        };
        let sizes =
            [100, 101, 500, 501, 1000, 1001, 2000, 2001, 1800, 1799, 900, 899, 450, 449, 90, 89, 5000, 0];
        let expected = [0, 15, 15, 30, 30, 60, 60, 300, 300, 60, 60, 30, 30, 15, 15, 0, 300, 0];
        assert_eq!(sizes.map(&mut seconds), expected);
    }
}
