//! Table columns of `lifecycle.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::Description::Field;
use super::cells::*;
use super::{AGE, Column, KindPrinter, NAME, Now, Row};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new(
        ("lifecycle.k8s.io", "v1alpha1", "EvictionRequest"),
        &[
            NAME,
            Column::text("Target", Field(REQUEST, "target")),
            Column::text("Target Type", Field(REQUEST, "target")),
            Column::text("Status", Field("lifecycle.v1alpha1.EvictionRequestStatus", "conditions")),
            Column::text("Requester", Field(REQUEST, "requester")),
            Column::text("Intent", Field(REQUEST, "intent")),
            AGE,
        ],
        |request, now| {
            let [target, kind] = target(request);
            [
                name(request),
                target,
                kind,
                string_cell(status(request)),
                text(request, "spec.requester"),
                text(request, "spec.intent"),
                age(request, now),
            ]
            .into()
        },
    ),
    &KindPrinter::new(
        ("lifecycle.k8s.io", "v1alpha1", "Eviction"),
        &[
            NAME,
            Column::text("Target", Field("lifecycle.v1alpha1.EvictionSpec", "target")),
            Column::text("Target Type", Field("lifecycle.v1alpha1.EvictionSpec", "target")),
            Column::text("Status", Field("lifecycle.v1alpha1.EvictionStatus", "conditions")),
            Column::text("Active Responder", Field("lifecycle.v1alpha1.TargetResponder", "state")),
            Column::text("Responder Status", Field(RESPONDER, "")),
            Column::text("Responder Expected Finish", Field(RESPONDER, "expectedCompletionTime")),
            Column::text("Requesters", Field("lifecycle.v1alpha1.EvictionStatus", "requesters")),
            AGE,
            Column::text("Responder Heartbeat", Field(RESPONDER, "heartbeatTime")).wide(),
            Column::text("Responder Status Message", Field(RESPONDER, "message")).wide(),
        ],
        eviction,
    ),
];

const REQUEST: &str = "lifecycle.v1alpha1.EvictionRequestSpec";
const RESPONDER: &str = "lifecycle.v1alpha1.ResponderStatus";

fn eviction(eviction: &Object, now: Now) -> Row {
    let [target, kind] = target(eviction);
    let responder = Responder::of(eviction, now);
    [
        name(eviction),
        target,
        kind,
        string_cell(status(eviction)),
        string_cell(responder.place),
        string_cell(responder.status),
        string_cell(responder.expected_finish),
        string_cell(requesters(eviction)),
        age(eviction, now),
        string_cell(responder.heartbeat),
        string_cell(responder.message),
    ]
    .into()
}

fn target(object: &Object) -> [Value; 2] {
    match object_at(object, "spec.target.pod") {
        Some(pod) => [text(pod, "name"), string_cell("Pod")],
        None => [string_cell(UNSET), string_cell(UNSET)],
    }
}

fn status(object: &Object) -> String {
    let true_one =
        |kind| condition(object, "status.conditions", kind).filter(|found| str_at(found, "status") == "True");
    match true_one("TargetEvicted").or_else(|| true_one("Failed")) {
        Some(found) => format!("{} ({})", str_at(found, "type"), str_at(found, "reason")),
        None if int(object, "status.observedGeneration") > 0 => "Progressing".to_owned(),
        None => "Pending".to_owned(),
    }
}

/// The active responder, or else the last one that finished.
struct Responder {
    /// Its name, and how many had their turn.
    place: String,
    status: String,
    expected_finish: String,
    heartbeat: String,
    message: String,
}

impl Responder {
    fn of(eviction: &Object, now: Now) -> Responder {
        let all = || items(eviction, "status.targetResponders");
        let is_over =
            |one: &&Object| matches!(str_at(one, "state"), "Canceled" | "Interrupted" | "Completed");
        let is_active = |one: &&Object| str_at(one, "state") == "Active";
        let found = all().rfind(is_active).or_else(|| all().rfind(is_over));
        let begun = all().filter(|one| is_active(one) || is_over(one)).count();
        let place = found.map_or(UNSET, |one| str_at(one, "name"));
        let mut responder = Responder {
            place: format!("{place} ({begun}/{})", all().count()),
            status: UNSET.to_owned(),
            expected_finish: UNKNOWN.to_owned(),
            heartbeat: UNSET.to_owned(),
            message: UNSET.to_owned(),
        };
        let is_found =
            |one: &&Object| found.is_some_and(|found| str_at(found, "name") == str_at(one, "name"));
        if let (Some(found), Some(reported)) = (found, items(eviction, "status.responders").find(is_found)) {
            responder.read_status(str_at(found, "state"), reported, now);
        }
        responder
    }

    /// Fills in the responder's entry of `status.responders`.
    fn read_status(&mut self, state: &str, reported: &Object, now: Now) {
        let time = |field| at(reported, field).and_then(Value::as_str);
        let ago = |field| time(field).map(|time| format!("{} ago", now.since(Some(time))));
        self.status = state.to_owned();
        match (state, ago("startTime"), ago("completionTime")) {
            ("Active", Some(start), _) => {
                self.status = format!("Started ({start})");
                if let Some(end) = time("expectedCompletionTime") {
                    let left = now.until(end).map(|left| format!("in {left}"));
                    // Estimates can be wrong.
                    self.expected_finish = left.or(ago("expectedCompletionTime")).unwrap_or_default();
                }
            }
            ("Active", None, _) => {}
            ("Completed", _, Some(end)) => {
                (self.status, self.expected_finish) = (format!("{state} ({end})"), "-".to_owned())
            }
            _ => self.expected_finish = "-".to_owned(),
        }
        if let Some(heartbeat) = ago("heartbeatTime") {
            self.heartbeat = heartbeat;
        }
        let message = str_at(reported, "message").trim();
        if !message.is_empty() {
            self.message = message.to_owned();
        }
    }
}

/// The requesters that have not withdrawn.
fn requesters(eviction: &Object) -> String {
    let wants = |requester: &&Object| str_at(requester, "intent") != "Withdrawn";
    let mut found: Vec<_> = items(eviction, "status.requesters")
        .filter(wants)
        .map(|requester| str_at(requester, "name").to_owned())
        .collect();
    found.sort_unstable();
    match size(eviction, "status.requesters") {
        0 => NONE.to_owned(),
        _ if found.is_empty() => "<withdrawn>".to_owned(),
        _ => list_with_more(&found, 1),
    }
}
