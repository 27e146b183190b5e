//! Conversions of kinds whose versions differ in a field or two.
//!
//! Source: k8s.io/kubernetes `pkg/apis/*/*/conversion.go`.

use bytes::Bytes;
use keelson_schema::{Object, Text, Value};

use crate::defaults::ZERO_SHARES;
use crate::strategy::semantic_equal;
use crate::tree::{is_empty, items, object_at_mut, rename};

/// Fields of an Event in the core group, and what `events.k8s.io` calls them.
const EVENT: [(&str, &str); 7] = [
    ("involvedObject", "regarding"),
    ("message", "note"),
    ("source", "deprecatedSource"),
    ("firstTimestamp", "deprecatedFirstTimestamp"),
    ("lastTimestamp", "deprecatedLastTimestamp"),
    ("count", "deprecatedCount"),
    ("reportingComponent", "reportingController"),
];

pub(super) fn event_up(object: &mut Object) -> Result<(), String> {
    EVENT.iter().for_each(|(core, newer)| rename(object, newer, core));
    Ok(())
}

pub(super) fn event_down(object: &mut Object) -> Result<(), String> {
    EVENT.iter().for_each(|(core, newer)| rename(object, core, newer));
    Ok(())
}

/// The old and new name of a priority level's concurrency shares.
const SHARES: (&str, &str) = ("assuredConcurrencyShares", "nominalConcurrencyShares");

pub(super) fn shares_up(object: &mut Object) -> Result<(), String> {
    if let Some(limited) = object_at_mut(object, &["spec", "limited"]) {
        rename(limited, SHARES.0, SHARES.1);
        if limited.get(SHARES.1).is_none() {
            limited.set(Text::fixed(SHARES.1), Value::Int(0));
        }
    }
    Ok(())
}

pub(super) fn shares_down(object: &mut Object) -> Result<(), String> {
    if let Some(limited) = object_at_mut(object, &["spec", "limited"]) {
        rename(limited, SHARES.1, SHARES.0);
        if limited.get(SHARES.0) == Some(&Value::Int(0)) {
            limited.remove(SHARES.0);
        }
    }
    Ok(())
}

pub(super) fn zero_shares_up(object: &mut Object) -> Result<(), String> {
    if let Some(annotations) = object_at_mut(object, &["metadata", "annotations"]) {
        annotations.remove(ZERO_SHARES);
    }
    Ok(())
}

/// The field is not a pointer in v1beta3, so an annotation keeps an explicit zero from being defaulted.
pub(super) fn zero_shares_down(object: &mut Object) -> Result<(), String> {
    let shares = object.at(&["spec", "limited"]).and_then(Value::as_object);
    let is_zero = |limited: &Object| limited.get(SHARES.1).and_then(Value::as_i64).unwrap_or_default() == 0;
    if shares.is_some_and(is_zero) {
        object.child("metadata").child("annotations").set(Text::fixed(ZERO_SHARES), Value::from(""));
    }
    Ok(())
}

/// Fields of a runtime class that stood below `spec`, and their names there.
const CLASS: [(&str, &str); 3] =
    [("handler", "runtimeHandler"), ("overhead", "overhead"), ("scheduling", "scheduling")];

pub(super) fn class_up(object: &mut Object) -> Result<(), String> {
    if let Some(Value::Object(mut spec)) = object.remove("spec") {
        for (newer, older) in CLASS {
            if let Some(value) = spec.remove(older) {
                object.set(Text::fixed(newer), value);
            }
        }
    }
    Ok(())
}

pub(super) fn class_down(object: &mut Object) -> Result<(), String> {
    for (newer, older) in CLASS {
        if let Some(value) = object.remove(newer) {
            object.child("spec").set(Text::fixed(older), value);
        }
    }
    Ok(())
}

/// A label that no pod has: with it an old budget selects all pods, a new one none.
const NO_LABEL: &str = "pdb.kubernetes.io/deprecated-v1beta1-empty-selector-match";

/// A selector of pods by the label that none has.
fn by_no_label(operator: &str) -> Value {
    let mut requirement = Object::new();
    requirement.set(Text::fixed("key"), Value::from(NO_LABEL));
    requirement.set(Text::fixed("operator"), Value::from(operator));
    let mut selector = Object::new();
    selector.set(Text::fixed("matchExpressions"), Value::List(vec![Value::Object(requirement)]));
    Value::Object(selector)
}

/// An empty selector matches no pod in v1beta1, and all pods in v1.
pub(super) fn budget_up(object: &mut Object) -> Result<(), String> {
    let Some(selector) = object_at_mut(object, &["spec"]).and_then(|spec| spec.get_mut("selector")) else {
        return Ok(());
    };
    let nothing = Value::Object(Object::new());
    if semantic_equal(Some(selector), Some(&nothing)) {
        *selector = by_no_label("Exists");
    } else if semantic_equal(Some(selector), Some(&by_no_label("DoesNotExist"))) {
        *selector = nothing;
    } else if let Some(Value::List(expressions)) =
        selector.as_object_mut().and_then(|selector| selector.get_mut("matchExpressions"))
    {
        expressions.retain(|it| it.as_object().and_then(|it| it.str("key")) != Some(NO_LABEL));
    }
    Ok(())
}

pub(super) fn budget_down(object: &mut Object) -> Result<(), String> {
    let Some(selector) = object_at_mut(object, &["spec"]).and_then(|spec| spec.get_mut("selector")) else {
        return Ok(());
    };
    let nothing = Value::Object(Object::new());
    if semantic_equal(Some(selector), Some(&by_no_label("Exists"))) {
        *selector = nothing;
    } else if semantic_equal(Some(selector), Some(&nothing)) {
        *selector = by_no_label("DoesNotExist");
    }
    Ok(())
}

const ACCESS: &str = "rbac.authorization.k8s.io";

/// Subjects have `apiVersion` in v1alpha1, and `apiGroup` in later versions.
pub(super) fn subjects_up(object: &mut Object) -> Result<(), String> {
    for subject in items(object, "subjects") {
        let version = subject.remove("apiVersion");
        let group = match subject.str("kind").unwrap_or_default() {
            "ServiceAccount" => "",
            "User" | "Group" => ACCESS,
            _ => {
                let version = version.as_ref().and_then(Value::as_str).unwrap_or_default();
                version
                    .split_once('/')
                    .map_or("", |(group, rest)| if rest.contains('/') { "" } else { group })
            }
        };
        if !group.is_empty() {
            subject.set(Text::fixed("apiGroup"), Value::from(group));
        }
        if subject.str("kind") == Some("User") && subject.str("name") == Some("*") {
            subject.set(Text::fixed("kind"), Value::from("Group"));
            subject.set(Text::fixed("name"), Value::from("system:authenticated"));
        }
    }
    Ok(())
}

pub(super) fn subjects_down(object: &mut Object) -> Result<(), String> {
    for subject in items(object, "subjects") {
        let group = subject.remove("apiGroup");
        let group = group.as_ref().and_then(Value::as_str).unwrap_or_default();
        let version = match (subject.str("kind").unwrap_or_default(), group) {
            ("ServiceAccount", "") => "v1".to_owned(),
            ("User" | "Group", ACCESS) => format!("{ACCESS}/v1alpha1"),
            (_, "") => String::new(),
            (_, group) => format!("{group}/"),
        };
        if !version.is_empty() {
            subject.set(Text::fixed("apiVersion"), Value::from(version.as_str()));
        }
    }
    Ok(())
}

/// Keeps `podCIDR` and `podCIDRs[0]` in sync; `podCIDR` wins.
pub(super) fn node(object: &mut Object) {
    let Some(spec) = object_at_mut(object, &["spec"]) else { return };
    let first = spec.list("podCIDRs").first().cloned();
    match (spec.get("podCIDR").cloned(), first) {
        (Some(own), first) if first.as_ref() != Some(&own) => {
            spec.set(Text::fixed("podCIDRs"), Value::List(vec![own]));
        }
        (None, Some(first)) if !is_empty(Some(&first)) => spec.set(Text::fixed("podCIDR"), first),
        _ => {}
    }
}

/// Merges the write-only `stringData` into `data`.
pub(super) fn secret(object: &mut Object) {
    let Some(Value::Object(texts)) = object.remove("stringData") else { return };
    if texts.is_empty() {
        return;
    }
    let data = object.child("data");
    for (name, text) in texts.iter() {
        let text = text.as_str().unwrap_or_default();
        data.set(name.clone(), Value::Bytes(Bytes::copy_from_slice(text.as_bytes())));
    }
}

/// Old versions of Scale have the selector as a string, and also as a map if a map can express it.
pub(super) fn scale(object: &mut Object) {
    let Some(status) = object_at_mut(object, &["status"]) else { return };
    let labels = status.remove("selector");
    if is_empty(status.get("targetSelector")) {
        let labels = labels.as_ref().and_then(Value::as_object);
        let pairs = labels.into_iter().flat_map(Object::iter);
        let mut pairs: Vec<_> =
            pairs.map(|(name, value)| format!("{name}={}", value.as_str().unwrap_or_default())).collect();
        pairs.sort();
        if !pairs.is_empty() {
            status.set(Text::fixed("targetSelector"), Value::from(pairs.join(",").as_str()));
        }
    }
    let text = status.str("targetSelector").unwrap_or_default().to_owned();
    let mut labels = Object::new();
    for pair in text.split(',').filter(|pair| !pair.is_empty()) {
        let is_plain = !pair.contains(['!', ' ', '(', '<', '>']);
        let Some((name, value)) = pair.split_once('=').filter(|_| is_plain) else { return };
        labels.set(name, Value::from(value.trim_start_matches('=')));
    }
    if !labels.is_empty() {
        status.set(Text::fixed("selector"), Value::Object(labels));
    }
}
