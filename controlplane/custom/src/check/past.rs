//! Validation ratcheting: correlates new values with old ones, so that errors in unchanged values can be dropped.
//!
//! # Invariants
//! - List items are correlated only in lists of type `map`.
//! - Every part of an object is compared once.
//!
//! Source: k8s.io/apiserver `pkg/cel/common/equality.go`, `maplist.go`.

use std::time::Duration;

use hashbrown::HashMap;
use keelson_schema::go::quoted;
use keelson_schema::{Text, Value};

use crate::node::{Kind, ListType, Node};

/// The old value that corresponds to a new one, with its schema.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Past<'a> {
    pub(crate) node: &'a Node,
    pub(crate) old: &'a Value,
}

impl<'a> Past<'a> {
    /// The old value of a field; none if it was absent or has no schema.
    pub(crate) fn field(self, name: &str) -> Option<Past<'a>> {
        let old = self.old.as_object()?.find(name)?;
        Some(Past { node: self.node.entry(name)?, old })
    }

    /// The old items by their keys; none if items cannot be correlated.
    pub(crate) fn items(self) -> Option<Keyed<'a>> {
        Keyed::of(self.node, self.old)
    }
}

/// The items of a list by the values of their keys.
#[derive(Debug)]
pub(crate) struct Keyed<'a> {
    names: &'a [Text],
    items: HashMap<String, &'a Value>,
    of: Option<&'a Node>,
}

impl<'a> Keyed<'a> {
    /// None if the schema gives items no keys, or this is no list.
    pub(crate) fn of(node: &'a Node, list: &'a Value) -> Option<Keyed<'a>> {
        let (ListType::Map(names), Value::List(held), Kind::Array) = (&node.list_type, list, node.kind)
        else {
            return None;
        };
        let mut items = HashMap::with_capacity(held.len());
        for item in held {
            if let Some(key) = key(names, item) {
                items.entry(key).or_insert(item);
            }
        }
        Some(Keyed { names, items, of: node.items.as_deref() })
    }

    /// The item with the keys of another.
    pub(crate) fn get(&self, item: &Value) -> Option<&'a Value> {
        self.items.get(&key(self.names, item)?).copied()
    }

    /// The old value of an item.
    pub(crate) fn past(&self, item: &Value) -> Option<Past<'a>> {
        Some(Past { node: self.of?, old: self.get(item)? })
    }
}

/// The values of all keys in one string; none if one is missing or not a scalar.
fn key(names: &[Text], item: &Value) -> Option<String> {
    let item = item.as_object()?;
    let mut key = String::new();
    for name in names {
        key.push('\0');
        key += &match item.get(name)? {
            Value::Bool(value) => value.to_string(),
            Value::Int(number) => number.to_string(),
            // Upstream prints floats where there are several keys; a single one is compared as it is.
            Value::Float(number) if names.len() == 1 => format!("{number:e}"),
            Value::Float(number) => format!("{number:.6}"),
            Value::String(text) => quoted(text),
            _ => return None,
        };
    }
    Some(key)
}

/// Memoized comparisons of new values with old ones.
#[derive(Default)]
pub(crate) struct Sameness {
    known: HashMap<*const Value, bool>,
    /// Set if the caller measures the time spent on comparisons.
    clock: Option<Clock>,
    pub(crate) spent: Duration,
}

/// The time since some moment.
pub type Clock = Box<dyn Fn() -> Duration>;

impl Sameness {
    pub(crate) fn timed(clock: Clock) -> Sameness {
        Sameness { clock: Some(clock), ..Sameness::default() }
    }

    /// Whether a value equals its old one. An object with a field that has no schema always counts as changed.
    pub(crate) fn holds(&mut self, value: &Value, past: Past) -> bool {
        if !matches!(value, Value::List(_) | Value::Object(_)) {
            return value == past.old;
        }
        let begun = self.clock.as_ref().map(|clock| clock());
        let same = self.is_same(value, past);
        if let (Some(clock), Some(begun)) = (&self.clock, begun) {
            self.spent += clock().saturating_sub(begun);
        }
        same
    }

    fn is_same(&mut self, value: &Value, past: Past) -> bool {
        if !matches!(value, Value::List(_) | Value::Object(_)) {
            return value == past.old;
        }
        if let Some(known) = self.known.get(&std::ptr::from_ref(value)) {
            return *known;
        }
        let same = match (value, past.old) {
            (Value::Object(new), Value::Object(old)) => {
                let mut fields = new.iter();
                new.len() == old.len()
                    && fields
                        .all(|(name, value)| past.field(name).is_some_and(|past| self.is_same(value, past)))
            }
            (Value::List(new), Value::List(old)) if new.len() != old.len() => false,
            (Value::List(new), Value::List(old)) => match &past.node.list_type {
                ListType::Map(_) => {
                    let keyed = past.items();
                    let past_of = |item: &Value| keyed.as_ref().and_then(|keyed| keyed.past(item));
                    new.iter().all(|item| past_of(item).is_some_and(|past| self.is_same(item, past)))
                }
                _ => new == old,
            },
            _ => false,
        };
        self.known.insert(std::ptr::from_ref(value), same);
        same
    }
}
