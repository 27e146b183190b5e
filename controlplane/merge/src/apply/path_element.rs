//! One element of a field path.
//!
//! # Invariants
//! - The order is upstream's, since stored sets are written in it.
//!
//! Source: sigs.k8s.io/structured-merge-diff `fieldpath/element.go`.

use std::cmp::Ordering;
use std::fmt;

use keelson_schema::go::{float, quoted};
use keelson_schema::{Text, Value};

use super::value::compare;

#[derive(Clone, Debug)]
pub enum PathElement {
    /// A field of a struct, or an entry of a map.
    Field(Text),
    /// An element of a list by the fields that are its key, sorted by name.
    Key(Vec<(Text, Value)>),
    /// An element of a set.
    Value(Value),
    /// An element of a list by its position.
    Index(i64),
}

impl PathElement {
    /// A field with a static name.
    pub const fn field(name: &'static str) -> PathElement {
        PathElement::Field(Text::fixed(name))
    }

    fn rank(&self) -> u8 {
        match self {
            PathElement::Field(_) => 0,
            PathElement::Key(_) => 1,
            PathElement::Value(_) => 2,
            PathElement::Index(_) => 3,
        }
    }
}

impl Ord for PathElement {
    fn cmp(&self, other: &PathElement) -> Ordering {
        match (self, other) {
            (PathElement::Field(one), PathElement::Field(other)) => one.cmp(other),
            (PathElement::Key(one), PathElement::Key(other)) => {
                let pairs = one.iter().zip(other);
                let order =
                    pairs.map(|(one, other)| one.0.cmp(&other.0).then_with(|| compare(&one.1, &other.1)));
                order.fold(Ordering::Equal, Ordering::then).then(one.len().cmp(&other.len()))
            }
            (PathElement::Value(one), PathElement::Value(other)) => compare(one, other),
            (PathElement::Index(one), PathElement::Index(other)) => one.cmp(other),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for PathElement {
    fn partial_cmp(&self, other: &PathElement) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for PathElement {
    fn eq(&self, other: &PathElement) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for PathElement {}

impl fmt::Display for PathElement {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PathElement::Field(name) => write!(out, ".{name}"),
            PathElement::Key(fields) => {
                out.write_str("[")?;
                for (at, (name, value)) in fields.iter().enumerate() {
                    write!(out, "{}{name}={}", if at > 0 { "," } else { "" }, format_value(value))?;
                }
                out.write_str("]")
            }
            PathElement::Value(value) => write!(out, "[={}]", format_value(value)),
            PathElement::Index(at) => write!(out, "[{at}]"),
        }
    }
}

/// A value as conflicts name it.
fn format_value(value: &Value) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::String(text) => quoted(text),
        Value::Int(number) => number.to_string(),
        Value::Float(number) => float(*number),
        Value::Bool(value) => value.to_string(),
        Value::List(items) => format!("[{}]", items.iter().map(format_value).collect::<Vec<_>>().join(",")),
        Value::Object(map) => {
            map.iter().map(|(name, value)| format!("{name}={}", format_value(value))).collect()
        }
        Value::Uint(_) | Value::Bytes(_) | Value::Raw(_) => "{{undefined}}".to_owned(),
    }
}
