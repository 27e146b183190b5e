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
pub enum Element {
    /// A field of a struct, or an entry of a map.
    Field(Text),
    /// An element of a list by the fields that are its key, sorted by name.
    Key(Vec<(Text, Value)>),
    /// An element of a set.
    Value(Value),
    /// An element of a list by its position.
    Index(i64),
}

impl Element {
    /// A field with a static name.
    pub const fn field(name: &'static str) -> Element {
        Element::Field(Text::fixed(name))
    }

    fn rank(&self) -> u8 {
        match self {
            Element::Field(_) => 0,
            Element::Key(_) => 1,
            Element::Value(_) => 2,
            Element::Index(_) => 3,
        }
    }
}

impl Ord for Element {
    fn cmp(&self, other: &Element) -> Ordering {
        match (self, other) {
            (Element::Field(one), Element::Field(other)) => one.cmp(other),
            (Element::Key(one), Element::Key(other)) => {
                let pairs = one.iter().zip(other);
                let order =
                    pairs.map(|(one, other)| one.0.cmp(&other.0).then_with(|| compare(&one.1, &other.1)));
                order.fold(Ordering::Equal, Ordering::then).then(one.len().cmp(&other.len()))
            }
            (Element::Value(one), Element::Value(other)) => compare(one, other),
            (Element::Index(one), Element::Index(other)) => one.cmp(other),
            _ => self.rank().cmp(&other.rank()),
        }
    }
}

impl PartialOrd for Element {
    fn partial_cmp(&self, other: &Element) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Element {
    fn eq(&self, other: &Element) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Element {}

impl fmt::Display for Element {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Element::Field(name) => write!(out, ".{name}"),
            Element::Key(fields) => {
                out.write_str("[")?;
                for (at, (name, value)) in fields.iter().enumerate() {
                    write!(out, "{}{name}={}", if at > 0 { "," } else { "" }, told(value))?;
                }
                out.write_str("]")
            }
            Element::Value(value) => write!(out, "[={}]", told(value)),
            Element::Index(at) => write!(out, "[{at}]"),
        }
    }
}

/// A value as conflicts name it.
fn told(value: &Value) -> String {
    match value {
        Value::Null => "null".to_owned(),
        Value::String(text) => quoted(text),
        Value::Int(number) => number.to_string(),
        Value::Float(number) => float(*number),
        Value::Bool(value) => value.to_string(),
        Value::List(items) => format!("[{}]", items.iter().map(told).collect::<Vec<_>>().join(",")),
        Value::Object(map) => map.iter().map(|(name, value)| format!("{name}={}", told(value))).collect(),
        Value::Uint(_) | Value::Bytes(_) | Value::Raw(_) => "{{undefined}}".to_owned(),
    }
}
