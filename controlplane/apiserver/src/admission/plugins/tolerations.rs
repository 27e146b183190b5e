//! Merging and comparison of tolerations.
//!
//! # Invariants
//! - A merge drops every toleration that another one covers.
//!
//! Source: k8s.io/kubernetes `pkg/util/tolerations`.

use keelson_schema::{Object, Value};

use crate::admission::tree::text;

/// A toleration of everything that has this key and, unless it is empty, this effect.
pub(super) fn exists(key: &str, effect: &'static str, seconds: Option<i64>) -> Value {
    let mut toleration = Object::new();
    toleration.set("key", Value::from(key));
    toleration.set("operator", Value::from("Exists"));
    toleration.set("effect", Value::from(effect));
    if let Some(seconds) = seconds {
        toleration.set("tolerationSeconds", Value::Int(seconds));
    }
    Value::Object(toleration)
}

/// The tolerations of both lists, without those that another one covers.
pub(super) fn merged(first: &[Value], second: &[Value]) -> Vec<Value> {
    let all: Vec<&Object> = first.iter().chain(second).filter_map(Value::as_object).collect();
    let mut merged: Vec<&Object> = Vec::new();
    for (at, &one) in all.iter().enumerate() {
        let is_held = merged.iter().any(|held| covers(held, one));
        // Of equal ones the first stays.
        let is_covered = || all[at + 1..].iter().any(|later| !are_equal(one, later) && covers(later, one));
        if !is_held && !is_covered() {
            merged.push(one);
        }
    }
    merged.into_iter().cloned().map(Value::Object).collect()
}

/// Whether each toleration is covered by one of those that are allowed; none allowed means all.
pub(super) fn are_all_in(tolerations: &[Value], allowed: &[Value]) -> bool {
    let objects = |list: &'_ [Value]| list.iter().filter_map(Value::as_object).cloned().collect::<Vec<_>>();
    let allowed = objects(allowed);
    allowed.is_empty() || objects(tolerations).iter().all(|one| allowed.iter().any(|held| covers(held, one)))
}

fn are_equal(one: &Object, other: &Object) -> bool {
    ["key", "operator", "value", "effect"].iter().all(|field| text(one, &[field]) == text(other, &[field]))
        && seconds(one) == seconds(other)
}

fn seconds(toleration: &Object) -> Option<i64> {
    toleration.get("tolerationSeconds").and_then(Value::as_i64)
}

/// Whether `held` tolerates everything that `one` does.
fn covers(held: &Object, one: &Object) -> bool {
    if are_equal(held, one) {
        return true;
    }
    let of = |toleration: &'_ Object, field: &str| text(toleration, &[field]).to_owned();
    let (key, operator, effect) = (of(held, "key"), of(held, "operator"), of(held, "effect"));
    if of(one, "key") != key && !(key.is_empty() && operator == "Exists") {
        return false;
    }
    if of(one, "effect") != effect && !effect.is_empty() {
        return false;
    }
    if effect == "NoExecute"
        && let Some(most) = seconds(held)
        && seconds(one).is_none_or(|seconds| seconds > most)
    {
        return false;
    }
    match operator.as_str() {
        "Equal" | "" => of(one, "operator") == "Equal" && of(one, "value") == of(held, "value"),
        "Exists" => true,
        _ => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_another_covers_is_left_out() {
        let any = [exists("", "", None)];
        let short = [exists("a", "NoExecute", Some(5))];
        let long = [exists("a", "NoExecute", None)];
        assert_eq!(merged(&short, &any), any);
        assert_eq!(merged(&short, &long), long);
        assert_eq!(merged(&[short.clone(), short.clone()].concat(), &[]), short);
        assert!(are_all_in(&short, &any) && are_all_in(&short, &[]) && !are_all_in(&long, &short));
    }
}
