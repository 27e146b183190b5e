//! Validators that run after type checking: literal arguments, format strings, homogeneous lists and maps.
//!
//! # Invariants
//! - Nothing here depends on values that are known only when an expression runs.
//!
//! Source: cel-go, cel/validator.go, ext/formatting.go.

use super::{Knowledge, Meaning};
use crate::expression::{Call, Constant, Expression, Form, Id};
use crate::functions::format::{self, Clause};
use crate::functions::{text, time};
use crate::source::Findings;
use crate::syntax::Parsed;
use crate::types::Type;

pub(super) fn check(parsed: &Parsed, knowledge: &Knowledge, findings: &mut Findings) {
    Literals { parsed, knowledge, findings }.visit(&parsed.tree, false);
}

/// A format string error, with the offending argument if there is one.
struct Wrong {
    id: Option<Id>,
    text: String,
}

impl From<String> for Wrong {
    fn from(text: String) -> Wrong {
        Wrong { id: None, text }
    }
}

struct Literals<'a> {
    parsed: &'a Parsed,
    knowledge: &'a Knowledge,
    findings: &'a mut Findings,
}

impl Literals<'_> {
    fn complain(&mut self, at: &Expression, text: String) {
        self.findings.add(self.parsed.places[at.id as usize], text);
    }

    /// `formats`: whether this is inside a `format` call, where lists may mix types.
    fn visit(&mut self, expression: &Expression, formats: bool) {
        let mut formats = formats;
        match &expression.form {
            Form::Call(call) => {
                let name = match self.knowledge.meaning(expression) {
                    Some(Meaning::Function(name, _)) => name.clone(),
                    _ => call.function.clone(),
                };
                if let Some(argument) = call.arguments.first()
                    && let Some(constant) = argument.constant()
                    && !is_right(&name, constant)
                {
                    self.complain(argument, format!("invalid {name} argument"));
                }
                formats |= name == "format";
                if name == "format" {
                    self.template(expression, call);
                }
            }
            Form::List(list) if !formats => {
                let elements = list.elements.iter().enumerate();
                let elements = elements.map(|(at, one)| (one, list.optional.contains(&at)));
                self.alike(&elements.collect::<Vec<_>>(), 1);
            }
            Form::Map(entries) if !formats => {
                self.alike(&entries.iter().map(|entry| (&entry.key, false)).collect::<Vec<_>>(), usize::MAX);
                self.alike(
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
        let Some(Form::List(list)) = call.arguments.first().map(|argument| &argument.form) else { return };
        let (count, mut used) = (list.elements.len(), 0);
        let filled = format::fill(template, count, false, |at, clause| {
            used = at + 1;
            let (id, of) = match self.wrong_type(&list.elements[at], clause) {
                Some(wrong) => wrong,
                None => return Ok(String::new()),
            };
            Err(Wrong { id: Some(id), text: format!("error during formatting: {}", clause.refusal(&of)) })
        });
        match filled {
            Err(Wrong { id, text }) => {
                self.findings.add(self.parsed.places[id.unwrap_or(expression.id) as usize], text);
            }
            Ok(_) if used < count => {
                let text =
                    format!("too many arguments supplied to string.format (expected {used}, got {count})");
                self.complain(expression, text);
            }
            Ok(_) => {}
        }
    }

    /// The expression that a clause cannot write, and its type.
    fn wrong_type(&self, expression: &Expression, clause: Clause) -> Option<(Id, String)> {
        let of = self.knowledge.of(expression);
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
        match (&expression.form, clause) {
            (Form::List(_) | Form::Map(_), Clause::Text) => {
                expression.children().into_iter().find_map(|inner| self.wrong_type(inner, clause))
            }
            _ => None,
        }
    }

    /// Elements must have exactly the same type; at most `limit` mismatches are reported.
    fn alike(&mut self, elements: &[(&Expression, bool)], most: usize) {
        let of = |(element, optional): &(&Expression, bool)| match self.knowledge.of(element) {
            Type::Optional(inner) if *optional => (**inner).clone(),
            other => other.clone(),
        };
        let types: Vec<Type> = elements.iter().map(of).collect();
        for (of, (element, _)) in types.iter().zip(elements).filter(|(of, _)| **of != types[0]).take(most) {
            let text = format!("expected type '{}' but found '{}'", types[0].short(), of.short());
            self.complain(element, text);
        }
    }
}

fn is_right(function: &str, constant: &Constant) -> bool {
    match (function, constant) {
        ("duration", Constant::String(text)) => keelson_schema::go::duration::parse(text).is_ok(),
        ("timestamp", Constant::String(text)) => time::parse(text).is_some(),
        ("timestamp", Constant::Int(seconds)) => time::is_within(*seconds),
        ("matches", Constant::String(pattern)) => text::pattern(pattern).is_ok(),
        _ => true,
    }
}
