//! The `scale` subresource.
//!
//! # Invariants
//! - A scale has its parent's resource version, so a stale one conflicts.
//!
//! Source: k8s.io/kubernetes `pkg/registry/apps/*/storage`, `pkg/registry/core/replicationcontroller/storage` (`ScaleREST`).

use keelson_kinds::strategy::Strategy;
use keelson_schema::{Object, Text, Value};

use crate::Refusal;
use crate::admission::{Attempt, Companions};
use crate::catalog::Kind;
use crate::definitions::Custom;
use crate::field::{Fault, FieldError};
use crate::kept;
use crate::metadata;
use crate::refusal::Qualified;
use crate::rest::{Call, Part};
use crate::selector::written;
use crate::store::Kept;

/// The metadata that a scale copies from its parent.
const METADATA: [&str; 5] = ["name", "namespace", "uid", "resourceVersion", "creationTimestamp"];
/// The default of `spec.replicas`.
const REPLICAS: i64 = 1;

/// The scale of an object of a built-in kind.
fn of(whole: &Object, strategy: &Strategy, kind: Kind) -> Result<Object, Refusal> {
    let spec = whole.object("spec");
    let chosen = spec.and_then(|spec| spec.object("selector"));
    let selector = match chosen {
        Some(labels) if strategy.has_selector_map => written::of_map(Some(labels)),
        Some(selector) => written::of_object(selector),
        None => Ok(crate::selector::labels::Selector::default()),
    };
    let selector = selector.map_err(Refusal::bad_request)?.to_string();
    let number = |path: &[&str]| whole.at(path).and_then(Value::as_i64);
    let mut scale = Object::new();
    kept::dress(&mut scale, kind);
    say_whose(whole, &mut scale);
    let replicas = number(&["spec", "replicas"]).unwrap_or(REPLICAS);
    scale.child("spec").set(Text::fixed("replicas"), Value::Int(replicas));
    let status = scale.child("status");
    let replicas = number(&["status", "replicas"]).unwrap_or_default();
    status.set(Text::fixed("replicas"), Value::Int(replicas));
    metadata::set(status, "selector", &selector);
    Ok(scale)
}

/// The scale of a custom resource, from the paths in its CRD.
fn of_custom(whole: &Object, custom: &Custom, kind: Kind) -> Result<Object, Refusal> {
    let [wanted, held, selector] = custom.replicas;
    let number = |path: &[&str]| match whole.at(path) {
        None | Some(Value::Null) => Ok(None),
        Some(Value::Int(number)) => Ok(Some(*number)),
        Some(other) => Err(Refusal::unclassified(misfit(path, other, "int64"))),
    };
    let mut scale = Object::new();
    kept::dress(&mut scale, kind);
    say_whose(whole, &mut scale);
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
        Some(other) => return Err(Refusal::unclassified(misfit(selector, other, "string"))),
    }
    Ok(scale)
}

/// Upstream's message for a field of the wrong type.
fn misfit(path: &[&str], value: &Value, wanted: &str) -> String {
    let (shown, found) = (keelson_merge::go::shown(value), keelson_merge::go::type_of(value));
    format!(".{} accessor error: {shown} is of the type {found}, expected {wanted}", path.join("."))
}

fn say_whose(whole: &Object, scale: &mut Object) {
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
    pub(in crate::rest) fn scale_of(&self, whole: &Object) -> Result<Object, Refusal> {
        self.scale_as(whole, self.served.kind)
    }

    /// The scale of an object in a given version of `Scale`.
    pub(in crate::rest) fn scale_as(&self, whole: &Object, kind: Kind) -> Result<Object, Refusal> {
        match &self.whole.custom {
            Some(custom) => of_custom(whole, custom, kind),
            None => of(whole, self.strategy, kind),
        }
    }

    /// Writes a scale's replicas and their field manager to the parent; on a conflict, returns the newer parent.
    pub(in crate::rest) async fn rescale(
        &self,
        attempt: &Attempt<'_>,
        held: &Kept,
        scale: &Object,
        along: Companions,
        warnings: &mut Vec<String>,
    ) -> Result<Result<Object, Kept>, Refusal> {
        let old = &kept::open(self.schema, held, self.whole.kind)?;
        let name = &self.info.name;
        let replicas = scale.at(&["spec", "replicas"]).and_then(Value::as_i64).unwrap_or_default();
        let path = self.whole.custom.as_ref().map_or(&["spec", "replicas"][..], |custom| custom.replicas[0]);
        // A custom resource's replicas are checked by its own validation.
        if replicas < 0 && self.whole.custom.is_none() {
            let why = "must be greater than or equal to 0";
            let fault = FieldError::of(Fault::Invalid, "spec.replicas", replicas, why);
            return Err(Refusal::invalid(self.served.qualified_kind(), name, &[fault]));
        }
        let text = |object: &Object, field| {
            object.at(&["metadata", field]).and_then(Value::as_str).unwrap_or_default().to_owned()
        };
        let (uid, held_uid) = (text(scale, "uid"), text(old, "uid"));
        if !uid.is_empty() && uid != held_uid {
            let resource = Qualified { group: self.whole.resource.group, name: self.served.resource.name };
            let why =
                format!("Precondition failed: UID in precondition: {uid}, UID in object meta: {held_uid}");
            return Err(Refusal::conflict(resource, name, &why));
        }
        let mut whole = old.clone();
        put(&mut whole, path, Value::Int(replicas));
        let follows = text(scale, "resourceVersion");
        // Without a resource version, a custom resource is updated unconditionally; for other kinds the strategy decides.
        if self.whole.custom.is_none() || !follows.is_empty() {
            metadata::set(metadata::of(&mut whole), "resourceVersion", &follows);
        }
        self.hand_over(&mut whole, scale);
        let Some(id) = self.whole.id else { return Err(Refusal::no_resource()) };
        let call = Call { served: self.whole, id, part: Part::Main, ..*self };
        match call.settle(attempt, held, old, whole, along, warnings).await? {
            Ok(updated) => Ok(Ok(self.scale_of(&updated)?)),
            Err(newer) => Ok(Err(newer)),
        }
    }
}
