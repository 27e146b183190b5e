//! A sole leader, which commits and evaluates an append ahead of its sync: nothing of it shows before the sync.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use keelson_mvcc::{Command, Put};
use keelson_raftstore::{Begin, NewMember, Proposal};
use keelson_wal::disk::{Crash, Fault};
use openraft::async_runtime::AsyncRuntime;
use openraft_rt_sim::SimRuntime;
use parking_lot::Mutex;
use rand::RngExt;

use crate::common::{Cluster, TIMEOUT, put, urls};

/// Far longer than a commit and an apply take, and shorter than a stall.
const SLOW_SYNC: Duration = Duration::from_millis(800);

/// Member 1 with a write behind it, and its WAL idle.
async fn sole() -> Cluster<SimRuntime> {
    let cluster = Cluster::started(1).await;
    cluster.put(1, "before", "v").await.expect("applied");
    SimRuntime::sleep(Duration::from_millis(100)).await;
    cluster
}

/// A put of the key `ahead`, whose sync has begun and takes [`SLOW_SYNC`].
async fn put_ahead(cluster: &Cluster<SimRuntime>) -> Proposal {
    cluster.machines[&1].sync_us.store(SLOW_SYNC.as_micros() as u64, Ordering::Relaxed);
    let put = Command::Put(Put { key: "ahead".into(), ..Put::default() });
    let proposal = cluster.node(1).propose(&put, TIMEOUT, None);
    SimRuntime::sleep(SLOW_SYNC / 8).await;
    proposal
}

#[test]
fn an_append_ahead_of_its_sync_is_not_answered_read_or_shown_as_committed() {
    SimRuntime::with_seed(1).block_on(async {
        let cluster = sole().await;
        let before = cluster.node(1).status();
        let mut proposal = put_ahead(&cluster).await;
        let during = cluster.node(1).status();
        assert_eq!(during.last_index, before.last_index + 1);
        assert_eq!(during.committed_index, before.committed_index);
        assert_eq!(during.applied_index, before.applied_index);
        assert_eq!(cluster.get(1, "ahead"), None);
        assert!((&mut proposal).now_or_never().is_none());
        proposal.await.expect("applied");
        assert_eq!(cluster.get(1, "ahead"), Some(Bytes::new()));
        assert_eq!(cluster.node(1).status().committed_index, during.last_index);
    });
}

#[test]
fn a_restarted_sole_member_elects_itself_without_a_tick_and_knows_that_it_is_alone() {
    for seed in 1..=8 {
        SimRuntime::with_seed(seed).block_on(async {
            let mut cluster = sole().await;
            cluster.stop(1).await;
            cluster.machines[&1].sync_us.store(0, Ordering::Relaxed);
            let node = cluster.start(1, Begin::Join).await.expect("starts");
            SimRuntime::sleep(Duration::from_micros(10)).await;
            assert!(node.status().is_leader, "seed {seed}");
            assert!(node.read_index(TIMEOUT).now_or_never().is_some(), "seed {seed}");
        });
    }
}

#[test]
fn a_new_learner_gets_no_append_that_is_ahead_of_its_sync() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = sole().await;
        cluster.start(2, Begin::Join).await.expect("starts");
        let proposal = put_ahead(&cluster).await;
        let leader = cluster.node(1).clone();
        let added = SimRuntime::spawn(async move {
            leader.add_member(NewMember { id: 2, peer_urls: urls(2), learner: true }, TIMEOUT).await
        });
        SimRuntime::sleep(SLOW_SYNC / 2).await;
        assert_eq!((cluster.get(1, "ahead"), cluster.get(2, "ahead")), (None, None));
        proposal.await.expect("applied");
        added.await.expect("no panic").expect("added");
        cluster.wait("the learner to have it", || cluster.get(2, "ahead")).await;
    });
}

#[test]
fn a_failed_write_of_an_append_that_went_ahead_ends_the_member() {
    // The write, which fails before the state machine has come to wait for it, and the sync.
    for failing in [0, 1] {
        SimRuntime::with_seed(1).block_on(async {
            let cluster = sole().await;
            let disk = &cluster.machines[&1].disk;
            disk.inject(disk.ops() + failing, Fault::Io);
            let proposal = put_ahead(&cluster).await;
            cluster.wait("the member's end", || cluster.fatal.lock().pop()).await;
            assert!(proposal.await.is_err());
            assert_eq!(cluster.get(1, "ahead"), None);
        });
    }
}

/// One to three writers with small and large values, flushes all along, and power cuts at any moment.
#[test]
fn what_a_sole_leader_has_answered_or_shown_survives_every_power_cut() {
    for seed in 0..24 {
        SimRuntime::with_seed(seed).block_on(async {
            let mut cluster = Cluster::<SimRuntime>::new();
            cluster.tune = |options| options.keeping.flush_commands = 3;
            let answered = Arc::new(Mutex::new(BTreeMap::new()));
            let mut shown = (0, 0);
            for life in 0..6 {
                let node = cluster.start(1, crate::common::bootstrap([1])).await.expect("starts");
                node.ready().await.expect("ready");
                let view = node.reader().view();
                let status = node.status();
                assert!(view.revision() >= shown.0, "seed {seed}: {shown:?} was shown, {status:?}");
                assert!(status.committed_index >= shown.1, "seed {seed}: {shown:?} was shown, {status:?}");
                for (key, revision) in answered.lock().iter() {
                    let kv = view.get(String::as_bytes(key)).expect("reads");
                    assert_eq!(kv.map(|kv| kv.mod_revision), Some(*revision), "seed {seed}, key {key}");
                }
                let random = |bound: u64| SimRuntime::thread_rng().random_range(0..bound);
                cluster.machines[&1].sync_us.store(1000 + random(9000), Ordering::Relaxed);
                let stop = Arc::new(Mutex::new(false));
                for writer in 0..=random(3) {
                    let (node, answered, stop) = (node.clone(), answered.clone(), stop.clone());
                    drop(SimRuntime::spawn(async move {
                        for count in 0.. {
                            let key = format!("{life}/{writer}/{count}");
                            let bytes = if random(8) == 0 { 20_000 } else { 10 };
                            let reply = put(&node, &key, vec![b'v'; bytes].into()).await;
                            // The remains of a dead process write to a disk that is no longer the machine's.
                            if *stop.lock() {
                                return;
                            }
                            answered.lock().insert(key, reply.expect("applied").revision);
                            SimRuntime::sleep(Duration::from_micros(random(3000))).await;
                        }
                    }));
                }
                SimRuntime::sleep(Duration::from_micros(10_000 + random(90_000))).await;
                *stop.lock() = true;
                shown = (node.reader().view().revision(), node.status().committed_index);
                cluster.crash(1, if random(2) == 0 { Crash::LoseAll } else { Crash::Seeded });
            }
            assert!(answered.lock().len() >= 6, "seed {seed}");
        });
    }
}

/// A put at each step of a membership's way to the log, and a power cut before, between and after their syncs.
#[test]
fn an_early_write_that_races_a_membership_is_applied_once_at_most() {
    let mut overtaken = 0;
    for (steps, cut_us) in (0..12).flat_map(|steps| [500, 1500, 2500, 9000].map(|cut_us| (steps, cut_us))) {
        SimRuntime::with_seed(steps).block_on(async {
            let mut cluster = sole().await;
            cluster.machines[&1].sync_us.store(1000, Ordering::Relaxed);
            let leader = cluster.node(1).clone();
            let mut added =
                leader.add_member(NewMember { id: 2, peer_urls: urls(2), learner: true }, TIMEOUT);
            for _ in 0..steps {
                assert!((&mut added).now_or_never().is_none());
                SimRuntime::spawn(async {}).await.expect("no panic");
            }
            assert!((&mut added).now_or_never().is_none());
            let put = Command::Put(Put { key: "early".into(), ..Put::default() });
            let proposal = leader.propose(&put, TIMEOUT, None);
            SimRuntime::sleep(Duration::from_micros(cut_us)).await;
            let is_answered = proposal.now_or_never().is_some_and(|reply| reply.is_ok());
            assert!(is_answered || cut_us < 9000, "{steps} steps");
            overtaken += usize::from(!is_answered && cut_us == 1500);
            cluster.crash(1, Crash::LoseAll);

            let node = cluster.start(1, Begin::Join).await.expect("starts");
            node.ready().await.expect("ready");
            let version = node.reader().view().get(b"early").expect("reads").map_or(0, |kv| kv.version);
            assert!((i64::from(is_answered)..=1).contains(&version), "{steps} steps, {cut_us} us: {version}");
        });
    }
    assert!(overtaken > 0, "no membership came first");
}

#[test]
fn a_replay_moves_the_watch_hub_and_leaves_the_events_in_the_store() {
    SimRuntime::with_seed(1).block_on(async {
        let mut cluster = sole().await;
        for _ in 0..20 {
            cluster.put(1, "replayed", "v").await.expect("applied");
        }
        cluster.crash(1, Crash::LoseAll);
        let node = cluster.start(1, Begin::Join).await.expect("starts");
        // The last put has no commit mark behind it, so it waits for the election.
        assert_eq!((node.hub().revision(), node.hub().stats().log_revisions), (21, 0));
        node.ready().await.expect("ready");
        assert_eq!((node.hub().revision(), node.hub().stats().log_revisions), (22, 1));
    });
}
