//! The sets library, and map insertion for comprehensions.
//!
//! # Invariants
//! - Elements are told apart by their values.
//!
//! Source: cel-go, ext/sets.go, ext/comprehensions.go.

use std::sync::Arc;

use super::{Run, operators};
use crate::map::{Entries, Map};
use crate::value::{Value, ValueResult, error, no_overload};

pub(super) fn run(id: &str) -> Option<Run> {
    let run: Run = match id {
        "list_sets_contains_list" => |values| Ok(Value::Bool(has_all(&values[0], &values[1])?)),
        "list_sets_equivalent_list" => {
            |values| Ok(Value::Bool(has_all(&values[0], &values[1])? && has_all(&values[1], &values[0])?))
        }
        "list_sets_intersects_list" => |values| {
            let Value::List(list) = &values[0] else { return no_overload() };
            Ok(Value::Bool(list.iter().any(|one| has(&values[1], one))))
        },
        "@mapInsert_map_key_value" | "@mapInsert_map_map" => |values| insert(values[0].clone(), &values[1..]),
        _ => return None,
    };
    Some(run)
}

fn has<'a>(list: &Value<'a>, element: Value<'a>) -> bool {
    let (contains, _) = operators::operator("@in").expect("there is an operator for membership");
    matches!(contains(&[element, list.clone()]), Ok(Value::Bool(true)))
}

fn has_all<'a>(list: &Value<'a>, elements: &Value<'a>) -> Result<bool, crate::value::EvalError> {
    match elements {
        Value::List(elements) => Ok(elements.iter().all(|one| has(list, one))),
        _ => no_overload(),
    }
}

/// Adds an entry, or those of another map; in place if the map is not shared.
pub(crate) fn insert<'a>(into: Value<'a>, more: &[Value<'a>]) -> ValueResult<'a> {
    let Value::Map(into) = into else { return no_overload() };
    let more = match more {
        [Value::Map(more)] => more.entries(),
        [key, value] => vec![(key.clone(), value.clone())],
        _ => return no_overload(),
    };
    let mut held = match into {
        Map::Owned(held) => held,
        other => {
            let mut entries = Entries::default();
            other.entries().into_iter().for_each(|(key, value)| entries.set(key, value));
            Arc::new(entries)
        }
    };
    let entries = Arc::make_mut(&mut held);
    for (key, value) in more {
        if entries.get(&key).is_some() {
            return error(format!("insert failed: key {} already exists", key.to_message_string()));
        }
        entries.set(key, value);
    }
    Ok(Value::Map(Map::Owned(held)))
}
