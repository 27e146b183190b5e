//! Reinvocation of mutating policies and webhooks.
//!
//! # Invariants
//! - There are at most two rounds.
//! - The second runs only those with `reinvocationPolicy: IfNeeded` that ran in the first and after which the object changed.
//!
//! Source: k8s.io/apiserver `admission/reinvocation.go`, `admission/plugin/{policy,webhook}/mutating/reinvocationcontext.go`.

use std::collections::HashSet;

use keelson_schema::Object;
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub(crate) struct Reinvocation(Mutex<State>);

/// The two kinds of user-defined mutators.
#[derive(Clone, Copy, Debug)]
pub(super) enum Mutators {
    Policies,
    Webhooks,
}

#[derive(Debug, Default)]
struct State {
    is_second: bool,
    is_changed: bool,
    /// Indexed by [`Mutators`].
    turns: [Invoked; 2],
}

#[derive(Debug, Default)]
struct Invoked {
    /// Those with `IfNeeded` that ran since the last change.
    reinvocable: HashSet<String>,
    /// Those that run in the second round.
    due: HashSet<String>,
    /// The object after the last of them.
    last_output: Option<Object>,
}

impl Invoked {
    fn call_again(&mut self) {
        let asked = std::mem::take(&mut self.reinvocable);
        self.due.extend(asked);
    }
}

impl Reinvocation {
    /// Begins the second round, if there is to be one.
    pub(crate) fn next(&self) -> bool {
        let mut state = self.0.lock();
        let begins = state.is_changed && !state.is_second;
        state.is_second |= begins;
        begins
    }

    /// Clears the state for a retry.
    pub(crate) fn clear(&self) {
        *self.0.lock() = State::default();
    }

    /// Returns the round, from 0. Changes by other plugins since the first round also cause reinvocation.
    pub(super) fn begin(&self, mutators: Mutators, object: Option<&Object>) -> usize {
        let mut state = self.0.lock();
        let (is_second, turns) = (state.is_second, &mut state.turns[mutators as usize]);
        if is_second && turns.last_output.as_ref() != object {
            turns.call_again();
        }
        usize::from(is_second)
    }

    /// Whether a policy or webhook runs in this round.
    pub(super) fn is_due(&self, mutators: Mutators, id: &str) -> bool {
        let state = self.0.lock();
        !state.is_second || state.turns[mutators as usize].due.contains(id)
    }

    /// Records that the object was mutated.
    pub(super) fn changed(&self, mutators: Mutators) {
        let mut state = self.0.lock();
        state.turns[mutators as usize].call_again();
        state.is_changed = true;
    }

    /// Records that a policy or webhook with `IfNeeded` ran.
    pub(super) fn add_reinvocable(&self, mutators: Mutators, id: &str) {
        self.0.lock().turns[mutators as usize].reinvocable.insert(id.to_owned());
    }

    /// Records the object at the end of a round.
    pub(super) fn end(&self, mutators: Mutators, object: Option<&Object>) {
        self.0.lock().turns[mutators as usize].last_output = object.cloned();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_reinvocable_mutators_run_again() {
        let rounds = Reinvocation::default();
        assert_eq!(rounds.begin(Mutators::Policies, None), 0);
        assert!(rounds.is_due(Mutators::Policies, "once") && rounds.is_due(Mutators::Policies, "again"));
        rounds.add_reinvocable(Mutators::Policies, "again");
        assert!(!rounds.next());
        rounds.changed(Mutators::Policies);
        rounds.end(Mutators::Policies, None);
        assert!(rounds.next());
        assert_eq!(rounds.begin(Mutators::Policies, None), 1);
        assert!(rounds.is_due(Mutators::Policies, "again") && !rounds.is_due(Mutators::Policies, "once"));
        // No webhook ran.
        assert!(!rounds.is_due(Mutators::Webhooks, "again"));
        rounds.changed(Mutators::Policies);
        assert!(!rounds.next());
    }
}
