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
pub(crate) struct Rounds(Mutex<State>);

/// The two kinds of user-defined mutators.
#[derive(Clone, Copy, Debug)]
pub(super) enum Users {
    Policies,
    Webhooks,
}

#[derive(Debug, Default)]
struct State {
    is_second: bool,
    is_changed: bool,
    /// Indexed by [`Mutators`].
    turns: [Turns; 2],
}

#[derive(Debug, Default)]
struct Turns {
    /// Those with `IfNeeded` that ran since the last change.
    asked: HashSet<String>,
    /// Those that run in the second round.
    due: HashSet<String>,
    /// The object after the last of them.
    left: Option<Object>,
}

impl Turns {
    fn call_again(&mut self) {
        let asked = std::mem::take(&mut self.asked);
        self.due.extend(asked);
    }
}

impl Rounds {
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
    pub(super) fn begin(&self, whose: Users, object: Option<&Object>) -> usize {
        let mut state = self.0.lock();
        let (is_second, turns) = (state.is_second, &mut state.turns[whose as usize]);
        if is_second && turns.left.as_ref() != object {
            turns.call_again();
        }
        usize::from(is_second)
    }

    /// Whether a policy or webhook runs in this round.
    pub(super) fn is_due(&self, whose: Users, id: &str) -> bool {
        let state = self.0.lock();
        !state.is_second || state.turns[whose as usize].due.contains(id)
    }

    /// Records that the object was mutated.
    pub(super) fn changed(&self, whose: Users) {
        let mut state = self.0.lock();
        state.turns[whose as usize].call_again();
        state.is_changed = true;
    }

    /// Records that a policy or webhook with `IfNeeded` ran.
    pub(super) fn asked(&self, whose: Users, id: &str) {
        self.0.lock().turns[whose as usize].asked.insert(id.to_owned());
    }

    /// Records the object at the end of a round.
    pub(super) fn end(&self, whose: Users, object: Option<&Object>) {
        self.0.lock().turns[whose as usize].left = object.cloned();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_who_wants_it_is_asked_again() {
        let rounds = Rounds::default();
        assert_eq!(rounds.begin(Users::Policies, None), 0);
        assert!(rounds.is_due(Users::Policies, "once") && rounds.is_due(Users::Policies, "again"));
        rounds.asked(Users::Policies, "again");
        assert!(!rounds.next());
        rounds.changed(Users::Policies);
        rounds.end(Users::Policies, None);
        assert!(rounds.next());
        assert_eq!(rounds.begin(Users::Policies, None), 1);
        assert!(rounds.is_due(Users::Policies, "again") && !rounds.is_due(Users::Policies, "once"));
        // No webhook ran.
        assert!(!rounds.is_due(Users::Webhooks, "again"));
        rounds.changed(Users::Policies);
        assert!(!rounds.next());
    }
}
