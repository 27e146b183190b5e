//! Table columns of Pod, whose status is summarized from its containers.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`, `printPod`.

use keelson_schema::special::time::Instant;
use keelson_schema::{Object, Value};

use super::About::{Field, Words};
use super::cells::*;
use super::{AGE, Column, NAME, Now, Printed, Row, age};

pub(super) const KINDS: &[&Printed] = &[&Printed::new(
    ("", "v1", "Pod"),
    &[
        NAME,
        Column::text("Ready", Words("The aggregate readiness state of this pod for accepting traffic.")),
        Column::text("Status", Words("The aggregate status of the containers in this pod.")),
        Column::text(
            "Restarts",
            Words(
                "The number of times the containers in this pod have been restarted and when the last container in \
                 this pod has restarted.",
            ),
        ),
        AGE,
        Column::text("IP", Field("core.v1.PodStatus", "podIP")).wide(),
        Column::text("Node", Field("core.v1.PodSpec", "nodeName")).wide(),
        Column::text("Nominated Node", Field("core.v1.PodStatus", "nominatedNodeName")).wide(),
        Column::text("Readiness Gates", Field("core.v1.PodSpec", "readinessGates")).wide(),
    ],
    row,
)];

fn row(pod: &Object, now: Now) -> Row {
    let seen = Seen::of(pod);
    let restarts = match seen.restarts.last {
        Some(_) if seen.restarts.count != 0 => {
            let ago = now.since(seen.restarts.text);
            format!("{} ({ago} ago)", seen.restarts.count)
        }
        _ => seen.restarts.count.to_string(),
    };
    let address = items(pod, "status.podIPs").next().map(|address| word(address, "ip")).unwrap_or_default();
    let cells = [
        name(pod),
        said(format!("{}/{}", seen.ready, seen.containers)),
        said(reason(pod, seen.reason)),
        said(restarts),
        super::cells::age(pod, now),
        said(if address.is_empty() { NONE } else { address }),
        text_or(pod, "spec.nodeName", NONE),
        text_or(pod, "status.nominatedNodeName", NONE),
        said(gates(pod)),
    ];
    let completed = match word(pod, "status.phase") {
        "Succeeded" => Some(("Succeeded", "The pod has completed successfully.")),
        "Failed" => Some(("Failed", "The pod failed.")),
        _ => None,
    };
    Row { completed, ..cells.into() }
}

/// Overrides the status of a pod that is being deleted.
fn reason(pod: &Object, reason: String) -> String {
    let is_over = matches!(word(pod, "status.phase"), "Succeeded" | "Failed");
    match at(pod, "metadata.deletionTimestamp") {
        Some(_) if word(pod, "status.reason") == "NodeLost" => "Unknown".to_owned(),
        Some(_) if !is_over => "Terminating".to_owned(),
        _ => reason,
    }
}

/// How many readiness gates are true.
fn gates(pod: &Object) -> String {
    let gates = items(pod, "spec.readinessGates");
    let open = |gate: &&Object| is_true(condition(pod, "status.conditions", word(gate, "conditionType")));
    match size(pod, "spec.readinessGates") {
        0 => NONE.to_owned(),
        all => format!("{}/{all}", gates.filter(open).count()),
    }
}

fn is_true(condition: Option<&Object>) -> bool {
    condition.is_some_and(|condition| word(condition, "status") == "True")
}

/// Restarts, and the last of them.
#[derive(Clone, Copy, Default)]
struct Restarts<'a> {
    count: i64,
    last: Option<Instant>,
    text: Option<&'a str>,
}

impl<'a> Restarts<'a> {
    fn add(&mut self, container: &'a Object) {
        self.count += int(container, "restartCount");
        let text = at(container, "lastState.terminated.finishedAt").and_then(Value::as_str);
        let order = |instant: Instant| (instant.seconds, instant.nanos);
        if let Some(found) = age::instant(text)
            && self.last.is_none_or(|last| order(last) < order(found))
        {
            (self.last, self.text) = (Some(found), text);
        }
    }
}

/// The aggregated container statuses of a pod.
struct Seen<'a> {
    reason: String,
    containers: usize,
    ready: usize,
    restarts: Restarts<'a>,
}

impl<'a> Seen<'a> {
    fn of(pod: &'a Object) -> Seen<'a> {
        let gated = items(pod, "status.conditions").any(|condition| {
            (word(condition, "type"), word(condition, "reason")) == ("PodScheduled", "SchedulingGated")
        });
        let reason = match word(pod, "status.reason") {
            _ if gated => "SchedulingGated",
            "" => word(pod, "status.phase"),
            reason => reason,
        };
        let sidecars = items(pod, "spec.initContainers").filter(is_sidecar).count();
        let containers = list(pod, "spec.containers").len() + sidecars;
        let mut seen =
            Seen { reason: reason.to_owned(), containers, ready: 0, restarts: Restarts::default() };
        let (waits, of_sidecars) = seen.initialization(pod);
        let initialized = is_true(condition(pod, "status.conditions", "Initialized"));
        if !waits || initialized {
            // After initialization, only the restarts of sidecars still count.
            seen.restarts = of_sidecars;
            seen.containers(pod);
        }
        seen
    }

    /// Walks the init containers up to the first unfinished one. Returns whether there is one, and the restarts of the sidecars.
    fn initialization(&mut self, pod: &'a Object) -> (bool, Restarts<'a>) {
        let mut of_sidecars = Restarts::default();
        for (at, container) in items(pod, "status.initContainerStatuses").enumerate() {
            let is_its = |of: &&Object| word(of, "name") == word(container, "name");
            let is_sidecar = items(pod, "spec.initContainers").rfind(is_its).as_ref().is_some_and(is_sidecar);
            self.restarts.add(container);
            if is_sidecar {
                of_sidecars.add(container);
            }
            let terminated = part(container, "state.terminated");
            if terminated.is_some_and(|end| int(end, "exitCode") == 0) {
                continue;
            }
            if is_sidecar && holds(container, "started") {
                self.ready += usize::from(holds(container, "ready"));
                continue;
            }
            self.reason = match (terminated, word(container, "state.waiting.reason")) {
                (Some(end), _) => format!("Init:{}", ended(end)),
                (None, "" | "PodInitializing") => {
                    format!("Init:{at}/{}", list(pod, "spec.initContainers").len())
                }
                (None, reason) => format!("Init:{reason}"),
            };
            return (true, of_sidecars);
        }
        (false, of_sidecars)
    }

    /// Iterates in reverse, so that the first container with a reason wins.
    fn containers(&mut self, pod: &'a Object) {
        let (mut runs, mut failure) = (false, None);
        for container in items(pod, "status.containerStatuses").rev() {
            self.restarts.add(container);
            let waiting = word(container, "state.waiting.reason");
            if !waiting.is_empty() {
                self.reason = waiting.to_owned();
            } else if let Some(end) = part(container, "state.terminated") {
                self.reason = ended(end);
                if int(end, "exitCode") != 0 {
                    failure = Some(self.reason.clone());
                }
            } else if holds(container, "ready") && part(container, "state.running").is_some() {
                runs = true;
                self.ready += 1;
            }
        }
        if self.reason == "Completed" {
            let is_ready = items(pod, "status.conditions")
                .any(|condition| word(condition, "type") == "Ready" && is_true(Some(condition)));
            self.reason = match failure {
                _ if runs && is_ready => "Running".to_owned(),
                Some(failure) => failure,
                None if runs => "NotReady".to_owned(),
                None => return,
            };
        }
    }
}

/// Whether an init container is a sidecar.
fn is_sidecar(container: &&Object) -> bool {
    word(container, "restartPolicy") == "Always"
}

fn ended(end: &Object) -> String {
    match (word(end, "reason"), int(end, "signal")) {
        ("", 0) => format!("ExitCode:{}", int(end, "exitCode")),
        ("", signal) => format!("Signal:{signal}"),
        (reason, _) => reason.to_owned(),
    }
}
