//! The strategies of subresources that write a part of their object.
//!
//! Source: k8s.io/kubernetes `pkg/registry`, the strategies of subresources.

use keelson_schema::{Object, Text, Value};

use super::{StrategyContext, copy_field};
use crate::tree::{put, text};

/// Which part of its objects a request is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// The main resource.
    Main,
    /// The status alone.
    Status,
    /// A namespace's `finalize`: its `spec.finalizers`, and everything else but the status.
    Finalize,
    /// A CertificateSigningRequest's `approval`.
    Approval,
    /// A pod's `ephemeralcontainers`.
    EphemeralContainers,
    /// A pod's `resize`.
    Resize,
    /// The replicas, as a `Scale` object.
    Scale,
}

impl Part {
    /// The part that a subresource writes (empty: the main resource); none if it writes no part.
    pub fn of(subresource: &str) -> Option<Part> {
        Some(match subresource {
            "" => Part::Main,
            "status" => Part::Status,
            "finalize" => Part::Finalize,
            "approval" => Part::Approval,
            "ephemeralcontainers" => Part::EphemeralContainers,
            "resize" => Part::Resize,
            "scale" => Part::Scale,
            _ => return None,
        })
    }
}

/// Takes only the conditions and metadata of a CertificateSigningRequest.
pub(super) fn approve(object: &mut Object, old: &Object, context: StrategyContext<'_>) {
    let said = |object: &Object| object.object("status").map(|status| status.list("conditions").to_vec());
    let mut new = said(object).unwrap_or_default();
    set_condition_times(&mut new, &said(old).unwrap_or_default(), context.now);
    let mut kept = old.clone();
    copy_field(&mut kept, object, "metadata");
    let new = Some(new).filter(|new| !new.is_empty()).map(Value::List);
    put(kept.child("status"), "conditions", new);
    *object = kept;
}

/// Fills in missing timestamps.
fn set_condition_times(conditions: &mut [Value], old: &[Value], now: &str) {
    for condition in conditions.iter_mut().filter_map(Value::as_object_mut) {
        if condition.str("lastUpdateTime").is_none() {
            condition.set(Text::fixed("lastUpdateTime"), Value::from(now));
        }
        if condition.str("lastTransitionTime").is_none() {
            let is_it = |old: &&Object| {
                ["type", "status"].iter().all(|name| text(old, &[name]) == text(condition, &[name]))
            };
            let since = old.iter().filter_map(Value::as_object).find(is_it);
            let since = since.map_or("", |old| text(old, &["lastTransitionTime"]));
            let since = if since.is_empty() { now } else { since };
            condition.set(Text::fixed("lastTransitionTime"), Value::from(since));
        }
    }
}

/// Takes only a pod's ephemeral containers.
pub(super) fn update_ephemeral_containers(object: &mut Object, old: &Object) {
    keep_pod(object, old, |spec, new| copy_field(spec, new, "ephemeralContainers"));
}

/// Takes only a pod's resources and resize policies.
pub(super) fn resize(object: &mut Object, old: &Object) {
    keep_pod(object, old, |spec, new| {
        // A client that does not know the field leaves it out.
        if new.get("resources").is_some() {
            copy_field(spec, new, "resources");
        }
        for containers in ["containers", "initContainers"] {
            take_resources(spec, new, containers);
        }
    });
}

/// Leaves a pod as it was, but for what `take` takes from the new one.
fn keep_pod(object: &mut Object, old: &Object, take: impl Fn(&mut Object, &Object)) {
    let mut kept = old.clone();
    // Identity and resource version are checked later, so they stay the client's; this write has already updated the managed
    // fields.
    let new = object.object("metadata").cloned().unwrap_or_default();
    for field in ["name", "namespace", "uid", "resourceVersion", "managedFields"] {
        copy_field(kept.child("metadata"), &new, field);
    }
    take(kept.child("spec"), &object.object("spec").cloned().unwrap_or_default());
    *object = kept;
}

/// Takes the containers' resources if their names are unchanged; otherwise the whole list, for validation to reject.
fn take_resources(spec: &mut Object, new: &Object, containers: &'static str) {
    let name = |value: &Value| value.as_object().and_then(|it| it.str("name")).map(str::to_owned);
    let (mut kept, sent) = (spec.list(containers).to_vec(), new.list(containers));
    let same = kept.len() == sent.len() && kept.iter().zip(sent).all(|(old, new)| name(old) == name(new));
    if !same {
        copy_field(spec, new, containers);
        return;
    }
    for (old, new) in kept.iter_mut().zip(sent) {
        if let (Some(old), Some(new)) = (old.as_object_mut(), new.as_object()) {
            copy_field(old, new, "resources");
            copy_field(old, new, "resizePolicy");
        }
    }
    if !kept.is_empty() {
        spec.set(Text::fixed(containers), Value::List(kept));
    }
}
