//! Helpers that read a field of an object into a table cell.
//!
//! # Invariants
//! - A missing field is Go's zero value, since upstream reads structs.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::Now;

pub(super) const NONE: &str = "<none>";
pub(super) const UNSET: &str = "<unset>";
pub(super) const UNKNOWN: &str = "<unknown>";

/// The value at a dotted path.
pub(super) fn at<'a>(object: &'a Object, path: &str) -> Option<&'a Value> {
    let (parents, last) = path.rsplit_once('.').unwrap_or(("", path));
    let parents = parents.split('.').filter(|name| !name.is_empty());
    parents.into_iter().try_fold(object, |object, name| object.object(name))?.get(last)
}

/// A string; empty if there is none.
pub(super) fn str_at<'a>(object: &'a Object, path: &str) -> &'a str {
    at(object, path).and_then(Value::as_str).unwrap_or_default()
}

/// A whole number; 0 if there is none.
pub(super) fn int(object: &Object, path: &str) -> i64 {
    at(object, path).and_then(Value::as_i64).unwrap_or_default()
}

/// The objects of a list; none if there is no list.
pub(super) fn items<'a>(
    object: &'a Object,
    path: &str,
) -> impl DoubleEndedIterator<Item = &'a Object> + Clone {
    list(object, path).iter().filter_map(Value::as_object)
}

/// A list; an empty one if there is none.
pub(super) fn list<'a>(object: &'a Object, path: &str) -> &'a [Value] {
    match at(object, path) {
        Some(Value::List(items)) => items,
        _ => &[],
    }
}

/// The strings of a list.
pub(super) fn strings_at<'a>(object: &'a Object, path: &str) -> Vec<&'a str> {
    list(object, path).iter().filter_map(Value::as_str).collect()
}

/// A struct or map.
pub(super) fn object_at<'a>(object: &'a Object, path: &str) -> Option<&'a Object> {
    at(object, path).and_then(Value::as_object)
}

/// The entry of a map whose keys contain dots.
pub(super) fn entry<'a>(object: &'a Object, path: &str, key: &str) -> Option<&'a str> {
    object_at(object, path)?.str(key)
}

pub(super) fn string_cell(text: impl AsRef<str>) -> Value {
    Value::from(text.as_ref())
}

/// The name.
pub(super) fn name(object: &Object) -> Value {
    text(object, "metadata.name")
}

/// The time since the object was created.
pub(super) fn age(object: &Object, now: Now) -> Value {
    since(object, "metadata.creationTimestamp", now)
}

/// The time since a point in time; `<unknown>` if there is none.
pub(super) fn since(object: &Object, path: &str, now: Now) -> Value {
    string_cell(now.since(at(object, path).and_then(Value::as_str)))
}

/// The creation timestamp.
pub(super) fn created(object: &Object) -> Value {
    match str_at(object, "metadata.creationTimestamp") {
        "" => string_cell("0001-01-01T00:00:00Z"),
        time => string_cell(time),
    }
}

/// A string.
pub(super) fn text(object: &Object, path: &str) -> Value {
    string_cell(str_at(object, path))
}

/// A string, or `otherwise` if it is missing or empty.
pub(super) fn text_or(object: &Object, path: &str, otherwise: &str) -> Value {
    string_cell(Some(str_at(object, path)).filter(|text| !text.is_empty()).unwrap_or(otherwise))
}

/// An optional field, or `otherwise` if it is unset.
pub(super) fn optional_or(object: &Object, path: &str, otherwise: &str) -> Value {
    match at(object, path) {
        Some(Value::Int(number)) => string_cell(number.to_string()),
        Some(Value::String(text)) => Value::String(text.clone()),
        _ => string_cell(otherwise),
    }
}

/// A whole number.
pub(super) fn number(object: &Object, path: &str) -> Value {
    Value::Int(int(object, path))
}

/// A boolean; false if there is none.
pub(super) fn bool_at(object: &Object, path: &str) -> bool {
    at(object, path).and_then(Value::as_bool).unwrap_or_default()
}

/// The same as a cell.
pub(super) fn flag(object: &Object, path: &str) -> Value {
    Value::Bool(bool_at(object, path))
}

/// How many elements or entries there are.
pub(super) fn size(object: &Object, path: &str) -> i64 {
    let size = match at(object, path) {
        Some(Value::List(items)) => items.len(),
        Some(Value::Object(map)) => map.len(),
        _ => 0,
    };
    i64::try_from(size).unwrap_or(i64::MAX)
}

/// The same as a cell.
pub(super) fn count(object: &Object, path: &str) -> Value {
    Value::Int(size(object, path))
}

/// A quantity of a list of resources; 0 if it is not there.
pub(super) fn quantity<'a>(object: &'a Object, path: &str, resource: &str) -> &'a str {
    entry(object, path, resource).unwrap_or("0")
}

/// The first condition of a type.
pub(super) fn condition<'a>(object: &'a Object, path: &str, kind: &str) -> Option<&'a Object> {
    items(object, path).find(|condition| str_at(condition, "type") == kind)
}

/// The labels of a map, `<none>` without any.
pub(super) fn labels(map: Option<&Object>) -> Value {
    let mut pairs: Vec<_> = map
        .into_iter()
        .flat_map(Object::iter)
        .map(|(key, value)| (key, value.as_str().unwrap_or_default()))
        .collect();
    pairs.sort();
    let pairs: Vec<_> = pairs.iter().map(|(key, value)| format!("{key}={value}")).collect();
    string_cell(if pairs.is_empty() { NONE.to_owned() } else { pairs.join(",") })
}

/// The first of several texts, and how many more there are. `total` counts those that `shown` leaves out too.
pub(super) fn shortened(shown: &[String], total: usize, most: usize, separator: &str) -> String {
    let text = shown[..shown.len().min(most)].join(separator);
    if total > most { format!("{text} + {} more...", total - most) } else { text }
}

/// The names and images of containers.
pub(super) fn containers(object: &Object, path: &str) -> [Value; 2] {
    ["name", "image"].map(|field| {
        let found: Vec<_> = items(object, path).map(|container| str_at(container, field)).collect();
        string_cell(found.join(","))
    })
}

/// The first strings and a count of the rest; `<unset>` if empty.
pub(super) fn list_with_more(texts: &[String], most: usize) -> String {
    Some(shortened(texts, texts.len(), most, ","))
        .filter(|text| !text.is_empty())
        .unwrap_or_else(|| UNSET.to_owned())
}
