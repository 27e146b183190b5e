//! The part of an object that a request writes: its status, what another subresource names, or the rest.
//!
//! Owns [`Part`], and what a write of the smaller parts leaves as it is.
//!
//! Source: k8s.io/kubernetes `pkg/registry`, the strategies of subresources.

use keelson_schema::{Object, Text, Value};

use super::{World, keep};
use crate::tree::{put, text};

/// Which part of its objects a request is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Part {
    /// All but what the others write.
    Main,
    /// The status alone.
    Status,
    /// Who has to empty a namespace before it goes; and the rest but the status.
    Finalizers,
    /// Whether a request for a certificate is granted.
    Approval,
    /// Containers that join a pod for a while.
    EphemeralContainers,
    /// What the containers of a pod may use.
    Resources,
    /// How many replicas there are to be, seen as a kind of its own.
    Scale,
}

impl Part {
    /// The part that a subresource is, or the object for no subresource; none for what is no part.
    pub fn of(subresource: &str) -> Option<Part> {
        Some(match subresource {
            "" => Part::Main,
            "status" => Part::Status,
            "finalize" => Part::Finalizers,
            "approval" => Part::Approval,
            "ephemeralcontainers" => Part::EphemeralContainers,
            "resize" => Part::Resources,
            "scale" => Part::Scale,
            _ => return None,
        })
    }
}

/// Leaves a request for a certificate as it was, but for its conditions.
pub(super) fn approve(object: &mut Object, old: &Object, world: World<'_>) {
    let said = |object: &Object| object.object("status").map(|status| status.list("conditions").to_vec());
    let mut new = said(object).unwrap_or_default();
    date(&mut new, &said(old).unwrap_or_default(), world.now);
    let mut kept = old.clone();
    keep(&mut kept, object, "metadata");
    let new = Some(new).filter(|new| !new.is_empty()).map(Value::List);
    put(kept.child("status"), "conditions", new);
    *object = kept;
}

/// Gives conditions that say no times theirs.
fn date(conditions: &mut [Value], old: &[Value], now: &str) {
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

/// Leaves a pod as it was, but for containers that join it.
pub(super) fn join(object: &mut Object, old: &Object) {
    keep_pod(object, old, |spec, new| keep(spec, new, "ephemeralContainers"));
}

/// Leaves a pod as it was, but for what its containers may use.
pub(super) fn resize(object: &mut Object, old: &Object) {
    keep_pod(object, old, |spec, new| {
        // A client that does not know the field leaves it out.
        if new.get("resources").is_some() {
            keep(spec, new, "resources");
        }
        for containers in ["containers", "initContainers"] {
            take_resources(spec, new, containers);
        }
    });
}

/// Leaves a pod as it was, but for what `take` takes from the new one.
fn keep_pod(object: &mut Object, old: &Object, take: impl Fn(&mut Object, &Object)) {
    let mut kept = old.clone();
    // Names and versions are compared, so they are the client's; who owns which fields was settled by this write.
    let new = object.object("metadata").cloned().unwrap_or_default();
    for field in ["name", "namespace", "uid", "resourceVersion", "managedFields"] {
        keep(kept.child("metadata"), &new, field);
    }
    take(kept.child("spec"), &object.object("spec").cloned().unwrap_or_default());
    *object = kept;
}

/// Takes what containers may use, if they are the same containers; if not, takes them as they are, for validation to refuse.
fn take_resources(spec: &mut Object, new: &Object, containers: &'static str) {
    let name = |value: &Value| value.as_object().and_then(|it| it.str("name")).map(str::to_owned);
    let (mut kept, sent) = (spec.list(containers).to_vec(), new.list(containers));
    let same = kept.len() == sent.len() && kept.iter().zip(sent).all(|(old, new)| name(old) == name(new));
    if !same {
        keep(spec, new, containers);
        return;
    }
    for (old, new) in kept.iter_mut().zip(sent) {
        if let (Some(old), Some(new)) = (old.as_object_mut(), new.as_object()) {
            keep(old, new, "resources");
            keep(old, new, "resizePolicy");
        }
    }
    if !kept.is_empty() {
        spec.set(Text::fixed(containers), Value::List(kept));
    }
}
