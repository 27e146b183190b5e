//! The pods of a namespace at every revision, by a watch, and what was promised of them.
//!
//! # Invariants
//! - None is left out.
//! - A pod that is bound twice fails the test at once.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use keelson_schema::special::time::{Precision, parse};
use keelson_tests::clock::Deadline;
use keelson_tests::kubectl::Kubectl;
use serde_json::Value;

use crate::workloads::{image, text};

/// Longer than a hundred pods take on a busy machine, one after the other, also if their leader dies.
const ROLLOUT_WAIT: Duration = Duration::from_secs(400);

/// What a Deployment promises of its pods during a rollout.
pub(crate) struct Promise {
    /// There are never more, those that are ending left out.
    pub(crate) pods_max: usize,
    /// No pod is deleted if fewer would be available then.
    pub(crate) available_min: usize,
    /// From when on a pod that is ready is available.
    pub(crate) ready_seconds_min: i64,
}

pub(crate) struct Observed {
    /// The command of the watch, until its first event. kubectl gives a TLS handshake ten seconds, which a busy machine can exceed.
    unanswered: Option<Command>,
    watch: Child,
    events: Receiver<String>,
    /// By uid.
    pods: BTreeMap<String, Value>,
}

impl Observed {
    /// Begins with the pods that are there.
    pub(crate) fn start(kubectl: &Kubectl) -> Observed {
        let mut command = kubectl.command("get --raw /api/v1/namespaces/default/pods?watch=true");
        // The last one counts.
        command.arg("--request-timeout=0").stdout(Stdio::piped());
        let (watch, events) = lines_of(&mut command);
        Observed { unanswered: Some(command), watch, events, pods: BTreeMap::new() }
    }

    /// The next event; panics after the deadline, or if a watch that had begun has ended.
    fn next_event(&mut self, deadline: Deadline) -> String {
        loop {
            match (self.events.recv_timeout(deadline.left()), &mut self.unanswered) {
                (Ok(event), _) => {
                    self.unanswered = None;
                    return event;
                }
                (Err(RecvTimeoutError::Disconnected), Some(command)) if !deadline.left().is_zero() => {
                    self.watch.wait().expect("kubectl has ended");
                    (self.watch, self.events) = lines_of(command);
                }
                (Err(RecvTimeoutError::Disconnected), _) => {
                    panic!("the watch has ended: {:#?}", self.summary())
                }
                (Err(RecvTimeoutError::Timeout), _) => {
                    panic!("the pods stay as they are: {:#?}", self.summary())
                }
            }
        }
    }

    /// Holds every revision to a promise until all is as wanted.
    ///
    /// # Panics
    /// If the promise is broken, or what is wanted never comes.
    pub(crate) fn until(&mut self, promise: &Promise, is_wanted: impl Fn(&Observed) -> bool) {
        let deadline = Deadline::after(ROLLOUT_WAIT);
        while !is_wanted(self) {
            let event = self.next_event(deadline);
            let deletion = self.take(&event);
            let count = self.active().count();
            assert!(count <= promise.pods_max, "broken promise: {count} pods\n{:#?}", self.summary());
            let Some(moment) = deletion else { continue };
            let is_available = |pod: &&Value| {
                ready_since(pod).is_some_and(|since| since + promise.ready_seconds_min <= moment)
            };
            let available = self.active().filter(is_available).count();
            assert!(
                available >= promise.available_min,
                "broken promise: {available} are available\n{:#?}",
                self.summary()
            );
        }
    }

    /// Takes note of an event. If a pod begins to end with it, this is the moment, in seconds since 1970.
    fn take(&mut self, event: &str) -> Option<i64> {
        let mut event: Value = serde_json::from_str(event).expect("an event");
        let (kind, pod) = (event["type"].take(), event["object"].take());
        assert!(matches!(kind.as_str(), Some("ADDED" | "MODIFIED" | "DELETED")), "{kind}: {pod}");
        let uid = text(&pod, "/metadata/uid").to_owned();
        let before = self.pods.get(&uid);
        let node = before.map_or("", |before| text(before, "/spec/nodeName"));
        assert!(
            node.is_empty() || node == text(&pod, "/spec/nodeName"),
            "broken promise: bound twice: {pod}"
        );
        let was_active = before.is_some_and(is_active);
        let end = pod["metadata"]["deletionTimestamp"].as_str().filter(|_| was_active).map(seconds);
        let grace = pod["metadata"]["deletionGracePeriodSeconds"].as_i64().unwrap_or_default();
        match kind == "DELETED" {
            true => drop(self.pods.remove(&uid)),
            false => drop(self.pods.insert(uid, pod)),
        }
        end.map(|end| end - grace)
    }

    /// Pods that are there to stay.
    pub(crate) fn active(&self) -> impl Iterator<Item = &Value> {
        self.pods.values().filter(|pod| is_active(pod))
    }

    /// Pods with an image, those that are ending included.
    pub(crate) fn with_image(&self, wanted: &str) -> impl Iterator<Item = &Value> {
        self.pods.values().filter(move |pod| image(pod) == wanted)
    }

    /// Whether there are just so many pods, all with this image and ready.
    pub(crate) fn is_settled(&self, count: usize, image: &str) -> bool {
        let ready = self.with_image(image).filter(|pod| is_active(pod) && ready_since(pod).is_some());
        self.pods.len() == count && ready.count() == count
    }

    fn summary(&self) -> Vec<String> {
        let line = |pod: &Value| {
            let (name, end) = (text(pod, "/metadata/name"), text(pod, "/metadata/deletionTimestamp"));
            let (phase, node) = (text(pod, "/status/phase"), text(pod, "/spec/nodeName"));
            format!(
                "{name} {} {phase} on {node:?}, ready since {:?}, ends {end:?}",
                image(pod),
                ready_since(pod)
            )
        };
        self.pods.values().map(line).collect()
    }
}

impl Drop for Observed {
    fn drop(&mut self) {
        // It has ended by itself where its server has.
        let _ = self.watch.kill();
        let _ = self.watch.wait();
    }
}

/// Starts a command whose output is a pipe.
pub(crate) fn lines_of(command: &mut Command) -> (Child, Receiver<String>) {
    let mut child = command.spawn().expect("kubectl starts");
    let output = child.stdout.take().expect("a pipe");
    let (send, lines) = mpsc::channel();
    std::thread::spawn(move || {
        BufReader::new(output).lines().map_while(Result::ok).try_for_each(|line| send.send(line))
    });
    (child, lines)
}

fn is_active(pod: &Value) -> bool {
    text(pod, "/metadata/deletionTimestamp").is_empty()
        && !matches!(text(pod, "/status/phase"), "Succeeded" | "Failed")
}

/// In seconds since 1970, if it is ready.
fn ready_since(pod: &Value) -> Option<i64> {
    let conditions = pod["status"]["conditions"].as_array()?;
    let ready =
        conditions.iter().find(|condition| condition["type"] == "Ready" && condition["status"] == "True")?;
    Some(seconds(text(ready, "/lastTransitionTime")))
}

fn seconds(time: &str) -> i64 {
    parse(time, Precision::Second).expect("a time").seconds
}
