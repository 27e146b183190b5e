//! A request in the version that a policy or webhook matched, for AdmissionReviews and the CEL variable `request`.
//!
//! # Invariants
//! - It has the same fields as upstream's `AdmissionRequest`.
//!
//! Source: k8s.io/apiserver `admission/plugin/cel/condition.go` (`CreateAdmissionRequest`),
//! `admission/plugin/webhook/request/admissionreview.go`.

use std::borrow::Cow;

use keelson_schema::{Object, Text, Value};

use super::expressions::Objects;
use super::matching::{Pair, name, namespace};
use super::{AdmissionAttributes, Operation};
use crate::access::review::user;
use crate::catalog::ServedResource;
use crate::metadata;
use crate::request::options::{DeleteOptions, WriteOptions};
use crate::storage_codec;

/// The converted objects and the request, for CEL.
pub(super) struct VersionedAttributes<'s> {
    pub(super) object: Option<Cow<'s, Object>>,
    old: Option<Cow<'s, Object>>,
    namespace: Option<&'s Object>,
    request: Object,
}

impl<'s> VersionedAttributes<'s> {
    /// `served` is the resource as which the object is seen.
    pub(super) fn new(
        attributes: &AdmissionAttributes<'_>,
        served: &ServedResource,
        (object, old): Pair<'s>,
        namespace: Option<&'s Object>,
    ) -> VersionedAttributes<'s> {
        let mut request = request(attributes, served, object);
        request.set(Text::fixed("uid"), Value::from(""));
        // The objects are separate variables.
        request.set(Text::fixed("object"), Value::Null);
        request.set(Text::fixed("oldObject"), Value::Null);
        let options = match attributes.operation {
            Operation::Connect => Value::Null,
            _ => Value::Object(options(attributes, (object, old))),
        };
        request.set(Text::fixed("options"), options);
        let shown = |object| in_version(attributes, served, object);
        VersionedAttributes { object: object.map(shown), old: old.map(shown), namespace, request }
    }

    pub(super) fn objects<'o>(&'o self, parameters: Option<&'o Object>) -> Objects<'o> {
        Objects {
            object: self.object.as_deref(),
            old: self.old.as_deref(),
            parameters,
            namespace: self.namespace,
            request: Some(&self.request),
        }
    }
}

/// An object in the version of a resource.
pub(super) fn in_version<'o>(
    attributes: &AdmissionAttributes<'_>,
    served: &ServedResource,
    object: &'o Object,
) -> Cow<'o, Object> {
    match served.kind == attributes.served.kind {
        true => Cow::Borrowed(object),
        false => Cow::Owned(storage_codec::to_version(attributes.schema(), object, served.kind)),
    }
}

/// Prunes and defaults a mutated custom resource, which must be in the version of the request. Built-in kinds, `Scale` among
/// them, are pruned and defaulted when they are decoded.
pub(super) fn prune_and_default(attributes: &AdmissionAttributes<'_>, object: &mut Object) {
    let custom = attributes.served.custom.as_ref().filter(|_| attributes.subresource() != "scale");
    if let Some(structure) = custom.and_then(|custom| custom.structure()) {
        structure.prune(object);
        structure.apply_defaults(object);
    }
}

/// A request without its objects and options, as if it were one for `served`.
pub(super) fn request(
    attributes: &AdmissionAttributes<'_>,
    served: &ServedResource,
    object: Option<&Object>,
) -> Object {
    let mut request = Object::new();
    request.set(Text::fixed("kind"), kind(served));
    request.set(Text::fixed("resource"), resource(served));
    metadata::set(&mut request, "subResource", attributes.subresource());
    request.set(Text::fixed("requestKind"), kind(attributes.served));
    request.set(Text::fixed("requestResource"), resource(attributes.served));
    metadata::set(&mut request, "requestSubResource", attributes.subresource());
    metadata::set(&mut request, "name", name(attributes, object));
    metadata::set(&mut request, "namespace", namespace(attributes, object));
    request.set(Text::fixed("operation"), Value::from(attributes.operation.name()));
    request.set(Text::fixed("userInfo"), Value::Object(user(attributes.caller)));
    request.set(Text::fixed("dryRun"), Value::Bool(attributes.dry_run));
    request
}

fn texts(fields: [(&'static str, &str); 3]) -> Value {
    let mut object = Object::new();
    for (name, text) in fields {
        object.set(Text::fixed(name), Value::from(text));
    }
    Value::Object(object)
}

fn kind(served: &ServedResource) -> Value {
    let kind = served.kind;
    texts([("group", kind.group), ("version", kind.version), ("kind", kind.kind)])
}

fn resource(served: &ServedResource) -> Value {
    let resource = served.resource;
    let name = resource.name.split('/').next().unwrap_or_default();
    texts([("group", resource.group), ("version", resource.version), ("resource", name)])
}

/// The options of the request, as an object of their own.
pub(super) fn options(attributes: &AdmissionAttributes<'_>, (object, old): Pair<'_>) -> Object {
    let kind = match (attributes.operation, object, old) {
        (Operation::Delete, ..) => "DeleteOptions",
        (_, _, None) => "CreateOptions",
        _ => "UpdateOptions",
    };
    let mut options = Object::new();
    metadata::set(&mut options, "kind", kind);
    metadata::set(&mut options, "apiVersion", "meta.k8s.io/v1");
    match attributes.deletion {
        Some(deletion) => delete_options(deletion, &mut options),
        None => {
            let WriteOptions { dry_run, field_manager, field_validation, .. } =
                WriteOptions::parse(attributes.query);
            list(&mut options, "dryRun", &dry_run);
            metadata::set(&mut options, "fieldManager", &field_manager);
            metadata::set(&mut options, "fieldValidation", &field_validation);
        }
    }
    options
}

fn list(object: &mut Object, name: &'static str, texts: &[String]) {
    if !texts.is_empty() {
        object.set(Text::fixed(name), crate::access::review::texts(texts));
    }
}

fn delete_options(deletion: &DeleteOptions, options: &mut Object) {
    let DeleteOptions {
        grace_period_seconds,
        orphan_dependents,
        propagation_policy,
        dry_run,
        uid,
        resource_version,
        ignore_store_read_error: unreadable,
    } = deletion;
    if let Some(seconds) = grace_period_seconds {
        options.set(Text::fixed("gracePeriodSeconds"), Value::Int(*seconds));
    }
    for (name, text) in [("uid", uid), ("resourceVersion", resource_version)] {
        if let Some(text) = text {
            options.child("preconditions").set(Text::fixed(name), Value::from(text.as_str()));
        }
    }
    let flags = [
        ("orphanDependents", orphan_dependents),
        ("ignoreStoreReadErrorWithClusterBreakingPotential", unreadable),
    ];
    for (name, flag) in flags {
        if let Some(flag) = flag {
            options.set(Text::fixed(name), Value::Bool(*flag));
        }
    }
    if let Some(policy) = propagation_policy {
        options.set(Text::fixed("propagationPolicy"), Value::from(policy.as_str()));
    }
    list(options, "dryRun", dry_run);
}
