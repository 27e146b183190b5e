//! The abstract syntax tree.
//!
//! # Invariants
//! - Every node has a unique ID, which indexes locations, types and references.
//! - Macros are already expanded.
//!
//! Source: cel-go, common/ast/expr.go.

use bytes::Bytes;
use keelson_schema::Text;

/// A node's ID.
pub(crate) type Id = u32;

/// A node.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Expression {
    pub(crate) id: Id,
    pub(crate) kind: ExprKind,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum ExprKind {
    /// The placeholder for a syntax error.
    Unspecified,
    Constant(Constant),
    Ident(Text),
    Select(Box<Select>),
    Call(Box<Call>),
    List(List),
    Map(Vec<Entry>),
    Object(Box<Object>),
    Comprehension(Box<Comprehension>),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Constant {
    Null,
    Bool(bool),
    Int(i64),
    Uint(u64),
    Double(f64),
    String(Text),
    Bytes(Bytes),
}

/// `operand.field`, or `has(operand.field)`.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Select {
    pub(crate) operand: Expression,
    pub(crate) field: Text,
    pub(crate) test_only: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Call {
    pub(crate) function: Text,
    pub(crate) target: Option<Expression>,
    pub(crate) arguments: Vec<Expression>,
}

#[derive(Clone, Debug, PartialEq, Default)]
pub(crate) struct List {
    pub(crate) elements: Vec<Expression>,
    /// The indices of optional elements (`?x`).
    pub(crate) optional: Vec<usize>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Entry {
    pub(crate) key: Expression,
    pub(crate) value: Expression,
    pub(crate) optional: bool,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Object {
    pub(crate) name: Text,
    pub(crate) fields: Vec<Field>,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Field {
    pub(crate) id: Id,
    pub(crate) name: Text,
    pub(crate) value: Expression,
    pub(crate) optional: bool,
}

/// A fold over a list or a map, the expansion of a macro.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Comprehension {
    pub(crate) range: Expression,
    pub(crate) iter_var: Text,
    /// The value variable of a two-variable comprehension.
    pub(crate) iter_var2: Option<Text>,
    pub(crate) accu_var: Text,
    pub(crate) accu_init: Expression,
    pub(crate) condition: Expression,
    pub(crate) step: Expression,
    pub(crate) result: Expression,
}

impl Expression {
    pub(crate) fn constant(&self) -> Option<&Constant> {
        match &self.kind {
            ExprKind::Constant(constant) => Some(constant),
            _ => None,
        }
    }

    /// The dotted name of an identifier or a chain of selections.
    pub(crate) fn qualified_name(&self) -> Option<String> {
        match &self.kind {
            ExprKind::Ident(name) => Some(name.to_string()),
            ExprKind::Select(select) if !select.test_only => {
                Some(format!("{}.{}", select.operand.qualified_name()?, select.field))
            }
            _ => None,
        }
    }

    /// Whether it, or anything below it, selects a field of a variable.
    pub(crate) fn selects(&self, variable: &str, field: &str) -> bool {
        let is_variable =
            |one: &Expression| matches!(&one.kind, ExprKind::Ident(name) if &**name == variable);
        let is_text =
            |one: &Expression| matches!(one.constant(), Some(Constant::String(text)) if &**text == field);
        let is_selected = match &self.kind {
            ExprKind::Select(select) => is_variable(&select.operand) && &*select.field == field,
            ExprKind::Call(call) if &*call.function == "_?._" => {
                matches!(call.arguments.as_slice(), [one, name] if is_variable(one) && is_text(name))
            }
            _ => false,
        };
        is_selected || self.children().into_iter().any(|one| one.selects(variable, field))
    }

    /// Whether it or a descendant references a variable.
    pub(crate) fn references(&self, variable: &str) -> bool {
        matches!(&self.kind, ExprKind::Ident(name) if &**name == variable)
            || self.children().into_iter().any(|one| one.references(variable))
    }

    /// The expressions directly below, in the order of the text.
    pub(crate) fn children(&self) -> Vec<&Expression> {
        match &self.kind {
            ExprKind::Unspecified | ExprKind::Constant(_) | ExprKind::Ident(_) => Vec::new(),
            ExprKind::Select(select) => vec![&select.operand],
            ExprKind::Call(call) => call.target.iter().chain(&call.arguments).collect(),
            ExprKind::List(list) => list.elements.iter().collect(),
            ExprKind::Map(entries) => entries.iter().flat_map(|entry| [&entry.key, &entry.value]).collect(),
            ExprKind::Object(object) => object.fields.iter().map(|field| &field.value).collect(),
            ExprKind::Comprehension(parts) => {
                vec![&parts.range, &parts.accu_init, &parts.condition, &parts.step, &parts.result]
            }
        }
    }
}
