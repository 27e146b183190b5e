//! Conversions of workloads: fields of old versions that newer ones keep in annotations.
//!
//! Source: k8s.io/kubernetes `pkg/apis/apps/v1/conversion.go`.

use keelson_schema::go::quoted;
use keelson_schema::{Object, Text, Value};

use super::TEMPLATE_GENERATION;
use crate::tree::{items, object_at_mut};

pub(super) const ROLLBACK: &str = "deprecated.deployment.rollback.to";

fn annotation<'a>(object: &'a Object, name: &str) -> Option<&'a str> {
    object.object("metadata")?.object("annotations")?.str(name)
}

fn annotate(object: &mut Object, name: &'static str, number: Option<i64>) {
    match number {
        Some(number) => {
            let annotations = object.child("metadata").child("annotations");
            annotations.set(Text::fixed(name), Value::from(number.to_string().as_str()));
        }
        None => {
            if let Some(annotations) = object_at_mut(object, &["metadata", "annotations"]) {
                annotations.remove(name);
            }
        }
    }
}

/// A number as Go's `strconv.ParseInt` reads it, and its error.
fn number(text: &str) -> Result<i64, String> {
    text.parse().map_err(|error: std::num::ParseIntError| {
        use std::num::IntErrorKind::{NegOverflow, PosOverflow};
        let why = if matches!(error.kind(), PosOverflow | NegOverflow) {
            "value out of range"
        } else {
            "invalid syntax"
        };
        format!("strconv.ParseInt: parsing {}: {why}", quoted(text))
    })
}

/// `spec.rollbackTo`: a field in old versions, an annotation in newer ones.
pub(super) fn rollback_up(object: &mut Object) -> Result<(), String> {
    let revision =
        match annotation(object, ROLLBACK) {
            None | Some("") => None,
            Some(text) => Some(number(text).map_err(|error| {
                format!("failed to parse annotation[{ROLLBACK}]={text} as int64: {error}")
            })?),
        };
    annotate(object, ROLLBACK, None);
    if let Some(revision) = revision {
        let rollback = object.child("spec").child("rollbackTo");
        if revision != 0 {
            rollback.set(Text::fixed("revision"), Value::Int(revision));
        }
    }
    Ok(())
}

pub(super) fn rollback_down(object: &mut Object) -> Result<(), String> {
    let rollback = object_at_mut(object, &["spec"]).and_then(|spec| spec.remove("rollbackTo"));
    let revision = |rollback: Value| rollback.as_object()?.get("revision")?.as_i64();
    annotate(object, ROLLBACK, rollback.map(|rollback| revision(rollback).unwrap_or_default()));
    Ok(())
}

/// A DaemonSet's template generation: a field in the oldest version, an annotation in newer ones.
pub(super) fn generation_up(object: &mut Object) -> Result<(), String> {
    if let Some(generation) = annotation(object, TEMPLATE_GENERATION).map(number).transpose()? {
        annotate(object, TEMPLATE_GENERATION, None);
        if generation != 0 {
            object.child("spec").set(Text::fixed("templateGeneration"), Value::Int(generation));
        }
    }
    Ok(())
}

pub(super) fn generation_down(object: &mut Object) -> Result<(), String> {
    let generation = object_at_mut(object, &["spec"]).and_then(|spec| spec.remove("templateGeneration"));
    let generation = generation.and_then(|generation| generation.as_i64());
    annotate(object, TEMPLATE_GENERATION, Some(generation.unwrap_or_default()));
    Ok(())
}

/// See [`super::blank`].
pub(super) fn blank(kind: &str, object: &mut Object) {
    match kind {
        "DaemonSet" => annotate(object, TEMPLATE_GENERATION, Some(0)),
        "Deployment" | "ReplicaSet" | "StatefulSet" => {
            object.child("spec").set(Text::fixed("replicas"), Value::Int(0));
        }
        _ => {}
    }
}

/// Sets the missing fields of a rolling update to zero: upstream's internal type has no pointers there.
fn zeros(object: &mut Object, strategy: &str, fields: &[&'static str]) {
    let Some(update) = object_at_mut(object, &["spec", strategy, "rollingUpdate"]) else { return };
    for field in fields {
        if update.get(field).is_none() {
            update.set(Text::fixed(field), Value::Int(0));
        }
    }
}

pub(super) fn rolling(object: &mut Object) {
    for strategy in ["strategy", "updateStrategy"] {
        zeros(object, strategy, &["maxUnavailable", "maxSurge"]);
    }
}

/// Volume claim templates get an explicit `kind` and `apiVersion`.
pub(super) fn stateful(object: &mut Object) {
    zeros(object, "updateStrategy", &["partition"]);
    let Some(spec) = object_at_mut(object, &["spec"]) else { return };
    for claim in items(spec, "volumeClaimTemplates") {
        claim.set(Text::fixed("kind"), Value::from("PersistentVolumeClaim"));
        claim.set(Text::fixed("apiVersion"), Value::from("v1"));
    }
}
