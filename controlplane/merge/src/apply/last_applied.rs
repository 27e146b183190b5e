//! The last-applied-configuration annotation of kubectl's client-side apply.
//!
//! # Invariants
//! - An object can move from client-side to server-side apply without force, if it was not changed meanwhile.
//!
//! Source: k8s.io/apimachinery `util/managedfields/internal/lastapplied*.go`.

use bytes::Bytes;
use keelson_schema::{Object, Schema, Text, Value, json};

use super::compare::Comparison;
use super::fields::to_field_set;
use super::set::Set;
use super::typed::TypedValue;
use super::validate::check;

const ANNOTATION: &str = "kubectl.kubernetes.io/last-applied-configuration";
/// The only manager that this applies to.
pub(super) const MANAGER: &str = "kubectl";
/// Maximum total size of annotations.
const ANNOTATIONS_BYTES_MAX: usize = 256 << 10;

/// The last applied fields that are unchanged since; none without the annotation.
pub(super) fn allowed_conflicts(schema: Schema, live: &TypedValue) -> Option<Set> {
    let annotations = live.value.as_object()?.at(&["metadata", "annotations"])?;
    let text = annotations.as_object()?.str(ANNOTATION).filter(|text| !text.is_empty())?;
    let value = json::decode_any(&Bytes::copy_from_slice(text.as_bytes())).ok()?;
    let applied = live.with(value);
    let kind = |object: &TypedValue| object.value.as_object().map(|object| object.kind().to_owned());
    if applied.api_version() != live.api_version() || kind(&applied) != kind(live) {
        return None;
    }
    check(schema, &applied, false).ok()?;
    let changes = Comparison::between(schema, &applied, live);
    let fields = to_field_set(schema, &applied);
    Some(fields.difference(&changes.modified).difference(&changes.added).difference(&changes.removed))
}

/// Writes the applied configuration into the annotation, if the object has it.
pub(super) fn update_annotation(object: &mut Object, applied: &Object) {
    let annotations = object.get_mut("metadata").and_then(Value::as_object_mut);
    let annotations = annotations.and_then(|held| held.get_mut("annotations")).and_then(Value::as_object_mut);
    let Some(annotations) = annotations else { return };
    if annotations.str(ANNOTATION).is_none_or(str::is_empty) {
        return;
    }
    let text = text(applied);
    let others = annotations.iter().filter(|(name, _)| *name != ANNOTATION);
    let bytes: usize = others.map(|(name, value)| name.len() + value.as_str().map_or(0, str::len)).sum();
    if bytes + ANNOTATION.len() + text.len() > ANNOTATIONS_BYTES_MAX {
        annotations.remove(ANNOTATION);
    } else {
        annotations.set(ANNOTATION, Value::String(Text::from(text)));
    }
}

/// The applied configuration's JSON, without the annotation itself.
fn text(applied: &Object) -> String {
    let mut applied = applied.clone();
    if let Some(metadata) = applied.get_mut("metadata").and_then(Value::as_object_mut)
        && let Some(annotations) = metadata.get_mut("annotations").and_then(Value::as_object_mut)
    {
        annotations.remove(ANNOTATION);
    }
    let mut text = json::encode_any(&Value::Object(applied));
    text.push(b'\n');
    String::from_utf8_lossy(&text).into_owned()
}
