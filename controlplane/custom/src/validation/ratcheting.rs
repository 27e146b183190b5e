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

use crate::node::{ListType, Node, SchemaType};

/// The old value that corresponds to a new one, with its schema.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Correlated<'a> {
    pub(crate) node: &'a Node,
    pub(crate) old: &'a Value,
}

impl<'a> Correlated<'a> {
    /// The old value of a field; none if it was absent or has no schema.
    pub(crate) fn field(self, name: &str) -> Option<Correlated<'a>> {
        let old = self.old.as_object()?.find(name)?;
        Some(Correlated { node: self.node.entry(name)?, old })
    }

    /// The old items by their keys; none if items cannot be correlated.
    pub(crate) fn items(self) -> Option<MapList<'a>> {
        MapList::of(self.node, self.old)
    }
}

/// The items of a list by the values of their keys.
#[derive(Debug)]
pub(crate) struct MapList<'a> {
    keys: &'a [Text],
    items: HashMap<String, &'a Value>,
    of: Option<&'a Node>,
}

impl<'a> MapList<'a> {
    /// None if the schema gives items no keys, or this is no list.
    pub(crate) fn of(node: &'a Node, list: &'a Value) -> Option<MapList<'a>> {
        let (ListType::Map(names), Value::List(held), SchemaType::Array) = (&node.list_type, list, node.kind)
        else {
            return None;
        };
        let mut items = HashMap::with_capacity(held.len());
        for item in held {
            if let Some(key) = key(names, item) {
                items.entry(key).or_insert(item);
            }
        }
        Some(MapList { keys: names, items, of: node.items.as_deref() })
    }

    /// The item with the keys of another.
    pub(crate) fn get(&self, item: &Value) -> Option<&'a Value> {
        self.items.get(&key(self.keys, item)?).copied()
    }

    /// The old value of an item.
    pub(crate) fn correlate(&self, item: &Value) -> Option<Correlated<'a>> {
        Some(Correlated { node: self.of?, old: self.get(item)? })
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
pub(crate) struct EqualityCache {
    known: HashMap<*const Value, bool>,
    /// Set if the caller measures the time spent on comparisons.
    clock: Option<Clock>,
    pub(crate) spent: Duration,
}

/// The time since some moment.
pub type Clock = Box<dyn Fn() -> Duration>;

impl EqualityCache {
    pub(crate) fn timed(clock: Clock) -> EqualityCache {
        EqualityCache { clock: Some(clock), ..EqualityCache::default() }
    }

    /// Whether a value equals its old one. An object with a field that has no schema always counts as changed.
    pub(crate) fn is_unchanged(&mut self, value: &Value, correlated: Correlated) -> bool {
        if !matches!(value, Value::List(_) | Value::Object(_)) {
            return value == correlated.old;
        }
        let begun = self.clock.as_ref().map(|clock| clock());
        let same = self.is_same(value, correlated);
        if let (Some(clock), Some(begun)) = (&self.clock, begun) {
            self.spent += clock().saturating_sub(begun);
        }
        same
    }

    fn is_same(&mut self, value: &Value, correlated: Correlated) -> bool {
        if !matches!(value, Value::List(_) | Value::Object(_)) {
            return value == correlated.old;
        }
        if let Some(known) = self.known.get(&std::ptr::from_ref(value)) {
            return *known;
        }
        let same = match (value, correlated.old) {
            (Value::Object(new), Value::Object(old)) => {
                let mut fields = new.iter();
                new.len() == old.len()
                    && fields.all(|(name, value)| {
                        correlated.field(name).is_some_and(|correlated| self.is_same(value, correlated))
                    })
            }
            (Value::List(new), Value::List(old)) if new.len() != old.len() => false,
            (Value::List(new), Value::List(old)) => match &correlated.node.list_type {
                ListType::Map(_) => {
                    let keyed = correlated.items();
                    let past_of = |item: &Value| keyed.as_ref().and_then(|keyed| keyed.correlate(item));
                    new.iter()
                        .all(|item| past_of(item).is_some_and(|correlated| self.is_same(item, correlated)))
                }
                _ => new == old,
            },
            _ => false,
        };
        self.known.insert(std::ptr::from_ref(value), same);
        same
    }
}
