//! The hooks that `do=` names in `kinds.txt`. Kinds with more code have files of their own.
//!
//! Source: k8s.io/kubernetes `pkg/registry/*/*/strategy.go`.

use keelson_schema::{Object, Text, Value};

use super::{FieldPaths, GracePeriod, Termination, World, devices, jobs, keep, pods, same, service};
use crate::tree::{below, is_empty, items, put, text};
use crate::validate::internal;

/// The code of a kind's strategy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Steps {
    pub(super) create: fn(&mut Object, World<'_>),
    pub(super) update: fn(&mut Object, &Object, World<'_>),
    pub(super) status: fn(&mut Object, &Object, World<'_>),
    /// Reset fields of the main resource, where they do not follow from the row.
    pub(super) reset_fields: Option<FieldPaths>,
    /// The same for the status subresource.
    pub(super) status_reset_fields: Option<FieldPaths>,
    pub(super) grace_period: Option<GracePeriod>,
    pub(super) termination: Option<Termination>,
    pub(super) orphan_warning: Option<&'static str>,
}

impl Steps {
    pub(super) const NONE: Steps = Steps {
        create: |_, _| {},
        update: |_, _, _| {},
        status: |_, _, _| {},
        reset_fields: None,
        status_reset_fields: None,
        grace_period: None,
        termination: None,
        orphan_warning: None,
    };
}

/// Hooks by their name in `kinds.txt`.
pub(super) fn named(name: &str) -> Option<Steps> {
    let none = Steps::NONE;
    Some(match name {
        "account" => Steps { create: |o, _| name_secrets(o), update: |o, _, _| name_secrets(o), ..none },
        "api-service" => Steps { create: local_service, ..none },
        "claim" => {
            Steps { create: |o, _| sources(o, None), update: |o, old, _| sources(o, Some(old)), ..none }
        }
        "daemons" => Steps { create: |o, _| first_template(o), update: next_template, ..none },
        "definition" => {
            Steps {
                create: |o, _| stored_versions(o),
                update: |o, _, _| stored_versions(o),
                // A status update changes the metadata nevertheless, as upstream.
                status_reset_fields: Some(&[&["spec"], &["metadata"]]),
                ..none
            }
        }
        "deployment" => Steps { status_reset_fields: Some(&[&["spec"], &["metadata", "labels"]]), ..none },
        "devices" => Steps { status: |o, old, _| devices::forget(o, old), ..none },
        "job" => Steps { create: jobs::select, orphan_warning: Some(jobs::ORPHAN_WARNING), ..none },
        "namespace" => Steps {
            create: new_namespace,
            update: |o, old, _| keep_finalizers(o, old),
            termination: Some(NAMESPACE_TERMINATION),
            ..none
        },
        "node" => Steps {
            update: |o, old, _| keep(o, old, "status"),
            status: node_status,
            // The status of a new node is stored, and yet has no field manager.
            reset_fields: Some(&[&["status"]]),
            ..none
        },
        "pod" => Steps {
            create: pods::create,
            update: pods::update,
            status: pods::status,
            status_reset_fields: Some(&[
                &["spec"],
                &["metadata", "deletionTimestamp"],
                &["metadata", "ownerReferences"],
            ]),
            grace_period: Some(pods::grace_period),
            ..none
        },
        "request" => Steps {
            create: new_request,
            update: |o, old, _| keep(o, old, "spec"),
            status: request_status,
            reset_fields: Some(&[&["spec"], &["status"]]),
            status_reset_fields: Some(&[&["spec"], &["status", "conditions"]]),
            ..none
        },
        "secret" => Steps { update: |o, old, _| secret_type(o, old), ..none },
        "service" => Steps { update: |o, old, _| service::drop_unneeded(o, old), ..none },
        "slice" => Steps {
            create: |o, _| drop_topology(o, None),
            update: |o, old, _| drop_topology(o, Some(old)),
            ..none
        },
        "taint" => Steps { update: taint, ..none },
        "volume" => Steps { create: |o, world| phase(o, "Pending", world), status: volume_status, ..none },
        _ => return None,
    })
}

fn set(object: &mut Object, name: &'static str, value: impl Into<Value>) {
    object.set(Text::fixed(name), value.into());
}

fn new_namespace(object: &mut Object, _: World<'_>) {
    set(object.child("status"), "phase", "Active");
    let name = text(object, &["metadata", "name"]).to_owned();
    set(object.child("metadata").child("labels"), "kubernetes.io/metadata.name", name.as_str());
    let spec = object.child("spec");
    let mut finalizers = spec.list("finalizers").to_vec();
    if !finalizers.iter().any(|name| name.as_str() == Some("kubernetes")) {
        finalizers.push(Value::from("kubernetes"));
        spec.set(Text::fixed("finalizers"), Value::List(finalizers));
    }
}

/// Source: k8s.io/kubernetes `pkg/registry/core/namespace/storage`.
const NAMESPACE_TERMINATION: Termination = Termination {
    begin: |namespace| set(namespace.child("status"), "phase", "Terminating"),
    is_pending: |namespace| namespace.object("spec").is_some_and(|spec| !spec.list("finalizers").is_empty()),
};

fn keep_finalizers(object: &mut Object, old: &Object) {
    let finalizers = old.at(&["spec", "finalizers"]).cloned();
    put(object.child("spec"), "finalizers", finalizers);
}

/// Drops `status.config` and `runningInUserNamespace`, unless the old node has them.
fn node_status(object: &mut Object, old: &Object, _: World<'_>) {
    if old.at(&["status", "config"]).is_none()
        && let Some(status) = below(object, &["status"])
    {
        status.remove("config");
    }
    if old.at(&["status", "nodeInfo", "runningInUserNamespace"]).is_none()
        && let Some(info) = below(object, &["status", "nodeInfo"])
    {
        info.remove("runningInUserNamespace");
    }
}

fn phase(object: &mut Object, phase: &str, world: World<'_>) {
    let status = object.child("status");
    set(status, "phase", phase);
    set(status, "lastPhaseTransitionTime", world.now);
}

/// Notes when the phase changed, unless the writer does.
fn volume_status(object: &mut Object, old: &Object, world: World<'_>) {
    let field = "lastPhaseTransitionTime";
    let held = old.at(&["status", field]).cloned();
    let written = object.at(&["status", field]).cloned();
    let changed = object.at(&["status", "phase"]) != old.at(&["status", "phase"]);
    if changed && (written.is_none() || written == held) {
        set(object.child("status"), field, world.now);
    } else if !changed && written.is_none() && held.is_some() {
        put(object.child("status"), field, held);
    }
}

/// Keeps `dataSource` and `dataSourceRef` in step. `dataSource` allows two kinds of source; others are dropped, as they were when
/// the field was new.
fn sources(object: &mut Object, old: Option<&Object>) {
    let (older, newer) = ("dataSource", "dataSourceRef");
    let held = |field| old.and_then(|old| old.at(&["spec", field])).is_some();
    let (older_held, newer_held) = (held(older), held(newer));
    let Some(spec) = below(object, &["spec"]) else { return };
    let elsewhere =
        spec.object(newer).and_then(|source| source.str("namespace")).is_some_and(|name| !name.is_empty());
    if elsewhere && !newer_held {
        spec.remove(newer);
    }
    let known = spec.object(older).is_some_and(|source| {
        let group = source.str("apiGroup").unwrap_or_default();
        matches!(
            (group, source.str("kind").unwrap_or_default()),
            ("", "PersistentVolumeClaim") | ("snapshot.storage.k8s.io", "VolumeSnapshot")
        )
    });
    if !older_held && !newer_held && spec.get(newer).is_none() && !known {
        spec.remove(older);
    }
    match (spec.get(older).cloned(), spec.get(newer).cloned()) {
        (Some(source), None) => spec.set(Text::fixed(newer), source),
        (None, Some(Value::Object(mut source))) if source.str("namespace").unwrap_or_default().is_empty() => {
            source.remove("namespace");
            spec.set(Text::fixed(older), Value::Object(source));
        }
        _ => {}
    }
}

/// A new claim is stored without a phase, and gets one when it is read.
pub(super) fn default_claim_phase(claim: &mut Object) {
    let status = claim.child("status");
    if status.str("phase").unwrap_or_default().is_empty() {
        set(status, "phase", "Pending");
    }
}

fn secret_type(object: &mut Object, old: &Object) {
    if object.get("type").is_none() {
        keep(object, old, "type");
    }
}

/// A ServiceAccount's secret references keep only their names.
fn name_secrets(object: &mut Object) {
    for secret in items(object, "secrets") {
        let name = secret.remove("name");
        *secret = Object::new();
        put(secret, "name", name);
    }
}

/// A DaemonSet's template generation: a field in the oldest version, an annotation since.
fn template_generation(object: &Object) -> i64 {
    let annotation = object.object("metadata").and_then(|metadata| metadata.object("annotations"));
    let annotation = annotation.and_then(|annotations| annotations.str(crate::convert::TEMPLATE_GENERATION));
    let field = object.at(&["spec", "templateGeneration"]).and_then(Value::as_i64);
    annotation.and_then(|text| text.parse().ok()).or(field).unwrap_or_default()
}

fn set_template_generation(object: &mut Object, generation: i64) {
    if object.api_version() == "extensions/v1beta1" {
        object.child("spec").set(Text::fixed("templateGeneration"), Value::Int(generation));
    } else {
        let annotations = object.child("metadata").child("annotations");
        set(annotations, crate::convert::TEMPLATE_GENERATION, generation.to_string().as_str());
    }
}

fn first_template(object: &mut Object) {
    let generation = template_generation(object).max(1);
    set_template_generation(object, generation);
}

fn next_template(object: &mut Object, old: &Object, _: World<'_>) {
    let path = ["spec", "template"];
    let changed = !internal::same("core.PodTemplateSpec", object.at(&path), old.at(&path));
    set_template_generation(object, template_generation(old) + i64::from(changed));
}

/// Adds a CRD's storage version to `status.storedVersions`.
fn stored_versions(object: &mut Object) {
    let versions = object.object("spec").map(|spec| spec.list("versions")).unwrap_or_default();
    let kept = |version: &&Object| version.get("storage").and_then(Value::as_bool) == Some(true);
    let Some(version) = versions.iter().filter_map(Value::as_object).find(kept) else { return };
    let name = Value::from(version.str("name").unwrap_or_default());
    let status = object.child("status");
    let mut stored = status.list("storedVersions").to_vec();
    if !stored.contains(&name) {
        stored.push(name);
        status.set(Text::fixed("storedVersions"), Value::List(stored));
    }
}

/// Records the caller in a CertificateSigningRequest, overwriting the client's values.
fn new_request(object: &mut Object, world: World<'_>) {
    let strings =
        |values: &[String]| Value::List(values.iter().map(|value| Value::from(value.as_str())).collect());
    let user = world.user;
    let spec = object.child("spec");
    for (field, value) in [("username", user.name), ("uid", user.uid)] {
        put(spec, field, (!value.is_empty()).then(|| Value::from(value)));
    }
    put(spec, "groups", (!user.groups.is_empty()).then(|| strings(user.groups)));
    let mut extra = Object::new();
    for (name, values) in user.extra {
        extra.set(name.as_str(), strings(values));
    }
    put(spec, "extra", (!extra.is_empty()).then_some(Value::Object(extra)));
}

/// Preserves the `Approved` and `Denied` conditions, and fills in missing timestamps.
fn request_status(object: &mut Object, old: &Object, world: World<'_>) {
    let held: Vec<Value> = old.at(&["status", "conditions"]).and_then(list).unwrap_or_default().to_vec();
    let is = |kind: &'static str| {
        move |value: &&Value| value.as_object().is_some_and(|it| it.str("type") == Some(kind))
    };
    let Some(Value::List(conditions)) =
        below(object, &["status"]).and_then(|status| status.get_mut("conditions"))
    else {
        return;
    };
    for kind in ["Approved", "Denied"] {
        let before: Vec<_> = held.iter().filter(is(kind)).collect();
        if conditions.iter().filter(is(kind)).count() == before.len() {
            let now = conditions.iter_mut().filter(|value| is(kind)(&&**value));
            now.zip(before).for_each(|(condition, before)| condition.clone_from(before));
        }
    }
    for condition in conditions.iter_mut().filter_map(Value::as_object_mut) {
        if is_empty(condition.get("lastUpdateTime")) {
            set(condition, "lastUpdateTime", world.now);
        }
        if is_empty(condition.get("lastTransitionTime")) {
            let alike = |before: &&Object| {
                ["type", "status"].iter().all(|field| before.get(field) == condition.get(field))
                    && !is_empty(before.get("lastTransitionTime"))
            };
            let before = held.iter().filter_map(Value::as_object).find(alike);
            let time = before.and_then(|before| before.get("lastTransitionTime")).cloned();
            put(condition, "lastTransitionTime", Some(time.unwrap_or_else(|| Value::from(world.now))));
        }
    }
}

fn list(value: &Value) -> Option<&[Value]> {
    match value {
        Value::List(items) => Some(items),
        _ => None,
    }
}

/// A local APIService is always available.
fn local_service(object: &mut Object, world: World<'_>) {
    if object.at(&["spec", "service"]).is_some() {
        return;
    }
    let mut condition = Object::new();
    set(&mut condition, "type", "Available");
    set(&mut condition, "status", "True");
    set(&mut condition, "lastTransitionTime", world.now);
    set(&mut condition, "reason", "Local");
    set(&mut condition, "message", "Local APIServices are always available");
    object.child("status").set(Text::fixed("conditions"), Value::List(vec![Value::Object(condition)]));
}

/// Only v1beta1 may write an EndpointSlice's deprecated topology.
fn drop_topology(object: &mut Object, old: Option<&Object>) {
    let untouched = old.is_some_and(|old| same(object.get("endpoints"), old.get("endpoints")));
    if object.api_version() == "discovery.k8s.io/v1beta1" || untouched {
        return;
    }
    let host = |endpoint: &Object| endpoint.at(&["deprecatedTopology", "kubernetes.io/hostname"]).cloned();
    let known: Vec<Value> = old
        .map(|old| old.list("endpoints").iter().filter_map(Value::as_object).filter_map(host).collect())
        .unwrap_or_default();
    for endpoint in items(object, "endpoints") {
        if let (None, Some(name)) =
            (endpoint.get("nodeName"), host(endpoint).filter(|name| known.contains(name)))
        {
            set(endpoint, "nodeName", name);
        }
        endpoint.remove("deprecatedTopology");
    }
}

/// A taint with another effect is a new one.
fn taint(object: &mut Object, old: &Object, world: World<'_>) {
    let at = |object: &Object, field| object.at(&["spec", "taint", field]).cloned();
    if at(object, "effect") != at(old, "effect") && at(object, "timeAdded") == at(old, "timeAdded") {
        set(object.child("spec").child("taint"), "timeAdded", world.now);
    }
}
