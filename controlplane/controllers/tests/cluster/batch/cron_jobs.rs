//! A nightly CronJob over both changes of clock, with leaders that change and stay away (k/k#121594).
//!
//! The expected slots are those that upstream's cron library gives, from `tests/fixtures/kubernetes/cron.txt`.
//! `tests/tests/workloads/nightly.rs` compares the program with upstream's controller.

use std::sync::Arc;

use keelson_client::{Clock, Timestamp};
use keelson_simulation::{Cluster, object};
use parking_lot::Mutex;
use serde_json::json;

use super::{items, job_spec, with_leader};
use crate::faulty::Mortal;

const RECORDED: &str = include_str!("../../../../../tests/fixtures/kubernetes/cron.txt");
const NIGHTLY: &str = "/apis/batch/v1/namespaces/default/cronjobs/nightly";
const HOUR: i64 = 3600;

/// For each change of clock in Berlin a time before it, and the next slots of `0 2 * * *`.
fn recorded() -> Vec<(i64, Vec<&'static str>)> {
    let lines =
        RECORDED.lines().filter_map(|line| line.strip_prefix("Europe/Berlin|0 2 * * *|")?.split_once('|'));
    let changes: Vec<_> = lines.map(|(start, slots)| (seconds(start), slots.split(' ').collect())).collect();
    assert_eq!(changes.len(), 2);
    changes
}

fn seconds(time: &str) -> i64 {
    Timestamp::parse(time).unwrap().seconds()
}

fn jump_to(cluster: &Cluster, seconds: i64) {
    cluster.world.jump(u64::try_from(seconds - cluster.world.now().seconds()).unwrap());
}

async fn create(cluster: &Cluster) {
    let mut cron_job = object("batch/v1", "CronJob", "nightly");
    let template = json!({ "spec": job_spec(json!({})) });
    cron_job["spec"] =
        json!({ "schedule": "0 2 * * *", "timeZone": "Europe/Berlin", "jobTemplate": template });
    cluster.create("/apis/batch/v1/namespaces/default/cronjobs", cron_job).await;
}

/// Checks that there is a Job for each of the slots and no other, and that all are listed as active.
async fn assert_jobs(cluster: &Cluster, slots: &[&str]) {
    let jobs = items(cluster, "/apis/batch/v1/namespaces/default/jobs").await;
    let annotation = "batch.kubernetes.io/cronjob-scheduled-timestamp";
    let found =
        jobs.iter().map(|job| json!([job["metadata"]["name"], job["metadata"]["annotations"][annotation]]));
    let wanted = slots.iter().map(|slot| json!([format!("nightly-{}", seconds(slot) / 60), slot]));
    assert_eq!(found.collect::<Vec<_>>(), wanted.collect::<Vec<_>>());
    assert_eq!(cluster.get(NIGHTLY).await["status"]["active"].as_array().map(Vec::len), Some(slots.len()));
}

#[test]
fn each_slot_gets_one_job_though_the_leader_dies_at_the_full_minute() {
    for (start, slots) in recorded() {
        Cluster::run(|cluster| async move {
            let (cluster, slots) = (&cluster, &slots[..3]);
            jump_to(cluster, start);
            create(cluster).await;
            for hour in start / HOUR + 1..=seconds(slots[2]) / HOUR {
                jump_to(cluster, hour * HOUR - 3);
                // It dies between the creation of a Job and the status that names it.
                let mortal = Arc::new(Mortal { api: cluster.api(), writes_left: Mutex::new(1) });
                with_leader(cluster, mortal, cluster.advance(4)).await;
                with_leader(cluster, cluster.api(), cluster.advance(4)).await;
            }
            assert_jobs(cluster, slots).await;
        });
    }
}

#[test]
fn after_three_days_without_a_leader_the_latest_slot_is_made_up_for() {
    // In autumn the first two slots are an hour apart, so upstream's estimate looks back two hours at most.
    for (start, slots) in recorded() {
        Cluster::run(|cluster| async move {
            let cluster = &cluster;
            jump_to(cluster, start);
            create(cluster).await;
            jump_to(cluster, seconds(slots[3]) + HOUR / 2);
            with_leader(cluster, cluster.api(), cluster.advance(10)).await;
            assert_jobs(cluster, &slots[3..4]).await;
            // The next one comes by the leader's own timer.
            jump_to(cluster, seconds(slots[4]) - 60);
            with_leader(cluster, cluster.api(), cluster.advance(61)).await;
            assert_jobs(cluster, &slots[3..5]).await;
        });
    }
}
