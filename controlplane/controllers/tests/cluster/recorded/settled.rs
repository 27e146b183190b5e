//! Normalizes states, so that two runs of a scenario compare equal. Recorded states and ours are treated alike.

use std::collections::BTreeSet;

use serde_json::{Value, json};

/// A state without what a run chooses by itself.
pub(super) fn settled(path: &str, mut state: Value) -> Value {
    if path.contains("/*/") {
        mask(&mut state, "");
        state.as_array_mut().into_iter().flatten().for_each(sort_addresses);
        let mut items: Vec<String> =
            state.as_array().into_iter().flatten().map(|item| without_ids(&item.to_string())).collect();
        items.sort_unstable();
        if path.contains("/events") {
            items.dedup();
        }
        return items.iter().map(|item| serde_json::from_str::<Value>(item).unwrap()).collect();
    }
    if path.contains("/events") {
        // How often something is told, and about which revision, depends on who is how fast.
        let told = |event: &Value| {
            let (about, source) = (&event["involvedObject"], &event["source"]["component"]);
            json!([about["kind"], about["name"], event["type"], event["reason"], event["message"], source])
                .to_string()
        };
        let told: BTreeSet<String> = state.as_array().into_iter().flatten().map(told).collect();
        return told.into_iter().collect();
    }
    if path.contains("/endpoint") {
        of_endpoints(&mut state);
    }
    mask(&mut state, "");
    serde_json::from_str(&without_ids(&state.to_string())).unwrap()
}

/// Takes away what depends on how many changes one write is for: which change was the first, and who wrote what how often. The
/// names of slices are chance, and so is the order in which upstream fills them.
fn of_endpoints(state: &mut Value) {
    let clean = |object: &mut Value| {
        sort_addresses(object);
        let Some(metadata) = object["metadata"].as_object_mut() else { return };
        for field in ["name", "generation", "managedFields"] {
            metadata.remove(field);
        }
        let annotations = metadata.get_mut("annotations").and_then(Value::as_object_mut);
        let is_bare = annotations.is_some_and(|annotations| {
            annotations.remove("endpoints.kubernetes.io/last-change-trigger-time");
            annotations.is_empty()
        });
        if is_bare {
            metadata.remove("annotations");
        }
    };
    match state {
        Value::Array(slices) => slices.iter_mut().for_each(clean),
        Value::Object(_) => clean(state),
        _ => {}
    }
    sort(state);
}

/// Sorts what upstream has in the order of its maps, and what it sorts by the ids of pods: the subsets of Endpoints, by a hash,
/// and addresses that several pods have.
fn sort_addresses(object: &mut Value) {
    for subset in object.get_mut("subsets").and_then(Value::as_array_mut).into_iter().flatten() {
        for list in ["addresses", "notReadyAddresses"] {
            let Some(Value::Array(addresses)) = subset.get_mut(list) else { continue };
            let same = addresses.chunk_by_mut(|one, other| one["ip"] == other["ip"]);
            same.for_each(|same| same.sort_by_cached_key(|address| without_ids(&address.to_string())));
        }
    }
    ["endpoints", "subsets"].into_iter().for_each(|list| object.get_mut(list).into_iter().for_each(sort));
}

fn sort(list: &mut Value) {
    if let Some(list) = list.as_array_mut() {
        list.sort_by_cached_key(|item| without_ids(&item.to_string()));
    }
}

/// A text in which `<uid>` stands for each id, and `<any>` for each part of a name that nobody has chosen: its end where the
/// server makes it, and the hash of a template, which is another in each version of Kubernetes.
fn without_ids(text: &str) -> String {
    let is_made = |part: &str| {
        part.len() >= 5 && part.bytes().all(|byte| b"bcdfghjklmnpqrstvwxz2456789".contains(&byte))
    };
    let bare = |word: &str| -> String {
        let parts: Vec<_> = word.split('-').map(|part| if is_made(part) { "<any>" } else { part }).collect();
        parts.join("-")
    };
    let is_id = |word: &str| {
        let parts = word.split('-').map(str::len);
        parts.eq([8, 4, 4, 4, 12]) && word.chars().all(|c| c == '-' || c.is_ascii_hexdigit())
    };
    let is_apart = |c: char| c != '-' && !c.is_ascii_alphanumeric();
    text.split_inclusive(is_apart)
        .map(|word| {
            let name = word.trim_end_matches(is_apart);
            let masked = if is_id(name) { "<uid>".to_owned() } else { bare(name) };
            format!("{masked}{}", &word[name.len()..])
        })
        .collect()
}

fn mask(value: &mut Value, field: &str) {
    match value {
        Value::Object(fields) => {
            // By which certificate somebody was known.
            fields.retain(|name, _| name != "extra");
            // Upstream misses a quota that is made before the limits of another are noted, until all is counted again.
            if field == "used" {
                fields.remove("resourcequotas");
            }
            fields.iter_mut().for_each(|(name, value)| mask(value, name));
        }
        Value::Array(items) => {
            items.iter_mut().for_each(|item| mask(item, field));
            if field == "managedFields" {
                items.sort_by_cached_key(|entry| format!("{}{}", entry["manager"], entry["subresource"]));
            }
        }
        Value::String(text) => {
            let masked = match field {
                "certificate" | "token" | "ca.crt" => "<any>",
                "resourceVersion" => "<revision>",
                _ if text.starts_with("2026-01-0") && text.ends_with('Z') => "<time>",
                _ => return,
            };
            *text = masked.to_owned();
        }
        _ => {}
    }
}
