//! The whole program is killed during writes to the Kubernetes API. `tests/tests/crash.rs` does the same to the store alone.

use std::collections::BTreeSet;
use std::process::{Child, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError};

use keelson_tests::clock::Deadline;
use keelson_tests::cluster::READY_WAIT;
use keelson_tests::kubectl::Kubectl;
use serde_json::{Value, json};

use crate::workloads::observed::lines_of;
use crate::workloads::{cluster, items, text};

const KILLS: usize = 3;
/// The acknowledged writes before each kill.
const WRITES_OF_A_LIFE: usize = 50;
const WRITTEN: &str = "/api/v1/namespaces/default/configmaps?labelSelector=written";

/// A kubectl that is killed at its end, and its output.
struct Running {
    process: Child,
    lines: Receiver<String>,
}

impl Running {
    fn start(kubectl: &Kubectl, arguments: &str) -> Running {
        let mut command = kubectl.command(arguments);
        command.arg("--request-timeout=0").stdout(Stdio::piped()).stderr(Stdio::null());
        let (process, lines) = lines_of(&mut command);
        Running { process, lines }
    }

    /// Kills it; returns the lines that were not read.
    fn end(&mut self) -> Vec<String> {
        // It may have ended with its server.
        let _ = self.process.kill();
        let _ = self.process.wait();
        self.lines.iter().collect()
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.end();
    }
}

/// The progress of a watch over all its connections.
struct Watched {
    version: String,
    names: Vec<String>,
}

impl Watched {
    fn resume(&self, kubectl: &Kubectl) -> Running {
        Running::start(kubectl, &format!("get --raw {WRITTEN}&watch=true&resourceVersion={}", self.version))
    }

    fn take(&mut self, line: &str) {
        // A kill may cut the last line; that event comes again.
        let Ok(event) = serde_json::from_str::<Value>(line) else { return };
        assert_eq!(event["type"], "ADDED", "{event}");
        self.names.push(text(&event, "/object/metadata/name").to_owned());
        self.version = text(&event, "/object/metadata/resourceVersion").to_owned();
    }
}

fn config_map(name: &str) -> Value {
    let metadata = json!({ "name": name, "labels": { "written": "yes" } });
    json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata, "data": { "name": name } })
}

#[test]
fn no_acknowledged_write_is_lost_in_a_kill_and_a_watch_resumes() {
    let Some((mut server, kubectl)) = cluster(1) else { return };
    let version = text(&kubectl.json("get namespace default"), "/metadata/resourceVersion").to_owned();
    let (mut watched, mut acknowledged) = (Watched { version, names: Vec::new() }, Vec::new());
    for life in 0..KILLS {
        let objects: Vec<Value> = (0..1000).map(|number| config_map(&format!("c{life}-{number}"))).collect();
        let list = json!({ "apiVersion": "v1", "kind": "List", "items": objects });
        std::fs::write(kubectl.folder().join("many.json"), list.to_string()).unwrap();
        let mut watch = watched.resume(&kubectl);
        let mut writer = Running::start(&kubectl, "create -f many.json -o name --validate=false");
        for _ in 0..WRITES_OF_A_LIFE {
            acknowledged.push(writer.lines.recv_timeout(READY_WAIT).expect("an acknowledged write"));
        }
        server.kill();
        acknowledged.extend(writer.end());
        watch.end().iter().for_each(|line| watched.take(line));
        server.restart();
    }

    assert_eq!(kubectl.create(&config_map("last")), "configmap/last created");
    let (mut watch, deadline) = (watched.resume(&kubectl), Deadline::after(READY_WAIT));
    while watched.names.last().is_none_or(|name| name != "last") {
        match watch.lines.recv_timeout(deadline.left()) {
            Ok(line) => watched.take(&line),
            Err(RecvTimeoutError::Disconnected) if !deadline.passed() => watch = watched.resume(&kubectl),
            Err(_) => panic!("the watch stops after {:?}", watched.names.last()),
        }
    }
    let stored = kubectl.json("get configmaps --selector=written");
    let stored: BTreeSet<&str> = items(&stored).iter().map(|one| text(one, "/data/name")).collect();
    for line in &acknowledged {
        assert!(stored.contains(line.trim_start_matches("configmap/")), "broken promise: {line} is lost");
    }
    watched.names.sort();
    assert_eq!(watched.names, Vec::from_iter(stored), "broken promise: the watch shows each write once");
}
