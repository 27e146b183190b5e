//! Carries out the choice of voters: a survey every second, and on the leader the step that follows from it.
//!
//! # Invariants
//! - A step names the voters that it was decided for, and is refused if they have changed.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;
use keelson_api::AppState;
use keelson_raftstore::{Member, MemberId};

use super::Monitor;
use super::policy::{self, Server, Step};
use super::survey::{self, CALL_TIMEOUT, Health};
use crate::config::quorum::Quorum;

/// The peer call that marks the member in its body as leaving.
pub(super) const KIND_LEAVING: u8 = 65;
/// The life of that mark: enough for the removal to follow, and the member votes again if none does.
const LEAVING_TIME: Duration = Duration::from_secs(60);
const ROUND_INTERVAL: Duration = Duration::from_secs(1);
/// The most that one round adds to an absence: a process that was stopped has seen nothing meanwhile.
const ROUND_TIME_MAX: Duration = Duration::from_secs(5);
/// A step waits for the disks of a majority, twice.
const STEP_TIMEOUT: Duration = Duration::from_secs(10);
/// A hand-over takes up to three steps, each after a round.
const HAND_OVER_TIME: Duration = Duration::from_secs(30);
const HAND_OVER_POLL: Duration = Duration::from_millis(200);

/// Surveys the members and, as their leader, changes the voters; never returns.
pub(super) async fn run(monitor: &Monitor) {
    let state = &monitor.state;
    let mut surveyed_at = state.clock.now();
    loop {
        let committed_index = state.consensus.status().committed_index;
        state.clock.sleep(ROUND_INTERVAL).await;
        monitor.record.lock().committed_index = committed_index;
        let Some(settings) = &monitor.settings else { continue };
        let round = survey::ask(state, committed_index).await;
        let (now, status) = (state.clock.now(), state.consensus.status());
        let elapsed = now.saturating_sub(surveyed_at).min(ROUND_TIME_MAX);
        surveyed_at = now;
        monitor.record.lock().absences.note(&round, elapsed, status.leader.is_some());
        if status.is_leader {
            lead(monitor, &round, settings).await;
        }
    }
}

/// Takes the step that a round asks for, if any.
async fn lead(monitor: &Monitor, round: &[(Member, Health)], settings: &Quorum) {
    let state = &monitor.state;
    let servers: Vec<Server> = {
        let (record, now) = (monitor.record.lock(), state.clock.now());
        // A member that was added as a voter is promoted by the store.
        let members = round.iter().map(|(member, _)| member).filter(|member| !member.joining);
        members
            .map(|member| Server {
                id: member.id,
                is_voter: !member.is_learner,
                absent_for: record.absences.of(member.id).map(|absence| absence.witnessed),
                is_leaving: record.leaving_until.get(&member.id).is_some_and(|until| now < *until),
            })
            .collect()
    };
    match policy::decide(&servers, state.options.member_id, settings) {
        None => {}
        Some(Step::ChangeVoters(to)) => {
            let from: BTreeSet<_> =
                servers.iter().filter(|server| server.is_voter).map(|server| server.id).collect();
            let (before, voters) = (monitor.names(&from), monitor.names(&to));
            match state.consensus.change_voters(from, to, STEP_TIMEOUT).await {
                Ok(_) => tracing::info!(before, voters, "changed the voters"),
                Err(error) => tracing::warn!(before, voters, %error, "cannot change the voters; retrying"),
            }
        }
        Some(Step::TransferLeader(id)) => {
            let to = monitor.name(id);
            match state.consensus.transfer_leader(id, STEP_TIMEOUT).await {
                Ok(()) => tracing::info!(to, "transferred the leadership, because this server is leaving"),
                Err(error) => tracing::warn!(to, %error, "cannot transfer the leadership; retrying"),
            }
        }
    }
}

/// The answer to [`KIND_LEAVING`].
pub(super) fn mark_leaving(monitor: &Monitor, body: &[u8]) -> Result<Bytes, String> {
    let id = MemberId::from_le_bytes(body.try_into().map_err(|_| "expected the 8 bytes of a member ID")?);
    if monitor.settings.is_none() {
        return Err("it runs with --voters=manual".to_owned());
    }
    let (mut record, now) = (monitor.record.lock(), monitor.state.clock.now());
    record.leaving_until.retain(|_, until| now < *until);
    record.leaving_until.insert(id, now + LEAVING_TIME);
    Ok(Bytes::new())
}

/// Moves the vote of a member to the others, so that its removal costs no quorum. Works on any member.
///
/// The member gets no vote for the next minute. Under a leader with `--voters=manual` it keeps its vote, and nothing is done.
///
/// # Errors
/// A sentence with the reason, if the member still votes after half a minute.
pub async fn hand_over_vote(state: &AppState, id: MemberId) -> Result<(), String> {
    let deadline = state.clock.now() + HAND_OVER_TIME;
    let body = Bytes::copy_from_slice(&id.to_le_bytes());
    loop {
        let (members, leader) = (state.consensus.members(), state.consensus.leader());
        if members.members.iter().all(|member| member.id == id) {
            return Err("it is the only server of its cluster".to_owned());
        }
        // All are told, because the leader may be the one that leaves.
        let tell =
            |member: &Member| state.consensus.call(member.id, KIND_LEAVING, body.clone(), CALL_TIMEOUT);
        let answers = futures::future::join_all(members.members.iter().map(tell)).await;
        let is_manual = members.members.iter().zip(answers).any(|(member, answer)| {
            Some(member.id) == leader && matches!(answer, Err(keelson_raftstore::CallError::Refused(_)))
        });
        if is_manual || state.consensus.members().get(id).is_none_or(|member| member.is_learner) {
            return Ok(());
        }
        if state.clock.now() >= deadline {
            return Err(match leader {
                None => "the cluster has no quorum; keelson status shows the missing servers",
                Some(_) => {
                    "too few of the other servers are ready to take its vote; keelson status shows them"
                }
            }
            .to_owned());
        }
        state.clock.sleep(HAND_OVER_POLL).await;
    }
}
