//! A nightly CronJob over both changes of clock, with leaders that change at the full minute or stay away for days (k/k#121594).
//!
//! Each leader is a `keelson controllers` whose wall clock is set by `set_clock.c`. It has to leave the Jobs and the status that
//! upstream's controller left at the same times (`tests/fixtures/kubernetes/cron-leaders.json`).

use std::path::Path;
use std::process::Command;

use keelson_client::Timestamp;
use keelson_edge::clock::unix_now;
use keelson_tests::certificates::{Authority, Subject, write};
use keelson_tests::clock::{Deadline, pause_thread};
use keelson_tests::cluster::READY_WAIT;
use keelson_tests::control_plane::{Access, ControlPlane};
use keelson_tests::environment::tests_folder;
use keelson_tests::kubectl::Kubectl;
use keelson_tests::peers::Program;
use serde_json::{Map, Value, json};

use crate::workloads::counterparts::Component;
use crate::workloads::{LOOK_PAUSE, items, text};

const RECORDED: &str = include_str!("../../fixtures/kubernetes/cron-leaders.json");
/// The length of a recorded leader's term.
const TERM_SECONDS: i64 = 3;

fn create_cron_job(kubectl: &Kubectl, name: &str, schedule: &str) {
    let pod = json!({ "spec": { "restartPolicy": "Never", "containers": [{ "name": "c", "image": "i" }] } });
    let template = json!({ "metadata": { "labels": { "of": name } }, "spec": { "template": pod } });
    let said = kubectl.create(&json!({
        "apiVersion": "batch/v1", "kind": "CronJob", "metadata": { "name": name },
        "spec": { "schedule": schedule, "timeZone": "Europe/Berlin", "jobTemplate": template },
    }));
    assert_eq!(said, format!("cronjob.batch/{name} created"));
}

fn set_status(kubectl: &Kubectl, name: &str, status: &Value) {
    let patch = json!([{ "op": "replace", "path": "/status", "value": status }]);
    let said = kubectl.run(&format!("patch cronjob {name} --subresource=status --type=json --patch={patch}"));
    assert!(said.starts_with(&format!("cronjob.batch/{name} patched")), "{said}");
}

/// The CronJob's status, and its state in the form of the recording.
fn state(kubectl: &Kubectl) -> (Value, Value) {
    let status = kubectl.json("get cronjob nightly")["status"].take();
    let slot = "/metadata/annotations/batch.kubernetes.io~1cronjob-scheduled-timestamp";
    let jobs = kubectl.json("get jobs --selector=of=nightly");
    let jobs = items(&jobs).iter().map(|job| (text(job, "/metadata/name").into(), text(job, slot).into()));
    let mut active: Vec<&str> =
        status["active"].as_array().into_iter().flatten().map(|job| text(job, "/name")).collect();
    active.sort_unstable();
    let state = json!({
        "jobs": jobs.collect::<Map<_, _>>(), "active": active, "lastScheduleTime": status["lastScheduleTime"],
    });
    (status, state)
}

/// Starts a leader at a time, and waits until it has served the last minute of its term, as a minutely CronJob shows.
fn lead(keelson: &Path, kubectl: &Kubectl, from: i64) -> Component {
    let minute = (from + TERM_SECONDS) / 60 * 60;
    let [before, at] = [minute - 60, minute].map(Timestamp::from_seconds);
    set_status(kubectl, "minutely", &json!({ "lastScheduleTime": before }));
    // The Lease of the leader that was killed would last for seconds.
    kubectl.run("delete lease keelson-controllers -n kube-system --wait=false");
    let mut command = Command::new(keelson);
    command.env("LD_PRELOAD", kubectl.folder().join("set_clock.so"));
    command.env("CLOCK_OFFSET", (from - unix_now().as_secs().cast_signed()).to_string());
    let leader = Component::of(command, kubectl, "leader.log", &["controllers", "--controllers=cronjob"]);
    // Each term includes the first minute of an hour. A busy machine may be minutes late, so only the hour counts.
    let hour = &at.to_string()[.."2026-01-01T00".len()];
    kubectl.comes_to_say("get cronjob minutely -o jsonpath={.status.lastScheduleTime}", hour);
    leader
}

#[test]
fn a_nightly_cron_job_gets_upstreams_jobs_over_both_changes_of_clock() {
    let program = Program::Kubectl.require();
    let keelson = Program::Keelson.require();
    // A certificate that is valid by the leaders' clocks too.
    let (folder, authority) = (tempfile::tempdir().unwrap(), Authority::new("nightly"));
    let pair = authority.issue(Subject::local("server")).write(folder.path(), "server");
    let flags = [("cert", pair.cert), ("private-key", pair.key)];
    let flags = flags.map(|(name, file)| format!("--tls-{name}-file={}", file.display()));
    let server = ControlPlane::start_with_flags(&flags);
    let authority = write(folder.path(), "authority.pem", &authority.pem());
    let kubectl = Kubectl::new(&program, &Access { authority, ..server.access() });
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-o"]).arg(kubectl.folder().join("set_clock.so"));
    let compiled = compiler.arg(tests_folder().join("tests/workloads/set_clock.c")).status();
    assert!(compiled.expect("a C compiler named cc").success());

    create_cron_job(&kubectl, "minutely", "* * * * *");
    create_cron_job(&kubectl, "nightly", "0 2 * * *");
    let stories: Vec<Value> = serde_json::from_str(RECORDED).unwrap();
    assert!(stories.len() >= 5);
    for story in stories {
        kubectl.run("delete jobs --all --wait=false");
        let mut status = json!({ "lastScheduleTime": story["lastScheduleTime"] });
        set_status(&kubectl, "nightly", &status);
        for recorded in story["leaders"].as_array().unwrap() {
            let from = Timestamp::parse(text(recorded, "/from")).unwrap();
            let (leader, deadline) = (lead(&keelson, &kubectl, from.seconds()), Deadline::after(READY_WAIT));
            let left = loop {
                let (left, found) = state(&kubectl);
                if found == recorded["leaves"] {
                    break left;
                }
                assert!(!deadline.passed(), "{}: {found} instead of {recorded}", story["name"]);
                pause_thread(LOOK_PAUSE);
            };
            drop(leader);
            if recorded["losesStatus"] == true {
                set_status(&kubectl, "nightly", &status);
            } else {
                status = left;
            }
        }
    }
}
