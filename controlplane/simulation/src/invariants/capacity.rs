//! The pods of a node fit on it.

use super::Invariant;
use crate::observed::{Change, Object, Observed};

/// Checked when a pod is bound; a node may shrink later.
pub(super) struct WithinCapacity;

impl Invariant for WithinCapacity {
    fn name(&self) -> &'static str {
        "within capacity"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let Some(name) = bound(change) else { return Ok(()) };
        let Some(node) = observed.nodes.get(name) else { return Ok(()) };
        let on_it =
            || observed.pods.values().filter(|pod| pod.node.as_deref() == Some(name) && !pod.has_ended());
        let (count, cpu) = (on_it().count() as u64, on_it().map(|pod| pod.cpu).sum::<u64>());
        if count > node.pods || cpu > node.cpu {
            let names: Vec<&str> = on_it().map(|pod| pod.name.as_str()).collect();
            return Err(format!(
                "{name} has {count} of {} pods and {cpu} of {}m: {names:?}",
                node.pods, node.cpu
            ));
        }
        Ok(())
    }
}

/// The node that a pod gets by this change.
pub(super) fn bound(change: &Change) -> Option<&str> {
    let Some(Object::Pod(pod)) = &change.after else { return None };
    let had_one = matches!(&change.before, Some(Object::Pod(before)) if before.node.is_some());
    pod.node.as_deref().filter(|_| !had_one)
}
