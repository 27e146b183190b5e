//! Static cost estimation.
//!
//! # Invariants
//! - The numbers are upstream's, since they decide whether an object is rejected.
//!
//! Source: cel-go, checker/cost.go.

mod calls;
mod library;
mod range;

use hashbrown::HashMap;
use keelson_schema::Text;

pub use self::range::Range;
use crate::ast::{Call, Comprehension, Constant, ExprKind, Expression, Id};
use crate::check::{Reference, TypeInfo};
use crate::compile::Checked;
use crate::syntax::RESULT;
use crate::types::Type;

/// Estimates the sizes of inputs.
pub trait SizeEstimator {
    /// The size of the value at a path: a variable, then fields, `@items`, `@keys` and `@values`.
    fn size(&self, path: &[Text]) -> Option<Range>;
}

/// Nothing is known of the inputs.
impl SizeEstimator for () {
    fn size(&self, _: &[Text]) -> Option<Range> {
        None
    }
}

impl Checked {
    /// The estimated cost of an evaluation.
    pub fn cost(&self, sizes: &dyn SizeEstimator) -> Range {
        CostEstimator {
            type_info: &self.type_info,
            sizes,
            paths: HashMap::new(),
            locals: Vec::new(),
            found: HashMap::new(),
            entries: HashMap::new(),
        }
        .cost(&self.parsed.tree)
    }
}

/// The sizes of a list's or map's keys and values.
#[derive(Clone, Copy, Debug)]
struct Entries {
    is_list: bool,
    key: Range,
    value: Range,
}

fn joined(one: Option<Entries>, other: Option<Entries>) -> Option<Entries> {
    let (one, other) = (one?, other?);
    Some(Entries { key: one.key.union(other.key), value: one.value.union(other.value), ..one })
}

struct Local {
    name: Text,
    path: Vec<Text>,
    size: Option<Range>,
    entries: Option<Entries>,
}

struct CostEstimator<'a> {
    type_info: &'a TypeInfo,
    sizes: &'a dyn SizeEstimator,
    paths: HashMap<Id, Vec<Text>>,
    locals: Vec<Local>,
    found: HashMap<Id, Range>,
    entries: HashMap<Id, Entries>,
}

/// A call's target or argument, as estimators see it.
#[derive(Clone, Debug)]
struct Node<'a> {
    expression: Option<&'a Expression>,
    path: Vec<Text>,
    of: Type,
    size: Option<Range>,
}

impl<'a> CostEstimator<'a> {
    fn cost(&mut self, expression: &'a Expression) -> Range {
        match &expression.kind {
            ExprKind::Unspecified | ExprKind::Constant(_) => Range::of(0),
            ExprKind::Ident(name) => self.name(expression, name),
            ExprKind::Select(select) => {
                if let Some(Reference::Variable(name)) = self.type_info.reference(expression) {
                    return self.name(expression, name);
                }
                let cost = self.cost(&select.operand);
                if select.test_only {
                    return cost;
                }
                let mut path = self.path(&select.operand);
                path.push(select.field.clone());
                self.paths.insert(expression.id, path);
                match self.type_info.type_of(&select.operand) {
                    Type::Map(_) | Type::Object(_) => cost.plus(Range::of(1)),
                    _ => cost,
                }
            }
            ExprKind::Call(call) => self.call(expression, call),
            ExprKind::List(list) => {
                let empty = Range::of(0);
                let (mut cost, mut held) = (Range::of(10), None);
                for element in &list.elements {
                    cost = cost.plus(self.cost(element));
                    let size = self.size_or_unknown(element);
                    held = Some(held.map_or(size, |held: Range| held.union(size)));
                }
                let value = held.unwrap_or(empty);
                self.entries.insert(expression.id, Entries { is_list: true, key: Range::of(1), value });
                cost
            }
            ExprKind::Map(entries) => {
                let (mut cost, mut held) = (Range::of(30), None);
                for entry in entries {
                    cost = cost.plus(self.cost(&entry.key)).plus(self.cost(&entry.value));
                    let sizes = (self.size_or_unknown(&entry.key), self.size_or_unknown(&entry.value));
                    let add = |held: (Range, Range)| (held.0.union(sizes.0), held.1.union(sizes.1));
                    held = Some(held.map_or(sizes, add));
                }
                let (key, value) = held.unwrap_or((Range::of(0), Range::of(0)));
                self.entries.insert(expression.id, Entries { is_list: false, key, value });
                cost
            }
            ExprKind::Object(object) => {
                object.fields.iter().fold(Range::of(40), |cost, field| cost.plus(self.cost(&field.value)))
            }
            ExprKind::Comprehension(parts) if is_bind(parts) => self.bind(expression, parts),
            ExprKind::Comprehension(parts) => self.fold(expression, parts),
        }
    }

    fn name(&mut self, expression: &Expression, name: &Text) -> Range {
        let path = self.local(name).map_or_else(|| vec![name.clone()], |local| local.path.clone());
        self.paths.insert(expression.id, path);
        Range::of(1)
    }

    fn local(&self, name: &str) -> Option<&Local> {
        self.locals.iter().rev().find(|local| local.name == name)
    }

    fn local_of(&self, expression: &Expression) -> Option<&Local> {
        match &expression.kind {
            ExprKind::Ident(name) => self.local(name),
            _ => None,
        }
    }

    fn path(&self, expression: &Expression) -> Vec<Text> {
        match self.local_of(expression) {
            Some(local) => local.path.clone(),
            None => self.paths.get(&expression.id).cloned().unwrap_or_default(),
        }
    }

    fn node(&mut self, expression: &'a Expression) -> Node<'a> {
        let mut path = self.path(expression);
        if path.first().is_some_and(|first| first == RESULT) {
            path.clear();
        }
        let (of, size) = (self.type_info.type_of(expression).clone(), self.size(expression));
        Node { expression: Some(expression), path, of, size }
    }

    fn size(&mut self, expression: &Expression) -> Option<Range> {
        if let Some(size) = self.found.get(&expression.id) {
            return Some(*size);
        }
        let known = match &expression.kind {
            ExprKind::Constant(Constant::String(text)) => Some(text.chars().count()),
            ExprKind::Constant(Constant::Bytes(bytes)) => Some(bytes.len()),
            ExprKind::Constant(_) => Some(1),
            ExprKind::List(list) => Some(list.elements.len()),
            ExprKind::Map(entries) => Some(entries.len()),
            _ => None,
        };
        if let Some(size) = known {
            return Some(Range::of(size as u64));
        }
        let path = self.path(expression);
        if let Some(size) = self.sizes.size(&path).filter(|_| !path.is_empty()) {
            self.found.insert(expression.id, size);
            return Some(size);
        }
        if is_scalar(self.type_info.type_of(expression)) {
            return Some(Range::of(1));
        }
        self.local_of(expression).and_then(|local| local.size)
    }

    fn size_or_unknown(&mut self, expression: &Expression) -> Range {
        self.size(expression).unwrap_or(Range::UNKNOWN)
    }

    fn set_size(&mut self, expression: &Expression, size: Option<Range>) {
        if let Some(size) = size {
            self.found.insert(expression.id, size);
        }
    }

    fn entries_of(&self, expression: &Expression) -> Option<Entries> {
        let known = self.entries.get(&expression.id).copied();
        known.or_else(|| self.local_of(expression).and_then(|local| local.entries))
    }

    fn set_entries(&mut self, expression: &Expression, entries: Option<Entries>) {
        if let Some(entries) = entries {
            self.entries.insert(expression.id, entries);
        }
    }

    fn push(&mut self, name: &Text, value: &Expression) {
        let (path, entries, size) = (self.path(value), self.entries_of(value), self.size(value));
        self.locals.push(Local { name: name.clone(), path, size, entries });
    }

    /// Declares an iteration variable.
    fn push_part(
        &mut self,
        name: &Text,
        range: &Expression,
        part: &'static str,
        size: fn(&Entries) -> Range,
    ) {
        let mut path = self.path(range);
        path.push(Text::fixed(part));
        let size = self.entries_of(range).as_ref().map(size);
        self.locals.push(Local { name: name.clone(), path, size, entries: None });
    }

    fn bind(&mut self, expression: &Expression, parts: &'a Comprehension) -> Range {
        let cost = self.cost(&parts.range).plus(self.cost(&parts.accu_init));
        self.push(&parts.accu_var, &parts.accu_init);
        let cost = cost.plus(self.cost(&parts.result));
        let (size, entries) = (self.size(&parts.result), self.entries_of(&parts.result));
        self.locals.pop();
        self.set_size(expression, size);
        self.set_entries(expression, entries);
        cost
    }

    fn fold(&mut self, expression: &Expression, parts: &'a Comprehension) -> Range {
        let mut cost = self.cost(&parts.range).plus(self.cost(&parts.accu_init));
        self.push(&parts.accu_var, &parts.accu_init);
        let outside = self.locals.len();
        let is_list = match self.entries_of(&parts.range) {
            Some(entries) => entries.is_list,
            None => matches!(self.type_info.type_of(&parts.range), Type::List(_)),
        };
        match (&parts.iter_var2, is_list) {
            (Some(second), _) => {
                let (keys, values) = if is_list { ("@indices", "@items") } else { ("@keys", "@values") };
                self.push_part(&parts.iter_var, &parts.range, keys, |entries| entries.key);
                self.push_part(second, &parts.range, values, |entries| entries.value);
            }
            (None, true) => self.push_part(&parts.iter_var, &parts.range, "@items", |entries| entries.value),
            (None, false) => self.push_part(&parts.iter_var, &parts.range, "@keys", |entries| entries.key),
        }
        let turn = self.cost(&parts.condition).plus(self.cost(&parts.step));
        self.locals.truncate(outside);
        cost = cost.plus(self.cost(&parts.result));
        self.locals.pop();
        let turns = self.size_or_unknown(&parts.range);
        match &parts.accu_init.kind {
            ExprKind::Constant(_) => {
                let size = self.size(&parts.accu_init);
                self.set_size(expression, size);
            }
            ExprKind::List(_) | ExprKind::Map(_) => {
                self.set_size(expression, Some(turns));
                let entries = self.entries_of(&parts.step);
                self.set_entries(expression, entries);
            }
            _ => {}
        }
        cost.plus(turns.times(turn))
    }

    fn call(&mut self, expression: &'a Expression, call: &'a Call) -> Range {
        if let ("dyn", [argument]) = (&*call.function, &call.arguments[..]) {
            let cost = self.cost(argument).plus(Range::of(1));
            let (size, entries) = (self.size(argument), self.entries_of(argument));
            self.set_size(expression, size);
            self.set_entries(expression, entries);
            return cost;
        }
        self.function(expression, call)
    }
}

/// `cel.bind`, which is a comprehension over an empty list.
fn is_bind(parts: &Comprehension) -> bool {
    let is_empty = matches!(&parts.range.kind, ExprKind::List(list) if list.elements.is_empty());
    is_empty && parts.condition.constant() == Some(&Constant::Bool(false))
}

fn is_scalar(of: &Type) -> bool {
    match of {
        Type::Bool | Type::Double | Type::Duration | Type::Int | Type::Timestamp | Type::Uint => true,
        Type::Optional(inner) => is_scalar(inner),
        _ => false,
    }
}
