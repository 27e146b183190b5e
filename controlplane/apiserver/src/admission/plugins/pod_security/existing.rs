//! Warnings about existing pods when a namespace's enforce level is tightened.
//!
//! # Invariants
//! - The pods are not affected; the client only gets warnings.
//! - One pod of each controller is checked before any of its siblings.
//!
//! Source: k8s.io/pod-security-admission `admission/admission.go` (`EvaluatePodsInNamespace`).

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use super::checks::Violations;
use super::policy::Target;
use super::settings::PodSecuritySettings;
use super::subject::Subject;
use crate::admission::AdmissionAttributes;
use crate::admission::tree::{is_true, structs, text};
use crate::status_error::Qualified;

/// Limit on the pods checked.
const PODS_MAX: usize = 3000;
/// Time limit of the check.
const TIME_MAX: Duration = Duration::from_secs(1);
/// Pods between two reads of the clock.
const STEP: usize = 64;

/// Warnings for the pods that violate the new enforce level.
pub(super) async fn warnings(
    attributes: &AdmissionAttributes<'_>,
    settings: &PodSecuritySettings,
    namespace: &str,
    enforce: Target,
) -> Vec<String> {
    let Ok(found) = attributes.list(Qualified { group: "", name: "pods" }, namespace).await else {
        return vec!["failed to list pods while checking new PodSecurity enforce level".to_owned()];
    };
    let pods = in_order(found.iter().map(|held| &*held.object), settings);
    let begin = attributes.server.ambient.uptime();
    let mut by_violation: BTreeMap<String, (&str, usize)> = BTreeMap::new();
    let mut checked = 0;
    for pod in pods.iter().take(PODS_MAX) {
        checked += 1;
        if let Some(fault) = Violations::of(enforce, &Subject::of(pod)).reasons() {
            let name = text(pod, &["metadata", "name"]);
            let (first, count) = by_violation.entry(fault).or_insert((name, 0));
            *first = name.min(first);
            *count += 1;
        }
        if checked % STEP == 0 && attributes.server.ambient.uptime().saturating_sub(begin) > TIME_MAX {
            break;
        }
    }
    format_warnings(namespace, enforce, (checked, pods.len()), by_violation)
}

fn format_warnings(
    namespace: &str,
    enforce: Target,
    (checked, all): (usize, usize),
    by_violation: BTreeMap<String, (&str, usize)>,
) -> Vec<String> {
    let mut told = Vec::new();
    if checked < all {
        told.push(format!(
            "new PodSecurity enforce level only checked against the first {checked} of {all} existing pods"
        ));
    }
    if !by_violation.is_empty() {
        let namespace = quoted(namespace);
        told.push(format!(
            "existing pods in namespace {namespace} violate the new PodSecurity enforce level \"{enforce}\""
        ));
    }
    let each = by_violation.into_iter().map(|(fault, (name, count))| match count {
        1 => format!("{name}: {fault}"),
        2 => format!("{name} (and 1 other pod): {fault}"),
        count => format!("{name} (and {} other pods): {fault}", count - 1),
    });
    told.extend(each.collect::<BTreeSet<_>>());
    told
}

/// Pods without a controller and one of each controller come first.
fn in_order<'a>(pods: impl Iterator<Item = &'a Object>, settings: &PodSecuritySettings) -> Vec<&'a Object> {
    let mut seen = BTreeSet::new();
    let looked_at = pods.filter(|pod| !settings.exempts_runtime(text(pod, &["spec", "runtimeClassName"])));
    let (mut first, later): (Vec<_>, Vec<_>) = looked_at.partition(|pod| {
        let mut owners = structs(pod, &["metadata", "ownerReferences"]);
        let owner = owners.find(|owner| is_true(owner, &["controller"]));
        owner.is_none_or(|owner| seen.insert(owner.get("uid").and_then(Value::as_str).unwrap_or_default()))
    });
    first.extend(later);
    first
}
