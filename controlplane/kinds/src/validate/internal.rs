//! Upstream's internal types: their JSON in errors (Go's names, all fields), semantic equality and diffs.
//!
//! # Invariants
//! - The types are data, written by `record/validate`.
//!
//! Source: k8s.io/kubernetes `pkg/apis/*/types.go`; k8s.io/apimachinery `api/equality`, `util/diff`.

use std::collections::HashMap;
use std::sync::LazyLock;

use keelson_schema::{Object, Value, json};

use super::diff;
use crate::quota::Quantity;

/// How a value is built.
#[derive(Debug)]
enum Shape {
    String,
    Number,
    Bool,
    Quantity,
    Time,
    IntOrString,
    /// Shown as it is in the storage version.
    Json,
    Struct(&'static str),
    Pointer(Box<Shape>),
    List(Box<Shape>),
    Map(Box<Shape>),
}

#[derive(Debug)]
struct Field {
    go_name: &'static str,
    /// The path in the storage version; empty if there is none.
    path: Vec<&'static str>,
    shape: Shape,
    omit_empty: bool,
}

static TYPES: LazyLock<HashMap<&str, Vec<Field>>> = LazyLock::new(|| {
    let text = include_str!("../../data/internal.txt");
    let lines = text.split("\n\n").skip(1).map(|part| {
        let (name, fields) = part.split_once('\n').unwrap_or((part, ""));
        (name, fields.lines().filter_map(field).collect())
    });
    lines.collect()
});

fn field(line: &'static str) -> Option<Field> {
    let mut words = line.split(' ');
    let (shown, path, shape) = (words.next()?, words.next()?, words.next()?);
    let path = if path == "-" { Vec::new() } else { path.split('.').collect() };
    Some(Field { go_name: shown, path, shape: self::shape(shape), omit_empty: words.next().is_some() })
}

fn shape(text: &'static str) -> Shape {
    let inner = |text| Box::new(shape(text));
    match text {
        "string" => Shape::String,
        "number" => Shape::Number,
        "bool" => Shape::Bool,
        "quantity" => Shape::Quantity,
        "time" => Shape::Time,
        "intstr" => Shape::IntOrString,
        "json" => Shape::Json,
        _ => match (text.strip_prefix('*'), text.strip_prefix("[]"), text.strip_prefix("{}")) {
            (Some(rest), ..) => Shape::Pointer(inner(rest)),
            (_, Some(rest), _) => Shape::List(inner(rest)),
            (.., Some(rest)) => Shape::Map(inner(rest)),
            _ => Shape::Struct(text),
        },
    }
}

fn fields(name: &str) -> &'static [Field] {
    TYPES.get(name).map_or(&[], Vec::as_slice)
}

impl Field {
    fn of<'v>(&self, value: Option<&'v Value>) -> Option<&'v Value> {
        if self.path == [""] {
            return self.alternative(value?);
        }
        value?.as_object()?.at(&self.path).filter(|value| **value != Value::Null)
    }

    /// The value itself, for Go unions with one field per type. A schema also implies `Allows: true`.
    fn alternative<'v>(&self, value: &'v Value) -> Option<&'v Value> {
        static YES: Value = Value::Bool(true);
        match (&self.shape, value) {
            (Shape::Bool, Value::Object(_)) => Some(&YES),
            (Shape::Bool, Value::Bool(_)) | (Shape::Pointer(_), Value::Object(_)) => Some(value),
            (Shape::List(_), Value::List(_)) => Some(value),
            _ => None,
        }
    }
}

/// The non-zero fields of a value of upstream's type `name`, in its order.
pub(crate) fn set_fields(name: &'static str, value: Option<&Value>) -> impl Iterator<Item = &'static str> {
    let says = move |field: &&Field| match field.of(value) {
        None | Some(Value::Bool(false)) => false,
        Some(Value::String(text)) => !text.is_empty(),
        Some(_) => true,
    };
    fields(name).iter().filter(says).map(|field| field.go_name)
}

/// A value as errors show it: of upstream's type `name` as JSON, e.g. `core.Taint`, `*core.Probe` or `[]string`.
pub fn json(name: &'static str, value: Option<&Value>) -> String {
    let mut out = String::new();
    write(&shape(name), value, &mut out);
    out
}

fn write(shape: &Shape, value: Option<&Value>, out: &mut String) {
    match (shape, value) {
        (Shape::Pointer(_) | Shape::List(_) | Shape::Map(_) | Shape::Time | Shape::Json, None) => {
            out.push_str("null");
        }
        (Shape::Pointer(inner), value) => write(inner, value, out),
        (Shape::String, None) => out.push_str("\"\""),
        (Shape::Number | Shape::IntOrString, None) => out.push('0'),
        (Shape::Bool, None) => out.push_str("false"),
        (Shape::Quantity, None) => out.push_str("\"0\""),
        (Shape::List(inner), Some(Value::List(items))) => {
            let writers = items.iter().map(|item| |out: &mut String| write(inner, Some(item), out));
            joined('[', writers, ']', out);
        }
        (Shape::Map(inner), Some(Value::Object(map))) => {
            let writers = map.iter().map(|(key, value)| {
                |out: &mut String| {
                    plain(&Value::String(key.clone()), out);
                    out.push(':');
                    write(inner, Some(value), out);
                }
            });
            joined('{', writers, '}', out);
        }
        (Shape::Struct(name), value) => {
            let shown = fields(name).iter().filter(|field| !field.omit_empty || !is_zero(field.of(value)));
            let writers = shown.map(|field| {
                |out: &mut String| {
                    out.push('"');
                    out.push_str(field.go_name);
                    out.push_str("\":");
                    write(&field.shape, field.of(value), out);
                }
            });
            joined('{', writers, '}', out);
        }
        (_, Some(value)) => plain(value, out),
    }
}

fn joined(begin: char, writers: impl Iterator<Item = impl FnOnce(&mut String)>, end: char, out: &mut String) {
    out.push(begin);
    for (at, write) in writers.enumerate() {
        if at > 0 {
            out.push(',');
        }
        write(out);
    }
    out.push(end);
}

fn plain(value: &Value, out: &mut String) {
    out.push_str(&String::from_utf8_lossy(&json::encode_any(value)));
}

fn is_zero(value: Option<&Value>) -> bool {
    match value {
        None => true,
        Some(Value::List(items)) => items.is_empty(),
        Some(Value::Object(object)) => object.is_empty(),
        _ => false,
    }
}

/// Whether two values of upstream's type `name` are equal: empty lists and maps are as good as none, quantities are
/// numbers.
pub(crate) fn semantic_equal(name: &'static str, one: Option<&Value>, other: Option<&Value>) -> bool {
    equal_as(&shape(name), one, other)
}

fn equal_as(shape: &Shape, one: Option<&Value>, other: Option<&Value>) -> bool {
    match shape {
        Shape::Pointer(inner) => one.is_some() == other.is_some() && equal_as(inner, one, other),
        Shape::List(inner) => {
            let items = |value: Option<&Value>| match value {
                Some(Value::List(items)) => items.clone(),
                _ => Vec::new(),
            };
            let (one, other) = (items(one), items(other));
            one.len() == other.len()
                && one.iter().zip(&other).all(|(one, other)| equal_as(inner, Some(one), Some(other)))
        }
        Shape::Map(inner) => {
            let empty = Object::new();
            let map = |value: Option<&'_ Value>| value.and_then(Value::as_object).cloned();
            let (one, other) = (map(one).unwrap_or_else(|| empty.clone()), map(other).unwrap_or(empty));
            one.len() == other.len()
                && one.iter().all(|(key, value)| {
                    other.get(key).is_some_and(|found| equal_as(inner, Some(value), Some(found)))
                })
        }
        Shape::Struct(name) => {
            fields(name).iter().all(|field| equal_as(&field.shape, field.of(one), field.of(other)))
        }
        Shape::Quantity => Quantity::of(one) == Quantity::of(other),
        Shape::String | Shape::Number | Shape::IntOrString | Shape::Bool => {
            let zero = match shape {
                Shape::String => Value::from(""),
                Shape::Number | Shape::IntOrString => Value::Int(0),
                _ => Value::Bool(false),
            };
            one.unwrap_or(&zero) == other.unwrap_or(&zero)
        }
        Shape::Time | Shape::Json => one == other,
    }
}

/// The lines that differ between two values of upstream's type `name`.
pub(crate) fn changes(name: &'static str, old: Option<&Value>, new: Option<&Value>) -> String {
    let lines = |value| {
        let text = json::indent(json(name, value).as_bytes());
        // Upstream indents by one space here, and by two elsewhere.
        let text = String::from_utf8_lossy(&text).into_owned();
        let narrow = |line: &str| {
            let spaces = line.len() - line.trim_start_matches(' ').len();
            format!("{}{}\n", &line[..spaces / 2], &line[spaces..])
        };
        text.split('\n').map(narrow).collect::<Vec<_>>()
    };
    diff::unified(&lines(old), &lines(new))
}
