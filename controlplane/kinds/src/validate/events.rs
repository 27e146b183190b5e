//! Validation of Event, which depends on the API group of the request.
//!
//! # Invariants
//! - Fields have the names of the core group, in which events are stored.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation/events.go`.

use super::error_list::ErrorList;
use super::field_ref::{FieldRef, Path};
use super::metadata::{self, subdomain_name};

const SHORT_BYTES_MAX: usize = 128;
const MESSAGE_BYTES_MAX: usize = 1024;

/// Rules for all versions; `reporter` is the version's name for `reportingComponent`.
fn always(out: &mut ErrorList, event: &FieldRef, reporter: &'static str) {
    let metadata = event.get("metadata");
    let (own, object) = (metadata.get("namespace").str(), event.get("involvedObject"));
    let namespace = object.get("namespace");
    let unequal = "does not match event.namespace";
    if !event.get("eventTime").is_set() {
        let agrees = match namespace.str() {
            "" => matches!(own, "" | "default"),
            other => other == own,
        };
        if !agrees {
            out.invalid(&namespace, unequal);
        }
        return;
    }
    if namespace.is_empty() && !matches!(own, "default" | "kube-system") {
        out.invalid(&namespace, unequal);
    }
    let controller = event.named(reporter, event.get("reportingComponent").value);
    out.require(&controller);
    out.label_key(&controller);
    for (name, most, needed) in [
        ("reportingInstance", SHORT_BYTES_MAX, true),
        ("action", SHORT_BYTES_MAX, true),
        ("reason", SHORT_BYTES_MAX, true),
        ("message", MESSAGE_BYTES_MAX, false),
    ] {
        let field = event.get(name);
        if needed {
            out.require(&field);
        }
        if field.len() > most {
            out.invalid_str(&field, "", format!("can have at most {most} characters"));
        }
    }
}

fn series(out: &mut ErrorList, event: &FieldRef) {
    let series = event.get("series");
    if !series.is_set() {
        return;
    }
    let top = |name| FieldRef { path: Path::Name(&Path::Root, name), value: None };
    if series.get("count").number() < 2 {
        out.invalid_str(&top("series.count"), "", "should be at least 2");
    }
    if !series.get("lastObservedTime").is_set() {
        out.required(&top("series.lastObservedTime"), "");
    }
}

/// An event of the core group.
pub(crate) fn created(out: &mut ErrorList, event: &FieldRef) {
    always(out, event, "reportingComponent");
}

pub(crate) fn updated(out: &mut ErrorList, event: &FieldRef, _: &FieldRef) {
    always(out, event, "reportingComponent");
}

/// An event of `events.k8s.io`.
pub(crate) fn newer_created(out: &mut ErrorList, event: &FieldRef) {
    always(out, event, "reportingController");
    metadata::created(out, &event.get("metadata"), true, subdomain_name);
    series(out, event);
    if !event.get("eventTime").is_set() {
        out.required(&event.get("eventTime"), "");
    }
    let kind = event.get("type");
    if !matches!(kind.str(), "Normal" | "Warning") {
        out.invalid_str(&kind, "", format!("has invalid value: {}", kind.str()));
    }
    for name in ["firstTimestamp", "lastTimestamp", "count", "source"] {
        let field = event.get(name);
        let held = match name {
            "count" => field.number() != 0,
            "source" => !field.is_empty(),
            _ => field.is_set(),
        };
        if held {
            out.invalid_str(&field, "", "needs to be unset");
        }
    }
}

pub(crate) fn newer_updated(out: &mut ErrorList, event: &FieldRef, old: &FieldRef) {
    always(out, event, "reportingController");
    metadata::updated(out, &event.get("metadata"), &old.get("metadata"));
    if event.get("series").value != old.get("series").value {
        series(out, event);
    }
    for (field, reported_as, shape) in [
        ("involvedObject", "involvedObject", "core.ObjectReference"),
        ("reason", "reason", "string"),
        ("message", "message", "string"),
        ("source", "source", "core.EventSource"),
        ("firstTimestamp", "firstTimestamp", "time"),
        ("lastTimestamp", "lastTimestamp", "time"),
        ("count", "count", "number"),
        ("reason", "reason", "string"),
        ("type", "type", "string"),
        ("eventTime", "eventTime", "time"),
        ("action", "action", "string"),
        ("related", "related", "*core.ObjectReference"),
        ("reportingComponent", "reportingController", "string"),
        ("reportingInstance", "reportingInstance", "string"),
    ] {
        out.immutable(&event.named(reported_as, event.get(field).value), &old.get(field), shape);
    }
}
