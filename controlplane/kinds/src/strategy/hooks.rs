//! The hooks that `do=` names in `kinds.txt`. Kinds with more code have files of their own.
//!
//! Source: k8s.io/kubernetes `pkg/registry/*/*/strategy.go`.

use keelson_schema::{Object, Text, Value};

use super::{
    FieldPaths, GracePeriod, StrategyContext, Termination, copy_field, jobs, pods, resource_claims,
    semantic_equal, service,
};
use crate::tree::{is_empty, items, object_at_mut, put, text};
use crate::validate::internal;

/// The code of a kind's strategy.
#[derive(Clone, Copy, Debug)]
pub(super) struct Hooks {
    pub(super) create: fn(&mut Object, StrategyContext<'_>),
    pub(super) update: fn(&mut Object, &Object, StrategyContext<'_>),
    pub(super) status: fn(&mut Object, &Object, StrategyContext<'_>),
    /// Reset fields of the main resource, where they do not follow from the row.
    pub(super) reset_fields: Option<FieldPaths>,
    /// The same for the status subresource.
    pub(super) status_reset_fields: Option<FieldPaths>,
    pub(super) grace_period: Option<GracePeriod>,
    pub(super) termination: Option<Termination>,
    pub(super) orphan_warning: Option<&'static str>,
}

impl Hooks {
    pub(super) const NONE: Hooks = Hooks {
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
pub(super) fn named(name: &str) -> Option<Hooks> {
    let none = Hooks::NONE;
    Some(match name {
        "account" => Hooks {
            create: |o, _| clean_secret_references(o),
            update: |o, _, _| clean_secret_references(o),
            ..none
        },
        "api-service" => Hooks { create: local_service, ..none },
        "claim" => Hooks {
            create: |o, _| normalize_data_sources(o, None),
            update: |o, old, _| normalize_data_sources(o, Some(old)),
            ..none
        },
        "daemons" => Hooks { create: |o, _| first_template(o), update: next_template, ..none },
        "definition" => {
            Hooks {
                create: |o, _| stored_versions(o),
                update: |o, _, _| stored_versions(o),
                // A status update changes the metadata nevertheless, as upstream.
                status_reset_fields: Some(&[&["spec"], &["metadata"]]),
                ..none
            }
        }
        "deployment" => Hooks { status_reset_fields: Some(&[&["spec"], &["metadata", "labels"]]), ..none },
        "devices" => Hooks { status: |o, old, _| resource_claims::drop_deallocated_devices(o, old), ..none },
        "job" => {
            Hooks { create: jobs::generate_selector, orphan_warning: Some(jobs::ORPHAN_WARNING), ..none }
        }
        "namespace" => Hooks {
            create: new_namespace,
            update: |o, old, _| keep_finalizers(o, old),
            termination: Some(NAMESPACE_TERMINATION),
            ..none
        },
        "node" => Hooks {
            update: |o, old, _| copy_field(o, old, "status"),
            status: node_status,
            // The status of a new node is stored, and yet has no field manager.
            reset_fields: Some(&[&["status"]]),
            ..none
        },
        "pod" => Hooks {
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
        "request" => Hooks {
            create: new_csr,
            update: |o, old, _| copy_field(o, old, "spec"),
            status: csr_status,
            reset_fields: Some(&[&["spec"], &["status"]]),
            status_reset_fields: Some(&[&["spec"], &["status", "conditions"]]),
            ..none
        },
        "secret" => Hooks { update: |o, old, _| secret_type(o, old), ..none },
        "service" => Hooks { update: |o, old, _| service::drop_unneeded(o, old), ..none },
        "slice" => Hooks {
            create: |o, _| drop_topology(o, None),
            update: |o, old, _| drop_topology(o, Some(old)),
            ..none
        },
        "taint" => Hooks { update: taint, ..none },
        "volume" => {
            Hooks { create: |o, context| phase(o, "Pending", context), status: volume_status, ..none }
        }
        _ => return None,
    })
}

fn set(object: &mut Object, name: &'static str, value: impl Into<Value>) {
    object.set(Text::fixed(name), value.into());
}

fn new_namespace(object: &mut Object, _: StrategyContext<'_>) {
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
fn node_status(object: &mut Object, old: &Object, _: StrategyContext<'_>) {
    if old.at(&["status", "config"]).is_none()
        && let Some(status) = object_at_mut(object, &["status"])
    {
        status.remove("config");
    }
    if old.at(&["status", "nodeInfo", "runningInUserNamespace"]).is_none()
        && let Some(info) = object_at_mut(object, &["status", "nodeInfo"])
    {
        info.remove("runningInUserNamespace");
    }
}

fn phase(object: &mut Object, phase: &str, context: StrategyContext<'_>) {
    let status = object.child("status");
    set(status, "phase", phase);
    set(status, "lastPhaseTransitionTime", context.now);
}

/// Notes when the phase changed, unless the writer does.
fn volume_status(object: &mut Object, old: &Object, context: StrategyContext<'_>) {
    let field = "lastPhaseTransitionTime";
    let previous = old.at(&["status", field]).cloned();
    let written = object.at(&["status", field]).cloned();
    let changed = object.at(&["status", "phase"]) != old.at(&["status", "phase"]);
    if changed && (written.is_none() || written == previous) {
        set(object.child("status"), field, context.now);
    } else if !changed && written.is_none() && previous.is_some() {
        put(object.child("status"), field, previous);
    }
}

/// Keeps `dataSource` and `dataSourceRef` in step. `dataSource` allows two kinds of source; others are dropped, as they were when
/// the field was new.
fn normalize_data_sources(object: &mut Object, old: Option<&Object>) {
    let (older, newer) = ("dataSource", "dataSourceRef");
    let previous = |field| old.and_then(|old| old.at(&["spec", field])).is_some();
    let (older_held, newer_held) = (previous(older), previous(newer));
    let Some(spec) = object_at_mut(object, &["spec"]) else { return };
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
        copy_field(object, old, "type");
    }
}

/// A ServiceAccount's secret references keep only their names.
fn clean_secret_references(object: &mut Object) {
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

fn next_template(object: &mut Object, old: &Object, _: StrategyContext<'_>) {
    let path = ["spec", "template"];
    let changed = !internal::semantic_equal("core.PodTemplateSpec", object.at(&path), old.at(&path));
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
fn new_csr(object: &mut Object, context: StrategyContext<'_>) {
    let strings =
        |values: &[String]| Value::List(values.iter().map(|value| Value::from(value.as_str())).collect());
    let user = context.user;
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
fn csr_status(object: &mut Object, old: &Object, context: StrategyContext<'_>) {
    let previous: Vec<Value> = old.at(&["status", "conditions"]).and_then(list).unwrap_or_default().to_vec();
    let is = |kind: &'static str| {
        move |value: &&Value| value.as_object().is_some_and(|it| it.str("type") == Some(kind))
    };
    let Some(Value::List(conditions)) =
        object_at_mut(object, &["status"]).and_then(|status| status.get_mut("conditions"))
    else {
        return;
    };
    for kind in ["Approved", "Denied"] {
        let before: Vec<_> = previous.iter().filter(is(kind)).collect();
        if conditions.iter().filter(is(kind)).count() == before.len() {
            let now = conditions.iter_mut().filter(|value| is(kind)(&&**value));
            now.zip(before).for_each(|(condition, before)| condition.clone_from(before));
        }
    }
    for condition in conditions.iter_mut().filter_map(Value::as_object_mut) {
        if is_empty(condition.get("lastUpdateTime")) {
            set(condition, "lastUpdateTime", context.now);
        }
        if is_empty(condition.get("lastTransitionTime")) {
            let alike = |before: &&Object| {
                ["type", "status"].iter().all(|field| before.get(field) == condition.get(field))
                    && !is_empty(before.get("lastTransitionTime"))
            };
            let before = previous.iter().filter_map(Value::as_object).find(alike);
            let time = before.and_then(|before| before.get("lastTransitionTime")).cloned();
            put(condition, "lastTransitionTime", Some(time.unwrap_or_else(|| Value::from(context.now))));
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
fn local_service(object: &mut Object, context: StrategyContext<'_>) {
    if object.at(&["spec", "service"]).is_some() {
        return;
    }
    let mut condition = Object::new();
    set(&mut condition, "type", "Available");
    set(&mut condition, "status", "True");
    set(&mut condition, "lastTransitionTime", context.now);
    set(&mut condition, "reason", "Local");
    set(&mut condition, "message", "Local APIServices are always available");
    object.child("status").set(Text::fixed("conditions"), Value::List(vec![Value::Object(condition)]));
}

/// Only v1beta1 may write an EndpointSlice's deprecated topology.
fn drop_topology(object: &mut Object, old: Option<&Object>) {
    let untouched = old.is_some_and(|old| semantic_equal(object.get("endpoints"), old.get("endpoints")));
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
fn taint(object: &mut Object, old: &Object, context: StrategyContext<'_>) {
    let at = |object: &Object, field| object.at(&["spec", "taint", field]).cloned();
    if at(object, "effect") != at(old, "effect") && at(object, "timeAdded") == at(old, "timeAdded") {
        set(object.child("spec").child("taint"), "timeAdded", context.now);
    }
}
