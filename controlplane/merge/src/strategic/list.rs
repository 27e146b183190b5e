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
use super::field::{Strategy, Target};
use super::order::{Places, settle};
use super::scalar::Scalar;
use super::{Fault, LIST, MAP, merge, without_key, wrong_type};
use crate::go::shown;

/// Merges or replaces a list, according to its patch strategy.
pub(super) fn with_strategy(
    target: Target<'_>,
    strategy: &Strategy,
    held: Vec<Value>,
    patch: Vec<Value>,
) -> Result<Vec<Value>, Fault> {
    if strategy.merges { merged(target, held, patch, strategy.key, false) } else { Ok(patch) }
}

/// Merges the patch's elements into a list, or with `delete` removes them.
pub(super) fn merged(
    target: Target<'_>,
    held: Vec<Value>,
    patch: Vec<Value>,
    key: &str,
    delete: bool,
) -> Result<Vec<Value>, Fault> {
    if held.is_empty() && patch.is_empty() {
        return Ok(held);
    }
    target.step(held.len() + patch.len())?;
    if !are_maps(&[&held, &patch])? {
        let known: HashSet<Scalar> = patch.iter().filter_map(Scalar::of).collect();
        let is_known = |element: &Value| Scalar::of(element).is_some_and(|element| known.contains(&element));
        if delete {
            return Ok(held.into_iter().filter(|element| !is_known(element)).collect());
        }
        let (wanted, places) = (Places::new(&patch, ""), Places::new(&held, ""));
        let mut seen = HashSet::new();
        let all = held.into_iter().chain(patch).filter(|element| seen.insert(Scalar::of(element))).collect();
        return Ok(settle(all, &wanted, &places, ""));
    }
    if key.is_empty() {
        return Err(Fault::Other(format!("cannot merge lists without merge key for {}", target.name())));
    }
    let (held, patch) = special(held, patch, key)?;
    let (wanted, places) = (Places::new(&patch, key), Places::new(&held, key));
    let merged = by_key(target, held, patch, key)?;
    if let Some(bare) =
        merged.iter().find(|element| element.as_object().is_none_or(|map| map.get(key).is_none()))
    {
        return Err(without_key(bare, key));
    }
    Ok(settle(merged, &wanted, &places, key))
}

/// Whether the elements are maps: all of them, or none.
fn are_maps(lists: &[&[Value]]) -> Result<bool, Fault> {
    let mut elements = lists.iter().copied().flatten();
    let Some(first) = elements.next() else {
        return Err(Fault::Other("no elements in any of the given slices".to_owned()));
    };
    if let Value::List(_) = first {
        return Err(Fault::Unsupported("lists of lists are not supported"));
    }
    if elements.any(|element| discriminant(element) != discriminant(first)) {
        let lists: Vec<_> = lists.iter().map(|list| shown(&Value::List(list.to_vec()))).collect();
        return Err(Fault::Other(format!("list element types are not identical: [{}]", lists.join(" "))));
    }
    Ok(matches!(first, Value::Object(_)))
}

/// Applies the elements with a `$patch` directive and removes them from the patch.
fn special(held: Vec<Value>, patch: Vec<Value>, key: &str) -> Result<(Vec<Value>, Vec<Value>), Fault> {
    let mut plain = Vec::with_capacity(patch.len());
    let mut gone = HashSet::new();
    let mut replaces = false;
    for element in patch {
        let map = element.as_object().expect("all elements are maps");
        let Some(found) = map.get(DIRECTIVE) else {
            plain.push(element);
            continue;
        };
        match found.as_str() {
            Some("delete") => match map.get(key) {
                Some(value) => gone.extend(Scalar::of(value)),
                None => return Err(without_key(&element, key)),
            },
            Some("replace") => replaces = true,
            Some("merge") => {
                return Err(Fault::Other("merging lists cannot yet be specified in the patch".to_owned()));
            }
            _ => return Err(unknown(found, map)),
        }
    }
    if replaces {
        return Ok((plain, Vec::new()));
    }
    let stays = |element: &Value| Scalar::of_element(element, key).is_none_or(|found| !gone.contains(&found));
    Ok((held.into_iter().filter(stays).collect(), plain))
}

/// Merges elements of equal keys and adds the others.
fn by_key(target: Target<'_>, held: Vec<Value>, patch: Vec<Value>, key: &str) -> Result<Vec<Value>, Fault> {
    let mut merged = held;
    let mut places: HashMap<Scalar, usize> = HashMap::with_capacity(merged.len());
    for (at, element) in merged.iter().enumerate() {
        if let Some(found) = Scalar::of_element(element, key) {
            places.entry(found).or_insert(at);
        }
    }
    for element in patch {
        let Value::Object(map) = element else { continue };
        let Some(value) = map.get(key) else { return Err(without_key(&Value::Object(map), key)) };
        let Some(found) = Scalar::of(value) else {
            merged.push(Value::Object(map));
            continue;
        };
        match places.get(&found) {
            Some(&at) => {
                let held = match std::mem::take(&mut merged[at]) {
                    Value::Object(held) => held,
                    _ => Object::new(),
                };
                merged[at] = Value::Object(merge(target, held, map)?);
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
    held: Option<Value>,
    patch: Option<Value>,
    order: Value,
) -> Result<Option<Value>, Fault> {
    let list = |value: Value| match value {
        Value::List(items) => Ok(items),
        other => Err(wrong_type(LIST, &other)),
    };
    let order = list(order)?;
    let (held, patch) = (held.map(list).transpose()?, patch.map(list).transpose()?);
    let (inner, strategy) = target.elements(name)?;
    let key = strategy.key;
    check_order(patch.as_deref().unwrap_or_default(), &order, key)?;
    let places = Places::new(held.as_deref().unwrap_or_default(), key);
    // Upstream requires at least one element, and one element type, whatever the strategy.
    let check = || are_maps(&[held.as_deref().unwrap_or_default(), patch.as_deref().unwrap_or_default()]);
    let merged = match (&held, &patch) {
        (None, None) => return Ok(None),
        _ => {
            check()?;
            match (held, patch) {
                (Some(held), Some(patch)) => with_strategy(inner, &strategy, held, patch)?,
                (None, Some(patch)) => patch.into_iter().filter_map(without_directives).collect(),
                (held, _) => held.unwrap_or_default(),
            }
        }
    };
    if !key.is_empty() {
        for element in merged.iter().chain(&order) {
            match element.as_object() {
                None => return Err(wrong_type(MAP, element)),
                Some(map) if map.get(key).is_none() => return Err(without_key(element, key)),
                Some(_) => {}
            }
        }
    }
    Ok(Some(Value::List(settle(merged, &Places::new(&order, key), &places, key))))
}

/// The patch's elements must follow its own `$setElementOrder`.
fn check_order(patch: &[Value], order: &[Value], key: &str) -> Result<(), Fault> {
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
                    return Err(if bare.as_object().is_some() { without_key(bare, key) } else { BAD_ORDER });
                }
            }
            if Scalar::of_element(element, key) == Scalar::of_element(next, key) {
                break true;
            }
        };
        if !found {
            let (patch, order) = (shown(&Value::List(patch.to_vec())), shown(&Value::List(order.to_vec())));
            return Err(Fault::Other(format!(
                "The order in patch list:\n{patch}\n doesn't match {ORDER} list:\n{order}\n"
            )));
        }
    }
    Ok(())
}
