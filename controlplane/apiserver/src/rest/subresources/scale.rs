//! The `scale` subresource.
//!
//! # Invariants
//! - A scale has its parent's resource version, so a stale one conflicts.
//!
//! Source: k8s.io/kubernetes `pkg/registry/apps/*/storage`, `pkg/registry/core/replicationcontroller/storage` (`ScaleREST`).

use keelson_kinds::strategy::Strategy;
use keelson_schema::{Object, Text, Value};

use crate::StatusError;
use crate::admission::{AdmissionAttributes, TxnExtras};
use crate::catalog::Kind;
use crate::crd::ServingInfo;
use crate::field::{ErrorType, FieldError};
use crate::metadata;
use crate::rest::{Call, Part};
use crate::selector::label_selector;
use crate::status_error::Qualified;
use crate::storage_codec;
use crate::store::StoredObject;

/// The metadata that a scale copies from its parent.
const METADATA: [&str; 5] = ["name", "namespace", "uid", "resourceVersion", "creationTimestamp"];
/// The default of `spec.replicas`.
const REPLICAS: i64 = 1;

/// The scale of an object of a built-in kind.
fn of_built_in(whole: &Object, strategy: &Strategy, kind: Kind) -> Result<Object, StatusError> {
    let spec = whole.object("spec");
    let chosen = spec.and_then(|spec| spec.object("selector"));
    let selector = match chosen {
        Some(labels) if strategy.has_selector_map => label_selector::of_map(Some(labels)),
        Some(selector) => label_selector::of_object(selector),
        None => Ok(crate::selector::labels::Selector::default()),
    };
    let selector = selector.map_err(StatusError::bad_request)?.to_string();
    let number = |path: &[&str]| whole.at(path).and_then(Value::as_i64);
    let mut scale = Object::new();
    storage_codec::set_type_meta(&mut scale, kind);
    copy_metadata(whole, &mut scale);
    let replicas = number(&["spec", "replicas"]).unwrap_or(REPLICAS);
    scale.child("spec").set(Text::fixed("replicas"), Value::Int(replicas));
    let status = scale.child("status");
    let replicas = number(&["status", "replicas"]).unwrap_or_default();
    status.set(Text::fixed("replicas"), Value::Int(replicas));
    metadata::set(status, "selector", &selector);
    Ok(scale)
}

/// The scale of a custom resource, from the paths in its CRD.
fn of_custom(whole: &Object, custom: &ServingInfo, kind: Kind) -> Result<Object, StatusError> {
    let [wanted, held, selector] = custom.replicas;
    let number = |path: &[&str]| match whole.at(path) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Int(number)) => Ok(Some(*number)),
        Some(other) => Err(StatusError::unclassified(accessor_error(path, other, "int64"))),
    };
    let mut scale = Object::new();
    storage_codec::set_type_meta(&mut scale, kind);
    copy_metadata(whole, &mut scale);
    // Missing replicas stay missing.
    let spec = scale.child("spec");
    if let Some(replicas) = number(wanted)? {
        spec.set(Text::fixed("replicas"), Value::Int(replicas));
    }
    let status = scale.child("status");
    status.set(Text::fixed("replicas"), Value::Int(number(held)?.unwrap_or_default()));
    match whole.at(selector).filter(|_| !selector.is_empty()) {
        None => {}
        Some(Value::String(text)) => metadata::set(status, "selector", text),
        Some(other) => return Err(StatusError::unclassified(accessor_error(selector, other, "string"))),
    }
    Ok(scale)
}

/// Upstream's message for a field of the wrong type.
fn accessor_error(path: &[&str], value: &Value, wanted: &str) -> String {
    let (shown, found) = (keelson_merge::go::format_value(value), keelson_merge::go::type_of(value));
    format!(".{} accessor error: {shown} is of the type {found}, expected {wanted}", path.join("."))
}

fn copy_metadata(whole: &Object, scale: &mut Object) {
    let from = whole.object("metadata").cloned().unwrap_or_default();
    for name in METADATA {
        metadata::set(scale.child("metadata"), name, from.str(name).unwrap_or_default());
    }
}

/// Sets a nested field, creating missing parents.
fn put(object: &mut Object, path: &[&'static str], value: Value) {
    match path {
        [] => {}
        [last] => object.set(Text::fixed(last), value),
        [first, rest @ ..] => put(object.child(first), rest, value),
    }
}

impl Call<'_> {
    /// The scale of an object as this request sees it.
    pub(in crate::rest) fn scale_of(&self, whole: &Object) -> Result<Object, StatusError> {
        self.scale_as(whole, self.served.kind)
    }

    /// The scale of an object in a given version of `Scale`.
    pub(in crate::rest) fn scale_as(&self, whole: &Object, kind: Kind) -> Result<Object, StatusError> {
        match &self.parent.custom {
            Some(custom) => of_custom(whole, custom, kind),
            None => of_built_in(whole, self.strategy, kind),
        }
    }

    /// Writes a scale's replicas and their field manager to the parent; on a conflict, returns the newer parent.
    pub(in crate::rest) async fn update_scale(
        &self,
        attempt: &AdmissionAttributes<'_>,
        held: &StoredObject,
        scale: &Object,
        extras: TxnExtras,
        warnings: &mut Vec<String>,
    ) -> Result<Result<Object, StoredObject>, StatusError> {
        let old = &storage_codec::decode(self.schema, held, self.parent.kind)?;
        let name = &self.info.name;
        let replicas = scale.at(&["spec", "replicas"]).and_then(Value::as_i64).unwrap_or_default();
        let path = self.parent.custom.as_ref().map_or(&["spec", "replicas"][..], |custom| custom.replicas[0]);
        // A custom resource's replicas are checked by its own validation.
        if replicas < 0 && self.parent.custom.is_none() {
            let why = "must be greater than or equal to 0";
            let error = FieldError::of(ErrorType::Invalid, "spec.replicas", replicas, why);
            return Err(StatusError::invalid(self.served.qualified_kind(), name, &[error]));
        }
        let text = |object: &Object, field| {
            object.at(&["metadata", field]).and_then(Value::as_str).unwrap_or_default().to_owned()
        };
        let (uid, held_uid) = (text(scale, "uid"), text(old, "uid"));
        if !uid.is_empty() && uid != held_uid {
            let resource = Qualified { group: self.parent.resource.group, name: self.served.resource.name };
            let why =
                format!("Precondition failed: UID in precondition: {uid}, UID in object meta: {held_uid}");
            return Err(StatusError::conflict(resource, name, &why));
        }
        let mut whole = old.clone();
        put(&mut whole, path, Value::Int(replicas));
        let follows = text(scale, "resourceVersion");
        // Without a resource version, a custom resource is updated unconditionally; for other kinds the strategy decides.
        if self.parent.custom.is_none() || !follows.is_empty() {
            metadata::set(metadata::of(&mut whole), "resourceVersion", &follows);
        }
        self.transfer_replicas_manager(&mut whole, scale);
        let Some(id) = self.parent.id else { return Err(StatusError::no_resource()) };
        let call = Call { served: self.parent, id, part: Part::Main, ..*self };
        match call.update_admitted(attempt, held, old, whole, extras, warnings).await? {
            Ok(updated) => Ok(Ok(self.scale_of(&updated)?)),
            Err(newer) => Ok(Err(newer)),
        }
    }
}
