//! Who is asked again.
//!
//! Owns [`Rounds`], what policies and webhooks did to the object in one attempt.
//!
//! # Invariants
//! - There are two rounds at most.
//! - In the second only those policies and webhooks are asked that want it, that were asked in the first, and after which
//!   something changed.
//!
//! Source: k8s.io/apiserver `admission/reinvocation.go`, `admission/plugin/{policy,webhook}/mutating/reinvocationcontext.go`.

use std::collections::HashSet;

use keelson_schema::Object;
use parking_lot::Mutex;

#[derive(Debug, Default)]
pub(crate) struct Rounds(Mutex<State>);

/// Who changes objects as users want it.
#[derive(Clone, Copy, Debug)]
pub(super) enum Users {
    Policies,
    Webhooks,
}

#[derive(Debug, Default)]
struct State {
    is_second: bool,
    is_changed: bool,
    /// By [`Users`].
    turns: [Turns; 2],
}

#[derive(Debug, Default)]
struct Turns {
    /// Those that want to come again and were asked since the last change.
    asked: HashSet<String>,
    /// Those that are asked again.
    due: HashSet<String>,
    /// What they left behind.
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

    /// Forgets everything, for an attempt that begins anew.
    pub(crate) fn clear(&self) {
        *self.0.lock() = State::default();
    }

    /// Which round it is, from 0 on; what others changed since the first counts.
    pub(super) fn begin(&self, whose: Users, object: Option<&Object>) -> usize {
        let mut state = self.0.lock();
        let (is_second, turns) = (state.is_second, &mut state.turns[whose as usize]);
        if is_second && turns.left.as_ref() != object {
            turns.call_again();
        }
        usize::from(is_second)
    }

    /// Whether one of them is asked in this round.
    pub(super) fn is_due(&self, whose: Users, id: &str) -> bool {
        let state = self.0.lock();
        !state.is_second || state.turns[whose as usize].due.contains(id)
    }

    /// One of them changed the object.
    pub(super) fn changed(&self, whose: Users) {
        let mut state = self.0.lock();
        state.turns[whose as usize].call_again();
        state.is_changed = true;
    }

    /// One of them was asked that wants to come again.
    pub(super) fn asked(&self, whose: Users, id: &str) {
        self.0.lock().turns[whose as usize].asked.insert(id.to_owned());
    }

    /// All of them were asked.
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
        // Of the webhooks nobody was asked.
        assert!(!rounds.is_due(Users::Webhooks, "again"));
        rounds.changed(Users::Policies);
        assert!(!rounds.next());
    }
}
