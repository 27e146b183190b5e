//! Helpers that read and change nested fields of an object.

use keelson_schema::{Object, Text, Value};

/// The structs of a list, to change them.
pub(crate) fn items<'a>(
    object: &'a mut Object,
    name: &str,
) -> impl Iterator<Item = &'a mut Object> + use<'a> {
    let found = match object.get_mut(name) {
        Some(Value::List(items)) => items.as_mut_slice(),
        _ => &mut [],
    };
    found.iter_mut().filter_map(Value::as_object_mut)
}

/// The struct or map at a path, to change it.
pub(crate) fn object_at_mut<'a>(object: &'a mut Object, path: &[&str]) -> Option<&'a mut Object> {
    path.iter().try_fold(object, |object, name| object.get_mut(name)?.as_object_mut())
}

/// The string at a path; empty if there is none.
pub(crate) fn text<'a>(object: &'a Object, path: &[&str]) -> &'a str {
    object.at(path).and_then(Value::as_str).unwrap_or_default()
}

/// Whether a field is missing, or an empty list, map or string.
pub(crate) fn is_empty(value: Option<&Value>) -> bool {
    match value {
        None | Some(Value::Null) => true,
        Some(Value::List(items)) => items.is_empty(),
        Some(Value::Object(map)) => map.is_empty(),
        Some(Value::String(text)) => text.is_empty(),
        Some(_) => false,
    }
}

/// Gives a field another name.
pub(crate) fn rename(object: &mut Object, from: &str, to: &'static str) {
    if let Some(value) = object.remove(from) {
        object.set(Text::fixed(to), value);
    }
}

/// Sets a field, or removes it where there is no value.
pub(crate) fn put(object: &mut Object, name: &'static str, value: Option<Value>) {
    match value {
        Some(value) => object.set(Text::fixed(name), value),
        None => drop(object.remove(name)),
    }
}
