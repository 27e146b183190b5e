//! The time for which each member has been connected to the cluster, for the strict checks of membership changes.
//!
//! etcd's members hold streams to each other and read the time from those. Here followers talk only to the leader, so each member
//! keeps its own time, and the leader asks for it before a change. A new leader therefore knows as much as the old one.
//!
//! # Invariants
//! - The time begins anew with the process, and after [`GAP_MS_MAX`] without a leader.
//! - A member that does not respond, or has no leader now, is down.
//!
//! Source: etcd `server/etcdserver/util.go` (`numConnectedSince`).

use std::collections::BTreeMap;
use std::time::Duration;

use keelson_mvcc::KvEngine;
use openraft::async_runtime::AsyncRuntime;

use crate::node::Core;
use crate::types::MemberId;

/// The longest time without a leader that counts as an election and not as a disconnection; the read timeout of etcd's streams.
const GAP_MS_MAX: u64 = 5000;

/// The members besides the leader that are up, with the milliseconds for which each has been connected.
pub(crate) type Connections = BTreeMap<MemberId, u64>;

/// The current period in which this member has had a leader.
#[derive(Debug, Default)]
pub(crate) struct Period {
    /// Its beginning, and the last time at which a leader was seen.
    span_ms: Option<(u64, u64)>,
}

impl Period {
    /// Notes that there is a leader, and returns the length of the period.
    fn extend(&mut self, now_ms: u64) -> u64 {
        let continued = self.span_ms.filter(|(_, seen_ms)| now_ms.saturating_sub(*seen_ms) <= GAP_MS_MAX);
        let began_ms = continued.map_or(now_ms, |(began_ms, _)| began_ms);
        self.span_ms = Some((began_ms, now_ms));
        now_ms.saturating_sub(began_ms)
    }
}

/// The milliseconds for which this member has been connected; `None` without a leader. The keeper calls it in every round.
pub(crate) fn observe<RT: AsyncRuntime, E: KvEngine>(core: &Core<RT, E>) -> Option<u64> {
    core.leader()?;
    Some(core.connected.lock().extend(core.clock.now_ms()))
}

/// Asks the voters and the joining members, each for `timeout` at most.
pub(crate) async fn ask<RT: AsyncRuntime, E: KvEngine>(core: &Core<RT, E>, timeout: Duration) -> Connections {
    let voting = core.with_scene(|scene, _| scene.voting()).unwrap_or_default();
    let others = voting.into_iter().filter(|id| *id != core.member());
    let asked = others.map(|id| async move { Some((id, core.links.connected_ms(id, timeout).await?)) });
    futures::future::join_all(asked).await.into_iter().flatten().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_does_not_end_the_period_and_a_long_silence_does() {
        let mut period = Period::default();
        assert_eq!(period.extend(100), 0);
        assert_eq!(period.extend(200), 100);
        assert_eq!(period.extend(200 + GAP_MS_MAX), 100 + GAP_MS_MAX);
        assert_eq!(period.extend(201 + 2 * GAP_MS_MAX), 0);
    }
}
