//! Three members of two releases.

use std::path::PathBuf;
use std::sync::Arc;

use keelson_checker::Rules;
use keelson_proto::etcdserverpb as pb;
use keelson_tests::client::Client;
use keelson_tests::clock;
use keelson_tests::cluster::{Cluster, Kind, Options, READY_WAIT};
use keelson_tests::crash::load::Worker;
use keelson_tests::crash::nemesis::{Disturbance, torment};
use keelson_tests::crash::recorder::Recorder;
use keelson_tests::crash::verify::verify;
use keelson_tests::crash::watchers::Watcher;
use keelson_tests::environment::number;
use keelson_tests::random::Random;
use tokio::task::JoinSet;

use crate::upgrade::{assert_too_old, earlier_levels, new_program, old_program, restart_as, upgrade};

async fn start(options: Options, programs: [PathBuf; 3]) -> Cluster {
    let mut cluster = Cluster::prepare(options).expect("a folder");
    for (member, program) in programs.into_iter().enumerate() {
        restart_as(cluster.member_mut(member), program);
    }
    cluster.wait_ready(READY_WAIT).await.expect("ready");
    cluster
}

async fn replace_program(cluster: &mut Cluster, member: usize, program: PathBuf) {
    restart_as(cluster.member_mut(member), program);
    cluster.wait_ready(READY_WAIT).await.expect("ready");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "stage rollback"]
async fn a_mixed_quorum_killed_under_load_loses_nothing_forward_and_back() {
    let (seed, kills) = (number("KEELSON_CRASH_SEED", 1), number("KEELSON_UPGRADE_KILLS", 2));
    for level in earlier_levels() {
        let (old, new) = (old_program(level), new_program());
        let mut options = Options::new(Kind::Keelson, 3)
            .flag("--watch-progress-notify-interval=200ms")
            .flag("--log-level=warn");
        (options.heartbeat_ms, options.election_ms) = (30, 300);
        let mut cluster = start(options, [old.clone(), old.clone(), old.clone()]).await;
        let (recorder, mut clients) = (Arc::new(Recorder::default()), JoinSet::new());
        for member in 0..3 {
            let url = cluster.member(member as usize).client_url();
            clients.spawn(Worker::new(&url, member, member, seed, recorder.clone()).run());
            clients.spawn(Watcher::new(url, member, 100 + member, recorder.clone()).run());
        }
        let mut random = Random::new(seed);
        let choices = [Disturbance::KillOne, Disturbance::KillLeader, Disturbance::KillAll];
        // In these orders each member is once the only old one, and once the only new one.
        for (program, order) in [(&new, [0, 1, 2]), (&old, [1, 0, 2]), (&new, [1, 2, 0])] {
            for member in order {
                replace_program(&mut cluster, member, program.clone()).await;
                torment(&mut cluster, &recorder, &mut random, &choices, kills).await;
            }
        }
        recorder.stop();
        clients.join_all().await;
        let summary = verify(&cluster, &recorder, Rules { member_revision_monotone: true }).await.summary;
        println!("level {level}: {summary:?}");
        assert!(summary.acknowledged >= 9 * 30 * kills, "too little was acknowledged: {summary:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "stage rollback"]
async fn the_level_waits_for_every_member_and_then_stops_an_old_one() {
    for level in earlier_levels() {
        let programs = [new_program(), new_program(), new_program()];
        let mut cluster = start(Options::new(Kind::Keelson, 3).steady(), programs).await;
        let url = cluster.member(0).client_url();
        upgrade("check", &url, 0, "raises it to");
        // A member that has named the new level once and was rolled back.
        replace_program(&mut cluster, 2, old_program(level)).await;
        upgrade("finish", &url, 1, &format!("speaks only format level {level}"));
        cluster.member_mut(2).terminate(READY_WAIT).expect("it stops");
        cluster.wait_member_ready(0, READY_WAIT).await.expect("two of three serve");
        upgrade("finish", &url, 1, "does not respond");
        replace_program(&mut cluster, 2, new_program()).await;
        upgrade("finish", &url, 0, "no longer start");

        let (late, client) = (cluster.prepare_joining().expect("a folder"), Client::lazy(&url));
        let add =
            pb::MemberAddRequest { peer_ur_ls: vec![cluster.member(late).peer_url()], is_learner: true };
        clock::until(READY_WAIT, || async { client.cluster().member_add(add.clone()).await })
            .await
            .expect("added");
        // It asks the first member that responds for its id, and that one may not have applied the change yet.
        for member in 0..late {
            let client = Client::lazy(&cluster.member(member).client_url());
            let list = pb::MemberListRequest { linearizable: true };
            clock::until(READY_WAIT, || async { client.cluster().member_list(list).await })
                .await
                .expect("listed");
        }
        assert_too_old(cluster.member_mut(late), level);
        upgrade("check", &url, 0, "nothing to finish");
    }
}
