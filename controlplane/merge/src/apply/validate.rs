//! Validates an object against its merge schema; every write does this before it merges or compares.
//!
//! # Invariants
//! - The messages are upstream's.
//!
//! Source: sigs.k8s.io/structured-merge-diff `typed/validate.go`, `typed/helpers.go`.

use keelson_schema::{Schema, Value};

use super::atom::{Atom, ElementRelationship, List, Scalar, TypeRef};
use super::path_element::PathElement;
use super::typed::TypedValue;
use crate::go::{format_value, type_of};

/// Validates an object. A live object may have duplicate keys in associative lists; an applied one may not.
///
/// # Errors
/// All errors in one message.
pub(super) fn check(schema: Schema, object: &TypedValue, duplicates: bool) -> Result<(), String> {
    let mut check = Validator { schema, duplicates, path: Vec::new(), errors: Vec::new(), bytes: 0 };
    check.value(object.type_ref(), &object.value);
    match check.errors.as_slice() {
        [] => Ok(()),
        [error] => Err(error.clone()),
        errors => Err(format!("errors:\n  {}", errors.join("\n  "))),
    }
}

struct Validator {
    schema: Schema,
    duplicates: bool,
    path: Vec<PathElement>,
    errors: Vec<String>,
    bytes: usize,
}

/// Limit on the total size of the errors: each has a path, which can be as long as the object itself.
const ERRORS_BYTES_MAX: usize = 1 << 20;

impl Validator {
    fn add_error(&mut self, why: &str) {
        if self.bytes > ERRORS_BYTES_MAX {
            return;
        }
        let path: String = self.path.iter().map(ToString::to_string).collect();
        let error = if path.is_empty() { why.to_owned() } else { format!("{path}: {why}") };
        self.bytes += error.len();
        self.errors.push(error);
    }

    fn below(&mut self, element: PathElement, type_ref: TypeRef, value: &Value) {
        self.path.push(element);
        self.value(type_ref, value);
        self.path.pop();
    }

    fn value(&mut self, type_ref: TypeRef, value: &Value) {
        match (type_ref.atom(self.schema).deduce(Some(value)), value) {
            (_, Value::Null) => {}
            (Atom::Map(map), Value::Object(fields)) => {
                for (name, value) in fields.iter() {
                    let (type_ref, _) = map.at(self.schema, name);
                    if let TypeRef::Unknown = type_ref {
                        self.path.push(PathElement::Field(name.clone()));
                        self.add_error("field not declared in schema");
                        self.path.pop();
                        break;
                    }
                    self.below(PathElement::Field(name.clone()), type_ref, value);
                }
            }
            (Atom::Map(_), _) => self.add_error(&format!("expected map, got &{{{}}}", format_value(value))),
            (Atom::List(list), Value::List(items)) => self.items(list, items),
            (Atom::List(_), _) => self.add_error(&format!("expected list, got &{{{}}}", format_value(value))),
            (Atom::Scalar(scalar), value) => {
                if let Some(why) = scalar_error(scalar, value) {
                    self.add_error(&why);
                }
            }
            (Atom::Any { .. }, _) => {}
        }
    }

    fn items(&mut self, list: List, items: &[Value]) {
        let mut seen = std::collections::BTreeSet::new();
        for (at, item) in items.iter().enumerate() {
            let element = match list.relation {
                ElementRelationship::Atomic => PathElement::Index(at as i64),
                _ => match list.element(self.schema, item) {
                    Ok(element) => element,
                    Err(why) => return self.add_error(&format!("element {at}: {why}")),
                },
            };
            if list.relation != ElementRelationship::Atomic
                && !self.duplicates
                && !seen.insert(element.clone())
            {
                self.add_error(&format!("duplicate entries for key {element}"));
            }
            self.below(element, list.element, item);
        }
    }
}

/// A scalar's type error, if any.
fn scalar_error(scalar: Scalar, value: &Value) -> Option<String> {
    let fits = match scalar {
        Scalar::Numeric => matches!(value, Value::Int(_) | Value::Float(_)),
        Scalar::String => matches!(value, Value::String(_)),
        Scalar::Boolean => matches!(value, Value::Bool(_)),
        Scalar::Untyped => !matches!(value, Value::List(_) | Value::Object(_)),
    };
    let wanted = match scalar {
        _ if fits => return None,
        Scalar::Numeric => return Some(format!("expected numeric (int or float), got {}", type_of(value))),
        Scalar::String => {
            return Some(format!("expected string, got &value.valueUnstructured{{Value:{}}}", source(value)));
        }
        Scalar::Boolean => "boolean",
        Scalar::Untyped => "any scalar",
    };
    Some(format!("expected {wanted}, got &{{{}}}", format_value(value)))
}

/// A value as `%#v` prints it.
fn source(value: &Value) -> String {
    match value {
        Value::String(text) => keelson_schema::go::quoted(text),
        Value::Null => "interface {}(nil)".to_owned(),
        Value::List(items) => {
            format!("[]interface {{}}{{{}}}", items.iter().map(source).collect::<Vec<_>>().join(", "))
        }
        Value::Object(map) => {
            let fields = map
                .iter()
                .map(|(name, value)| format!("{}:{}", keelson_schema::go::quoted(name), source(value)));
            format!("map[string]interface {{}}{{{}}}", fields.collect::<Vec<_>>().join(", "))
        }
        other => format_value(other),
    }
}
