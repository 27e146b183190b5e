//! Table columns of Pod, whose status is summarized from its containers.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`, `printPod`.

use keelson_schema::special::time::Instant;
use keelson_schema::{Object, Value};

use super::Description::{Field, Literal};
use super::cells::*;
use super::{AGE, Column, KindPrinter, NAME, Now, Row, age};

pub(super) const KINDS: &[&KindPrinter] = &[&KindPrinter::new(
    ("", "v1", "Pod"),
    &[
        NAME,
        Column::text("Ready", Literal("The aggregate readiness state of this pod for accepting traffic.")),
        Column::text("Status", Literal("The aggregate status of the containers in this pod.")),
        Column::text(
            "Restarts",
            Literal(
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
    let summary = PodSummary::of(pod);
    let restarts = match summary.restarts.last {
        Some(_) if summary.restarts.count != 0 => {
            let ago = now.since(summary.restarts.text);
            format!("{} ({ago} ago)", summary.restarts.count)
        }
        _ => summary.restarts.count.to_string(),
    };
    let address = items(pod, "status.podIPs").next().map(|address| str_at(address, "ip")).unwrap_or_default();
    let cells = [
        name(pod),
        string_cell(format!("{}/{}", summary.ready, summary.containers)),
        string_cell(reason(pod, summary.reason)),
        string_cell(restarts),
        super::cells::age(pod, now),
        string_cell(if address.is_empty() { NONE } else { address }),
        text_or(pod, "spec.nodeName", NONE),
        text_or(pod, "status.nominatedNodeName", NONE),
        string_cell(gates(pod)),
    ];
    let completed = match str_at(pod, "status.phase") {
        "Succeeded" => Some(("Succeeded", "The pod has completed successfully.")),
        "Failed" => Some(("Failed", "The pod failed.")),
        _ => None,
    };
    Row { completed, ..cells.into() }
}

/// Overrides the status of a pod that is being deleted.
fn reason(pod: &Object, reason: String) -> String {
    let is_over = matches!(str_at(pod, "status.phase"), "Succeeded" | "Failed");
    match at(pod, "metadata.deletionTimestamp") {
        Some(_) if str_at(pod, "status.reason") == "NodeLost" => "Unknown".to_owned(),
        Some(_) if !is_over => "Terminating".to_owned(),
        _ => reason,
    }
}

/// How many readiness gates are true.
fn gates(pod: &Object) -> String {
    let gates = items(pod, "spec.readinessGates");
    let open = |gate: &&Object| is_true(condition(pod, "status.conditions", str_at(gate, "conditionType")));
    match size(pod, "spec.readinessGates") {
        0 => NONE.to_owned(),
        all => format!("{}/{all}", gates.filter(open).count()),
    }
}

fn is_true(condition: Option<&Object>) -> bool {
    condition.is_some_and(|condition| str_at(condition, "status") == "True")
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
struct PodSummary<'a> {
    reason: String,
    containers: usize,
    ready: usize,
    restarts: Restarts<'a>,
}

impl<'a> PodSummary<'a> {
    fn of(pod: &'a Object) -> PodSummary<'a> {
        let gated = items(pod, "status.conditions").any(|condition| {
            (str_at(condition, "type"), str_at(condition, "reason")) == ("PodScheduled", "SchedulingGated")
        });
        let reason = match str_at(pod, "status.reason") {
            _ if gated => "SchedulingGated",
            "" => str_at(pod, "status.phase"),
            reason => reason,
        };
        let sidecars = items(pod, "spec.initContainers").filter(is_sidecar).count();
        let containers = list(pod, "spec.containers").len() + sidecars;
        let mut summary =
            PodSummary { reason: reason.to_owned(), containers, ready: 0, restarts: Restarts::default() };
        let (waits, of_sidecars) = summary.initialization(pod);
        let initialized = is_true(condition(pod, "status.conditions", "Initialized"));
        if !waits || initialized {
            // After initialization, only the restarts of sidecars still count.
            summary.restarts = of_sidecars;
            summary.containers(pod);
        }
        summary
    }

    /// Walks the init containers up to the first unfinished one. Returns whether there is one, and the restarts of the sidecars.
    fn initialization(&mut self, pod: &'a Object) -> (bool, Restarts<'a>) {
        let mut of_sidecars = Restarts::default();
        for (at, container) in items(pod, "status.initContainerStatuses").enumerate() {
            let is_its = |of: &&Object| str_at(of, "name") == str_at(container, "name");
            let is_sidecar = items(pod, "spec.initContainers").rfind(is_its).as_ref().is_some_and(is_sidecar);
            self.restarts.add(container);
            if is_sidecar {
                of_sidecars.add(container);
            }
            let terminated = object_at(container, "state.terminated");
            if terminated.is_some_and(|end| int(end, "exitCode") == 0) {
                continue;
            }
            if is_sidecar && bool_at(container, "started") {
                self.ready += usize::from(bool_at(container, "ready"));
                continue;
            }
            self.reason = match (terminated, str_at(container, "state.waiting.reason")) {
                (Some(end), _) => format!("Init:{}", termination_reason(end)),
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
            let waiting = str_at(container, "state.waiting.reason");
            if !waiting.is_empty() {
                self.reason = waiting.to_owned();
            } else if let Some(end) = object_at(container, "state.terminated") {
                self.reason = termination_reason(end);
                if int(end, "exitCode") != 0 {
                    failure = Some(self.reason.clone());
                }
            } else if bool_at(container, "ready") && object_at(container, "state.running").is_some() {
                runs = true;
                self.ready += 1;
            }
        }
        if self.reason == "Completed" {
            let is_ready = items(pod, "status.conditions")
                .any(|condition| str_at(condition, "type") == "Ready" && is_true(Some(condition)));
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
    str_at(container, "restartPolicy") == "Always"
}

fn termination_reason(end: &Object) -> String {
    match (str_at(end, "reason"), int(end, "signal")) {
        ("", 0) => format!("ExitCode:{}", int(end, "exitCode")),
        ("", signal) => format!("Signal:{signal}"),
        (reason, _) => reason.to_owned(),
    }
}
