//! The run-time cost of calls.
//!
//! # Invariants
//! - Upstream's numbers to the last unit, since budgets are counted in them.
//!
//! Source: cel-go, interpreter/runtimecost.go, ext/lists.go, ext/sets.go; k8s.io/apiserver, pkg/cel/library/cost.go.

use crate::functions::operators::size_of_value;
use crate::value::{List, Value};

/// The cost of creating a list.
pub(super) const LIST: u64 = 10;
/// The cost of creating a map.
pub(super) const MAP: u64 = 30;
/// The cost of creating an object.
pub(super) const OBJECT: u64 = 40;

/// An authorization check: an expression can afford two.
pub(crate) const AUTHZ_CHECK_COST: u64 = 350_000;
/// The cost per character of traversing a string.
pub(crate) const STRING_TRAVERSAL_FACTOR: f64 = 0.1;
/// The cost per character of a regex.
pub(crate) const REGEX_LENGTH_FACTOR: f64 = 0.25;

/// A size times a factor, rounded up.
pub(crate) fn times(size: u64, factor: f64) -> u64 {
    (size as f64 * factor).ceil() as u64
}

fn size(value: Option<&Value<'_>>) -> u64 {
    value.and_then(size_of_value).map_or(1, |size| size as u64)
}

/// As [`size`], unwrapping optionals.
fn inner(value: Option<&Value<'_>>) -> u64 {
    match value {
        Some(Value::Optional(Some(held))) => inner(Some(held)),
        other => size(other),
    }
}

/// The cost of a field or label selector: parsing it and creating its requirements.
fn selector(length: u64) -> u64 {
    LIST.saturating_add(times(length, STRING_TRAVERSAL_FACTOR))
        .saturating_add(times(times(length, 0.5), (LIST + OBJECT) as f64))
}

/// Whether a function costs one, whatever it is given.
pub(crate) fn has_unit_cost(name: &str) -> bool {
    matches!(
        name,
        "serviceAccount"
            | "path"
            | "group"
            | "resource"
            | "subresource"
            | "namespace"
            | "name"
            | "allowed"
            | "reason"
            | "error"
            | "errored"
            | "masked"
            | "prefixLength"
            | "family"
            | "isUnspecified"
            | "isLoopback"
            | "isLinkLocalMulticast"
            | "isLinkLocalUnicast"
            | "isGlobalUnicast"
            | "format.named"
            | "sign"
            | "asInteger"
            | "isInteger"
            | "asApproximateFloat"
            | "isGreaterThan"
            | "isLessThan"
            | "compareTo"
            | "add"
            | "sub"
            | "major"
            | "minor"
            | "patch"
            | "getScheme"
            | "getHostname"
            | "getHost"
            | "getPort"
            | "getEscapedPath"
            | "getQuery"
    )
}

pub(super) fn of_call(name: &str, id: Option<&str>, values: &[Value<'_>], result: Option<&Value<'_>>) -> u64 {
    let tracked = id.and_then(|id| of_lists(id, values, result));
    tracked.or_else(|| of_library(name, id, values, result)).unwrap_or_else(|| of_language(id, values))
}

fn of_lists(id: &str, values: &[Value<'_>], result: Option<&Value<'_>>) -> Option<u64> {
    let allocated = |factor: f64, size: u64| (size as f64 * factor) as u64 + 1 + LIST;
    let compared = |list: Option<&Value<'_>>| {
        let Some(Value::List(list)) = list else { return allocated(2.0, 0) };
        let texts = matches!(list.get(0), Some(Value::String(_) | Value::Bytes(_)));
        let length = list.len() as u64;
        allocated(if texts { 2.0 + STRING_TRAVERSAL_FACTOR } else { 2.0 }, length.saturating_mul(length))
    };
    let sets = |factor: u64| 1 + inner(values.first()).saturating_mul(inner(values.get(1))) * factor;
    Some(match id {
        "list_slice" | "lists_range" | "list_reverse" => allocated(1.0, inner(result)),
        "list_flatten" | "list_flatten_int" => {
            let depth = match values.get(1) {
                Some(Value::Int(depth)) if *depth < 0 => 1.0,
                Some(Value::Int(depth)) => *depth as f64,
                _ => 1.0,
            };
            allocated(depth, inner(values.first()))
        }
        "list_distinct" => compared(values.first()),
        id if id.ends_with("_sort") => compared(values.first()),
        id if id.ends_with("_sortByAssociatedKeys") => compared(values.get(1)),
        "list_sets_contains_list" | "list_sets_intersects_list" => sets(1),
        "list_sets_equivalent_list" => sets(2),
        _ => return None,
    })
}

fn of_library(name: &str, id: Option<&str>, values: &[Value<'_>], result: Option<&Value<'_>>) -> Option<u64> {
    let (first, second) = (size(values.first()), size(values.get(1)));
    Some(match name {
        "check" => AUTHZ_CHECK_COST,
        name if has_unit_cost(name) => 1,
        "fieldSelector" | "labelSelector" => selector(second),
        "isSorted" | "sum" | "max" | "min" | "indexOf" | "lastIndexOf" | "includes" => {
            values.first().map_or(0, traversal)
        }
        "url"
        | "lowerAscii"
        | "upperAscii"
        | "substring"
        | "trim"
        | "jsonpatch.escapeKey"
        | "cidr"
        | "isIP"
        | "isCIDR"
        | "quantity"
        | "isQuantity"
        | "semver"
        | "isSemver" => times(first, STRING_TRAVERSAL_FACTOR),
        "ip" if id == Some("cidr_ip") => 1,
        "ip" => times(first, STRING_TRAVERSAL_FACTOR),
        "replace" | "split" | "ip.isCanonical" => times(first * 2, STRING_TRAVERSAL_FACTOR),
        "join" => times(size(result) * 2, STRING_TRAVERSAL_FACTOR),
        "find" | "findAll" => {
            times(first + 1, STRING_TRAVERSAL_FACTOR).saturating_mul(times(second, REGEX_LENGTH_FACTOR))
        }
        "containsIP" | "containsCIDR" => {
            let parsed = id.is_some_and(|id| id.ends_with("_string"));
            let more = if name == "containsCIDR" { times(first, STRING_TRAVERSAL_FACTOR) + 1 } else { 0 };
            times(first * 2, STRING_TRAVERSAL_FACTOR)
                + more
                + if parsed { times(second, STRING_TRAVERSAL_FACTOR) } else { 0 }
        }
        "validate" => match values {
            [Value::Format(format), ..] => times(second + 1, STRING_TRAVERSAL_FACTOR)
                .saturating_mul(times(format.pattern, REGEX_LENGTH_FACTOR)),
            _ => return None,
        },
        "_==_" => match values.first() {
            Some(
                Value::Quantity(_)
                | Value::Ip(_)
                | Value::Cidr(..)
                | Value::Format(_)
                | Value::Url(_)
                | Value::Semver(_)
                | Value::Authorization(_),
            ) => 1,
            _ => return None,
        },
        _ => return None,
    })
}

/// The cost of traversing a whole value.
fn traversal(value: &Value<'_>) -> u64 {
    match value {
        Value::String(text) => (text.len() as f64 * STRING_TRAVERSAL_FACTOR) as u64,
        Value::Bytes(bytes) => (bytes.len() as f64 * STRING_TRAVERSAL_FACTOR) as u64,
        Value::List(List::Owned(list)) => list.iter().map(traversal).sum(),
        Value::List(list) => list.iter().map(|one| traversal(&one)).sum(),
        Value::Map(map) => map.entries().iter().map(|(key, value)| traversal(key) + traversal(value)).sum(),
        _ => 1,
    }
}

fn of_language(id: Option<&str>, values: &[Value<'_>]) -> u64 {
    let (first, second) = (inner(values.first()), inner(values.get(1)));
    match id.unwrap_or_default() {
        "starts_with_string" | "ends_with_string" => times(second, STRING_TRAVERSAL_FACTOR),
        "string_to_bytes" | "bytes_to_string" | "strings_quote" | "string_format" => {
            times(first, STRING_TRAVERSAL_FACTOR)
        }
        "in_list" => second,
        "less_string"
        | "greater_string"
        | "less_equals_string"
        | "greater_equals_string"
        | "less_bytes"
        | "greater_bytes"
        | "less_equals_bytes"
        | "greater_equals_bytes"
        | "equals"
        | "not_equals" => times(first.min(second), STRING_TRAVERSAL_FACTOR),
        "add_string" | "add_bytes" => times(first + second, STRING_TRAVERSAL_FACTOR),
        "matches" | "matches_string" => {
            times(first + 1, STRING_TRAVERSAL_FACTOR).saturating_mul(times(second, REGEX_LENGTH_FACTOR))
        }
        "contains_string" => {
            times(first, STRING_TRAVERSAL_FACTOR).saturating_mul(times(second, STRING_TRAVERSAL_FACTOR))
        }
        _ => 1,
    }
}
