//! How objects go: at once, after a time for whoever runs them, or when all finalizers are gone.
//!
//! Owns [`Parting`], what a deletion does first, and [`is_over`], whether a change was the last one.
//!
//! # Invariants
//! - Pure.
//! - An object that goes has a `deletionTimestamp` that is never taken back, and can only go sooner than it said.
//!
//! Source: k8s.io/apiserver `registry/rest/delete.go` (`BeforeDelete`), `registry/generic/registry/store.go`; k8s.io/kubernetes
//! `pkg/registry/core` (`pod/strategy.go`, `namespace/storage`).

use keelson_schema::special::time::{self, Precision};
use keelson_schema::{Object, Text, Value};

use crate::definitions::settle;
use crate::metadata;
use crate::request::options::DeleteOptions;

/// What a deletion does first.
#[derive(Debug, PartialEq)]
pub(super) enum Parting {
    /// Nothing: the object waits already.
    Waits,
    /// The object is kept so, and waits.
    Marked(Object),
    /// The object goes; before that it is kept so, if it says when it went.
    Goes(Option<Object>),
}

/// Decides about an object; `orphans`: its dependents stay unless something else is said; `now` is the time as objects have it.
pub(super) fn begin(object: &Object, options: &DeleteOptions, orphans: bool, now: &str) -> Parting {
    if is(object, "CustomResourceDefinition")
        && let Some(marked) = settle::begin(object, now)
    {
        return Parting::Marked(marked);
    }
    let mut changed = object.clone();
    let leaves = is_leaving(object);
    if is(object, "Namespace") {
        if !leaves {
            metadata::set(changed.child("status"), "phase", "Terminating");
            let found = metadata::of(&mut changed);
            metadata::set(found, "deletionTimestamp", now);
            // Where others delete in the background, a namespace does it in the foreground.
            let policy =
                options.orphan_dependents.map(|orphans| if orphans { "Orphan" } else { "Foreground" });
            settle_dependents(found, policy.or(options.propagation_policy.as_deref()));
            return Parting::Marked(changed);
        }
        if has_contents(object) {
            return Parting::Waits;
        }
    }
    let grace = match time_to_go(object, options, now) {
        Grace::Runs => return Parting::Waits,
        Grace::None => None,
        Grace::Set { seconds, until } => {
            let found = metadata::of(&mut changed);
            if !leaves {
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
    let silent = orphans && !found.list("finalizers").iter().any(says);
    // Nobody looks for what an event might own.
    if !is(object, "Event") {
        settle_dependents(found, policy.or(silent.then_some("Orphan")));
    }
    match (found.list("finalizers").is_empty(), grace) {
        (true, None) => Parting::Goes(None),
        (true, Some(0)) => Parting::Goes(Some(changed)),
        (_, Some(_)) => Parting::Marked(changed),
        (false, None) => {
            if !leaves {
                raise_generation(found);
                metadata::set(found, "deletionTimestamp", now);
            }
            found.set("deletionGracePeriodSeconds", Value::Int(0));
            if changed == *object { Parting::Waits } else { Parting::Marked(changed) }
        }
    }
}

/// Whether a change was the last thing an object waited for.
pub(super) fn is_over(object: &Object, old: &Object) -> bool {
    let held = old.object("metadata").and_then(|metadata| metadata.get("deletionGracePeriodSeconds"));
    let finalizers = object.object("metadata").map_or(&[][..], |metadata| metadata.list("finalizers"));
    is_leaving(old)
        && finalizers.is_empty()
        && held.and_then(Value::as_i64).unwrap_or_default() == 0
        && !(is(object, "Namespace") && has_contents(object))
}

/// Whether an object is of a built-in kind: users may give theirs the same name, in a group of their own.
fn is(object: &Object, kind: &str) -> bool {
    let group = object.api_version().split_once('/').map_or("", |(group, _)| group);
    object.kind() == kind && matches!(group, "" | "events.k8s.io" | "apiextensions.k8s.io")
}

fn is_leaving(object: &Object) -> bool {
    object.at(&["metadata", "deletionTimestamp"]).is_some()
}

/// Whether somebody still has to empty a namespace.
fn has_contents(namespace: &Object) -> bool {
    namespace.object("spec").is_some_and(|spec| !spec.list("finalizers").is_empty())
}

/// How long an object stays for whoever runs it.
enum Grace {
    /// It has no such time, or it is over.
    None,
    /// It runs already, and no less was asked for.
    Runs,
    /// It begins, or becomes shorter.
    Set { seconds: i64, until: String },
}

/// Only pods have something that runs.
fn time_to_go(object: &Object, options: &DeleteOptions, now: &str) -> Grace {
    if !is(object, "Pod") {
        return Grace::None;
    }
    let asked = options.grace_period_seconds.map(|seconds| if seconds < 0 { 1 } else { seconds });
    if !is_leaving(object) {
        let own = object.at(&["spec", "terminationGracePeriodSeconds"]).and_then(Value::as_i64);
        let text = |path: &[&str]| object.at(path).and_then(Value::as_str).unwrap_or_default();
        let runs = !text(&["spec", "nodeName"]).is_empty()
            && !matches!(text(&["status", "phase"]), "Failed" | "Succeeded");
        let seconds = if runs { asked.or(own).unwrap_or_default().max(0) } else { 0 };
        return Grace::Set { seconds, until: later(now, seconds) };
    }
    let held = object.at(&["metadata", "deletionGracePeriodSeconds"]).and_then(Value::as_i64);
    let Some(held) = held.filter(|held| *held != 0) else { return Grace::None };
    let Some(asked) = asked.filter(|asked| *asked < held) else { return Grace::Runs };
    let until = object.at(&["metadata", "deletionTimestamp"]).and_then(Value::as_str).unwrap_or(now);
    let until = later(until, asked - held);
    // Both are in UTC and whole seconds, so their texts have their order.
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

/// Who is deleted, or becomes an orphan, with the object is said by finalizers.
fn settle_dependents(metadata: &mut Object, policy: Option<&str>) {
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

/// Who looks after an object sees by its generation that it goes.
fn raise_generation(metadata: &mut Object) {
    if let Some(generation) = metadata.get("generation").and_then(Value::as_i64).filter(|held| *held > 0) {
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

    fn within(seconds: Option<i64>) -> DeleteOptions {
        DeleteOptions { grace_period_seconds: seconds, ..DeleteOptions::default() }
    }

    fn pod(metadata: &str, node: &str) -> Object {
        let spec = format!(r#"{{"nodeName":"{node}","terminationGracePeriodSeconds":30,"containers":null}}"#);
        object(&format!(r#"{{"kind":"Pod","apiVersion":"v1","metadata":{{{metadata}}},"spec":{spec}}}"#))
    }

    /// Until when a pod stays, and how many seconds that are.
    fn stays(pod: &Object, asked: Option<i64>) -> Option<(String, i64)> {
        let Parting::Marked(marked) = begin(pod, &within(asked), false, NOW) else { return None };
        let found = marked.object("metadata").unwrap();
        let seconds = found.get("deletionGracePeriodSeconds").and_then(Value::as_i64).unwrap();
        Some((found.str("deletionTimestamp").unwrap().to_owned(), seconds))
    }

    #[test]
    fn a_pod_that_runs_has_the_time_it_says() {
        let running = pod("", "n");
        assert_eq!(stays(&running, None), Some(("2026-01-02T03:04:35Z".to_owned(), 30)));
        assert_eq!(stays(&running, Some(-5)), Some(("2026-01-02T03:04:06Z".to_owned(), 1)));
        assert!(matches!(begin(&running, &within(Some(0)), false, NOW), Parting::Goes(Some(_))));
        assert!(
            matches!(begin(&pod("", ""), &within(None), false, NOW), Parting::Goes(Some(_))),
            "runs nowhere"
        );
    }

    #[test]
    fn a_pod_that_goes_can_only_go_sooner() {
        let going = pod(r#""deletionTimestamp":"2026-01-02T03:04:30Z","deletionGracePeriodSeconds":30"#, "n");
        assert_eq!(stays(&going, Some(10)), Some(("2026-01-02T03:04:10Z".to_owned(), 10)));
        assert_eq!(stays(&going, Some(2)), Some((NOW.to_owned(), 1)), "its time is over already");
        for later in [None, Some(30), Some(500)] {
            assert_eq!(begin(&going, &within(later), false, NOW), Parting::Waits);
        }
    }

    #[test]
    fn a_namespace_is_emptied_before_it_goes() {
        let namespace = |metadata: &str, finalizers: &str| {
            object(&format!(
                r#"{{"kind":"Namespace","apiVersion":"v1","metadata":{{{metadata}}},"spec":{{"finalizers":[{finalizers}]}}}}"#
            ))
        };
        let Parting::Marked(marked) = begin(&namespace("", ""), &within(None), false, NOW) else { panic!() };
        assert_eq!(marked.at(&["status", "phase"]).and_then(Value::as_str), Some("Terminating"));
        let going = format!(r#""deletionTimestamp":"{NOW}""#);
        let (full, empty) = (namespace(&going, r#""kubernetes""#), namespace(&going, ""));
        assert_eq!(begin(&full, &within(None), false, NOW), Parting::Waits);
        assert_eq!(begin(&empty, &within(None), false, NOW), Parting::Goes(None));
        assert!(is_over(&empty, &full) && !is_over(&full, &full));
    }
}
