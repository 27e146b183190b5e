//! Notices that the leader's process has ended, before its lease does.
//!
//! A follower that misses heartbeats dials the leader; where the connection is refused at once nobody is there, and this member
//! believes in the lease no longer. It may then be a candidate after the random part of the timeout alone, and grants others
//! their votes.
//!
//! # Invariants
//! - A leader that can be dialled, or from which nothing comes back (a pause, a cut), keeps its whole lease.
//! - An early vote is an ordinary one: pre-vote, log and promise decide as always, and where only this member cannot reach the
//!   leader the others' leases refuse it. No read is answered by a lease (see `read_index`), so none can be stale by this.
//!
//! Source: Raft section 9.6 for why voters keep to a lease; the shortcut is ours. Killed leaders are the common failure.

use std::sync::Arc;
use std::time::Duration;

use keelson_mvcc::KvEngine;
use openraft::ServerState;
use openraft::async_runtime::{AsyncRuntime, WatchReceiver};
use openraft::raft::TransferLeaderRequest;

use crate::node::Core;

/// Heartbeats that must be missing before the leader is dialled.
const MISSING: u64 = 2;

/// Asks the leader whether it is there, if it is silent.
pub(crate) fn look<RT: AsyncRuntime, E: KvEngine>(core: &Arc<Core<RT, E>>) {
    let heartbeat_ms = core.options.timing.heartbeat_ms;
    let Some(contact) = core.facts.contact() else { return };
    let silent_ms = core.clock.now_ms().saturating_sub(contact.at_ms);
    // Afterwards the lease is over anyway.
    if silent_ms < MISSING * heartbeat_ms || silent_ms > core.options.timing.election_ms {
        return;
    }
    let (follows, vote) = {
        let metrics = core.raft.server_metrics();
        let metrics = metrics.borrow_watched();
        (metrics.state == ServerState::Follower, metrics.vote)
    };
    if !follows || !vote.is_committed() || vote.leader_id.voted_for != contact.leader {
        return;
    }
    let core = core.clone();
    drop(RT::spawn(async move {
        // What takes longer is a network or a host that is silent, not a process that has ended.
        let patience = Duration::from_millis(heartbeat_ms);
        if !core.links.is_absent(contact.leader, vote, patience).await {
            return;
        }
        tracing::info!(member = core.member(), leader = contact.leader, "the leader has ended");
        // How openraft is told to forget a leader's lease. Not addressed to this member: it would not ask first then.
        let forget = TransferLeaderRequest::new(vote, contact.leader, None);
        let _ = core.raft.handle_transfer_leader(forget).await;
    }));
}
