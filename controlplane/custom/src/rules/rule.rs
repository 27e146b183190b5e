//! One entry of `x-kubernetes-validations`, and its compilation.
//!
//! # Invariants
//! - A rule is compiled once, when the first object needs it.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/cel/compilation.go`, `validation.go`.

use std::sync::{Arc, OnceLock};

use keelson_cel::{Environment, Program, Type};
use keelson_kinds::field::Fault;
use keelson_schema::{Object, Value};

use crate::node::{Node, Others};

/// A rule as it is written.
#[derive(Debug)]
pub(crate) struct Rule {
    /// As the schema has it.
    pub(crate) written: Object,
    pub(crate) text: String,
    message: String,
    pub(crate) telling: String,
    /// Relative to the rule's value.
    pub(crate) at: String,
    pub(super) fault: Fault,
    /// `oldSelf` is an optional, and the rule also runs without an old value.
    pub(crate) optional: bool,
    ready: OnceLock<Result<Option<Ready>, String>>,
}

#[derive(Debug)]
pub(super) struct Ready {
    pub(super) program: Program,
    pub(super) message: Option<Program>,
    /// Whether it is a transition rule.
    pub(super) names_old: bool,
    /// The resolved `fieldPath`; empty for the value itself.
    pub(super) at: String,
}

impl Rule {
    pub(crate) fn read(rule: &Object) -> Rule {
        let text = |name: &str| rule.str(name).unwrap_or_default().to_owned();
        Rule {
            written: rule.clone(),
            text: text("rule"),
            message: text("message"),
            telling: text("messageExpression"),
            at: text("fieldPath"),
            fault: match rule.str("reason") {
                Some("FieldValueForbidden") => Fault::Forbidden,
                Some("FieldValueRequired") => Fault::Required,
                Some("FieldValueDuplicate") => Fault::Duplicate,
                _ => Fault::Invalid,
            },
            optional: rule.get("optionalOldSelf").and_then(Value::as_bool).unwrap_or_default(),
            ready: OnceLock::new(),
        }
    }

    /// The rule's name in errors: its message, or else its expression.
    pub(super) fn told(&self) -> &str {
        if self.message.is_empty() { self.text.trim() } else { self.message.trim() }
    }

    /// The message of a value that breaks the rule.
    pub(super) fn detail(&self) -> String {
        if self.message.is_empty() { format!("failed rule: {}", self.told()) } else { self.told().to_owned() }
    }

    /// The expression for the message, quoted.
    pub(super) fn telling(&self) -> String {
        keelson_schema::go::quoted(&self.telling)
    }

    /// Compiles the rule on first use; none if its expression is empty.
    pub(super) fn ready(
        &self,
        node: &Node,
        kind: &Type,
        environment: &Environment,
    ) -> Result<Option<&Ready>, &str> {
        let ready = self.ready.get_or_init(|| self.compile(node, kind, environment));
        ready.as_ref().map(Option::as_ref).map_err(String::as_str)
    }

    fn compile(&self, node: &Node, kind: &Type, environment: &Environment) -> Result<Option<Ready>, String> {
        if self.text.trim().is_empty() {
            return Ok(None);
        }
        let old = if self.optional { Type::Optional(Arc::new(kind.clone())) } else { kind.clone() };
        let environment = environment.clone().with("self", kind.clone()).with("oldSelf", old);
        let compiled = environment.compile(&self.text, &[]).map_err(|refusal| refusal.to_string())?;
        if *compiled.checked.output() != Type::Bool {
            return Err("cel expression must evaluate to a bool".to_owned());
        }
        // A `messageExpression` that does not compile falls back to the static message.
        let message =
            environment.compile(&self.telling, &[Type::String]).ok().filter(|_| !self.telling.is_empty());
        Ok(Some(Ready {
            names_old: compiled.checked.names("oldSelf"),
            program: compiled.program,
            message: message.map(|message| message.program),
            at: field(&self.at, node).unwrap_or_default(),
        }))
    }
}

/// The path to a field as errors write it, from `.a.b['c']`; none if there is no such field.
pub(crate) fn field(path: &str, node: &Node) -> Option<String> {
    let (mut rest, mut node) = (path, Some(node));
    let mut told = String::new();
    while !rest.is_empty() {
        let (name, after) = match rest.strip_prefix("['") {
            Some(quoted) => quoted_name(quoted)?,
            None => {
                let named = rest.strip_prefix('.')?;
                let end = named.find(['.', '[', ']']).unwrap_or(named.len());
                (named[..end].to_owned(), &named[end..])
            }
        };
        rest = after;
        let around = node?;
        let is_named = !around.properties.is_empty();
        node = match &around.others {
            _ if is_named => Some(around.property(&name)?),
            Some(Others::Schema(other)) => Some(other),
            // The key is allowed, but has no schema.
            Some(Others::Allowed(_)) => None,
            None => return None,
        };
        told = match (is_named, told.is_empty()) {
            (true, true) => name,
            (true, false) => format!("{told}.{name}"),
            (false, _) => format!("{told}[{name}]"),
        };
    }
    Some(told)
}

/// The name up to the closing quote, and what follows the bracket.
fn quoted_name(text: &str) -> Option<(String, &str)> {
    let (mut name, mut letters) = (String::new(), text.char_indices());
    loop {
        match letters.next()? {
            (at, '\'') => return Some((name, text[at + 1..].strip_prefix(']')?)),
            (_, '\\') => name.push(match letters.next()?.1 {
                'a' => '\x07',
                'b' => '\x08',
                'f' => '\x0c',
                'n' => '\n',
                'r' => '\r',
                't' => '\t',
                'v' => '\x0b',
                other @ ('\'' | '\\') => other,
                _ => return None,
            }),
            (_, letter) => name.push(letter),
        }
    }
}
