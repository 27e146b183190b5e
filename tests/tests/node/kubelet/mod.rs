//! Our agent beside the real kubelet: the same pods cause the same CRI calls, statuses and events.
//!
//! `tests/fixtures/node/README.md` describes stories and recordings.
//!
//! # Invariants
//! - Expectations come from the kubelet alone. Every accepted difference has a reason in `differences.txt`.

mod differences;
mod facts;
mod recording;
mod story;

use std::fs;
use std::path::PathBuf;
use std::thread;

use keelson_tests::environment::{number, switch, tests_folder};
use serde_json::{Value, json};

use self::differences::Differences;
use self::recording::Recording;
use self::story::Story;
use crate::harness::{Agent, Cluster, own_world};

fn fixtures() -> PathBuf {
    tests_folder().join("fixtures/node")
}

/// Runs all stories side by side; a story that does not reach its end has an error.
fn run_all<'a>(cluster: &Cluster, stories: &'a [Story]) -> Vec<(&'a Story, Recording, Option<String>)> {
    thread::scope(|scope| {
        let threads: Vec<_> =
            stories.iter().map(|story| (story, scope.spawn(|| story.run(cluster)))).collect();
        let runs: Vec<_> =
            threads.into_iter().map(|(story, thread)| (story, thread.join().expect("a run"))).collect();
        story::await_quiet(runs.iter().map(|(_, run)| run));
        let calls = cluster.calls();
        runs.into_iter().map(|(story, run)| (story, Recording::of(story, &run, &calls), run.stuck)).collect()
    })
}

#[test]
fn the_same_pods_cause_the_same_calls_statuses_and_events() {
    own_world(|| {
        let stories = story::selected();
        let cluster = Cluster::foreign(Agent::Keelson, &[]);
        let mut allowed = Differences::read(&fixtures().join("differences.txt"));
        let mut findings = Vec::new();
        for (story, ours, stuck) in run_all(&cluster, &stories) {
            let theirs = Recording::read(&story.file());
            if let Some(step) = stuck {
                findings.push(format!("{}: stuck at `{step}`", story.name));
            }
            for difference in facts::compare(&theirs, &ours) {
                if !allowed.covers(&story.name, &difference.key) {
                    findings.push(format!("{} {difference}", story.name));
                }
            }
            if switch("KEELSON_TEST_LOGS") {
                println!("---- {}\n{ours}", story.name);
            }
        }
        if story::is_all() {
            findings
                .extend(allowed.unused().map(|line| format!("differences.txt has a line too many: {line}")));
        }
        assert!(
            findings.is_empty(),
            "{} differences from the kubelet:\n{}",
            findings.len(),
            findings.join("\n")
        );
    });
}

#[test]
#[ignore = "writes the fixtures"]
fn record() {
    own_world(|| {
        let stories = story::selected();
        let cluster = Cluster::foreign(Agent::Kubelet, &[]);
        let mut first: Vec<Recording> = Vec::new();
        for round in 0..number("KEELSON_TEST_ROUNDS", 5) {
            for (index, (story, recording, stuck)) in run_all(&cluster, &stories).into_iter().enumerate() {
                assert!(stuck.is_none(), "{}: stuck at {stuck:?}:\n{recording}", story.name);
                if round == 0 {
                    first.push(recording);
                } else {
                    facts::add_alternatives(&mut first[index], &recording);
                }
            }
            stories.iter().for_each(|story| story.clear(&cluster));
        }
        for (story, recording) in stories.iter().zip(first) {
            fs::write(story.file(), recording.to_string()).expect("a fixture");
        }
    });
}

#[test]
fn every_story_has_its_recording() {
    let stories = story::all();
    assert!(stories.len() >= 20);
    assert_eq!(fs::read_dir(fixtures().join("recorded")).expect("recordings").count(), stories.len());
    for story in stories {
        let recording = Recording::read(&story.file());
        let steps: Vec<&str> = recording.entries.iter().filter_map(|entry| entry["step"].as_str()).collect();
        let expected: Vec<&str> = story.steps.iter().map(String::as_str).chain(["delete"]).collect();
        assert_eq!(steps, expected, "{} has changed: record it again", story.name);
    }
}

#[test]
fn a_changed_request_status_event_or_order_is_a_difference() {
    let read = || Recording::read(&fixtures().join("recorded/init.jsonl"));
    let differs = |change: &dyn Fn(&mut Vec<Value>)| {
        let mut changed = read();
        change(&mut changed.entries);
        facts::compare(&read(), &changed).into_iter().map(|difference| difference.key).collect::<Vec<_>>()
    };
    let at = |entries: &[Value], call: &str, of: &str| {
        entries.iter().position(|entry| entry["call"] == call && entry["of"] == of).expect("a call")
    };
    let swap = |call, a, b| {
        differs(&|entries| {
            let (a, b) = (at(entries, call, a), at(entries, call, b));
            entries.swap(a, b);
        })
    };
    assert_eq!(differs(&|_| {}), [""; 0]);
    let request = differs(&|entries| {
        let index = at(entries, "CreateContainer", "app-0");
        entries[index]["request"]["config"]["tty"] = json!(true);
    });
    assert_eq!(request, ["call/CreateContainer/app-0/config.tty"]);
    let phase = differs(&|entries| entries.retain(|entry| entry["status"]["phase"] != "Running"));
    assert!(phase.contains(&"status/phase".to_owned()), "{phase:?}");
    let event = differs(&|entries| entries.retain(|entry| entry["event"]["reason"] != "Killing"));
    assert_eq!(event, ["event/Killing/app", "event/Killing/zebra"]);
    assert_ne!(swap("StartContainer", "first-0", "second-0"), [""; 0]);
    assert_eq!(swap("StopContainer", "app-0", "zebra-0"), [""; 0], "main containers are independent");
}
