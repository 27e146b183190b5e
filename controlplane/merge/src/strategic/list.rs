//! The merge of lists: by key, by value, or not at all.
//!
//! # Invariants
//! - Every list is walked a fixed number of times.
//!
//! Source: k8s.io/apimachinery `util/strategicpatch/patch.go` (`mergeSlice`, `mergePatchIntoOriginal`).

use std::mem::discriminant;

use hashbrown::{HashMap, HashSet};
use keelson_schema::{Object, Value};

use super::directive::{BAD_ORDER, DIRECTIVE, ORDER, unknown, without_directives};
use super::order::{Positions, normalize_element_order};
use super::patch_meta::{PatchMeta, Target};
use super::scalar::Scalar;
use super::{LIST, MAP, PatchError, merge, missing_merge_key, wrong_type};
use crate::go::format_value;

/// Merges or replaces a list, according to its patch strategy.
pub(super) fn with_strategy(
    target: Target<'_>,
    strategy: &PatchMeta,
    original: Vec<Value>,
    patch: Vec<Value>,
) -> Result<Vec<Value>, PatchError> {
    if strategy.merges { merged(target, original, patch, strategy.key, false) } else { Ok(patch) }
}

/// Merges the patch's elements into a list, or with `delete` removes them.
pub(super) fn merged(
    target: Target<'_>,
    original: Vec<Value>,
    patch: Vec<Value>,
    key: &str,
    delete: bool,
) -> Result<Vec<Value>, PatchError> {
    if original.is_empty() && patch.is_empty() {
        return Ok(original);
    }
    target.step(original.len() + patch.len())?;
    if !are_maps(&[&original, &patch])? {
        let known: HashSet<Scalar> = patch.iter().filter_map(Scalar::of).collect();
        let is_known = |element: &Value| Scalar::of(element).is_some_and(|element| known.contains(&element));
        if delete {
            return Ok(original.into_iter().filter(|element| !is_known(element)).collect());
        }
        let (wanted, places) = (Positions::new(&patch, ""), Positions::new(&original, ""));
        let mut seen = HashSet::new();
        let all =
            original.into_iter().chain(patch).filter(|element| seen.insert(Scalar::of(element))).collect();
        return Ok(normalize_element_order(all, &wanted, &places, ""));
    }
    if key.is_empty() {
        return Err(PatchError::Other(format!("cannot merge lists without merge key for {}", target.name())));
    }
    let (original, patch) = special(original, patch, key)?;
    let (wanted, places) = (Positions::new(&patch, key), Positions::new(&original, key));
    let merged = by_key(target, original, patch, key)?;
    if let Some(bare) =
        merged.iter().find(|element| element.as_object().is_none_or(|map| map.get(key).is_none()))
    {
        return Err(missing_merge_key(bare, key));
    }
    Ok(normalize_element_order(merged, &wanted, &places, key))
}

/// Whether the elements are maps: all of them, or none.
fn are_maps(lists: &[&[Value]]) -> Result<bool, PatchError> {
    let mut elements = lists.iter().copied().flatten();
    let Some(first) = elements.next() else {
        return Err(PatchError::Other("no elements in any of the given slices".to_owned()));
    };
    if let Value::List(_) = first {
        return Err(PatchError::Unsupported("lists of lists are not supported"));
    }
    if elements.any(|element| discriminant(element) != discriminant(first)) {
        let lists: Vec<_> = lists.iter().map(|list| format_value(&Value::List(list.to_vec()))).collect();
        return Err(PatchError::Other(format!(
            "list element types are not identical: [{}]",
            lists.join(" ")
        )));
    }
    Ok(matches!(first, Value::Object(_)))
}

/// Applies the elements with a `$patch` directive and removes them from the patch.
fn special(
    original: Vec<Value>,
    patch: Vec<Value>,
    key: &str,
) -> Result<(Vec<Value>, Vec<Value>), PatchError> {
    let mut plain = Vec::with_capacity(patch.len());
    let mut deleted = HashSet::new();
    let mut replaces = false;
    for element in patch {
        let map = element.as_object().expect("all elements are maps");
        let Some(found) = map.get(DIRECTIVE) else {
            plain.push(element);
            continue;
        };
        match found.as_str() {
            Some("delete") => match map.get(key) {
                Some(value) => deleted.extend(Scalar::of(value)),
                None => return Err(missing_merge_key(&element, key)),
            },
            Some("replace") => replaces = true,
            Some("merge") => {
                return Err(PatchError::Other(
                    "merging lists cannot yet be specified in the patch".to_owned(),
                ));
            }
            _ => return Err(unknown(found, map)),
        }
    }
    if replaces {
        return Ok((plain, Vec::new()));
    }
    let stays =
        |element: &Value| Scalar::of_element(element, key).is_none_or(|found| !deleted.contains(&found));
    Ok((original.into_iter().filter(stays).collect(), plain))
}

/// Merges elements of equal keys and adds the others.
fn by_key(
    target: Target<'_>,
    original: Vec<Value>,
    patch: Vec<Value>,
    key: &str,
) -> Result<Vec<Value>, PatchError> {
    let mut merged = original;
    let mut places: HashMap<Scalar, usize> = HashMap::with_capacity(merged.len());
    for (at, element) in merged.iter().enumerate() {
        if let Some(found) = Scalar::of_element(element, key) {
            places.entry(found).or_insert(at);
        }
    }
    for element in patch {
        let Value::Object(map) = element else { continue };
        let Some(value) = map.get(key) else { return Err(missing_merge_key(&Value::Object(map), key)) };
        let Some(found) = Scalar::of(value) else {
            merged.push(Value::Object(map));
            continue;
        };
        match places.get(&found) {
            Some(&at) => {
                let original = match std::mem::take(&mut merged[at]) {
                    Value::Object(original) => original,
                    _ => Object::new(),
                };
                merged[at] = Value::Object(merge(target, original, map)?);
            }
            None => {
                places.insert(found, merged.len());
                merged.push(Value::Object(map));
            }
        }
    }
    Ok(merged)
}

/// Patches a list that has a `$setElementOrder` directive.
pub(super) fn ordered(
    target: Target<'_>,
    name: &str,
    original: Option<Value>,
    patch: Option<Value>,
    order: Value,
) -> Result<Option<Value>, PatchError> {
    let list = |value: Value| match value {
        Value::List(items) => Ok(items),
        other => Err(wrong_type(LIST, &other)),
    };
    let order = list(order)?;
    let (original, patch) = (original.map(list).transpose()?, patch.map(list).transpose()?);
    let (inner, strategy) = target.elements(name)?;
    let key = strategy.key;
    check_order(patch.as_deref().unwrap_or_default(), &order, key)?;
    let places = Positions::new(original.as_deref().unwrap_or_default(), key);
    // Upstream requires at least one element, and one element type, whatever the strategy.
    let check = || are_maps(&[original.as_deref().unwrap_or_default(), patch.as_deref().unwrap_or_default()]);
    let merged = match (&original, &patch) {
        (None, None) => return Ok(None),
        _ => {
            check()?;
            match (original, patch) {
                (Some(original), Some(patch)) => with_strategy(inner, &strategy, original, patch)?,
                (None, Some(patch)) => patch.into_iter().filter_map(without_directives).collect(),
                (original, _) => original.unwrap_or_default(),
            }
        }
    };
    if !key.is_empty() {
        for element in merged.iter().chain(&order) {
            match element.as_object() {
                None => return Err(wrong_type(MAP, element)),
                Some(map) if map.get(key).is_none() => return Err(missing_merge_key(element, key)),
                Some(_) => {}
            }
        }
    }
    Ok(Some(Value::List(normalize_element_order(merged, &Positions::new(&order, key), &places, key))))
}

/// The patch's elements must follow its own `$setElementOrder`.
fn check_order(patch: &[Value], order: &[Value], key: &str) -> Result<(), PatchError> {
    if patch.is_empty() || order.is_empty() {
        return Ok(());
    }
    let has_directive = |element: &Value| element.as_object().is_some_and(|map| map.get(DIRECTIVE).is_some());
    if let Some(bare) = patch.iter().find(|element| !key.is_empty() && element.as_object().is_none()) {
        return Err(wrong_type(MAP, bare));
    }
    let mut wanted = order.iter();
    for element in patch.iter().filter(|element| !has_directive(element)) {
        let found = loop {
            let Some(next) = wanted.next() else { break false };
            if !key.is_empty() {
                let bare = |element: &Value| element.as_object().is_none_or(|map| map.get(key).is_none());
                if let Some(bare) = [element, next].into_iter().find(|element| bare(element)) {
                    return Err(if bare.as_object().is_some() {
                        missing_merge_key(bare, key)
                    } else {
                        BAD_ORDER
                    });
                }
            }
            if Scalar::of_element(element, key) == Scalar::of_element(next, key) {
                break true;
            }
        };
        if !found {
            let (patch, order) =
                (format_value(&Value::List(patch.to_vec())), format_value(&Value::List(order.to_vec())));
            return Err(PatchError::Other(format!(
                "The order in patch list:\n{patch}\n doesn't match {ORDER} list:\n{order}\n"
            )));
        }
    }
    Ok(())
}
