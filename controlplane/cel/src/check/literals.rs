//! Validators that run after type checking: literal arguments, format strings, homogeneous lists and maps.
//!
//! # Invariants
//! - Nothing here depends on values that are known only when an expression runs.
//!
//! Source: cel-go, cel/validator.go, ext/formatting.go.

use keelson_regexp::Regexp;

use super::{Reference, TypeInfo};
use crate::ast::{Call, Constant, ExprKind, Expression, Id};
use crate::functions::format::{self, Clause};
use crate::functions::time;
use crate::source::Errors;
use crate::syntax::Parsed;
use crate::types::Type;

pub(super) fn check(parsed: &Parsed, type_info: &TypeInfo, errors: &mut Errors) {
    Literals { parsed, type_info, errors }.visit(&parsed.tree, false);
}

/// A format string error, with the offending argument if there is one.
struct FormatError {
    id: Option<Id>,
    text: String,
}

impl From<String> for FormatError {
    fn from(text: String) -> FormatError {
        FormatError { id: None, text }
    }
}

struct Literals<'a> {
    parsed: &'a Parsed,
    type_info: &'a TypeInfo,
    errors: &'a mut Errors,
}

impl Literals<'_> {
    fn report_error(&mut self, at: &Expression, text: String) {
        self.errors.add(self.parsed.locations[at.id as usize], text);
    }

    /// `formats`: whether this is inside a `format` call, where lists may mix types.
    fn visit(&mut self, expression: &Expression, formats: bool) {
        let mut formats = formats;
        match &expression.kind {
            ExprKind::Call(call) => {
                let name = match self.type_info.reference(expression) {
                    Some(Reference::Function(name, _)) => name.clone(),
                    _ => call.function.clone(),
                };
                if let Some(argument) = call.arguments.first()
                    && let Some(constant) = argument.constant()
                    && !is_valid_literal(&name, constant)
                {
                    self.report_error(argument, format!("invalid {name} argument"));
                }
                formats |= name == "format";
                if name == "format" {
                    self.template(expression, call);
                }
            }
            ExprKind::List(list) if !formats => {
                let elements = list.elements.iter().enumerate();
                let elements = elements.map(|(at, one)| (one, list.optional.contains(&at)));
                self.check_homogeneous(&elements.collect::<Vec<_>>(), 1);
            }
            ExprKind::Map(entries) if !formats => {
                self.check_homogeneous(
                    &entries.iter().map(|entry| (&entry.key, false)).collect::<Vec<_>>(),
                    usize::MAX,
                );
                self.check_homogeneous(
                    &entries.iter().map(|entry| (&entry.value, entry.optional)).collect::<Vec<_>>(),
                    usize::MAX,
                );
            }
            _ => {}
        }
        for child in expression.children() {
            self.visit(child, formats);
        }
    }

    /// Checks a constant format string against its argument list.
    fn template(&mut self, expression: &Expression, call: &Call) {
        let Some(Constant::String(template)) = call.target.as_ref().and_then(Expression::constant) else {
            return;
        };
        let Some(ExprKind::List(list)) = call.arguments.first().map(|argument| &argument.kind) else {
            return;
        };
        let (count, mut used) = (list.elements.len(), 0);
        let filled = format::fill(template, count, false, |at, clause| {
            used = at + 1;
            let (id, of) = match self.wrong_type(&list.elements[at], clause) {
                Some(wrong) => wrong,
                None => return Ok(String::new()),
            };
            Err(FormatError {
                id: Some(id),
                text: format!("error during formatting: {}", clause.type_error(&of)),
            })
        });
        match filled {
            Err(FormatError { id, text }) => {
                self.errors.add(self.parsed.locations[id.unwrap_or(expression.id) as usize], text);
            }
            Ok(_) if used < count => {
                let text =
                    format!("too many arguments supplied to string.format (expected {used}, got {count})");
                self.report_error(expression, text);
            }
            Ok(_) => {}
        }
    }

    /// The expression that a clause cannot write, and its type.
    fn wrong_type(&self, expression: &Expression, clause: Clause) -> Option<(Id, String)> {
        let of = self.type_info.type_of(expression);
        let is_whole = matches!(of, Type::Int | Type::Uint);
        let fits = *of == Type::Dyn
            || match clause {
                Clause::Text => {
                    !matches!(of, Type::Object(_) | Type::Optional(_) | Type::Opaque(_) | Type::Any)
                }
                Clause::Decimal | Clause::Octal => is_whole,
                Clause::Fixed(_) | Clause::Scientific(_) => matches!(of, Type::Double | Type::String),
                Clause::Binary => is_whole || *of == Type::Bool,
                Clause::Hexadecimal { .. } => is_whole || matches!(of, Type::String | Type::Bytes),
            };
        if !fits {
            return Some((expression.id, of.name().to_owned()));
        }
        match (&expression.kind, clause) {
            (ExprKind::List(_) | ExprKind::Map(_), Clause::Text) => {
                expression.children().into_iter().find_map(|inner| self.wrong_type(inner, clause))
            }
            _ => None,
        }
    }

    /// Elements must have exactly the same type; at most `limit` mismatches are reported.
    fn check_homogeneous(&mut self, elements: &[(&Expression, bool)], limit: usize) {
        let of = |(element, optional): &(&Expression, bool)| match self.type_info.type_of(element) {
            Type::Optional(inner) if *optional => (**inner).clone(),
            other => other.clone(),
        };
        let types: Vec<Type> = elements.iter().map(of).collect();
        for (of, (element, _)) in types.iter().zip(elements).filter(|(of, _)| **of != types[0]).take(limit) {
            let text = format!("expected type '{}' but found '{}'", types[0].short(), of.short());
            self.report_error(element, text);
        }
    }
}

fn is_valid_literal(function: &str, constant: &Constant) -> bool {
    match (function, constant) {
        ("duration", Constant::String(text)) => keelson_schema::go::duration::parse(text).is_ok(),
        ("timestamp", Constant::String(text)) => time::parse(text).is_some(),
        ("timestamp", Constant::Int(seconds)) => time::is_in_range(*seconds),
        ("matches", Constant::String(pattern)) => Regexp::new(pattern).is_ok(),
        _ => true,
    }
}
