//! Whether a change of the membership may be made, and what it makes of the membership. Pure.
//!
//! A member added as a voter enters as a learner marked `joining`: it is listed as a voter, and the leader promotes it
//! once it has caught up. So adding a member that never starts does not cost the quorum, and the call returns before
//! the member is started, as clients of etcd expect. The checks count joining members as voters, as etcd does.
//!
//! Several voters change at once through a joint membership (Raft dissertation 4.3), which the leader of the moment settles.
//! Until then no other change is planned, and clients see the old voters.
//!
//! Source: etcd server/etcdserver/server.go (`mayAddMember`, `mayPromoteMember`, `mayRemoveMember`) and
//! server/etcdserver/api/membership/cluster.go (`IsReadyTo...`) for checks and numbers.

use std::collections::{BTreeMap, BTreeSet};

use crate::codec::MembershipRow;
use crate::connected::Connections;
use crate::consensus::{MemberError, NewMember};
use crate::net::message::MemberChange;
use crate::options::MembershipOptions;
use crate::types::{MemberId, MemberNode, Membership};

/// How the leader sees another member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Sight {
    /// Its log matches up to this index plus one, as far as this leader knows; `None` before its first answer.
    pub(crate) matched_next: Option<u64>,
    /// It has acknowledged something within an election timeout.
    pub(crate) connected: bool,
}

/// What a change is checked against.
pub(crate) struct Scene<'a> {
    /// The leader itself.
    pub(crate) leader: MemberId,
    /// The effective membership.
    pub(crate) membership: &'a Membership,
    /// What was applied last, for the ids that were removed.
    pub(crate) row: &'a MembershipRow,
    /// Everybody but the leader.
    pub(crate) sights: &'a BTreeMap<MemberId, Sight>,
    /// Index of the leader's last entry plus one.
    pub(crate) last_next: u64,
}

/// What to propose.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Plan {
    /// This membership, in one entry: at most one voter differs, or it begins or ends a joint membership.
    Append(Membership),
    /// New facts about a member.
    SetNode(MemberId, MemberNode),
}

impl Scene<'_> {
    fn node(&self, id: MemberId) -> Result<&MemberNode, MemberError> {
        self.membership.get_node(&id).ok_or(MemberError::NotFound)
    }

    fn is_voter(&self, id: MemberId) -> bool {
        self.membership.voter_ids().any(|voter| voter == id)
    }

    /// The voters are being changed.
    pub(crate) fn is_joint(&self) -> bool {
        self.membership.get_joint_config().len() > 1
    }

    /// Voters and those on their way to it.
    pub(crate) fn voting(&self) -> Vec<MemberId> {
        let nodes = self.membership.nodes().filter(|(id, node)| node.joining || self.is_voter(**id));
        nodes.map(|(id, _)| *id).collect()
    }

    /// It has been part of the cluster: a voter always has, as for etcd a first member has.
    fn started(&self, id: MemberId) -> bool {
        self.is_voter(id) || self.sights.get(&id).is_some_and(|sight| sight.matched_next.is_some())
    }

    fn connected(&self, id: MemberId) -> bool {
        id == self.leader || self.sights.get(&id).is_some_and(|sight| sight.connected)
    }

    /// The number of voting members that have been connected for the health interval, the leader included.
    fn active(&self, connections: &Connections, options: &MembershipOptions) -> usize {
        let steady = |id| connections.get(id).is_some_and(|ms| *ms >= options.health_interval_ms);
        let voting = self.voting();
        voting.iter().filter(|id| **id == self.leader || steady(*id)).count()
    }

    fn check_urls_are_free(&self, id: MemberId, urls: &[String]) -> Result<(), MemberError> {
        let mut others = self.membership.nodes().filter(|(other, _)| **other != id);
        let taken = others.any(|(_, node)| node.peer_urls.iter().any(|url| urls.contains(url)));
        if taken { Err(MemberError::PeerUrlExists) } else { Ok(()) }
    }

    fn check_in_sync(&self, id: MemberId) -> Result<(), MemberError> {
        let matched = self.sights.get(&id).and_then(|sight| sight.matched_next).unwrap_or(0);
        if matched * 10 < self.last_next * 9 || matched == 0 {
            Err(MemberError::LearnerNotReady)
        } else {
            Ok(())
        }
    }

    /// A majority of `voting` and `extra` more has started; `extra_started` of those more count as started.
    fn check_majority_started(
        &self,
        voting: &[MemberId],
        extra: usize,
        extra_started: usize,
    ) -> Result<(), MemberError> {
        let members = voting.len() + extra;
        let started = voting.iter().filter(|id| self.started(**id)).count() + extra_started;
        if started < quorum(members) { Err(MemberError::NotEnoughStarted) } else { Ok(()) }
    }
}

/// Checks `change` and gives what to propose for it. The membership must not be joint.
pub(crate) fn plan(
    scene: &Scene<'_>,
    connections: &Connections,
    change: &MemberChange,
    options: &MembershipOptions,
) -> Result<Plan, MemberError> {
    match change {
        MemberChange::Add(member) => add(scene, connections, member, options),
        MemberChange::Promote(id) => promote(scene, *id, options),
        MemberChange::Remove(id) => remove(scene, connections, *id, options),
        MemberChange::Update { id, peer_urls } => {
            let node = scene.node(*id)?;
            scene.check_urls_are_free(*id, peer_urls)?;
            Ok(Plan::SetNode(*id, MemberNode { peer_urls: sorted(peer_urls), joining: node.joining }))
        }
    }
}

fn add(
    scene: &Scene<'_>,
    connections: &Connections,
    member: &NewMember,
    options: &MembershipOptions,
) -> Result<Plan, MemberError> {
    let is_spare = member.learner && options.learners_are_spares;
    if options.strict && !is_spare {
        let voting = scene.voting();
        // One member is up and grows to two: the start of every cluster that is grown one by one.
        let first_growth = voting.len() == 1;
        if !member.learner && !first_growth {
            scene.check_majority_started(&voting, 1, 0)?;
        }
        // The new member counts as one that is down.
        if !first_growth && scene.active(connections, options) < quorum(voting.len() + 1) {
            return Err(MemberError::Unhealthy);
        }
    }
    if scene.row.removed.contains(&member.id) {
        return Err(MemberError::NotFound);
    }
    if scene.membership.get_node(&member.id).is_some() {
        return Err(MemberError::Exists);
    }
    scene.check_urls_are_free(member.id, &member.peer_urls)?;
    if member.learner && !is_spare {
        let learners = scene
            .membership
            .learner_ids()
            .filter(|id| scene.membership.get_node(id).is_some_and(|node| !node.joining));
        if learners.count() >= options.learners_max {
            return Err(MemberError::TooManyLearners);
        }
    }
    let node = MemberNode { peer_urls: sorted(&member.peer_urls), joining: !member.learner };
    Ok(Plan::Append(with(scene.membership, |_, nodes| {
        nodes.insert(member.id, node);
    })))
}

fn promote(scene: &Scene<'_>, id: MemberId, options: &MembershipOptions) -> Result<Plan, MemberError> {
    let node = scene.node(id)?;
    if scene.is_voter(id) || node.joining {
        return Err(MemberError::NotLearner);
    }
    scene.check_in_sync(id)?;
    if options.strict {
        scene.check_majority_started(&scene.voting(), 1, 1)?;
    }
    Ok(Plan::Append(with(scene.membership, |voters, _| {
        voters.insert(id);
    })))
}

fn remove(
    scene: &Scene<'_>,
    connections: &Connections,
    id: MemberId,
    options: &MembershipOptions,
) -> Result<Plan, MemberError> {
    let node = scene.node(id)?;
    let voting = scene.is_voter(id) || node.joining;
    if options.strict && voting {
        let others: Vec<_> = scene.voting().into_iter().filter(|other| *other != id).collect();
        scene.check_majority_started(&others, 0, 0)?;
        // One that is down is not part of what keeps the cluster alive: removing it is the repair.
        let up = id == scene.leader || connections.contains_key(&id);
        if up && scene.active(connections, options) <= quorum(others.len()) {
            return Err(MemberError::Unhealthy);
        }
    }
    if scene.is_voter(id) && scene.membership.voter_ids().count() == 1 {
        return Err(MemberError::NotEnoughStarted);
    }
    Ok(Plan::Append(with(scene.membership, |voters, nodes| {
        voters.remove(&id);
        nodes.remove(&id);
    })))
}

/// The next entry on the way from the voters `from` to the voters `to`; the last one is their joint membership.
pub(crate) fn joint(
    scene: &Scene<'_>,
    from: &BTreeSet<MemberId>,
    to: &BTreeSet<MemberId>,
) -> Result<Plan, MemberError> {
    if !scene.membership.get_joint_config().iter().eq([from]) {
        return Err(MemberError::Refused("the voters have changed meanwhile".to_owned()));
    }
    if !to.contains(&scene.leader) {
        return Err(MemberError::Refused(
            "the leader keeps its vote: transfer the leadership first".to_owned(),
        ));
    }
    for id in to.difference(from) {
        if scene.node(*id)?.joining {
            return Err(MemberError::NotLearner);
        }
        if !scene.connected(*id) {
            return Err(MemberError::LearnerNotReady);
        }
        scene.check_in_sync(*id)?;
    }
    if to.iter().filter(|id| scene.connected(**id)).count() < quorum(to.len()) {
        return Err(MemberError::Unhealthy);
    }
    // A voter keeps the mark of its joining, which would promote it again once it is a learner. openraft changes the facts
    // of a node only in an entry of their own.
    for id in from.difference(to) {
        let node = scene.node(*id)?;
        if node.joining {
            return Ok(Plan::SetNode(*id, MemberNode { joining: false, ..node.clone() }));
        }
    }
    let nodes: BTreeMap<_, _> = scene.membership.nodes().map(|(id, node)| (*id, node.clone())).collect();
    let halves = vec![from.clone(), to.clone()];
    Ok(Plan::Append(Membership::new(halves, nodes).expect("voters are nodes, and there is one")))
}

/// The membership that ends a joint one: its new voters, or the old ones if this leader is only among those.
///
/// openraft would let a leader without a vote go on leading.
pub(crate) fn settled(scene: &Scene<'_>) -> Option<Membership> {
    let [old, new] = scene.membership.get_joint_config().as_slice() else { return None };
    let kept = if new.contains(&scene.leader) { new } else { old };
    Some(with(scene.membership, |voters, _| voters.clone_from(kept)))
}

/// The joining member to make a voter next, if one is in sync.
pub(crate) fn joined(scene: &Scene<'_>) -> Option<Membership> {
    let mut joining = scene
        .membership
        .nodes()
        .filter(|(id, node)| node.joining && !scene.is_voter(**id))
        .map(|(id, _)| *id);
    let id = joining.find(|id| scene.connected(*id) && scene.check_in_sync(*id).is_ok())?;
    Some(with(scene.membership, |voters, _| {
        voters.insert(id);
    }))
}

/// The voter that is best placed to take over: connected, with the longest matching log.
pub(crate) fn successor(scene: &Scene<'_>) -> Option<MemberId> {
    let others = scene.membership.voter_ids().filter(|id| *id != scene.leader && scene.connected(*id));
    others
        .max_by_key(|id| (scene.sights.get(id).and_then(|sight| sight.matched_next), std::cmp::Reverse(*id)))
}

fn quorum(members: usize) -> usize {
    members / 2 + 1
}

fn with(
    membership: &Membership,
    change: impl FnOnce(&mut BTreeSet<MemberId>, &mut BTreeMap<MemberId, MemberNode>),
) -> Membership {
    let mut voters: BTreeSet<_> = membership.get_joint_config().last().cloned().unwrap_or_default();
    let mut nodes: BTreeMap<_, _> = membership.nodes().map(|(id, node)| (*id, node.clone())).collect();
    change(&mut voters, &mut nodes);
    Membership::new(vec![voters], nodes).expect("voters are nodes, and there is one")
}

pub(crate) fn sorted(urls: &[String]) -> Vec<String> {
    let mut urls = urls.to_vec();
    urls.sort();
    urls
}

#[cfg(test)]
mod membership_test;
