//! A request in the version that a policy or webhook matched, for AdmissionReviews and the CEL variable `request`.
//!
//! # Invariants
//! - It has the same fields as upstream's `AdmissionRequest`.
//! - A custom resource is converted by its CRD's webhook, if that has one.
//!
//! Source: k8s.io/apiserver `admission/plugin/cel/condition.go` (`CreateAdmissionRequest`),
//! `admission/plugin/webhook/request/admissionreview.go`.

use std::borrow::Cow;
use std::slice;

use keelson_schema::{Object, Text, Value};
use parking_lot::Mutex;

use super::expressions::Objects;
use super::matching::{Pair, name, namespace};
use super::{AdmissionAttributes, Operation};
use crate::access::review::user;
use crate::catalog::ServedResource;
use crate::crd::CrdConverter;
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
    ///
    /// # Errors
    /// The message of a failed conversion.
    pub(super) async fn new(
        attributes: &AdmissionAttributes<'_>,
        served: &ServedResource,
        (object, old): Pair<'s>,
        namespace: Option<&'s Object>,
        conversions: &Conversions,
    ) -> Result<VersionedAttributes<'s>, String> {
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
        let (object, old) = conversions.pair(attributes, served, (object, old)).await?;
        Ok(VersionedAttributes { object, old, namespace, request })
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

/// The object and the old one in the version that was matched.
pub(super) type VersionedPair<'o> = (Option<Cow<'o, Object>>, Option<Cow<'o, Object>>);

/// Converts the objects of a request. The results of a conversion webhook are cached, since many policies may match one version.
#[derive(Debug, Default)]
pub(super) struct Conversions {
    /// Each original with its converted form.
    cached: Mutex<Vec<(Object, Object)>>,
}

impl Conversions {
    /// The object and the old one in the version of a resource.
    ///
    /// # Errors
    /// The message of a failed conversion.
    pub(super) async fn pair<'o>(
        &self,
        attributes: &AdmissionAttributes<'_>,
        served: &ServedResource,
        (object, old): Pair<'o>,
    ) -> Result<VersionedPair<'o>, String> {
        let old = self.one(attributes, served, old).await?;
        Ok((self.one(attributes, served, object).await?, old))
    }

    async fn one<'o>(
        &self,
        attributes: &AdmissionAttributes<'_>,
        served: &ServedResource,
        object: Option<&'o Object>,
    ) -> Result<Option<Cow<'o, Object>>, String> {
        let Some(object) = object else { return Ok(None) };
        if served.kind == attributes.served.kind {
            return Ok(Some(Cow::Borrowed(object)));
        }
        if !needs_webhook(attributes, served) {
            return Ok(Some(Cow::Owned(convert(attributes, served, object).await?)));
        }
        let api_version = served.kind.api_version();
        let is_it = |pair: &&(Object, Object)| pair.1.api_version() == api_version && pair.0 == *object;
        let cached = self.cached.lock().iter().find(is_it).map(|(_, converted)| converted.clone());
        if let Some(converted) = cached {
            return Ok(Some(Cow::Owned(converted)));
        }
        let converted = convert(attributes, served, object).await?;
        self.cached.lock().push((object.clone(), converted.clone()));
        Ok(Some(Cow::Owned(converted)))
    }
}

/// Whether the objects of the request reach the version of a resource through a conversion webhook.
pub(super) fn needs_webhook(attributes: &AdmissionAttributes<'_>, served: &ServedResource) -> bool {
    served.kind != attributes.served.kind && served.custom.as_ref().is_some_and(|custom| custom.has_webhook())
}

/// An object in the version of a resource, which is not the object's own.
async fn convert(
    attributes: &AdmissionAttributes<'_>,
    served: &ServedResource,
    object: &Object,
) -> Result<Object, String> {
    let Some(custom) = served.custom.as_ref().filter(|custom| custom.has_webhook()) else {
        return Ok(storage_codec::to_version(attributes.schema(), object, served.kind));
    };
    let converter = CrdConverter::new(custom, attributes.server);
    let converted = converter.convert(slice::from_ref(object), &served.kind.api_version()).await;
    Ok(converted.map_err(|(_, why)| why)?.pop().unwrap_or_default())
}

/// An object that was mutated in the version of `served`, in the version of the request, pruned and defaulted.
///
/// # Errors
/// The message of a failed conversion.
pub(super) async fn to_request_version(
    attributes: &AdmissionAttributes<'_>,
    served: &ServedResource,
    mut object: Object,
) -> Result<Object, String> {
    if served.kind != attributes.served.kind {
        if let Some(structure) = served.custom.as_ref().and_then(|custom| custom.structure()) {
            structure.apply_defaults(&mut object);
        }
        object = convert(attributes, attributes.served, &object).await?;
    }
    prune_and_default(attributes, &mut object);
    Ok(object)
}

/// Prunes and defaults a mutated custom resource, which must be in the version of the request. Built-in kinds, `Scale` among
/// them, are pruned and defaulted when they are decoded.
fn prune_and_default(attributes: &AdmissionAttributes<'_>, object: &mut Object) {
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
