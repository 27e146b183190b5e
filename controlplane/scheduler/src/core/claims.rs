//! The core's handling of claims: events of storage, and the time between a pod's node and its binding.
//!
//! # Invariants
//! - A decision rests on the storage as it is then. So an event that only takes choices away need not reach the pods.
//! - The results for a node are dropped whenever its drivers, its attachments or the volumes of its pods change.
//! - A pod that waits for its claims stays in flight and keeps its share of the node, but holds no request open.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{NamespacedName, Object, Pod, Uid};

use super::{Binding, Core};
use crate::class::ClassId;
use crate::nodes::Slot;
use crate::volumes::Affected;

impl Core {
    /// The choices of a [`Binding`] were written, at these resource versions.
    pub fn claims_written(&mut self, pod: &Uid, versions: Vec<u64>, now: Duration) {
        self.prebinds.written(pod, versions, now);
        self.check_prebind(pod, now);
    }

    /// They were not, or not all. The pod is tried again after its back-off.
    pub fn claims_not_written(&mut self, pod: &Uid, error: &str, now: Duration) {
        if self.prebinds.node_of(pod).is_some() {
            self.fail(pod, format!("running PreBind plugin \"VolumeBinding\": {error}"), now);
        }
    }

    /// Takes an object of storage, or the volumes of a pod.
    pub(super) fn apply_storage(&mut self, object: &Object, is_present: bool, now: Duration) {
        let affected = self.volumes.on_event(object, is_present);
        for claim in &affected.claims {
            for pod in self.claimants.get(claim).cloned().unwrap_or_default() {
                self.check_prebind(&pod, now);
            }
        }
        self.retry(&affected, None, now);
        if affected.has_all_nodes {
            return self.retry_all(now);
        }
        let pods = affected.recounted.iter().flat_map(|claim| self.volumes.pods_of(claim));
        let nodes = pods.filter_map(|pod| Some(Arc::clone(&self.nodes.name[self.assigned.get(pod)?.slot])));
        for node in nodes.chain(affected.nodes).collect::<BTreeSet<_>>() {
            self.node_storage_changed(&node, now);
        }
    }

    /// The next pod whose claims have been bound; first the work that events and the time have left.
    pub(super) fn next_prebound(&mut self, now: Duration) -> Option<Binding> {
        while let Some((_, pod)) =
            self.prebinds.next_deadline().filter(|(deadline, _)| *deadline <= now).cloned()
        {
            self.claims_not_written(&pod, "binding volumes: context deadline exceeded", now);
        }
        if std::mem::take(&mut self.has_more_storage) {
            let is_unbound =
                |key: &&NamespacedName| self.volumes.claim(key).is_some_and(|claim| !claim.is_bound());
            let unbound: Vec<NamespacedName> = self.claimants.keys().filter(is_unbound).cloned().collect();
            unbound.iter().for_each(|claim| self.retry_claimants(claim, None, now));
        }
        // A pod may have been deleted since.
        std::iter::from_fn(|| self.prebound.pop_front())
            .find(|binding| self.queue.get(&binding.pod.metadata.uid).is_some())
    }

    /// The binding of a pod, with assumed choices for its delayed claims.
    pub(super) fn with_claims(&mut self, pod: Arc<Pod>, class: ClassId, slot: Slot) -> Binding {
        let node = self.nodes.node[slot].as_ref().expect("a chosen node exists");
        let chosen = self.classes.get(class).volumes.choose(node).expect("a chosen node fits");
        let name = Arc::clone(&node.metadata.name);
        let claims = self.volumes.assume(&pod, &name, &chosen);
        let binding = Binding { pod, node: name, claims };
        if !binding.claims.is_empty() {
            self.prebinds.add(binding.clone(), self.classes.get(class).volumes.bind_timeout);
        }
        binding
    }

    /// Lets a pod that waits for its claims go on or fail, if it is time.
    pub(super) fn check_prebind(&mut self, pod: &Uid, now: Duration) {
        let Some(name) = self.prebinds.node_of(pod) else { return };
        let node = self.nodes.slot(name).and_then(|slot| self.nodes.node[slot].as_deref());
        match self.prebinds.is_ready(pod, node, &self.volumes) {
            Ok(false) => {}
            Ok(true) => {
                let binding = self.end_prebind(pod, now);
                self.prebound.extend(binding.map(|binding| Binding { claims: Vec::new(), ..binding }));
            }
            Err(cause) => self.claims_not_written(pod, &format!("binding volumes: {cause}"), now),
        }
    }

    /// Ends the wait of a pod for its claims, if it waits.
    pub(super) fn end_prebind(&mut self, pod: &Uid, now: Duration) -> Option<Binding> {
        let binding = self.prebinds.remove(pod)?;
        let affected = self.volumes.forget(&binding.claims);
        self.retry(&affected, Some(pod), now);
        Some(binding)
    }

    fn retry(&mut self, affected: &Affected, except: Option<&Uid>, now: Duration) {
        // Many volumes come at once; the next decision looks at the pods once for all of them.
        self.has_more_storage |= affected.has_more && !self.claimants.is_empty();
        affected.claims.iter().for_each(|claim| self.retry_claimants(claim, except, now));
    }

    /// Tries the waiting pods of a claim again, if their needs have changed.
    pub(super) fn retry_claimants(&mut self, claim: &NamespacedName, except: Option<&Uid>, now: Duration) {
        for uid in self.claimants.get(claim).cloned().unwrap_or_default() {
            let pod = self.queue.get(&uid).map(|queued| Arc::clone(&queued.pod));
            if let Some(pod) = pod.filter(|_| !self.assigned.contains_key(&uid) && except != Some(&uid)) {
                self.enqueue(&pod, now);
            }
        }
    }
}

#[cfg(test)]
#[path = "claims_test.rs"]
mod tests;
