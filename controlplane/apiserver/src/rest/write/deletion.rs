//! The rules of deletion: immediate, after a grace period, or after the last finalizer.
//!
//! # Invariants
//! - Pure.
//! - A `deletionTimestamp` is never removed, and can only move earlier.
//!
//! Source: k8s.io/apiserver `registry/rest/delete.go` (`BeforeDelete`), `registry/generic/registry/store.go`; k8s.io/kubernetes
//! `pkg/registry/core` (`pod/strategy.go`, `namespace/storage`).

use keelson_kinds::strategy::Strategy;
use keelson_schema::special::time::{self, Precision};
use keelson_schema::{Object, Text, Value};

use crate::crd::controller;
use crate::metadata;
use crate::request::options::DeleteOptions;

/// The first step of a deletion.
#[derive(Debug, PartialEq)]
pub(super) enum DeletionStep {
    /// Nothing to write: the object is already terminating.
    Wait,
    /// Store this terminating object.
    Mark(Object),
    /// Remove the object, after storing this state with its deletion timestamp, if any.
    Remove(Option<Object>),
}

/// The first step of deleting an object through an API version. `now` is in RFC 3339.
pub(super) fn before_delete(
    strategy: &Strategy,
    version: &str,
    object: &Object,
    options: &DeleteOptions,
    collects_garbage: bool,
    now: &str,
) -> DeletionStep {
    if strategy.defines_resources
        && let Some(marked) = controller::mark_terminating(object, now)
    {
        return DeletionStep::Mark(marked);
    }
    let mut changed = object.clone();
    let was_terminating = is_terminating(object);
    if let Some(termination) = strategy.termination() {
        if !was_terminating {
            (termination.begin)(&mut changed);
            let found = metadata::of(&mut changed);
            metadata::set(found, "deletionTimestamp", now);
            // Here `orphanDependents=false` means foreground deletion, not background.
            let policy =
                options.orphan_dependents.map(|orphans| if orphans { "Orphan" } else { "Foreground" });
            set_gc_finalizers(found, policy.or(options.propagation_policy.as_deref()));
            return DeletionStep::Mark(changed);
        }
        if (termination.is_pending)(object) {
            return DeletionStep::Wait;
        }
    }
    let grace = match check_graceful(strategy, object, options, now) {
        Grace::Pending => return DeletionStep::Wait,
        Grace::None => None,
        Grace::Set { seconds, until } => {
            let found = metadata::of(&mut changed);
            if !was_terminating {
                raise_generation(found);
            }
            metadata::set(found, "deletionTimestamp", &until);
            found.set("deletionGracePeriodSeconds", Value::Int(seconds));
            Some(seconds)
        }
    };
    let found = metadata::of(&mut changed);
    let policy = options.orphan_dependents.map(|orphans| if orphans { "Orphan" } else { "Background" });
    let policy = policy.or(options.propagation_policy.as_deref());
    let says = |name: &Value| matches!(name.as_str(), Some("orphan" | "foregroundDeletion"));
    let silent = strategy.orphans(version) && !found.list("finalizers").iter().any(says);
    if strategy.has_dependents && collects_garbage {
        set_gc_finalizers(found, policy.or(silent.then_some("Orphan")));
    }
    match (found.list("finalizers").is_empty(), grace) {
        (true, None) => DeletionStep::Remove(None),
        (true, Some(0)) => DeletionStep::Remove(Some(changed)),
        (_, Some(_)) => DeletionStep::Mark(changed),
        (false, None) => {
            if !was_terminating {
                raise_generation(found);
                metadata::set(found, "deletionTimestamp", now);
            }
            found.set("deletionGracePeriodSeconds", Value::Int(0));
            if changed == *object { DeletionStep::Wait } else { DeletionStep::Mark(changed) }
        }
    }
}

/// Whether an update removes the last obstacle to a pending deletion.
pub(super) fn should_delete_during_update(strategy: &Strategy, object: &Object, old: &Object) -> bool {
    let current = old.object("metadata").and_then(|metadata| metadata.get("deletionGracePeriodSeconds"));
    let finalizers = object.object("metadata").map_or(&[][..], |metadata| metadata.list("finalizers"));
    is_terminating(old)
        && finalizers.is_empty()
        && current.and_then(Value::as_i64).unwrap_or_default() == 0
        && !strategy.termination().is_some_and(|termination| (termination.is_pending)(object))
}

fn is_terminating(object: &Object) -> bool {
    object.at(&["metadata", "deletionTimestamp"]).is_some()
}

/// The effect of a deletion on the grace period.
enum Grace {
    /// There is no grace period, or it is over.
    None,
    /// It has already begun, and the request does not shorten it.
    Pending,
    /// It begins, or becomes shorter.
    Set { seconds: i64, until: String },
}

fn check_graceful(strategy: &Strategy, object: &Object, options: &DeleteOptions, now: &str) -> Grace {
    let Some(grace_period) = strategy.grace_period() else { return Grace::None };
    let asked = options.grace_period_seconds.map(|seconds| if seconds < 0 { 1 } else { seconds });
    if !is_terminating(object) {
        let seconds = grace_period(object, asked);
        return Grace::Set { seconds, until: later(now, seconds) };
    }
    let current = object.at(&["metadata", "deletionGracePeriodSeconds"]).and_then(Value::as_i64);
    let Some(current) = current.filter(|current| *current != 0) else { return Grace::None };
    let Some(asked) = asked.filter(|asked| *asked < current) else { return Grace::Pending };
    let until = object.at(&["metadata", "deletionTimestamp"]).and_then(Value::as_str).unwrap_or(now);
    let until = later(until, asked - current);
    // Both are in UTC and whole seconds, so the strings sort like the times.
    if until.as_str() < now {
        return Grace::Set { seconds: asked.min(1), until: now.to_owned() };
    }
    Grace::Set { seconds: asked, until }
}

/// A time some seconds after another.
fn later(time: &str, seconds: i64) -> String {
    let Ok(mut instant) = time::parse(time, Precision::Second) else { return time.to_owned() };
    instant.seconds = instant.seconds.saturating_add(seconds);
    time::format(instant, Precision::Second)
}

/// Translates a propagation policy into the garbage collector's finalizers.
fn set_gc_finalizers(metadata: &mut Object, policy: Option<&str>) {
    let Some(policy) = policy else { return };
    let mut finalizers = metadata.list("finalizers").to_vec();
    finalizers.retain(|name| !matches!(name.as_str(), Some("orphan" | "foregroundDeletion")));
    match policy {
        "Orphan" => finalizers.push(Value::from("orphan")),
        "Foreground" => finalizers.push(Value::from("foregroundDeletion")),
        _ => {}
    }
    if finalizers.is_empty() {
        metadata.remove("finalizers");
    } else {
        metadata.set(Text::fixed("finalizers"), Value::List(finalizers));
    }
}

/// Controllers notice a deletion by the new generation.
fn raise_generation(metadata: &mut Object) {
    if let Some(generation) =
        metadata.get("generation").and_then(Value::as_i64).filter(|current| *current > 0)
    {
        metadata.set(Text::fixed("generation"), Value::Int(generation + 1));
    }
}

#[cfg(test)]
mod tests {
    use keelson_schema::Schema;
    use keelson_schema::codec::{self, Format};

    use super::*;

    const NOW: &str = "2026-01-02T03:04:05Z";

    fn object(text: &str) -> Object {
        let body = bytes::Bytes::from(text.to_owned());
        codec::decode(Schema::current(), Format::Json, &body, None, false).unwrap().object
    }

    fn strategy(object: &Object) -> &'static Strategy {
        Strategy::of("", object.kind()).unwrap()
    }

    fn delete(object: &Object, seconds: Option<i64>) -> DeletionStep {
        let options = DeleteOptions { grace_period_seconds: seconds, ..DeleteOptions::default() };
        before_delete(strategy(object), "v1", object, &options, true, NOW)
    }

    fn pod(metadata: &str, node: &str) -> Object {
        let spec = format!(r#"{{"nodeName":"{node}","terminationGracePeriodSeconds":30,"containers":null}}"#);
        object(&format!(r#"{{"kind":"Pod","apiVersion":"v1","metadata":{{{metadata}}},"spec":{spec}}}"#))
    }

    /// The deletion timestamp and grace period that a pod gets.
    fn stays(pod: &Object, asked: Option<i64>) -> Option<(String, i64)> {
        let DeletionStep::Mark(marked) = delete(pod, asked) else { return None };
        let found = marked.object("metadata").unwrap();
        let seconds = found.get("deletionGracePeriodSeconds").and_then(Value::as_i64).unwrap();
        Some((found.str("deletionTimestamp").unwrap().to_owned(), seconds))
    }

    #[test]
    fn a_running_pod_gets_its_grace_period() {
        let running = pod("", "n");
        assert_eq!(stays(&running, None), Some(("2026-01-02T03:04:35Z".to_owned(), 30)));
        assert_eq!(stays(&running, Some(-5)), Some(("2026-01-02T03:04:06Z".to_owned(), 1)));
        assert!(matches!(delete(&running, Some(0)), DeletionStep::Remove(Some(_))));
        assert!(matches!(delete(&pod("", ""), None), DeletionStep::Remove(Some(_))), "runs nowhere");
    }

    #[test]
    fn a_grace_period_can_only_be_shortened() {
        let going = pod(r#""deletionTimestamp":"2026-01-02T03:04:30Z","deletionGracePeriodSeconds":30"#, "n");
        assert_eq!(stays(&going, Some(10)), Some(("2026-01-02T03:04:10Z".to_owned(), 10)));
        assert_eq!(stays(&going, Some(2)), Some((NOW.to_owned(), 1)), "its time is over already");
        for later in [None, Some(30), Some(500)] {
            assert_eq!(delete(&going, later), DeletionStep::Wait);
        }
    }

    #[test]
    fn a_namespace_is_emptied_before_it_is_removed() {
        let namespace = |metadata: &str, finalizers: &str| {
            object(&format!(
                r#"{{"kind":"Namespace","apiVersion":"v1","metadata":{{{metadata}}},"spec":{{"finalizers":[{finalizers}]}}}}"#
            ))
        };
        let DeletionStep::Mark(marked) = delete(&namespace("", ""), None) else { panic!() };
        assert_eq!(marked.at(&["status", "phase"]).and_then(Value::as_str), Some("Terminating"));
        let going = format!(r#""deletionTimestamp":"{NOW}""#);
        let (full, empty) = (namespace(&going, r#""kubernetes""#), namespace(&going, ""));
        assert_eq!(delete(&full, None), DeletionStep::Wait);
        assert_eq!(delete(&empty, None), DeletionStep::Remove(None));
        assert!(
            should_delete_during_update(strategy(&full), &empty, &full)
                && !should_delete_during_update(strategy(&full), &full, &full)
        );
    }
}
