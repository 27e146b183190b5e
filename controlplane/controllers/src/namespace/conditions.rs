//! The status conditions of a terminating namespace.
//!
//! # Invariants
//! - Pure.
//! - All conditions are present, also those without a failure.
//! - The words are upstream's, since people search for them.
//!
//! Source: k8s.io/kubernetes `pkg/controller/namespace/deletion/status_condition_utils.go`.

use std::collections::BTreeMap;

use keelson_client::Timestamp;
use serde_json::{Value, json};

use super::deleter::Remaining;

/// Type, reason and message of each condition where all is well.
const OK_CONDITIONS: [[&str; 3]; 5] = [
    ["NamespaceDeletionDiscoveryFailure", "ResourcesDiscovered", "All resources successfully discovered"],
    [
        "NamespaceDeletionGroupVersionParsingFailure",
        "ParsedGroupVersions",
        "All legacy kube types successfully parsed",
    ],
    [
        "NamespaceDeletionContentFailure",
        "ContentDeleted",
        "All content successfully deleted, may be waiting on finalization",
    ],
    ["NamespaceContentRemaining", "ContentRemoved", "All content successfully removed"],
    ["NamespaceFinalizersRemaining", "ContentHasNoFinalizers", "All content-preserving finalizers finished"],
];

/// Updates the conditions; returns whether they changed.
pub(super) fn update(status: &mut Value, found: &Remaining, now: Timestamp) -> bool {
    if !status["conditions"].is_array() {
        status["conditions"] = json!([]);
    }
    let conditions = status["conditions"].as_array_mut().expect("it was made one");
    let mut is_changed = false;
    for [kind, reason, message] in OK_CONDITIONS {
        let failed = failure(kind, found);
        let state = if failed.is_some() { "True" } else { "False" };
        let (reason, message) = failed.unwrap_or((reason, message.to_owned()));
        let position = conditions.iter().position(|condition| condition["type"] == kind);
        let Some(position) = position else {
            conditions.push(json!({
                "type": kind,
                "status": state,
                "lastTransitionTime": now,
                "reason": reason,
                "message": message,
            }));
            is_changed = true;
            continue;
        };
        let condition = &mut conditions[position];
        if condition["status"] != state {
            condition["lastTransitionTime"] = now.to_string().into();
        }
        for (name, value) in [("status", state), ("reason", reason), ("message", &message)] {
            is_changed |= condition[name] != value;
            condition[name] = value.into();
        }
    }
    is_changed
}

/// Reason and message of a condition that reports a failure.
fn failure(kind: &str, found: &Remaining) -> Option<(&'static str, String)> {
    let listed = |counts: &BTreeMap<String, usize>, verb: &str| {
        let mut each: Vec<String> =
            counts.iter().map(|(name, count)| format!("{name} {verb} {count} resource instances")).collect();
        each.sort();
        each.join(", ")
    };
    match kind {
        "NamespaceDeletionDiscoveryFailure" if !found.failed_group_versions.is_empty() => {
            let (count, unknown) =
                (found.failed_group_versions.len(), found.failed_group_versions.join(", "));
            let message = format!("Discovery failed for some groups, {count} failing: {unknown}");
            Some(("DiscoveryFailed", message))
        }
        "NamespaceDeletionContentFailure" if !found.errors.is_empty() => {
            let mut errors = found.errors.clone();
            errors.sort();
            let (count, errors) = (errors.len(), errors.join(", "));
            let message = format!("Failed to delete all resource types, {count} remaining: {errors}");
            Some(("ContentDeletionFailed", message))
        }
        "NamespaceContentRemaining" if !found.resources.is_empty() => {
            let message = format!("Some resources are remaining: {}", listed(&found.resources, "has"));
            Some(("SomeResourcesRemain", message))
        }
        "NamespaceFinalizersRemaining" if !found.finalizers.is_empty() => {
            let left = listed(&found.finalizers, "in");
            let message = format!("Some content in the namespace has finalizers remaining: {left}");
            Some(("SomeFinalizersRemain", message))
        }
        _ => None,
    }
}
