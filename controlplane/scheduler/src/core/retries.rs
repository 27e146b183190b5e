//! The waiting classes that an event may have helped; upstream's queueing hints.
//!
//! # Invariants
//! - A class that could be placed after an event, or could preempt, is tried again. Others may be, at the cost of one attempt for
//!   all their pods.
//! - An event costs a look at one node for each waiting class.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::Uid;

use super::Core;
use super::nominations::{Nomination, awaits_victims};
use crate::class::{Class, FitError};
use crate::framework::Trial;
use crate::hash::HashMap;
use crate::nodes::{Nodes, Resident, Slot};
use crate::plugins::Plugin;
use crate::volumes::Volumes;

/// The state that a hint reads.
pub(super) struct Hints<'a> {
    nodes: &'a Nodes,
    volumes: &'a Volumes,
    nominations: &'a HashMap<Uid, Nomination>,
    /// The address of a spec that has no room on the event's node.
    too_large: Cell<Option<usize>>,
}

impl Core {
    /// Has the waiting classes tried again whose fit error may be out of date.
    pub(super) fn reopen(
        &mut self,
        now: Duration,
        is_outdated: impl Fn(&Class, &FitError, &Hints<'_>) -> bool,
    ) {
        let hints = Hints {
            nodes: &self.nodes,
            volumes: &self.volumes,
            nominations: &self.nominations,
            too_large: Cell::new(None),
        };
        for class in self.classes.reopen(|class, fit_error| is_outdated(class, fit_error, &hints)) {
            self.queue.wake(class, now);
        }
    }

    /// After a change of storage that may bear on any node.
    pub(super) fn retry_all(&mut self, now: Duration) {
        self.nodes.invalidate_all();
        self.reopen(now, |_, _, _| true);
    }

    /// After a change of one node's drivers or attachments.
    pub(super) fn node_storage_changed(&mut self, node: &str, now: Duration) {
        if let Some(slot) = self.nodes.existing(node) {
            self.nodes.invalidate(slot);
            self.retry_after_node(slot, false, now);
        }
    }

    /// After a node has come, changed or gone. `is_moved` tells whether its labels or taints have, which other nodes' domains feel.
    pub(super) fn retry_after_node(&mut self, slot: Slot, is_moved: bool, now: Duration) {
        self.reopen(now, |class, fit_error, hints| {
            is_moved && !class.relations().hard.is_empty()
                || fit_error.nominated == Some(slot)
                || hints.may_have_room(class, fit_error, slot)
        });
    }

    /// After a pod has come to a node.
    pub(super) fn retry_after_addition(&mut self, slot: Slot, resident: &Resident, now: Duration) {
        self.reopen(now, |class, fit_error, hints| {
            is_counted(class, resident) || hints.is_due(class, fit_error, slot)
        });
    }

    /// After a pod has left a node, or its nomination has.
    pub(super) fn retry_after_removal(&mut self, slot: Slot, resident: &Resident, now: Duration) {
        self.reopen(now, |class, fit_error, hints| {
            is_counted(class, resident)
                || hints.is_due(class, fit_error, slot)
                || hints.may_have_room(class, fit_error, slot)
        });
    }
}

/// Whether a hard rule of a class counts a pod.
fn is_counted(class: &Class, resident: &Resident) -> bool {
    class.relations().hard.iter().any(|rule| rule.trial_weight(resident) != 0)
}

impl Hints<'_> {
    /// Whether this is the nominated node of a class, and the victims are gone: the pod fits now, or needs another node.
    fn is_due(&self, class: &Class, fit_error: &FitError, slot: Slot) -> bool {
        fit_error.nominated == Some(slot) && {
            let nomination = class.nominee().and_then(|pod| self.nominations.get(pod));
            !awaits_victims(self.nodes, slot, nomination, class.spec.priority)
        }
    }

    /// Whether a node passes the filters that read only itself, if need be after a preemption.
    fn may_have_room(&self, class: &Class, fit_error: &FitError, slot: Slot) -> bool {
        // A pod that is nominated elsewhere takes this node only as it is, so one look serves all such pods of a spec.
        let spec = Some(Arc::as_ptr(&class.spec).addr())
            .filter(|_| fit_error.nominated.is_some_and(|own| own != slot));
        if spec.is_some() && spec == self.too_large.get() {
            return false;
        }
        let (nodes, priority) = (self.nodes, class.spec.priority);
        let Some(node) = nodes.node[slot].as_ref().filter(|_| class.blocked().is_none()) else {
            return false;
        };
        let mut trial = Trial::default();
        if fit_error.nominated.is_none() && class.may_preempt() && nodes.has_below(slot, priority) {
            nodes.below(slot, priority).for_each(|resident| trial.remove(class, resident));
        } else if fit_error.by_topology.get(slot) == Some(&true) {
            return false;
        }
        let trial = trial.with_nominees(class, class.nominee(), &nodes.nominees[slot]).unwrap_or(trial);
        let has_room = trial.free_pods(nodes, slot) > 0 && trial.short(class, nodes, slot).next().is_none();
        if class.filters.contains(Plugin::NodeResourcesFit) && !has_room {
            self.too_large.set(spec.or(self.too_large.get()));
            return false;
        }
        (!class.filters.contains(Plugin::NodePorts) || trial.has_ports(class, nodes, slot))
            && class.rejected_by(node, self.volumes).is_empty()
    }
}
