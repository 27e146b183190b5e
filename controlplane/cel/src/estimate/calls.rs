//! Cost estimates of calls: the standard functions, and the union over overloads.
//!
//! # Invariants
//! - Several overloads cost from the least to the most of them.
//!
//! Source: cel-go, checker/cost.go.

use super::{CostEstimator, Node, Range, joined, library};
use crate::ast::{Call, Expression};
use crate::check::Reference;
use crate::program::{REGEX_LENGTH_FACTOR, STRING_TRAVERSAL_FACTOR};

/// A call's estimated cost, without its arguments, and its result size.
#[derive(Clone, Copy, Debug)]
pub(super) struct Cost {
    pub(super) cost: Range,
    pub(super) size: Option<Range>,
}

impl From<Range> for Cost {
    fn from(cost: Range) -> Cost {
        Cost { cost, size: None }
    }
}

impl<'a> CostEstimator<'a> {
    pub(super) fn function(&mut self, expression: &'a Expression, call: &'a Call) -> Range {
        let (mut costs, mut arguments) = (Vec::new(), Vec::new());
        for argument in &call.arguments {
            costs.push(self.cost(argument));
            arguments.push(self.node(argument));
        }
        let (name, ids) = match self.type_info.reference(expression) {
            Some(Reference::Function(name, overloads)) => {
                (name.clone(), overloads.iter().map(|overload| overload.id).collect::<Vec<_>>())
            }
            _ => return Range::of(0),
        };
        let ids = if &*name == "_?._" { vec!["select_optional_field"] } else { ids };
        if ids.is_empty() {
            return Range::of(0);
        }
        let target = call.target.as_ref().filter(|_| name == call.function);
        let outside = target.map_or(Range::of(0), |target| self.cost(target));
        let target = target.map(|target| self.node(target));
        let (mut whole, mut size): (Option<Range>, Option<Range>) = (None, None);
        for id in ids {
            let Cost { cost, size: made } =
                self.overload(expression, &name, id, target.as_ref(), &arguments, &costs);
            whole = Some(whole.map_or(cost, |whole| whole.union(cost)));
            size = made.map(|made| size.map_or(made, |size| size.union(made))).or(size);
            if let ("index_list" | "index_map", Some(operand)) = (id, call.arguments.first()) {
                size = self.entries_of(operand).map(|entries| entries.value);
                let mut path = self.path(operand);
                path.push(keelson_schema::Text::fixed(if id == "index_list" { "@items" } else { "@values" }));
                self.paths.insert(expression.id, path);
            }
            size = size.or_else(|| self.size(expression));
        }
        self.set_size(expression, size);
        outside.plus(whole.unwrap_or(Range::of(0)))
    }

    fn overload(
        &mut self,
        expression: &Expression,
        name: &str,
        id: &str,
        target: Option<&Node<'a>>,
        arguments: &[Node<'a>],
        costs: &[Range],
    ) -> Cost {
        let sum = costs.iter().fold(Range::of(0), |sum, cost| sum.plus(*cost));
        let known = library::lists(self.sizes, id, target, arguments);
        if let Some(known) = known.or_else(|| library::kubernetes(self.sizes, name, id, target, arguments)) {
            return Cost { cost: known.cost.plus(sum), ..known };
        }
        match (id, costs) {
            ("logical_or" | "logical_and", [one, other]) => {
                return Range { min: one.min, max: one.plus(*other).max }.into();
            }
            ("conditional", [condition, one, other]) => {
                let size = size(&arguments[1]).union(size(&arguments[2]));
                let entries =
                    |node: &Node<'a>| node.expression.and_then(|expression| self.entries_of(expression));
                let entries = joined(entries(&arguments[1]), entries(&arguments[2]));
                self.set_entries(expression, entries);
                return Cost { cost: condition.plus(one.union(*other)), size: Some(size) };
            }
            ("add_string" | "add_bytes" | "add_list", [_, _]) => {
                let entries =
                    |node: &Node<'a>| node.expression.and_then(|expression| self.entries_of(expression));
                let entries = joined(entries(&arguments[0]), entries(&arguments[1]));
                self.set_entries(expression, entries);
            }
            _ => {}
        }
        let own = language(id, target, arguments).unwrap_or(Range::of(1).into());
        Cost { cost: own.cost.plus(sum), ..own }
    }
}

fn size(node: &Node<'_>) -> Range {
    node.size.unwrap_or(Range::UNKNOWN)
}

fn language(id: &str, target: Option<&Node<'_>>, arguments: &[Node<'_>]) -> Option<Cost> {
    let with = |cost: Range, min: u64, max: u64| Some(Cost { cost, size: Some(Range { min, max }) });
    match (id, target, arguments) {
        ("string_format", Some(target), _) => Some(size(target).by(STRING_TRAVERSAL_FACTOR).into()),
        ("string_to_bytes", _, [one]) => {
            let one = size(one);
            with(one.by(STRING_TRAVERSAL_FACTOR), one.min, one.max.wrapping_mul(4))
        }
        ("bytes_to_string", _, [one]) => {
            let one = size(one);
            with(one.by(STRING_TRAVERSAL_FACTOR), one.min / 4, one.max)
        }
        ("strings_quote", _, [one]) => {
            let one = size(one);
            with(
                one.by(STRING_TRAVERSAL_FACTOR),
                one.min.wrapping_add(2),
                one.max.wrapping_mul(2).wrapping_add(2),
            )
        }
        ("starts_with_string" | "ends_with_string", _, [one]) => {
            Some(size(one).by(STRING_TRAVERSAL_FACTOR).into())
        }
        ("in_list", _, [_, list]) => Some(size(list).by(1.0).into()),
        ("matches_string", Some(text), [pattern]) | ("matches", None, [text, pattern]) => {
            let reading = size(text).plus(Range::of(1)).by(STRING_TRAVERSAL_FACTOR);
            Some(reading.times(size(pattern).by(REGEX_LENGTH_FACTOR)).into())
        }
        ("contains_string", Some(text), [part]) => {
            Some(size(text).by(STRING_TRAVERSAL_FACTOR).times(size(part).by(STRING_TRAVERSAL_FACTOR)).into())
        }
        ("add_string" | "add_bytes", _, [one, other]) => {
            let sum = size(one).plus(size(other));
            Some(Cost { cost: sum.by(STRING_TRAVERSAL_FACTOR), size: Some(sum) })
        }
        ("add_list", _, [one, other]) => {
            Some(Cost { cost: Range::of(1), size: Some(size(one).plus(size(other))) })
        }
        (
            "less_string"
            | "greater_string"
            | "less_equals_string"
            | "greater_equals_string"
            | "less_bytes"
            | "greater_bytes"
            | "less_equals_bytes"
            | "greater_equals_bytes"
            | "equals"
            | "not_equals",
            _,
            [one, other],
        ) => {
            let max = size(one).max.min(size(other).max);
            Some(Range { min: max.min(1), max }.by(STRING_TRAVERSAL_FACTOR).into())
        }
        _ => None,
    }
}
