//! The generic object tree that codecs produce and strategies read and change.
//!
//! # Invariants
//! - A field that holds Go's zero value is absent, except behind a pointer, inside lists and maps, and for an empty list or map,
//!   which Go tells from a missing one.
//! - The entries of a map are sorted by key, those of a struct stand in Go's order.
//! - Numbers are exact.

use bytes::Bytes;

use crate::Text;

/// A value.
#[derive(Clone, Debug, PartialEq, Default)]
pub enum Value {
    /// Null; a zero time behind a pointer, or a missing element.
    #[default]
    Null,
    /// A boolean.
    Bool(bool),
    /// A number that fits Go's int64.
    Int(i64),
    /// A number of a uint64 field.
    Uint(u64),
    /// Any other number.
    Float(f64),
    /// A string; times, durations and quantities in their canonical form too.
    String(Text),
    /// Bytes, in JSON base64.
    Bytes(Bytes),
    /// Raw JSON.
    Raw(Bytes),
    /// A list.
    List(Vec<Value>),
    /// A struct or a map.
    Object(Object),
}

/// The fields of a struct or the entries of a map.
#[derive(Clone, Debug, PartialEq, Default)]
pub struct Object {
    pub(crate) entries: Vec<(Text, Value)>,
}

impl Object {
    /// An object without fields.
    pub fn new() -> Object {
        Object::default()
    }

    /// The value of a field.
    pub fn get(&self, name: &str) -> Option<&Value> {
        self.entries.iter().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    /// The value of an entry of a map whose entries are sorted, as [`Object::sort`] leaves them: large maps have many.
    pub fn find(&self, name: &str) -> Option<&Value> {
        let at = self.entries.binary_search_by(|(known, _)| known.as_str().cmp(name)).ok()?;
        Some(&self.entries[at].1)
    }

    /// Sorts the entries, those of all inner objects too.
    pub fn sort(&mut self) {
        self.sort_map();
        self.entries.iter_mut().for_each(|(_, value)| value.sort());
    }

    /// The value of a field, to change it.
    pub fn get_mut(&mut self, name: &str) -> Option<&mut Value> {
        self.entries.iter_mut().find(|(known, _)| known == name).map(|(_, value)| value)
    }

    /// All values, to change them.
    pub fn values_mut(&mut self) -> impl Iterator<Item = &mut Value> {
        self.entries.iter_mut().map(|(_, value)| value)
    }

    /// The string of a field; none if it is absent or no string.
    pub fn str(&self, name: &str) -> Option<&str> {
        self.get(name)?.as_str()
    }

    /// The struct or map of a field.
    pub fn object(&self, name: &str) -> Option<&Object> {
        self.get(name)?.as_object()
    }

    /// The list of a field; an absent one is empty.
    pub fn list(&self, name: &str) -> &[Value] {
        match self.get(name) {
            Some(Value::List(items)) => items,
            _ => &[],
        }
    }

    /// The value at a path of field names.
    pub fn at(&self, path: &[&str]) -> Option<&Value> {
        let (last, parents) = path.split_last()?;
        parents.iter().try_fold(self, |object, name| object.object(name))?.get(last)
    }

    /// Sets a field, at the end if it is new: codecs order the fields of structs by themselves.
    pub fn set(&mut self, name: impl Into<Text>, value: Value) {
        let name = name.into();
        match self.get_mut(&name) {
            Some(held) => *held = value,
            None => self.entries.push((name, value)),
        }
    }

    /// Removes a field.
    pub fn remove(&mut self, name: &str) -> Option<Value> {
        let at = self.entries.iter().position(|(known, _)| known == name)?;
        Some(self.entries.remove(at).1)
    }

    /// The struct or map of a field, created if it is absent or of another type.
    pub fn child(&mut self, name: &'static str) -> &mut Object {
        let at = match self.entries.iter().position(|(known, _)| known == name) {
            Some(at) => at,
            None => {
                self.entries.push((Text::fixed(name), Value::Null));
                self.entries.len() - 1
            }
        };
        let value = &mut self.entries[at].1;
        if !matches!(value, Value::Object(_)) {
            *value = Value::Object(Object::new());
        }
        match value {
            Value::Object(object) => object,
            _ => unreachable!("it was made an object above"),
        }
    }

    /// The fields in order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&Text, &Value)> {
        self.entries.iter().map(|(name, value)| (name, value))
    }

    /// An object of these fields, in this order.
    pub fn from_entries(entries: Vec<(Text, Value)>) -> Object {
        Object { entries }
    }

    /// The fields in order, borrowed.
    pub fn entries(&self) -> &[(Text, Value)] {
        &self.entries
    }

    /// The fields in order, owned.
    pub fn into_entries(self) -> Vec<(Text, Value)> {
        self.entries
    }

    /// How many fields it has.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether it has none.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The `kind`; empty if absent.
    pub fn kind(&self) -> &str {
        self.str("kind").unwrap_or_default()
    }

    /// The `apiVersion`; empty if absent.
    pub fn api_version(&self) -> &str {
        self.str("apiVersion").unwrap_or_default()
    }

    /// Sorts the entries of a map by key and keeps the last of equal ones, as Go's map would.
    pub(crate) fn sort_map(&mut self) {
        if self.entries.is_sorted_by(|one, next| one.0 < next.0) {
            return;
        }
        self.entries.sort_by(|one, next| one.0.cmp(&next.0));
        let mut kept: Vec<(Text, Value)> = Vec::with_capacity(self.entries.len());
        for entry in self.entries.drain(..) {
            match kept.last_mut() {
                Some(last) if last.0 == entry.0 => *last = entry,
                _ => kept.push(entry),
            }
        }
        self.entries = kept;
    }
}

impl Value {
    fn sort(&mut self) {
        match self {
            Value::Object(object) => object.sort(),
            Value::List(items) => items.iter_mut().for_each(Value::sort),
            _ => {}
        }
    }

    /// The string, if it is one.
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Value::String(text) => Some(text),
            _ => None,
        }
    }

    /// The integer, if it is one and fits.
    pub fn as_i64(&self) -> Option<i64> {
        match *self {
            Value::Int(number) => Some(number),
            Value::Uint(number) => number.try_into().ok(),
            _ => None,
        }
    }

    /// The boolean, if it is one.
    pub fn as_bool(&self) -> Option<bool> {
        match *self {
            Value::Bool(value) => Some(value),
            _ => None,
        }
    }

    /// The struct or map, if it is one.
    pub fn as_object(&self) -> Option<&Object> {
        match self {
            Value::Object(object) => Some(object),
            _ => None,
        }
    }

    /// The struct or map, to change it.
    pub fn as_object_mut(&mut self) -> Option<&mut Object> {
        match self {
            Value::Object(object) => Some(object),
            _ => None,
        }
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Value {
        Value::String(Text::from(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_lead_to_values() {
        let mut object = Object::new();
        object.child("spec").child("template").set("name", Value::from("a"));
        assert_eq!(object.at(&["spec", "template", "name"]).and_then(Value::as_str), Some("a"));
        assert_eq!(object.at(&["spec", "name"]), None);
        assert_eq!(object.at(&["spec", "template", "name", "deeper"]), None);
    }

    #[test]
    fn a_map_keeps_the_last_of_equal_keys() {
        let mut map = Object::new();
        for (name, number) in [("b", 1), ("a", 2), ("b", 3)] {
            map.entries.push((Text::from(name), Value::Int(number)));
        }
        map.sort_map();
        let held: Vec<_> = map.iter().map(|(name, value)| (name.as_str(), value.as_i64())).collect();
        assert_eq!(held, [("a", Some(2)), ("b", Some(3))]);
    }
}
