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

use std::collections::btree_map::{BTreeMap, Entry};
use std::fs;
use std::path::PathBuf;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::{iter, thread};

use keelson_tests::environment::{number, switch, tests_folder};
use serde_json::{Value, json};

use self::differences::Differences;
use self::facts::Difference;
use self::recording::Recording;
use self::story::{Run, Story};
use crate::harness::{Agent, Cluster, own_world, weighted_world};

/// Further runs of a story whose history lacks a passing state.
const REPETITIONS: usize = 2;
/// Stories at a time: few enough that no step waits long on a busy machine, and so few that an agent keeps up with them.
const WIDTH: usize = 12;
const CALM_WIDTH: usize = 4;

fn fixtures() -> PathBuf {
    tests_folder().join("fixtures/node")
}

/// Runs stories, `width` at a time. One that does not reach its end has the step at which it is stuck.
fn run_together(cluster: &Cluster, stories: &[&Story], width: usize) -> Vec<(Recording, Option<String>)> {
    let runs: Vec<OnceLock<Run>> = stories.iter().map(|_| OnceLock::new()).collect();
    let next = AtomicUsize::new(0);
    let take = || stories.iter().zip(&runs).nth(next.fetch_add(1, Ordering::Relaxed));
    thread::scope(|scope| {
        for _ in 0..width {
            scope.spawn(|| iter::from_fn(take).for_each(|(story, run)| _ = run.set(story.run(cluster))));
        }
    });
    let runs: Vec<Run> = runs.into_iter().map(|run| run.into_inner().expect("a run")).collect();
    story::await_quiet(&runs);
    let calls = cluster.calls();
    stories.iter().zip(runs).map(|(story, run)| (Recording::of(story, &run, &calls), run.stuck)).collect()
}

/// The differences of one run that the list does not accept.
fn differences(story: &Story, ours: &Recording, allowed: &mut Differences) -> Vec<Difference> {
    if switch("KEELSON_TEST_LOGS") {
        println!("---- {}\n{ours}", story.name);
    }
    let mut found = facts::compare(&Recording::read(&story.file()), ours);
    found.retain(|difference| !allowed.covers(&story.name, &difference.key));
    found
}

fn stuck_at(story: &Story, step: &str, ours: &Recording) -> String {
    let status = ours.entries.iter().rev().find_map(|entry| entry.get("status")).unwrap_or(&Value::Null);
    format!("{} is stuck at `{step}` with {status}", story.name)
}

#[test]
fn the_same_pods_cause_the_same_calls_statuses_and_events() {
    // This world starts more pods than all others together.
    weighted_world(24, || {
        let stories = story::selected();
        let stories: Vec<&Story> = stories.iter().collect();
        let cluster = Cluster::foreign(Agent::Keelson, &[]);
        let mut allowed = Differences::read(&fixtures().join("differences.txt"));
        let (mut findings, mut doubtful) = (Vec::new(), Vec::new());
        for (story, (ours, stuck)) in stories.iter().zip(run_together(&cluster, &stories, WIDTH)) {
            let found = differences(story, &ours, &mut allowed);
            if let Some(step) = stuck {
                findings.push(stuck_at(story, &step, &ours));
            } else if !found.iter().all(Difference::is_omission) {
                findings.extend(found.iter().map(|difference| format!("{} {difference}", story.name)));
            } else if !found.is_empty() {
                doubtful.push((*story, found));
            }
        }
        // A busy agent sends only the newest status, as the kubelet does. An omission counts if every run has it.
        for _ in 0..REPETITIONS {
            let again: Vec<&Story> = doubtful.iter().map(|(story, _)| *story).collect();
            if again.is_empty() || !findings.is_empty() {
                break;
            }
            println!("once more: {:?}", again.iter().map(|story| &story.name).collect::<Vec<_>>());
            story::clear(&cluster, &again);
            for ((story, earlier), (ours, stuck)) in
                doubtful.iter_mut().zip(run_together(&cluster, &again, CALM_WIDTH))
            {
                let found = differences(story, &ours, &mut allowed);
                earlier.retain(|difference| found.iter().any(|it| it.key == difference.key));
                findings.extend(stuck.map(|step| stuck_at(story, &step, &ours)));
                findings.extend(
                    found.iter().filter(|it| !it.is_omission()).map(|it| format!("{} {it}", story.name)),
                );
            }
            doubtful.retain(|(_, left)| !left.is_empty());
        }
        for (story, left) in doubtful {
            findings.extend(left.iter().map(|difference| format!("{} {difference}", story.name)));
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
#[ignore = "no stage: it writes the fixtures"]
fn record() {
    own_world(|| {
        let stories = story::selected();
        let stories: Vec<&Story> = stories.iter().collect();
        let cluster = Cluster::foreign(Agent::Kubelet, &[]);
        let mut recordings = BTreeMap::new();
        for round in 0..number("KEELSON_TEST_RECORDINGS", 6) {
            // Calm rounds show every status, crowded ones show which the kubelet may leave out.
            let width = if round % 3 == 0 { CALM_WIDTH } else { stories.len() };
            for (story, (recording, stuck)) in stories.iter().zip(run_together(&cluster, &stories, width)) {
                assert!(stuck.is_none(), "{} is stuck at {stuck:?}:\n{recording}", story.name);
                match recordings.entry(story.file()) {
                    Entry::Vacant(place) => _ = place.insert(recording),
                    Entry::Occupied(first) => facts::add_alternatives(first.into_mut(), &recording),
                }
            }
            story::clear(&cluster, &stories);
        }
        for (file, recording) in recordings {
            fs::write(file, recording.to_string()).expect("a fixture");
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
