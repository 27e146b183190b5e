//! The search for an order of the scheduler's decisions in which upstream agrees with each.
//!
//! The scheduler decides on a prefix of the history, which its watch has shown it, and on its own earlier decisions, whether they are
//! stored yet or not. So a decision has a place between the pod's creation and the revision of its write, and the history is right if
//! one choice of places makes every decision right. This is the search of a linearizability checker, with the oracle as the model.
//!
//! # Invariants
//! - A bound node is among upstream's best, and a nominated one among its candidates for preemption. There is no tolerance.
//! - All decisions are judged in one order: none may ignore a pod that was decided on before it.

use std::collections::{BTreeMap, BTreeSet, BinaryHeap, HashMap, HashSet};

use serde_json::Value;

use super::history::{Change, Write};
use super::oracle::Oracle;
use crate::workloads::text;

/// The search gives up after so many questions without getting further.
const FRUITLESS_MAX: usize = 2000;

/// The counts of a replay.
#[derive(Debug, Default)]
pub(super) struct Replayed {
    pub(super) bindings: usize,
    pub(super) nominations: usize,
    /// The decisions that got a place before another change than their own write.
    early: usize,
    questions: usize,
    /// The most questions in a row that got no further.
    fruitless_max: usize,
}

/// A point of the search.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
struct State {
    /// The number of changes that the scheduler has seen.
    seen: usize,
    /// The later changes that it has decided on.
    ahead: BTreeSet<usize>,
}

struct Search<'a> {
    changes: &'a [Change],
    /// The previous change of the same object, for each change.
    previous: Vec<Option<usize>>,
    /// The objects after the first `settled` changes, which the search does not return to.
    objects: BTreeMap<&'a str, &'a Value>,
    settled: usize,
    /// The scheduler's writes from there to the next moment without a decision in flight.
    writes: Vec<usize>,
    oracle: &'a mut Oracle,
    replayed: Replayed,
}

/// Replays a history.
///
/// # Errors
/// The first decision that no order justifies, with upstream's verdict.
pub(super) fn find(changes: &[Change], oracle: &mut Oracle) -> Result<Replayed, String> {
    let mut last = HashMap::new();
    let previous =
        changes.iter().enumerate().map(|(index, change)| last.insert(&change.key, index)).collect();
    let count = |write| changes.iter().filter(|change| change.write == Some(write)).count();
    let replayed = Replayed {
        bindings: count(Write::Binding),
        nominations: count(Write::Nomination),
        ..Replayed::default()
    };
    let mut search = Search {
        changes,
        previous,
        objects: BTreeMap::new(),
        settled: 0,
        writes: Vec::new(),
        oracle,
        replayed,
    };
    // Pods that exist and have a write to come. Where there is none, all orders lead to the same state.
    let mut undecided = HashSet::new();
    let last_writes: HashMap<&str, usize> = (changes.iter().enumerate())
        .filter(|(_, change)| change.write.is_some())
        .map(|(index, change)| (text(change.object(), "/metadata/uid"), index))
        .collect();
    for (index, change) in changes.iter().enumerate() {
        let uid = text(change.object(), "/metadata/uid");
        match last_writes.get(uid).is_some_and(|last| *last > index) {
            true => undecided.insert(uid),
            false => undecided.remove(uid),
        };
        if undecided.is_empty() {
            search.settle(index + 1)?;
        }
    }
    Ok(search.replayed)
}

impl<'a> Search<'a> {
    /// Finds an order up to `end`, where no decision is in flight.
    fn settle(&mut self, end: usize) -> Result<(), String> {
        self.writes = (self.settled..end).filter(|index| self.changes[*index].write.is_some()).collect();
        let (mut open, mut visited) = (BinaryHeap::new(), HashSet::new());
        let (mut furthest, mut complaint, mut fruitless) = (None, String::new(), 0);
        let mut reached = vec![(State { seen: self.settled, ahead: BTreeSet::new() }, 0)];
        loop {
            while let Some((mut state, early)) = reached.pop() {
                self.skip(&mut state, end);
                if state.seen == end {
                    self.replayed.early += early;
                    (self.settled..end).for_each(|index| apply(&mut self.objects, &self.changes[index]));
                    self.settled = end;
                    return Ok(());
                }
                if visited.insert(state.clone()) {
                    if self.changes[state.seen].write.is_none() {
                        reached.push((State { seen: state.seen + 1, ..state.clone() }, early));
                    }
                    open.push((self.promise(&state), state, early));
                }
            }
            let Some((_, state, early)) = open.pop() else {
                return Err(format!("no order justifies {complaint}"));
            };
            for (write, verdict) in self.verdicts(&state) {
                let change = &self.changes[write];
                if is_justified(change, &verdict) {
                    let mut next = state.clone();
                    next.ahead.insert(write);
                    reached.push((next, early + usize::from(write != state.seen)));
                }
                if write == state.seen && furthest < Some(write) {
                    (furthest, complaint, fruitless) = (Some(write), describe(change, &verdict), 0);
                }
            }
            fruitless += 1;
            self.replayed.fruitless_max = self.replayed.fruitless_max.max(fruitless);
            if fruitless > FRUITLESS_MAX {
                return Err(format!("none of {FRUITLESS_MAX} orders justifies {complaint}"));
            }
        }
    }

    /// The rank of a state in the search: the further the better, and few decisions early, since most are stored in their order.
    fn promise(&self, state: &State) -> isize {
        self.writes.partition_point(|write| *write < state.seen) as isize - state.ahead.len() as isize
    }

    /// Passes the changes that no decision needs to come before: writes that are decided, and new pending pods.
    fn skip(&self, state: &mut State, end: usize) {
        while state.seen < end {
            let change = &self.changes[state.seen];
            let is_pending =
                change.object()["kind"] == "Pod" && text(change.object(), "/spec/nodeName").is_empty();
            if !(state.ahead.remove(&state.seen) || change.before.is_none() && is_pending) {
                return;
            }
            state.seen += 1;
        }
    }

    /// The writes that the scheduler could decide on next, each with the oracle's verdict on its pod.
    fn verdicts(&mut self, state: &State) -> Vec<(usize, Value)> {
        let is_known = |index: usize| index < state.seen || state.ahead.contains(&index);
        let is_next = |index: &usize| !is_known(*index) && self.previous[*index].is_some_and(is_known);
        let next: Vec<usize> = self.writes.iter().copied().filter(is_next).collect();
        if next.is_empty() {
            return Vec::new();
        }
        let mut objects = self.objects.clone();
        let known = (self.settled..state.seen).chain(state.ahead.iter().copied());
        known.for_each(|index| apply(&mut objects, &self.changes[index]));
        let cluster: Vec<&'a Value> = objects.into_values().collect();
        let pods: Vec<&Value> =
            next.iter().filter_map(|index| self.changes[*index].before.as_ref()).collect();
        self.replayed.questions += 1;
        next.into_iter().zip(self.oracle.ask(&cluster, &pods)).collect()
    }
}

fn apply<'a>(objects: &mut BTreeMap<&'a str, &'a Value>, change: &'a Change) {
    match &change.after {
        Some(object) => objects.insert(&change.key, object),
        None => objects.remove(change.key.as_str()),
    };
}

fn is_justified(change: &Change, verdict: &Value) -> bool {
    let list = |name: &str| verdict[name].as_array().into_iter().flatten();
    let pod = change.object();
    match change.write {
        Some(Write::Binding) => list("best").any(|node| *node == pod["spec"]["nodeName"]),
        Some(Write::Nomination) => {
            list("candidates").any(|one| one["node"] == pod["status"]["nominatedNodeName"])
        }
        Some(Write::Withdrawal) | None => true,
    }
}

fn describe(change: &Change, verdict: &Value) -> String {
    let Change { revision, key, write, .. } = change;
    let nodes = ["/spec/nodeName", "/status/nominatedNodeName"].map(|field| text(change.object(), field));
    format!(
        "{write:?} of {key} to {} at revision {revision}; just before it upstream says {verdict:#}",
        nodes.concat()
    )
}
