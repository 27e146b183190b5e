//! Conditions in the status of an object.
//!
//! # Invariants
//! - `lastTransitionTime` changes only with the condition's status.
//!
//! Source: k8s.io/kubernetes `pkg/api/pod/util.go` (`UpdatePodCondition`).

use keelson_schema::{Object, Text, Value};

/// A condition without its status and time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Condition {
    pub(super) kind: &'static str,
    pub(super) reason: &'static str,
    pub(super) message: &'static str,
}

pub(super) fn set_true(status: &mut Object, condition: Condition, now: &str) {
    update(status, condition, "True", None, now);
}

/// `observed` is the condition's `observedGeneration`.
pub(super) fn set_false(status: &mut Object, condition: Condition, observed: Option<i64>, now: &str) {
    update(status, condition, "False", observed, now);
}

fn update(status: &mut Object, condition: Condition, holds: &str, observed: Option<i64>, now: &str) {
    let mut conditions = status.list("conditions").to_vec();
    let old = conditions.iter().position(|value| field(value, "type") == condition.kind);
    let since = old.map(|at| &conditions[at]).filter(|old| field(old, "status") == holds);
    let since = since.map(|old| field(old, "lastTransitionTime")).filter(|since| !since.is_empty());
    let mut said = Object::new();
    for (name, value) in [
        ("type", condition.kind),
        ("status", holds),
        ("lastTransitionTime", since.unwrap_or(now)),
        ("reason", condition.reason),
        ("message", condition.message),
    ] {
        if !value.is_empty() {
            said.set(Text::fixed(name), Value::from(value));
        }
    }
    if let Some(observed) = observed {
        said.set(Text::fixed("observedGeneration"), Value::Int(observed));
    }
    match old {
        Some(at) => conditions[at] = Value::Object(said),
        None => conditions.push(Value::Object(said)),
    }
    status.set(Text::fixed("conditions"), Value::List(conditions));
}

pub(super) fn is_true(object: &Object, kind: &str) -> bool {
    find(object, kind).is_some_and(|found| field(found, "status") == "True")
}

/// Reason and message of a condition that is false and has a message.
pub(super) fn false_reason<'a>(object: &'a Object, kind: &str) -> Option<(&'a str, &'a str)> {
    let found = find(object, kind).filter(|found| field(found, "status") == "False")?;
    Some((field(found, "reason"), field(found, "message"))).filter(|(_, why)| !why.is_empty())
}

fn find<'a>(object: &'a Object, kind: &str) -> Option<&'a Value> {
    let status = object.object("status")?;
    status.list("conditions").iter().find(|condition| field(condition, "type") == kind)
}

fn field<'a>(condition: &'a Value, name: &str) -> &'a str {
    condition.as_object().and_then(|condition| condition.str(name)).unwrap_or_default()
}
