//! The same members under openraft's deterministic runtime: one seed is one run. Runs of random faults are `tests/sim`.

use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use keelson_mvcc::{Annotation, Command, FormatLevel, Put, Store, StoreOptions};
use keelson_raftstore::{Begin, ProposeError};
use keelson_wal::disk::Crash;
use openraft::Instant;
use openraft::async_runtime::AsyncRuntime;
use openraft_rt_sim::SimRuntime;

use crate::common::*;

/// Writes through all members with delays, a cut and two crashes; gives the trace of the run.
fn run(seed: u64) -> Vec<String> {
    let mut runtime = SimRuntime::with_seed(seed);
    runtime.record_trace(true);
    runtime.block_on(async {
        let mut cluster = Cluster::<SimRuntime>::started(3).await;
        cluster.network.set_delay_max(Duration::from_millis(3));
        let first = cluster.leader().await;
        for n in 0..60u64 {
            cluster.put(1 + n % 3, &format!("k{n}"), "v").await.expect("applied");
        }
        cluster.crash(first, Crash::LoseAll);
        let second = cluster.leader().await;
        for n in 60..90 {
            cluster.put(second, &format!("k{n}"), "v").await.expect("applied");
        }
        cluster.start(first, Begin::Join).await.expect("starts again");
        cluster.network.isolate(second, 1..=3);
        let others: Vec<_> = (1..=3).filter(|id| *id != second).collect();
        let third = cluster
            .wait("a third leader", || {
                cluster.node(others[0]).status().leader.filter(|leader| *leader != second)
            })
            .await;
        cluster.put(third, "cut", "v").await.expect("applied");
        cluster.network.heal();
        for id in 1..=3 {
            cluster.node(id).read_index(TIMEOUT).await.expect("confirmed");
            for n in 0..90 {
                assert_eq!(cluster.get(id, &format!("k{n}")).expect("not lost"), "v");
            }
            assert_eq!(cluster.get(id, "cut").expect("not lost"), "v");
        }
        let digests: Vec<_> = (1..=3).map(|id| cluster.node(id).reader().view().digest()).collect();
        assert!(digests.iter().all(|digest| *digest == digests[0]), "members diverged: {digests:?}");
    });
    runtime.take_trace()
}

#[test]
fn one_seed_gives_one_run() {
    let (first, second) = (run(11), run(11));
    if let Some(at) = first.iter().zip(&second).position(|(a, b)| a != b) {
        panic!("the runs part at event {at} of {}: {:?}, {:?}", first.len(), first[at], second[at]);
    }
    assert_eq!(first.len(), second.len());
    assert_ne!(first, run(12), "another seed is another run");
}

#[test]
fn many_seeds_keep_the_promises() {
    for seed in 100..116 {
        run(seed);
    }
}

/// Found by a run of faults: a member stopped while a group waited for its slow disk, and applied it to the
/// engine after its successor had started on that.
#[test]
fn a_member_that_has_stopped_leaves_the_store_alone() {
    let mut runtime = SimRuntime::with_seed(5);
    runtime.block_on(async {
        let mut cluster = Cluster::<SimRuntime>::started(3).await;
        for sync_us in [20_000, 40_000, 60_000, 80_000] {
            let leader = cluster.leader().await;
            let slow = 1 + leader % 3;
            cluster.put(slow, "before", "v").await.expect("applied");
            cluster.machines[&slow].sync_us.store(sync_us, Ordering::Relaxed);
            let node = cluster.node(leader).clone();
            let puts = SimRuntime::spawn(async move {
                for _ in 0..200 {
                    put(&node, "during", Bytes::from_static(b"v")).await.expect("applied");
                }
            });
            SimRuntime::sleep(Duration::from_millis(30)).await;
            cluster.stop(slow).await;
            let engine = cluster.machines[&slow].engine.clone();
            let applied = || Store::open(engine.clone(), StoreOptions::default()).expect("opens").applied();
            let at_stop = applied();
            SimRuntime::sleep(Duration::from_secs(1)).await;
            assert_eq!(applied(), at_stop);
            puts.await.expect("two of three go on");
            cluster.machines[&slow].sync_us.store(200, Ordering::Relaxed);
            cluster.start(slow, Begin::Join).await.expect("starts again");
        }
    });
}

/// How long three members are without a leader after `fault` has met the one they had.
fn without_leader(seed: u64, fault: impl Fn(&mut Cluster<SimRuntime>, u64)) -> Duration {
    let mut runtime = SimRuntime::with_seed(seed);
    runtime.block_on(async {
        let mut cluster = Cluster::<SimRuntime>::started(3).await;
        let first = cluster.leader().await;
        cluster.put(first, "k", "v").await.expect("applied");
        let begun = <SimRuntime as AsyncRuntime>::Instant::now();
        fault(&mut cluster, first);
        let other = 1 + first % 3;
        let node = cluster.node(other).clone();
        cluster.wait("a new leader", || node.status().leader.filter(|leader| *leader != first)).await;
        cluster.put(other, "k", "w").await.expect("applied");
        begun.elapsed()
    })
}

/// See `leader_loss`: the connections of a process that has ended are refused, those of one that is cut off are silent.
#[test]
fn a_leader_that_has_ended_is_followed_before_its_lease_is_over_and_a_silent_one_after_it() {
    let timing = options(1).timing;
    let timeout = Duration::from_millis(timing.election_ms - timing.heartbeat_ms);
    for seed in 1..=12 {
        let ended = without_leader(seed, |cluster, leader| cluster.crash(leader, Crash::LoseAll));
        assert!(ended < timeout, "seed {seed}: {ended:?}");
        let silent = without_leader(seed, |cluster, leader| cluster.network.isolate(leader, 1..=3));
        assert!(silent >= timeout, "seed {seed}: {silent:?}");
    }
}

/// The time until another leader has committed a write, and the number of terms that took, after the leader of `voters` has lost
/// every link but that to one follower, whose vote the others need.
fn behind_one_follower(seed: u64, voters: u64) -> (Duration, u64) {
    SimRuntime::with_seed(seed).block_on(async {
        let cluster = Cluster::<SimRuntime>::started(voters).await;
        cluster.network.set_delay_max(Duration::from_millis(3));
        let old = cluster.leader().await;
        cluster.put(old, "k", "v").await.expect("applied");
        let others: Vec<_> = (1..=voters).filter(|id| *id != old).collect();
        cluster.network.isolate(old, others[1..].iter().copied());
        // Three of five would be a quorum without that follower.
        others[3..].iter().for_each(|id| cluster.network.isolate(*id, 1..=voters));
        // Clients go on writing to the old leader, which replicates to its follower for as long as it accepts writes.
        let stale = cluster.node(old).clone();
        drop(SimRuntime::spawn(async move {
            for _ in 0..100 {
                drop(put(&stale, "stale", Bytes::new()).now_or_never());
                SimRuntime::sleep(Duration::from_millis(50)).await;
            }
        }));
        let node = cluster.node(others[1]);
        let (begun, term) = (<SimRuntime as AsyncRuntime>::Instant::now(), node.term());
        cluster.wait("a new leader", || node.status().leader.filter(|leader| *leader != old)).await;
        cluster.put(others[1], "k", "w").await.expect("applied");
        (begun.elapsed(), node.term() - term)
    })
}

#[test]
fn a_leader_that_keeps_one_follower_is_replaced_within_three_election_timeouts() {
    let limit = 3 * options(1).timing.election();
    for voters in [4, 5] {
        let runs: Vec<_> = (1..=40).map(|seed| behind_one_follower(seed, voters)).collect();
        let without_split_vote: Vec<_> = runs.iter().filter(|(_, terms)| *terms == 1).collect();
        assert!(without_split_vote.len() >= 30, "{voters} voters: {runs:?}");
        assert!(without_split_vote.iter().all(|(took, _)| *took < limit), "{voters} voters: {runs:?}");
    }
}

#[test]
fn a_command_of_a_higher_level_enters_the_log_only_after_the_raise() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = Cluster::<SimRuntime>::started(3).await;
        let node = cluster.node(1 + cluster.leader().await % 3);
        let annotation = Annotation::new("note".into(), 7).expect("short");
        let put = Command::Put(Put { key: "k".into(), ..Put::default() });
        let annotated = Command::Annotated { annotation: annotation.clone(), command: Box::new(put) };
        assert_eq!(node.propose(&annotated, TIMEOUT, None).await, Err(ProposeError::FormatLevel));
        node.propose(&FormatLevel::ANNOTATIONS.raise(), TIMEOUT, None).await.expect("applied");
        let revision = node.propose(&annotated, TIMEOUT, None).await.expect("applied").revision;
        for node in cluster.nodes.values() {
            node.read_index(TIMEOUT).await.expect("confirmed");
            assert_eq!(node.reader().view().annotation(revision), Ok(Some(annotation.clone())));
        }
    });
}

#[test]
fn a_level_from_the_future_stops_a_member_before_it_is_applied() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = Cluster::<SimRuntime>::started(1).await;
        cluster.put(1, "k", "v").await.expect("applied");
        let before = cluster.node(1).reader().view().applied();
        let raise = Command::MetaSet { key: FormatLevel::FACT.into(), value: "99 7.0.0".into() };
        assert!(cluster.node(1).propose(&raise, TIMEOUT, None).await.is_err());
        let (_, cause) = cluster.wait("the member's end", || cluster.fatal.lock().pop()).await;
        assert!(cause.to_string().contains("format level 99, which needs Keelson 7.0.0 or later"), "{cause}");
        assert_eq!(cluster.node(1).reader().view().applied(), before);
    });
}
