//! Validates an object against its merge schema; every write does this before it merges or compares.
//!
//! # Invariants
//! - The messages are upstream's.
//!
//! Source: sigs.k8s.io/structured-merge-diff `typed/validate.go`, `typed/helpers.go`.

use keelson_schema::{Schema, Value};

use super::atom::{Atom, List, Place, Relation, Scalar};
use super::element::Element;
use super::typed::Typed;
use crate::go::{shown, type_of};

/// Validates an object. A live object may have duplicate keys in associative lists; an applied one may not.
///
/// # Errors
/// All errors in one message.
pub(super) fn check(schema: Schema, object: &Typed, duplicates: bool) -> Result<(), String> {
    let mut check = Check { schema, duplicates, path: Vec::new(), faults: Vec::new(), bytes: 0 };
    check.value(object.place(), &object.value);
    match check.faults.as_slice() {
        [] => Ok(()),
        [fault] => Err(fault.clone()),
        faults => Err(format!("errors:\n  {}", faults.join("\n  "))),
    }
}

struct Check {
    schema: Schema,
    duplicates: bool,
    path: Vec<Element>,
    faults: Vec<String>,
    bytes: usize,
}

/// Limit on the total size of the errors: each has a path, which can be as long as the object itself.
const FAULTS_BYTES_MAX: usize = 1 << 20;

impl Check {
    fn fault(&mut self, why: &str) {
        if self.bytes > FAULTS_BYTES_MAX {
            return;
        }
        let path: String = self.path.iter().map(ToString::to_string).collect();
        let fault = if path.is_empty() { why.to_owned() } else { format!("{path}: {why}") };
        self.bytes += fault.len();
        self.faults.push(fault);
    }

    fn below(&mut self, element: Element, place: Place, value: &Value) {
        self.path.push(element);
        self.value(place, value);
        self.path.pop();
    }

    fn value(&mut self, place: Place, value: &Value) {
        match (place.atom(self.schema).of(Some(value)), value) {
            (_, Value::Null) => {}
            (Atom::Map(map), Value::Object(fields)) => {
                for (name, value) in fields.iter() {
                    let (place, _) = map.at(self.schema, name);
                    if let Place::Unknown = place {
                        self.path.push(Element::Field(name.clone()));
                        self.fault("field not declared in schema");
                        self.path.pop();
                        break;
                    }
                    self.below(Element::Field(name.clone()), place, value);
                }
            }
            (Atom::Map(_), _) => self.fault(&format!("expected map, got &{{{}}}", shown(value))),
            (Atom::List(list), Value::List(items)) => self.items(list, items),
            (Atom::List(_), _) => self.fault(&format!("expected list, got &{{{}}}", shown(value))),
            (Atom::Scalar(scalar), value) => {
                if let Some(why) = misfit(scalar, value) {
                    self.fault(&why);
                }
            }
            (Atom::Any { .. }, _) => {}
        }
    }

    fn items(&mut self, list: List, items: &[Value]) {
        let mut seen = std::collections::BTreeSet::new();
        for (at, item) in items.iter().enumerate() {
            let element = match list.relation {
                Relation::Atomic => Element::Index(at as i64),
                _ => match list.element(self.schema, item) {
                    Ok(element) => element,
                    Err(why) => return self.fault(&format!("element {at}: {why}")),
                },
            };
            if list.relation != Relation::Atomic && !self.duplicates && !seen.insert(element.clone()) {
                self.fault(&format!("duplicate entries for key {element}"));
            }
            self.below(element, list.element, item);
        }
    }
}

/// A scalar's type error, if any.
fn misfit(scalar: Scalar, value: &Value) -> Option<String> {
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
    Some(format!("expected {wanted}, got &{{{}}}", shown(value)))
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
        other => shown(other),
    }
}
