//! The choice of the voters among the servers. Pure.
//!
//! Two voters need each other for every write, and four survive no more losses than three. So servers 1, 2, 3, 4, 5 give
//! 1, 1, 3, 3, 5 voters, and the others are spare learners.
//!
//! # Invariants
//! - A step is proposed only while the ready servers are a majority of the voters before it and after it.
//! - Only a ready learner gets a vote, and the leader keeps its own until it has handed over.
//! - An absent voter loses its vote only to a spare or to an odd count: the quorum never shrinks because servers are down.

use std::collections::BTreeSet;
use std::time::Duration;

use keelson_raftstore::MemberId;

use crate::config::quorum::Quorum;

/// A server as the leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Server {
    pub(super) id: MemberId,
    pub(super) is_voter: bool,
    /// The time for which it has not been ready; none if it is.
    pub(super) absent_for: Option<Duration>,
    /// Whether it is about to be removed.
    pub(super) is_leaving: bool,
}

/// The leader's next action.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Step {
    /// These are the voters from now on; the others are learners.
    ChangeVoters(BTreeSet<MemberId>),
    /// This voter leads from now on.
    TransferLeader(MemberId),
}

/// A server's claim to a vote, the best first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Claim {
    Leader,
    ReadyVoter,
    /// Probably restarting.
    AbsentVoter,
    ReadyLearner,
    /// Absent for longer than `--voter-replace-after`.
    GoneVoter,
}

/// The number of voters among so many servers.
pub(crate) fn voter_count(servers: usize, voters_max: usize) -> usize {
    match servers {
        _ if servers >= voters_max => voters_max,
        _ if servers.is_multiple_of(2) => servers.saturating_sub(1),
        _ => servers,
    }
}

/// The smallest majority of so many voters.
pub(super) fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// The next step towards the wanted voters; none if they are the voters, or no step is safe now.
pub(super) fn decide(servers: &[Server], leader: MemberId, settings: &Quorum) -> Option<Step> {
    let voters: BTreeSet<_> =
        servers.iter().filter(|server| server.is_voter).map(|server| server.id).collect();
    let ready: BTreeSet<_> =
        servers.iter().filter(|server| server.absent_for.is_none()).map(|server| server.id).collect();
    let has_quorum =
        |voters: &BTreeSet<MemberId>| voters.intersection(&ready).count() >= majority(voters.len());
    let mut wanted = wanted(servers, leader, settings);
    if wanted == voters || !has_quorum(&voters) || !has_quorum(&wanted) {
        return None;
    }
    if wanted.contains(&leader) {
        return Some(Step::ChangeVoters(wanted));
    }
    if let Some(successor) = wanted.intersection(&voters).find(|id| ready.contains(*id)) {
        return Some(Step::TransferLeader(*successor));
    }
    // A successor needs a vote first.
    wanted.insert(leader);
    has_quorum(&wanted).then_some(Step::ChangeVoters(wanted))
}

fn wanted(servers: &[Server], leader: MemberId, settings: &Quorum) -> BTreeSet<MemberId> {
    let claim = |server: &Server| match (server.is_voter, server.absent_for) {
        _ if server.is_leaving => None,
        _ if server.id == leader => Some(Claim::Leader),
        (true, None) => Some(Claim::ReadyVoter),
        (true, Some(time)) if time < settings.replace_after => Some(Claim::AbsentVoter),
        (true, Some(_)) => Some(Claim::GoneVoter),
        (false, None) => Some(Claim::ReadyLearner),
        (false, Some(_)) => None,
    };
    let mut claims: Vec<_> = servers.iter().filter_map(|server| Some((claim(server)?, server.id))).collect();
    claims.sort_unstable();
    let all_but = |excluded: Claim| claims.iter().filter(|(claim, _)| *claim != excluded).count();
    // A voter that is gone keeps the count from falling, but does not make it grow.
    let count = all_but(Claim::ReadyLearner).max(all_but(Claim::GoneVoter));
    claims.iter().take(voter_count(count, settings.voters_max)).map(|(_, id)| *id).collect()
}

#[cfg(test)]
#[path = "policy_test.rs"]
mod tests;
