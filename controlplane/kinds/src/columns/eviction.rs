//! Table columns of `lifecycle.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::About::Field;
use super::cells::*;
use super::{AGE, Column, NAME, Now, Printed, Row};

pub(super) const KINDS: &[&Printed] = &[
    &Printed::new(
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
                said(status(request)),
                text(request, "spec.requester"),
                text(request, "spec.intent"),
                age(request, now),
            ]
            .into()
        },
    ),
    &Printed::new(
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
        said(status(eviction)),
        said(responder.place),
        said(responder.status),
        said(responder.ends),
        said(requesters(eviction)),
        age(eviction, now),
        said(responder.heartbeat),
        said(responder.message),
    ]
    .into()
}

fn target(object: &Object) -> [Value; 2] {
    match part(object, "spec.target.pod") {
        Some(pod) => [text(pod, "name"), said("Pod")],
        None => [said(UNSET), said(UNSET)],
    }
}

fn status(object: &Object) -> String {
    let true_one =
        |kind| condition(object, "status.conditions", kind).filter(|found| word(found, "status") == "True");
    match true_one("TargetEvicted").or_else(|| true_one("Failed")) {
        Some(found) => format!("{} ({})", word(found, "type"), word(found, "reason")),
        None if int(object, "status.observedGeneration") > 0 => "Progressing".to_owned(),
        None => "Pending".to_owned(),
    }
}

/// The active responder, or else the last one that finished.
struct Responder {
    /// Its name, and how many had their turn.
    place: String,
    status: String,
    ends: String,
    heartbeat: String,
    message: String,
}

impl Responder {
    fn of(eviction: &Object, now: Now) -> Responder {
        let all = || items(eviction, "status.targetResponders");
        let is_over = |one: &&Object| matches!(word(one, "state"), "Canceled" | "Interrupted" | "Completed");
        let is_active = |one: &&Object| word(one, "state") == "Active";
        let found = all().rfind(is_active).or_else(|| all().rfind(is_over));
        let begun = all().filter(|one| is_active(one) || is_over(one)).count();
        let place = found.map_or(UNSET, |one| word(one, "name"));
        let mut responder = Responder {
            place: format!("{place} ({begun}/{})", all().count()),
            status: UNSET.to_owned(),
            ends: UNKNOWN.to_owned(),
            heartbeat: UNSET.to_owned(),
            message: UNSET.to_owned(),
        };
        let is_found = |one: &&Object| found.is_some_and(|found| word(found, "name") == word(one, "name"));
        if let (Some(found), Some(told)) = (found, items(eviction, "status.responders").find(is_found)) {
            responder.hear(word(found, "state"), told, now);
        }
        responder
    }

    /// Fills in the responder's entry of `status.responders`.
    fn hear(&mut self, state: &str, told: &Object, now: Now) {
        let time = |field| at(told, field).and_then(Value::as_str);
        let ago = |field| time(field).map(|time| format!("{} ago", now.since(Some(time))));
        self.status = state.to_owned();
        match (state, ago("startTime"), ago("completionTime")) {
            ("Active", Some(start), _) => {
                self.status = format!("Started ({start})");
                if let Some(end) = time("expectedCompletionTime") {
                    let left = now.until(end).map(|left| format!("in {left}"));
                    // Estimates can be wrong.
                    self.ends = left.or(ago("expectedCompletionTime")).unwrap_or_default();
                }
            }
            ("Active", None, _) => {}
            ("Completed", _, Some(end)) => {
                (self.status, self.ends) = (format!("{state} ({end})"), "-".to_owned())
            }
            _ => self.ends = "-".to_owned(),
        }
        if let Some(heartbeat) = ago("heartbeatTime") {
            self.heartbeat = heartbeat;
        }
        let message = word(told, "message").trim();
        if !message.is_empty() {
            self.message = message.to_owned();
        }
    }
}

/// The requesters that have not withdrawn.
fn requesters(eviction: &Object) -> String {
    let wants = |requester: &&Object| word(requester, "intent") != "Withdrawn";
    let mut found: Vec<_> = items(eviction, "status.requesters")
        .filter(wants)
        .map(|requester| word(requester, "name").to_owned())
        .collect();
    found.sort_unstable();
    match size(eviction, "status.requesters") {
        0 => NONE.to_owned(),
        _ if found.is_empty() => "<withdrawn>".to_owned(),
        _ => few(&found, 1),
    }
}
