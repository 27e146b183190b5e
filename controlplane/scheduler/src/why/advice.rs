//! The short form of an answer, for the Event `SchedulingAdvice`.
//!
//! # Invariants
//! - The core is not changed, and passes over the nodes four times at most.

use std::fmt::Write as _;

use keelson_client::views::Pod;

use super::change::Change;
use super::obstacles::{reasons, survey};
use super::remedies::{Plan, fitting, search};
use super::text::{counted, printable};
use crate::core::Core;

/// The limit of an Event's note.
const BYTES_MAX: usize = 1024;
const REASONS_MAX: usize = 3;
const REMEDIES_MAX: usize = 2;
const TRIALS_MAX: usize = 3;

impl Core {
    /// The nearest misses of a pending pod and the smallest changes that help, in at most 1,024 bytes. None if a node fits, or if
    /// the obstacle is not one of nodes. The text does not name the pod, so it holds for all pods of its class.
    pub fn advice(&self, pod: &Pod) -> Option<String> {
        let survey = survey(self, pod).ok()?;
        if survey.first()?.misses.is_empty() {
            return None;
        }
        let remedies = search(&survey, pod, [REMEDIES_MAX, TRIALS_MAX], |plan| self.try_in_pod(plan, pod));
        let mut text = String::new();
        if !remedies.is_empty() {
            let remedies: Vec<String> = remedies.iter().map(ToString::to_string).collect();
            text = format!("To make it fit: {}. ", remedies.join("; or "));
        }
        for one in reasons(&survey, pod).iter().take(REASONS_MAX) {
            write!(text, "{}: {}, nearest miss: {}. ", counted(one.nodes, "node"), one.reason, one.nearest)
                .ok()?;
        }
        let (mut text, end) = (printable(&text).into_owned(), "More: keelson why pod/NAME");
        if text.len() + end.len() > BYTES_MAX {
            text.truncate(text.floor_char_boundary(BYTES_MAX - end.len() - "... ".len()));
            text += "... ";
        }
        Some(text + end)
    }

    /// Tries a plan with changes of the pod in place of those of the node.
    fn try_in_pod(&self, plan: &Plan, pod: &Pod) -> Option<usize> {
        // With spreading the two differ: a change of the pod also changes which other nodes count.
        let spreads = pod
            .spec
            .topology_spread_constraints
            .iter()
            .any(|one| &*one.when_unsatisfiable == "DoNotSchedule");
        if spreads && plan.changes.iter().any(Change::is_of_node) {
            return None;
        }
        let mut pod = pod.clone();
        plan.changes.iter().for_each(|change| change.apply_to_pod(&mut pod));
        fitting(self, &pod, &plan.node.metadata.name)
    }
}
