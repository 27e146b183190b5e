//! Cost estimates of the list, set and Kubernetes libraries.
//!
//! # Invariants
//! - Upstream's numbers.
//!
//! Source: cel-go, ext/lists.go, ext/sets.go; k8s.io/apiserver, pkg/cel/library/cost.go.

use keelson_schema::Text;

use super::calls::Cost;
use super::{Node, Range, SizeEstimator};
use crate::ast::Constant;
use crate::program::{AUTHZ_CHECK_COST, REGEX_LENGTH_FACTOR, STRING_TRAVERSAL_FACTOR, has_unit_cost};
use crate::types::Type;

fn size(sizes: &dyn SizeEstimator, node: &Node<'_>) -> Range {
    let known = node.size.or_else(|| sizes.size(&node.path).filter(|_| !node.path.is_empty()));
    known.unwrap_or(Range::UNKNOWN)
}

/// The value of a constant integer argument; a negative one counts as 0.
fn number(node: &Node<'_>, otherwise: u64) -> u64 {
    match node.expression.and_then(|expression| expression.constant()) {
        Some(Constant::Int(number)) => u64::try_from(*number).unwrap_or_default(),
        Some(Constant::Uint(number)) => *number,
        _ => otherwise,
    }
}

pub(super) fn lists(
    sizes: &dyn SizeEstimator,
    id: &str,
    target: Option<&Node<'_>>,
    arguments: &[Node<'_>],
) -> Option<Cost> {
    let made =
        |factor: f64, size: Range| Some(Cost { cost: size.by(factor).plus(Range::of(11)), size: Some(size) });
    let square = |node: &Node<'_>| size(sizes, node).times(size(sizes, node));
    let sorted = |id: &str| {
        if id.starts_with("list_string") || id.starts_with("list_bytes") {
            2.0 + STRING_TRAVERSAL_FACTOR
        } else {
            2.0
        }
    };
    match (id, target, arguments) {
        ("list_slice", Some(target), [start, end]) => {
            let end = number(end, size(sizes, target).max);
            made(1.0, Range::of(end.wrapping_sub(number(start, 0))))
        }
        ("lists_range", None, [count]) => made(1.0, Range::of(number(count, u64::MAX))),
        ("list_reverse", Some(target), []) => made(1.0, size(sizes, target)),
        ("list_flatten", Some(target), []) => made(1.0, size(sizes, target)),
        ("list_flatten_int", Some(target), [depth]) => {
            made(number(depth, u64::MAX) as f64, size(sizes, target))
        }
        ("list_distinct", Some(target), []) => made(2.0, square(target)),
        (id, Some(target), []) if id.ends_with("_sort") => made(sorted(id), square(target)),
        (id, Some(_), [keys]) if id.ends_with("_sortByAssociatedKeys") => made(sorted(id), square(keys)),
        (id, _, [one, other]) if id.starts_with("list_sets_") => {
            let factor = if id.contains("equivalent") { 2.0 } else { 1.0 };
            let both = size(sizes, one).times(size(sizes, other));
            Some(both.by(factor).plus(Range::of(1)).into())
        }
        _ => None,
    }
}

pub(super) fn kubernetes(
    sizes: &dyn SizeEstimator,
    name: &str,
    id: &str,
    target: Option<&Node<'_>>,
    arguments: &[Node<'_>],
) -> Option<Cost> {
    let first = || arguments.first().map(|first| size(sizes, first));
    let of_target = || target.map(|target| size(sizes, target));
    let same = |size: Range| Cost { cost: size.by(STRING_TRAVERSAL_FACTOR), size: Some(size) };
    Some(match name {
        "check" => Range::of(AUTHZ_CHECK_COST).into(),
        name if has_unit_cost(name) => Range::of(1).into(),
        "fieldSelector" | "labelSelector" if arguments.len() == 1 => {
            let length = first()?;
            Range::of(10).plus(length.by(STRING_TRAVERSAL_FACTOR)).plus(length.by(0.5).by(50.0)).into()
        }
        "isSorted" | "sum" | "max" | "min" | "indexOf" | "lastIndexOf" | "includes" => {
            traversed(sizes, name, target?).into()
        }
        "url" | "jsonpatch.escapeKey" if arguments.len() == 1 => same(first()?),
        "lowerAscii" | "upperAscii" | "substring" | "trim" => same(of_target()?),
        "replace" if arguments.len() >= 2 => {
            let (text, old, new) = (of_target()?, first()?, size(sizes, &arguments[1]));
            Cost { cost: text.by(2.0 * STRING_TRAVERSAL_FACTOR), size: Some(replaced(text, old, new)) }
        }
        "split" => {
            let text = of_target()?;
            let max = match arguments.get(1).and_then(|limit| limit.expression?.constant()) {
                Some(Constant::Int(limit)) => *limit as u64,
                _ => text.max,
            };
            Cost { cost: text.by(2.0 * STRING_TRAVERSAL_FACTOR), size: Some(Range { min: 0, max }) }
        }
        "join" => same(combined(sizes, target?, arguments)),
        "find" | "findAll" if !arguments.is_empty() => {
            let text = of_target()?;
            let cost =
                text.plus(Range::of(1)).by(STRING_TRAVERSAL_FACTOR).times(first()?.by(REGEX_LENGTH_FACTOR));
            Cost { cost, size: Some(Range { min: 0, max: text.max }) }
        }
        "ip" if id == "cidr_ip" => Range::of(1).into(),
        "cidr" | "isIP" | "isCIDR" | "ip" | "quantity" | "isQuantity" | "semver" | "isSemver" => {
            first()?.by(STRING_TRAVERSAL_FACTOR).into()
        }
        "ip.isCanonical" => first()?.by(2.0 * STRING_TRAVERSAL_FACTOR).into(),
        "containsIP" | "containsCIDR" => {
            let address = Range { min: 4, max: 16 };
            let mut cost = address.plus(address).by(STRING_TRAVERSAL_FACTOR);
            if name == "containsCIDR" {
                cost = cost.plus(address.by(STRING_TRAVERSAL_FACTOR)).plus(Range::of(1));
            }
            let parsed =
                if id.ends_with("_string") { first()?.by(STRING_TRAVERSAL_FACTOR) } else { Range::of(0) };
            cost.plus(parsed).into()
        }
        "validate" => first()?.by(STRING_TRAVERSAL_FACTOR).by(128.0 * REGEX_LENGTH_FACTOR).into(),
        "_==_" => return compared(arguments),
        _ => return None,
    })
}

/// The node of an element, with the path that says how large it can be.
fn element<'a>(list: &Node<'a>) -> Option<Node<'a>> {
    let of = list.of.parameters().first().copied()?.clone();
    let mut path = list.path.clone();
    if !path.is_empty() {
        path.push(Text::fixed("@items"));
    }
    Some(Node { expression: None, path, of, size: None })
}

fn traversed(sizes: &dyn SizeEstimator, name: &str, target: &Node<'_>) -> Range {
    let length = size(sizes, target);
    match element(target) {
        Some(element) if matches!(element.of, Type::String | Type::Bytes) => {
            length.times(Range::of(1).plus(size(sizes, &element).by(STRING_TRAVERSAL_FACTOR)))
        }
        Some(_) => length,
        None if name == "includes" => length,
        None => length.by(STRING_TRAVERSAL_FACTOR),
    }
}

fn combined(sizes: &dyn SizeEstimator, target: &Node<'_>, arguments: &[Node<'_>]) -> Range {
    let length = size(sizes, target);
    let parts = element(target).map_or(Range::of(0), |element| length.times(size(sizes, &element)));
    let Some(separator) = arguments.first() else { return parts };
    let between = Range { min: length.min.saturating_sub(1), max: length.max.saturating_sub(1) };
    parts.plus(size(sizes, separator).times(between))
}

/// The size of a string after `replace`.
fn replaced(text: Range, old: Range, new: Range) -> Range {
    let (mut count, mut kept) = (Range::of(0), Range::of(0));
    if old.min == 0 {
        (count.max, kept.max) = (text.max.saturating_add(1), text.max);
    } else if new.max <= old.min {
        kept.max = text.max;
    } else {
        count.max = (text.max as f64 / old.min as f64).ceil() as u64;
    }
    if old.max == 0 {
        (count.min, kept.min) = (text.min.saturating_add(1), text.min);
    } else if old.max <= new.min {
        kept.min = text.min;
    } else {
        count.min = (text.min as f64 / old.max as f64).ceil() as u64;
    }
    count.times(new).plus(kept)
}

fn compared(arguments: &[Node<'_>]) -> Option<Cost> {
    let [one, other] = arguments else { return None };
    if one.of != other.of {
        return None;
    }
    match &one.of {
        Type::Opaque(_) => Some(Range::of(1).into()),
        Type::Object(name) => match &**name {
            "kubernetes.Quantity" | "kubernetes.Semver" => Some(Range::of(1).into()),
            "kubernetes.NamedFormat" => Some(Range { min: 1, max: 64 }.by(STRING_TRAVERSAL_FACTOR).into()),
            "kubernetes.URL" => Some(
                Range { min: 1, max: other.size.map_or(1, |size| size.max) }
                    .by(STRING_TRAVERSAL_FACTOR)
                    .into(),
            ),
            name if name.starts_with("kubernetes.authorization.") => Some(Range::of(1).into()),
            _ => None,
        },
        _ => None,
    }
}
