//! Merges the OpenAPI v2 documents of aggregated API servers.
//!
//! # Invariants
//! - Existing definitions and parameters keep their names.
//! - A conflicting one is added as `NAME_v2`, and its references are rewritten.
//! - Names are visited in sorted order; upstream's order is random.
//!
//! Source: kube-openapi `pkg/aggregator`.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Map, Value};

use crate::document::Sink;

const DEFINITIONS: &str = "definitions";
const PARAMETERS: &str = "parameters";
const PATHS: &str = "paths";
const REFERENCE: &str = "$ref";
/// The only key in which two equal definitions may differ.
const KINDS: &str = "x-kubernetes-group-version-kind";

/// A document without the paths that do not begin with `prefix`, and without the types that only those needed.
pub fn filter_by_path_prefix(document: &Value, prefix: &str) -> Value {
    filtered(document, |path| path.starts_with(prefix))
}

fn filtered(document: &Value, stays: impl Fn(&str) -> bool) -> Value {
    let mut left = document.clone();
    let Some(paths) = left.get_mut(PATHS).and_then(Value::as_object_mut) else { return left };
    paths.retain(|path, _| stays(path));
    let (before, after) = (used(document), used(&left));
    if let Some(definitions) = left.get_mut(DEFINITIONS).and_then(Value::as_object_mut) {
        // Definitions that were never referenced are there for another reason.
        definitions.retain(|name, _| after.contains(name) || !before.contains(name));
    }
    left
}

/// The definitions that a document's paths reference, transitively.
fn used(document: &Value) -> BTreeSet<String> {
    let (mut definitions, mut parameters) = (BTreeSet::new(), BTreeSet::new());
    let mut open = vec![&document[PATHS]];
    while let Some(value) = open.pop() {
        match value {
            Value::Object(members) => {
                open.extend(members.values());
                let Some(Value::String(reference)) = members.get(REFERENCE) else { continue };
                for (kind, known) in [(DEFINITIONS, &mut definitions), (PARAMETERS, &mut parameters)] {
                    if let Some(name) = named(reference, kind)
                        && known.insert(name.to_owned())
                    {
                        open.push(&document[kind][name]);
                    }
                }
            }
            Value::Array(items) => open.extend(items),
            _ => {}
        }
    }
    definitions
}

/// The name in a reference to a type or a parameter: `#/definitions/NAME`.
fn named<'a>(reference: &'a str, kind: &str) -> Option<&'a str> {
    reference.strip_prefix("#/")?.strip_prefix(kind)?.strip_prefix('/')
}

/// Adds another document's new paths, with their definitions and parameters.
pub fn merge(document: &mut Value, other: &Value) {
    let Some(theirs) = other[PATHS].as_object() else { return };
    let own = document[PATHS].as_object();
    let is_new = |path: &str| own.is_none_or(|own| !own.contains_key(path));
    if !theirs.keys().any(|path| is_new(path)) {
        return;
    }
    let mut other = filtered(other, is_new);
    for (kind, same) in [(DEFINITIONS, is_same_type as fn(&Value, &Value) -> bool), (PARAMETERS, Value::eq)] {
        let renames = renames(&document[kind], &other[kind], same);
        if !renames.is_empty() {
            rename(&mut other, kind, &renames);
        }
    }
    for kind in [DEFINITIONS, PARAMETERS, PATHS] {
        let Some(Value::Object(theirs)) = other.get_mut(kind).map(Value::take) else { continue };
        let Some(own) = members(document, kind) else { continue };
        for (name, value) in theirs {
            match own.get_mut(&name) {
                None => drop(own.insert(name, value)),
                Some(existing) if kind == DEFINITIONS => add_kinds(existing, &value),
                Some(_) => {}
            }
        }
    }
}

/// Writes a document in pieces.
pub(crate) fn write(document: &Value, out: &mut dyn Sink) {
    for (name, value) in document.as_object().into_iter().flatten() {
        let long = [DEFINITIONS, PARAMETERS, PATHS].into_iter().find(|long| long == name);
        let Some((long, members)) = long.zip(value.as_object()) else {
            out.member(name, value);
            continue;
        };
        out.open(long);
        members.iter().for_each(|(name, value)| out.member(name, value));
        out.close();
    }
}

fn members<'a>(document: &'a mut Value, kind: &str) -> Option<&'a mut Map<String, Value>> {
    document.as_object_mut()?.entry(kind).or_insert_with(|| Value::Object(Map::new())).as_object_mut()
}

/// New names for conflicting definitions or parameters.
fn renames(own: &Value, theirs: &Value, same: fn(&Value, &Value) -> bool) -> BTreeMap<String, String> {
    let mut renames = BTreeMap::new();
    let mut given = BTreeSet::new();
    for (name, value) in theirs.as_object().into_iter().flatten() {
        if own.get(name).is_none_or(|existing| same(existing, value)) {
            continue;
        }
        let names = (2..).map(|number| format!("{name}_v{number}"));
        let fits = |new: &String| match own.get(new) {
            // Already added by another document.
            Some(existing) => same(existing, value),
            None => !given.contains(new) && theirs.get(new).is_none(),
        };
        if let Some(new) = names.into_iter().find(fits) {
            given.insert(new.clone());
            renames.insert(name.clone(), new);
        }
    }
    renames
}

/// Renames definitions or parameters, and all references to them.
fn rename(document: &mut Value, kind: &str, renames: &BTreeMap<String, String>) {
    if let Some(Value::Object(all)) = document.get_mut(kind) {
        let renamed = std::mem::take(all).into_iter();
        *all = renamed.map(|(name, value)| (renames.get(&name).cloned().unwrap_or(name), value)).collect();
    }
    let mut open = vec![document];
    while let Some(value) = open.pop() {
        match value {
            Value::Object(members) => {
                if let Some(Value::String(reference)) = members.get_mut(REFERENCE)
                    && let Some(new) = named(reference, kind).and_then(|name| renames.get(name))
                {
                    *reference = format!("#/{kind}/{new}");
                }
                open.extend(members.values_mut());
            }
            Value::Array(items) => open.extend(items),
            _ => {}
        }
    }
}

/// Whether two definitions are equal, ignoring their kinds.
fn is_same_type(one: &Value, other: &Value) -> bool {
    let (Value::Object(one), Value::Object(other)) = (one, other) else { return one == other };
    let count = |members: &Map<String, Value>| members.len() - usize::from(members.contains_key(KINDS));
    count(one) == count(other)
        && one.iter().all(|(name, value)| name == KINDS || other.get(name) == Some(value))
}

/// Merges the kinds of an equal definition.
fn add_kinds(existing: &mut Value, other: &Value) {
    let (Some(new), Value::Object(existing)) = (other[KINDS].as_array(), existing) else { return };
    let Some(Value::Array(known)) = existing.get_mut(KINDS) else {
        existing.insert(KINDS.to_owned(), Value::from(new.clone()));
        return;
    };
    let name = |kind: &Value| {
        let word = |name: &str| kind[name].as_str().unwrap_or_default();
        format!("{}/{}.{}", word("group"), word("version"), word("kind"))
    };
    let more: Vec<_> = new
        .iter()
        .filter(|kind| !known.iter().any(|existing| name(existing) == name(kind)))
        .cloned()
        .collect();
    if !more.is_empty() {
        known.extend(more);
        known.sort_by_key(name);
    }
}
