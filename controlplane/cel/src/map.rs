//! CEL maps: built by expressions, borrowed from objects, or lazily evaluated.
//!
//! # Invariants
//! - Numbers of different types are the same key if they are equal, for looking up.
//! - An entry is found without reading the others.
//!
//! Source: cel-go, common/types/map.go; k8s.io/apiserver, pkg/cel/common, pkg/cel/lazy.

use std::sync::Arc;

use hashbrown::HashMap;
use keelson_schema::Text;

use crate::escaping::{self, Named};
use crate::tree::Fields;
use crate::value::{EvalError, Value, error, no_overload};

/// A map.
#[derive(Clone, Debug)]
pub enum Map<'a> {
    /// Made by an expression.
    Owned(Arc<Entries<'a>>),
    /// An object, or a part of one.
    Tree(Fields<'a>),
    /// A policy's `variables`, by count; each is evaluated on demand by [`crate::CelActivation::variable`].
    Lazy(usize),
    /// A variable whose keys are looked up by escaped name.
    Named(Arc<Named<'a>>),
    /// A map nested in such a variable.
    Escaped(Arc<Entries<'a>>),
}

/// A hashable key.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Key {
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(u64),
    String(Text),
}

impl Key {
    /// None for types that cannot be looked up.
    fn of(value: &Value<'_>) -> Option<Key> {
        Some(match value {
            Value::Bool(value) => Key::Bool(*value),
            Value::Int(number) => Key::Int(*number),
            Value::Uint(number) => Key::Uint(*number),
            Value::Double(number) => Key::Double(number.to_bits()),
            Value::String(text) => Key::String(text.clone()),
            _ => return None,
        })
    }

    /// The same number in other types, in the order in which they are tried.
    fn others(&self) -> [Option<Key>; 2] {
        match *self {
            Key::Double(bits) => {
                let number = f64::from_bits(bits);
                let (int, uint) = (number as i64, number as u64);
                let is_int = int as f64 == number && int != i64::MAX && int != i64::MIN;
                let is_uint = uint as f64 == number && uint != u64::MAX;
                [is_int.then_some(Key::Int(int)), is_uint.then_some(Key::Uint(uint))]
            }
            Key::Int(number) => [u64::try_from(number).ok().map(Key::Uint), None],
            Key::Uint(number) => [i64::try_from(number).ok().map(Key::Int), None],
            _ => [None, None],
        }
    }
}

/// The entries of an owned map, in insertion order.
#[derive(Clone, Debug, Default)]
pub struct Entries<'a> {
    list: Vec<(Value<'a>, Value<'a>)>,
    known: HashMap<Key, usize>,
}

impl<'a> Entries<'a> {
    /// Sets an entry.
    pub(crate) fn set(&mut self, key: Value<'a>, value: Value<'a>) {
        let location = Key::of(&key).map(|key| *self.known.entry(key).or_insert(self.list.len()));
        match location.and_then(|at| self.list.get_mut(at)) {
            Some(entry) => entry.1 = value,
            None => self.list.push((key, value)),
        }
    }

    pub(crate) fn remove(&mut self, key: &Value<'a>) {
        if let Some(at) = Key::of(key).and_then(|key| self.known.remove(&key)) {
            self.list.remove(at);
            self.known.values_mut().filter(|held| **held > at).for_each(|held| *held -= 1);
        }
    }

    pub(crate) fn get(&self, key: &Value<'_>) -> Option<&Value<'a>> {
        let key = Key::of(key)?;
        let others = key.others().into_iter().flatten();
        let at = std::iter::once(key).chain(others).find_map(|key| self.known.get(&key))?;
        Some(&self.list[*at].1)
    }
}

impl<'a> Map<'a> {
    /// A map of these entries.
    pub fn from_entries(entries: impl IntoIterator<Item = (Value<'a>, Value<'a>)>) -> Map<'a> {
        let mut held = Entries::default();
        entries.into_iter().for_each(|(key, value)| held.set(key, value));
        Map::Owned(Arc::new(held))
    }

    /// How many entries it has.
    pub fn len(&self) -> usize {
        match self {
            Map::Owned(entries) | Map::Escaped(entries) => entries.list.len(),
            Map::Named(named) => named.entries.list.len(),
            Map::Tree(fields) => fields.len(),
            Map::Lazy(count) => *count,
        }
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The name of its type, if it is no plain map.
    pub(crate) fn name(&self) -> Option<&'static str> {
        match self {
            Map::Lazy(_) => Some("kubernetes.variables"),
            Map::Named(named) => Some(named.kind),
            _ => None,
        }
    }

    /// Whether comparing it with a non-map is an error.
    pub(crate) fn is_strict(&self) -> bool {
        !matches!(self, Map::Owned(_) | Map::Escaped(_))
    }

    /// The value of a key; none if it has no such key.
    ///
    /// # Errors
    /// The key has an unsupported type, or the map is lazy.
    pub fn get(&self, key: &Value<'_>) -> Result<Option<Value<'a>>, EvalError> {
        match self {
            Map::Owned(entries) => Ok(entries.get(key).cloned()),
            Map::Tree(fields) => match key {
                Value::String(name) => Ok(fields.get(name)),
                other if !fields.is_typed() => Ok(other.as_str().and_then(|name| fields.get(name))),
                other => error(format!("unsupported map key type: {}", other.go_type())),
            },
            Map::Lazy(_) => no_overload(),
            Map::Named(named) => key.as_str().map_or_else(no_overload, |name| Ok(named.get(name))),
            Map::Escaped(entries) => Ok(escaping::entry(entries, key)),
        }
    }

    /// The `in` operator, which does not unescape the key.
    pub(crate) fn has(&self, key: &Value<'_>) -> Result<bool, EvalError> {
        match self {
            Map::Escaped(entries) => Ok(entries.get(key).is_some()),
            _ => match self.get(key)? {
                Some(Value::Error(why)) => error(&*why),
                found => Ok(found.is_some()),
            },
        }
    }

    /// The keys; empty for a lazy map.
    pub fn keys(&self) -> Vec<Value<'a>> {
        match self {
            Map::Owned(entries) | Map::Escaped(entries) => {
                entries.list.iter().map(|(key, _)| key.clone()).collect()
            }
            // Upstream's iterator yields the values.
            Map::Named(named) => named.entries.list.iter().map(|(_, value)| value.clone()).collect(),
            Map::Tree(fields) => fields.names().into_iter().map(Value::String).collect(),
            Map::Lazy(_) => Vec::new(),
        }
    }

    /// The entries.
    pub fn entries(&self) -> Vec<(Value<'a>, Value<'a>)> {
        match self {
            Map::Owned(entries) | Map::Escaped(entries) => entries.list.clone(),
            Map::Named(named) => named.entries.list.clone(),
            _ => {
                let value = |key: &Value<'a>| self.get(key).ok().flatten().unwrap_or(Value::Null);
                self.keys().into_iter().map(|key| (key.clone(), value(&key))).collect()
            }
        }
    }

    pub(crate) fn equals(&self, other: &Map<'a>) -> Result<bool, EvalError> {
        if let Map::Named(named) = self {
            let Map::Named(other) = other else { return no_overload() };
            return Ok(Arc::ptr_eq(named, other));
        }
        if let (Map::Tree(one), Map::Tree(other)) = (self, other)
            && let Some(equal) = one.equals(other)
        {
            return equal;
        }
        if self.len() != other.len() {
            return Ok(false);
        }
        for (key, value) in self.entries() {
            let Some(found) = other.get(&key)? else { return Ok(false) };
            match value.equals(&found) {
                Ok(true) => {}
                Err(_) if !self.is_strict() => {}
                _ => return Ok(false),
            }
        }
        Ok(true)
    }
}
