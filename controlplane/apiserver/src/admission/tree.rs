//! Helpers that read and change nested fields of objects.
//!
//! # Invariants
//! - Map entries stay sorted by key, as the codecs leave them.

use keelson_schema::{Object, Text, Value};

/// The string at a path; empty if there is none.
pub(crate) fn text<'a>(object: &'a Object, path: &[&str]) -> &'a str {
    object.at(path).and_then(Value::as_str).unwrap_or_default()
}

/// The boolean at a path; false if unset.
pub(crate) fn is_true(object: &Object, path: &[&str]) -> bool {
    object.at(path).and_then(Value::as_bool).unwrap_or_default()
}

/// The items of a list at a path.
pub(crate) fn list<'a>(object: &'a Object, path: &[&str]) -> &'a [Value] {
    match object.at(path) {
        Some(Value::List(items)) => items,
        _ => &[],
    }
}

/// The structs of a list at a path.
pub(crate) fn structs<'a>(object: &'a Object, path: &[&str]) -> impl Iterator<Item = &'a Object> + use<'a> {
    list(object, path).iter().filter_map(Value::as_object)
}

/// The structs of a field that is a list, to change them.
pub(crate) fn structs_mut<'a>(
    object: &'a mut Object,
    name: &str,
) -> impl Iterator<Item = &'a mut Object> + use<'a> {
    let items = match object.get_mut(name) {
        Some(Value::List(items)) => items.as_mut_slice(),
        _ => &mut [],
    };
    items.iter_mut().filter_map(Value::as_object_mut)
}

/// The entries of a map of strings at a path.
pub(crate) fn entries<'a>(
    object: &'a Object,
    path: &[&str],
) -> impl Iterator<Item = (&'a str, &'a str)> + use<'a> {
    let map = object.at(path).and_then(Value::as_object);
    map.into_iter()
        .flat_map(Object::iter)
        .map(|(key, value)| (key.as_str(), value.as_str().unwrap_or_default()))
}

/// Appends to a list, creating it if needed.
pub(crate) fn push(object: &mut Object, name: &'static str, item: Value) {
    match object.get_mut(name) {
        Some(Value::List(items)) => items.push(item),
        _ => object.set(Text::fixed(name), Value::List(vec![item])),
    }
}

/// Sets a map entry, keeping the keys sorted.
pub(crate) fn insert(map: &mut Object, key: &str, value: Value) {
    if let Some(held) = map.get_mut(key) {
        *held = value;
        return;
    }
    let mut entries = std::mem::take(map).into_entries();
    let at = entries.partition_point(|(known, _)| known.as_str() < key);
    entries.insert(at, (Text::from(key), value));
    *map = Object::from_entries(entries);
}

/// A struct of these fields.
pub(crate) fn fields<const N: usize>(fields: [(&'static str, Value); N]) -> Value {
    Value::Object(Object::from_entries(fields.map(|(name, value)| (Text::fixed(name), value)).into()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_of_maps_keep_their_order() {
        let mut map = Object::new();
        for key in ["b", "c", "a", "b"] {
            insert(&mut map, key, Value::from(key));
        }
        assert_eq!(map.iter().map(|(key, _)| key.as_str()).collect::<Vec<_>>(), ["a", "b", "c"]);
    }
}
