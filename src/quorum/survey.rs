//! The health of each server: the question that members ask each other, and the record of the answers.
//!
//! # Invariants
//! - Every member keeps a record, so a new leader knows how long a voter has been absent.
//! - An absence counts for a replacement only while this member has a leader: otherwise it may be the absent one.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use keelson_api::AppState;
use keelson_raftstore::{CallError, Member, MemberId};
use serde::{Deserialize, Serialize};

/// The peer call whose answer is a [`Standing`]. The services' own kinds are below 64.
pub(super) const KIND_STANDING: u8 = 64;
/// A member that is well answers in milliseconds.
pub(super) const CALL_TIMEOUT: Duration = Duration::from_secs(2);

/// The health of a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Health {
    /// It follows a leader, and has applied the entries that were committed a second ago.
    Ready,
    /// It follows a leader, and lacks some of those.
    CatchingUp,
    /// It answers, and hears no leader.
    NoLeader,
    /// Its disk stalls, or a CORRUPT alarm names it.
    Unhealthy,
    /// It does not answer.
    Unreachable,
}

/// A member's own account of itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Standing {
    applied_index: u64,
    has_leader: bool,
    is_damaged: bool,
}

impl Standing {
    /// `committed_index` is that of a moment ago: under load no member has applied the newest.
    fn health(self, committed_index: u64) -> Health {
        match self {
            Standing { is_damaged: true, .. } => Health::Unhealthy,
            Standing { has_leader: false, .. } => Health::NoLeader,
            Standing { applied_index, .. } if applied_index < committed_index => Health::CatchingUp,
            _ => Health::Ready,
        }
    }
}

/// The answer to [`KIND_STANDING`].
pub(super) fn standing(state: &AppState) -> Bytes {
    let status = state.consensus.status();
    let standing = Standing {
        applied_index: status.applied_index,
        has_leader: status.leader.is_some(),
        is_damaged: status.disk_stalled || state.lifecycle().borrow().isolated,
    };
    serde_json::to_vec(&standing).expect("numbers always become JSON").into()
}

/// Asks all members at once, this one included.
pub(super) async fn ask(state: &AppState, committed_index: u64) -> Vec<(Member, Health)> {
    let ask = |member: Member| async move {
        let answer = state.consensus.call(member.id, KIND_STANDING, Bytes::new(), CALL_TIMEOUT).await;
        let health = match answer {
            Ok(body) => serde_json::from_slice::<Standing>(&body)
                .map_or(Health::Unhealthy, |standing| standing.health(committed_index)),
            // An earlier release: it runs, which is enough to keep a vote and too little to get one.
            Err(CallError::Refused(_)) if member.is_learner => Health::CatchingUp,
            Err(CallError::Refused(_)) => Health::Ready,
            Err(_) => Health::Unreachable,
        };
        (member, health)
    };
    futures::future::join_all(state.consensus.members().members.into_iter().map(ask)).await
}

/// The length of the time for which a server has not been ready.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Absence {
    /// All of it.
    pub(super) total: Duration,
    /// The part in which this member had a leader.
    pub(super) witnessed: Duration,
}

/// The absences of the servers that were not ready in the last round.
#[derive(Clone, Debug, Default)]
pub(super) struct Absences(BTreeMap<MemberId, Absence>);

impl Absences {
    /// Notes a round, `elapsed` after the one before.
    pub(super) fn note(&mut self, round: &[(Member, Health)], elapsed: Duration, has_leader: bool) {
        let witnessed = if has_leader { elapsed } else { Duration::ZERO };
        let longer = |before: &Absence| Absence {
            total: before.total + elapsed,
            witnessed: before.witnessed + witnessed,
        };
        let absent = round.iter().filter(|(_, health)| *health != Health::Ready);
        self.0 = absent
            .map(|(member, _)| (member.id, self.0.get(&member.id).map(longer).unwrap_or_default()))
            .collect();
    }

    /// The absence of a server; none if it was ready.
    pub(super) fn of(&self, id: MemberId) -> Option<Absence> {
        self.0.get(&id).copied()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_is_ready_with_a_leader_and_the_entries_of_a_moment_ago() {
        let well = Standing { applied_index: 10, has_leader: true, is_damaged: false };
        assert_eq!((well.health(10), well.health(11)), (Health::Ready, Health::CatchingUp));
        assert_eq!(Standing { has_leader: false, ..well }.health(10), Health::NoLeader);
        assert_eq!(Standing { is_damaged: true, ..well }.health(10), Health::Unhealthy);
    }

    #[test]
    fn an_absence_counts_only_beside_a_leader_and_ends_with_one_good_answer() {
        let member = Member { id: 2, peer_urls: Vec::new(), is_learner: false, joining: false };
        let mut absences = Absences::default();
        let mut note = |health, has_leader| {
            absences.note(&[(member.clone(), health)], Duration::from_secs(1), has_leader);
            absences.of(2).map(|absence| (absence.total.as_secs(), absence.witnessed.as_secs()))
        };
        assert_eq!(note(Health::Unreachable, true), Some((0, 0)));
        assert_eq!(note(Health::CatchingUp, true), Some((1, 1)));
        assert_eq!(note(Health::Unreachable, false), Some((2, 1)));
        assert_eq!(note(Health::Ready, true), None);
        assert_eq!(note(Health::Unreachable, true), Some((0, 0)));
    }
}
