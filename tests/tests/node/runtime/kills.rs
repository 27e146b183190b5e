//! Random kills of the agent, containerd and the API server while pods come and go.
//!
//! # Invariants
//! - Every container runs exactly once: none twice, none lost, and no restart is counted. The one exception is a run that
//!   containerd itself gives up because of a kill, and says so.
//! - Nothing of a deleted pod stays.
//!
//! `KEELSON_TEST_NODE_KILLS` is the number of kills, `KEELSON_TEST_SEED` chooses their order.

use std::time::Duration;

use keelson_cri::v1::ContainerState;
use keelson_tests::clock::pause_thread;
use keelson_tests::environment::number;
use keelson_tests::random::Random;
use serde_json::{Value, json};

use super::{LOST_START, await_no_remains, container, containers, sandboxes, trace, trace_becomes, traced};
use crate::harness::{Cluster, Namespace, Part, items, own_world, sh, text};

/// The most pods at a time.
const PODS_MAX: usize = 6;
/// The longest time between a change of the pods and the next kill; a start takes about as long.
const PAUSE_MILLIS_MAX: usize = 1200;

struct Created {
    pod: Value,
    /// Its trace when it has started.
    expected: &'static str,
    /// Its runs that containerd has given up.
    interrupted: usize,
}

impl Created {
    fn new(space: &Namespace, name: &str, kind: usize) -> Created {
        let mut pod = traced(space, name, "note app; exec idle");
        let expected = match kind {
            0 => "app",
            1 => {
                pod["spec"]["initContainers"] = json!([container("init", "note init")]);
                "init app"
            }
            _ => {
                pod["spec"]["containers"] = json!([container("app", "note job")]);
                pod["spec"]["restartPolicy"] = "Never".into();
                "job"
            }
        };
        Created { pod: space.create(&pod), expected, interrupted: 0 }
    }

    fn name(&self) -> &str {
        text(&self.pod["metadata"]["name"])
    }

    /// Checks the pod's restarts, and notes the runs that were interrupted.
    #[track_caller]
    fn assert_no_restart(&mut self, space: &Namespace) {
        let status = &space.get(&format!("pods/{}", self.name()))["status"];
        let mut interrupted = 0;
        for one in items(&status["initContainerStatuses"]).iter().chain(items(&status["containerStatuses"])) {
            let restarts = one["restartCount"].as_u64().expect("a count");
            let (last, end) = (&one["lastState"]["terminated"], &one["state"]["terminated"]);
            let has_failed = !end.is_null() && end["exitCode"] != 0;
            let ends_itself = self.expected == "job" || one["name"] == "init";
            let is_caused = (restarts == 0 && last.is_null() || is_interrupted(last, ends_itself))
                && (!has_failed || is_interrupted(end, ends_itself));
            assert!(is_caused, "{}: {one}", self.name());
            if restarts > 0 || has_failed || !last.is_null() {
                println!("interrupted: {}: {}", self.name(), if has_failed { end } else { last });
                interrupted += restarts.max(1);
            }
        }
        self.interrupted = interrupted as usize;
    }

    #[track_caller]
    fn assert_started(&mut self, space: &Namespace) {
        let path = format!("pods/{}", self.name());
        if self.expected == "job" {
            space.until(&path, "its end", |pod| {
                matches!(text(&pod["status"]["phase"]), "Succeeded" | "Failed")
            });
        } else {
            space.ready(self.name());
        }
        self.assert_no_restart(space);
        if self.interrupted == 0 {
            trace_becomes(space, self.name(), self.expected);
        }
    }

    /// Checks that the trace has no run beyond those that the status has shown.
    #[track_caller]
    fn assert_none_twice(&self, space: &Namespace) {
        let seen = trace(space, self.name());
        let mut runs: Vec<&str> = seen.split_whitespace().collect();
        let count = runs.len();
        runs.dedup();
        let is_in_order = self.expected.starts_with(&runs.join(" "));
        assert!(is_in_order && count - runs.len() <= self.interrupted, "{} has run {seen:?}", self.name());
    }
}

/// Whether containerd itself has given up a run because of a kill: it kills a process whose start loses its caller, and forgets an
/// exit if it is killed while no agent listens. A program that never ends has no exit to forget.
fn is_interrupted(end: &Value, ends_itself: bool) -> bool {
    let message = text(&end["message"]);
    let has_lost_its_caller =
        message.starts_with("failed to start containerd task") && message.contains("context canceled");
    end["reason"] == "StartError" && (has_lost_its_caller || message == LOST_START)
        || end["reason"] == "Unknown" && ends_itself
}

#[test]
fn trap_16_random_kills_run_no_container_twice_lose_none_and_restart_none() {
    own_world(|| {
        let (kills, seed) = (number("KEELSON_TEST_NODE_KILLS", 15), number("KEELSON_TEST_SEED", 7));
        // Shown only after a failure, where these words forbid a second try.
        println!("any failure of this test is a broken promise");
        let mut random = Random::new(seed);
        let cluster = Cluster::apart(&[]);
        let space = cluster.namespace();
        let (mut live, mut deleted): (Vec<Created>, Vec<Created>) = (Vec::new(), Vec::new());
        for kill in 0..kills {
            if live.len() == PODS_MAX {
                let mut leaving = live.remove(random.below(PODS_MAX));
                // Most have to start first; the others are deleted wherever they are.
                if random.below(4) > 0 {
                    leaving.assert_started(&space);
                } else {
                    leaving.assert_no_restart(&space);
                }
                let force = if random.below(3) == 0 { "?gracePeriodSeconds=0" } else { "" };
                space.delete(&format!("pods/{}{force}", leaving.name()));
                deleted.push(leaving);
            }
            live.push(Created::new(&space, &format!("p{kill}"), random.below(3)));
            pause_thread(Duration::from_millis(random.below(PAUSE_MILLIS_MAX) as u64));
            let part = [Part::Containerd, Part::Agent, Part::Server];
            let part = *random.pick(&part);
            println!("seed {seed}, kill {kill}: {part:?}");
            cluster.restart(part);
        }

        for one in &mut live {
            one.assert_started(&space);
        }
        for one in &deleted {
            space.gone(&format!("pods/{}", one.name()));
            await_no_remains(&cluster, &one.pod);
            one.assert_none_twice(&space);
        }
        let serving = live.iter().filter(|one| one.expected != "job").count();
        let running = containers(&cluster, None)
            .into_iter()
            .filter(|one| one.state() == ContainerState::ContainerRunning);
        assert_eq!(running.count(), serving);
        assert_eq!(sh("cat /proc/[0-9]*/comm 2>/dev/null | grep -cx idle || true"), serving.to_string());
        for one in &live {
            one.assert_none_twice(&space);
            space.delete(&format!("pods/{}", one.name()));
        }
        for one in &live {
            await_no_remains(&cluster, &one.pod);
        }
        assert_eq!(sandboxes(&cluster, None), []);
        let interrupted: usize = live.iter().chain(&deleted).map(|one| one.interrupted).sum();
        println!("{kills} kills; containerd gave up {interrupted} runs");
    });
}
