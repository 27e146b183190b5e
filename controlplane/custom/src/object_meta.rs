//! Coercion and validation of the metadata of embedded resources.
//!
//! # Invariants
//! - Metadata is coerced to the form that a Go client would decode.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/objectmeta`.

use bytes::Bytes;
use keelson_kinds::field::{ErrorType, FieldError};
use keelson_kinds::validate::metadata::{segment_name, validate_object_meta};
use keelson_schema::json::{Decoded, decode, encode_any, to_unstructured};
use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, Text, Value, names};

use crate::node::Node;
use crate::validation::format_value;
use crate::validation::path::Path;

/// The type of the metadata of objects.
pub(crate) fn metadata_type() -> TypeId {
    Schema::current()
        .table()
        .type_by_name("meta.v1", "ObjectMeta")
        .expect("the table has the metadata of objects")
}

/// Decodes metadata as Go does.
///
/// # Errors
/// Go's text.
fn read(metadata: &Value) -> Result<Decoded, String> {
    decode(Schema::current(), metadata_type(), &Bytes::from(encode_any(metadata)), true)
}

/// The coerced metadata and the names of its unknown fields.
///
/// `lenient`: fields of the wrong type are dropped instead of rejected.
///
/// # Errors
/// Go's message for a field of the wrong type.
pub(crate) fn metadata(metadata: &Value, lenient: bool) -> Result<(Value, Vec<String>), String> {
    let read = read(metadata).or_else(|why| {
        let Some(fields) = metadata.as_object().filter(|_| lenient) else { return Err(why) };
        let alone = |name: &Text, value: &Value| {
            Value::Object(Object::from_entries(vec![(name.clone(), value.clone())]))
        };
        let good = fields.iter().filter(|(name, value)| self::read(&alone(name, value)).is_ok());
        let good = good.map(|(name, value)| (name.clone(), value.clone())).collect();
        self::read(&Value::Object(Object::from_entries(good)))
    })?;
    let mut object = to_unstructured(Schema::current(), metadata_type(), &read.object);
    if object.get("creationTimestamp") == Some(&Value::Null) {
        object.remove("creationTimestamp");
    }
    let unknown = read.strict.iter().filter_map(|text| text.split('"').nth(1)).map(str::to_owned);
    Ok((Value::Object(object), unknown.collect()))
}

/// Coerces the metadata of all embedded resources; returns the paths of the unknown fields.
///
/// # Errors
/// A field has the wrong type, unless `lenient`.
pub(crate) fn coerce(node: &Node, object: &mut Object, lenient: bool) -> Result<Vec<String>, FieldError> {
    let mut coercion = Coercion { lenient, unknown: Vec::new() };
    coercion.fields(&mut Path::default(), node, object)?;
    coercion.unknown.sort_unstable();
    Ok(coercion.unknown)
}

/// As [`coerce`], for a value of any type that stands at `path`.
///
/// # Errors
/// A field has the wrong type.
pub(crate) fn coerce_value(path: &mut Path, node: &Node, value: &mut Value) -> Result<(), FieldError> {
    Coercion { lenient: false, unknown: Vec::new() }.value(path, node, value)
}

struct Coercion {
    lenient: bool,
    unknown: Vec<String>,
}

impl Coercion {
    fn fields(&mut self, path: &mut Path, node: &Node, object: &mut Object) -> Result<(), FieldError> {
        if node.embedded {
            self.resource_meta(path, object)?;
        }
        let names: Vec<Text> = object.iter().map(|(name, _)| name.clone()).collect();
        for (name, value) in names.iter().zip(object.values_mut()) {
            match (node.property(name), node.additional_schema()) {
                (Some(node), _) => path.field(name, |path| self.value(path, node, value))?,
                (None, Some(node)) => path.key(name, |path| self.value(path, node, value))?,
                _ => {}
            }
        }
        Ok(())
    }

    fn value(&mut self, path: &mut Path, node: &Node, value: &mut Value) -> Result<(), FieldError> {
        match (value, &node.items) {
            (Value::Object(object), _) => self.fields(path, node, object),
            (Value::List(items), Some(node)) => {
                let mut each = items.iter_mut().enumerate();
                each.try_for_each(|(at, item)| path.item(at, |path| self.value(path, node, item)))
            }
            _ => Ok(()),
        }
    }

    /// Coerces `apiVersion`, `kind` and `metadata`.
    fn resource_meta(&mut self, path: &mut Path, object: &mut Object) -> Result<(), FieldError> {
        for name in ["apiVersion", "kind"] {
            match object.get(name) {
                None | Some(Value::String(_)) => {}
                Some(_) if self.lenient => {
                    object.remove(name);
                }
                Some(other) => {
                    let why = "must be a string";
                    return Err(FieldError::of(
                        ErrorType::Invalid,
                        path.of_field(name),
                        format_value(other),
                        why,
                    ));
                }
            }
        }
        let Some(held) = object.get_mut("metadata") else { return Ok(()) };
        let place = path.of_field("metadata");
        match metadata(held, self.lenient) {
            Ok((read, unknown)) => {
                *held = read;
                self.unknown.extend(unknown.into_iter().map(|name| format!("{place}.{name}")));
                Ok(())
            }
            Err(_) if self.lenient => Ok(()),
            Err(why) => Err(FieldError::of(ErrorType::Invalid, place, format_value(held), why)),
        }
    }
}

/// Validates the type and object metadata of all embedded resources.
pub(crate) fn check(node: &Node, object: &Object) -> Vec<FieldError> {
    let mut found = Vec::new();
    fields(&mut found, &mut Path::default(), node, object);
    found
}

fn fields(found: &mut Vec<FieldError>, path: &mut Path, node: &Node, object: &Object) {
    if node.embedded {
        validate_resource_meta(found, path, object);
    }
    for (name, field) in object.iter() {
        match (node.property(name), node.additional_schema()) {
            (Some(node), _) => path.field(name, |path| value(found, path, node, field)),
            (None, Some(node)) => path.key(name, |path| value(found, path, node, field)),
            _ => {}
        }
    }
}

/// As [`check`], for a value of any type that stands at `path`.
pub(crate) fn value(found: &mut Vec<FieldError>, path: &mut Path, node: &Node, value: &Value) {
    match (value, &node.items) {
        (Value::Object(object), _) => fields(found, path, node, object),
        (Value::List(items), Some(node)) => {
            let each = items.iter().enumerate();
            each.for_each(|(at, item)| path.item(at, |path| self::value(found, path, node, item)));
        }
        _ => {}
    }
}

fn validate_resource_meta(found: &mut Vec<FieldError>, path: &mut Path, object: &Object) {
    for name in ["apiVersion", "kind"] {
        if object.get(name).is_none() {
            found.push(FieldError::new(ErrorType::Required, path.of_field(name), ""));
        }
    }
    for (name, value) in object.iter() {
        let why = match (&**name, value) {
            ("apiVersion" | "kind", Value::String(text)) if text.is_empty() => "must not be empty".to_owned(),
            ("apiVersion", Value::String(text)) if text.matches('/').count() > 1 => {
                format!("unexpected GroupVersion string: {text}")
            }
            ("kind", Value::String(text)) => match names::dns_1035_label(&text.to_lowercase()) {
                why if why.is_empty() => continue,
                why => format!("may have mixed case, but should otherwise match: {}", why.join(",")),
            },
            ("apiVersion", Value::String(_)) => continue,
            ("apiVersion" | "kind", _) => "must be a string".to_owned(),
            ("metadata", value) => {
                validate_metadata(found, &path.of_field(name), value);
                continue;
            }
            _ => continue,
        };
        found.push(FieldError::of(ErrorType::Invalid, path.of_field(name), format_value(value), why));
    }
}

/// An embedded resource needs no name, and counts as namespaced if it has a namespace.
fn validate_metadata(found: &mut Vec<FieldError>, place: &str, metadata: &Value) {
    match read(metadata) {
        Err(why) => found.push(FieldError::of(ErrorType::Invalid, place, format_value(metadata), why)),
        Ok(read) => {
            let mut metadata = read.object;
            if metadata.str("name").unwrap_or_default().is_empty() {
                metadata.set("name", Value::from("fakename"));
            }
            let namespaced = metadata.str("namespace").is_some_and(|namespace| !namespace.is_empty());
            found.extend(validate_object_meta(
                place,
                Some(&Value::Object(metadata)),
                namespaced,
                segment_name,
            ));
        }
    }
}
