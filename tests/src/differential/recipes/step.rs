//! The steps of a run with locks and elections, and their random choice.
//!
//! # Invariants
//! - The list is a function of seed and length alone.
//! - A step that has no meaning in the state it meets (a second wait of the same session, giving up what does not wait) does
//!   nothing, on both sides alike.

use crate::random::Random;

/// Names that are locked and campaigned for. The keys of the second lie below the first, the third is empty.
pub const NAMES: [&str; 4] = ["n", "n/x", "", "other"];
/// Leases of the sessions; ids from one digit to the largest.
pub const LEASES: [i64; 5] = [1, 0x2a, 0xbeef, 0x1234_5678_9abc, i64::MAX];
/// Observers at a time.
pub const OBSERVERS: usize = 3;

/// Who asks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Session {
    /// The session of one of [`LEASES`].
    Numbered(usize),
    /// No lease given: the server opens a session by itself.
    Servers,
}

/// The leader a proclamation or a resignation names.
#[derive(Clone, Debug)]
pub enum Leader {
    /// No leader at all.
    Absent,
    /// The key of a session under a name, if it is there, with something to add to its revision and a lease.
    Key {
        /// Index into [`NAMES`].
        name: usize,
        /// Index into [`LEASES`].
        session: usize,
        /// Added to the true revision.
        off: i64,
        /// The lease that is named: index into [`LEASES`], 0 for none beyond them.
        lease: usize,
    },
    /// An empty key.
    Empty,
}

/// One step.
#[derive(Clone, Debug)]
pub enum Step {
    Grant {
        session: usize,
    },
    Revoke {
        session: usize,
    },
    Lock {
        name: usize,
        session: Session,
    },
    Campaign {
        name: usize,
        session: Session,
        value: u64,
    },
    /// The client of a waiting call goes away.
    Abandon {
        name: usize,
        session: usize,
    },
    Unlock {
        name: usize,
        session: usize,
    },
    /// Unlocks the key of a session that a server opened.
    UnlockServers {
        name: usize,
    },
    UnlockEmpty,
    Proclaim {
        leader: Leader,
        value: u64,
    },
    Resign {
        leader: Leader,
    },
    Leader {
        name: usize,
    },
    Observe {
        observer: usize,
        name: usize,
    },
    StopObserving {
        observer: usize,
    },
    /// A key that belongs to no session, put or deleted with plain requests.
    Stranger {
        name: usize,
        put: bool,
    },
    /// Deletes a session's key behind its back.
    Delete {
        name: usize,
        session: usize,
    },
    /// Deletes every key of a name.
    Clear {
        name: usize,
    },
}

/// The steps of a run.
pub fn generate(seed: u64, count: usize) -> Vec<Step> {
    let mut random = Random::new(seed);
    let mut steps: Vec<Step> = (0..LEASES.len()).map(|session| Step::Grant { session }).collect();
    steps.extend((0..OBSERVERS - 1).map(|observer| Step::Observe { observer, name: observer }));
    while steps.len() < count {
        steps.push(step(&mut random));
    }
    steps
}

fn step(random: &mut Random) -> Step {
    // Most of it meets under one name, or nobody would ever wait.
    let name = random.weighted(&[65, 20, 5, 10]);
    let session = random.below(LEASES.len());
    let asking = if random.percent(7) { Session::Servers } else { Session::Numbered(session) };
    let value = random.bits() % 5;
    match random.weighted(&[10, 5, 16, 16, 6, 14, 4, 1, 9, 9, 5, 3, 2, 3, 3, 1]) {
        0 => Step::Grant { session },
        1 => Step::Revoke { session },
        2 => Step::Lock { name, session: asking },
        3 => Step::Campaign { name, session: asking, value },
        4 => Step::Abandon { name, session },
        5 => Step::Unlock { name, session },
        6 => Step::UnlockServers { name },
        7 => Step::UnlockEmpty,
        8 => Step::Proclaim { leader: leader(random, name, session), value },
        9 => Step::Resign { leader: leader(random, name, session) },
        10 => Step::Leader { name },
        11 => Step::Observe { observer: random.below(OBSERVERS), name },
        12 => Step::StopObserving { observer: random.below(OBSERVERS) },
        13 => Step::Stranger { name, put: random.percent(50) },
        14 => Step::Delete { name, session },
        _ => Step::Clear { name },
    }
}

fn leader(random: &mut Random, name: usize, session: usize) -> Leader {
    match random.weighted(&[4, 84, 6, 6]) {
        0 => Leader::Absent,
        1 => Leader::Key { name, session, off: 0, lease: session },
        2 => Leader::Key { name, session, off: random.between(-1, 1), lease: random.below(LEASES.len() + 1) },
        _ => Leader::Empty,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_seed_is_one_run_and_every_step_occurs() {
        let text = |seed| format!("{:?}", generate(seed, 3_000));
        assert_eq!(text(3), text(3));
        assert_ne!(text(3), text(4));
        for kind in [
            "Grant",
            "Revoke",
            "Lock",
            "Campaign",
            "Abandon",
            "Unlock",
            "UnlockServers",
            "UnlockEmpty",
            "Proclaim",
            "Resign",
            "Leader",
            "Observe",
            "StopObserving",
            "Stranger",
            "Delete",
            "Clear",
        ] {
            assert!(text(1).contains(kind), "{kind}");
        }
    }
}
