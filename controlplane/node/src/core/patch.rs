//! The strategic merge patch between two statuses.
//!
//! # Invariants
//! - Applied to the old status it gives the new one.
//! - Unchanged fields are left out.
//! - Concurrent writes to other entries of the same lists survive.
//!
//! Source: k8s.io/apimachinery `pkg/util/strategicpatch/patch.go` (`CreateTwoWayMergePatch`).

use serde_json::{Map, Value, json};

/// Lists and their merge keys. All others are replaced as a whole.
const KEYS: [(&str, &str); 3] = [("conditions", "type"), ("podIPs", "ip"), ("hostIPs", "ip")];

/// The patch from an old object to a new one; none if nothing changes.
pub fn between(old: &Value, new: &Value) -> Option<Value> {
    let empty = Map::new();
    let (old, new) = (old.as_object().unwrap_or(&empty), new.as_object().unwrap_or(&empty));
    let mut patch = Map::new();
    for (name, value) in new {
        let before = old.get(name).unwrap_or(&Value::Null);
        if before == value {
            continue;
        }
        let key = KEYS.iter().find(|(list, _)| list == name).map(|(_, key)| *key);
        match (before, value, key) {
            (Value::Array(before), Value::Array(after), Some(key)) => {
                list(name, key, before, after, &mut patch);
            }
            (Value::Object(_), Value::Object(_), _) => {
                patch.extend(between(before, value).map(|inner| (name.clone(), inner)));
            }
            _ => drop(patch.insert(name.clone(), value.clone())),
        }
    }
    let gone = old.keys().filter(|name| !new.contains_key(*name));
    patch.extend(gone.map(|name| (name.clone(), Value::Null)));
    (!patch.is_empty()).then_some(Value::Object(patch))
}

/// The patch of a list with a merge key.
fn list(name: &str, key: &str, old: &[Value], new: &[Value], patch: &mut Map<String, Value>) {
    let find = |all: &[Value], wanted: &Value| all.iter().find(|entry| entry[key] == wanted[key]).cloned();
    let changed = new.iter().filter_map(|entry| match find(old, entry) {
        None => Some(entry.clone()),
        Some(before) => between(&before, entry).map(|mut inner| {
            inner[key] = entry[key].clone();
            inner
        }),
    });
    let gone = old.iter().filter(|entry| find(new, entry).is_none());
    let gone = gone.map(|entry| json!({ "$patch": "delete", key: entry[key] }));
    let entries: Vec<Value> = changed.chain(gone).collect();
    if !entries.is_empty() {
        patch.insert(name.to_owned(), entries.into());
    }
    let order: Vec<Value> = new.iter().map(|entry| json!({ key: entry[key] })).collect();
    patch.insert(format!("$setElementOrder/{name}"), order.into());
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_named_and_what_is_equal_is_left_out() {
        let old = json!({
            "phase": "Pending", "reason": "x", "same": { "a": 1 }, "inner": { "a": 1, "b": 2 }, "list": [1],
            "conditions": [{ "type": "A", "status": "True", "reason": "r" }, { "type": "B" }, { "type": "C" }],
        });
        let new = json!({
            "phase": "Running", "same": { "a": 1 }, "inner": { "a": 1, "b": 3 }, "list": [1, 2],
            "conditions": [{ "type": "C" }, { "type": "A", "status": "False" }, { "type": "D" }],
        });
        let expected = json!({
            "phase": "Running", "reason": null, "inner": { "b": 3 }, "list": [1, 2],
            "conditions": [
                { "type": "A", "status": "False", "reason": null }, { "type": "D" },
                { "$patch": "delete", "type": "B" },
            ],
            "$setElementOrder/conditions": [{ "type": "C" }, { "type": "A" }, { "type": "D" }],
        });
        assert_eq!(between(&old, &new), Some(expected));
        assert_eq!(between(&old, &old), None);
        assert_eq!(between(&Value::Null, &json!({ "a": 1 })), Some(json!({ "a": 1 })));
    }
}
