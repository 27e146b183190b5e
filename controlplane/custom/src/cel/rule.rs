//! One entry of `x-kubernetes-validations`, and its compilation.
//!
//! # Invariants
//! - A rule is compiled once, when the first object needs it.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/cel/compilation.go`, `validation.go`.

use std::sync::{Arc, OnceLock};

use keelson_cel::{Environment, Program, Type};
use keelson_kinds::field::ErrorType;
use keelson_schema::{Object, Value};

use crate::node::{AdditionalProperties, Node};

/// A rule as it is written.
#[derive(Debug)]
pub(crate) struct Rule {
    /// As the schema has it.
    pub(crate) source: Object,
    pub(crate) text: String,
    message: String,
    pub(crate) message_expression: String,
    /// Relative to the rule's value.
    pub(crate) field_path: String,
    pub(super) error_type: ErrorType,
    /// `oldSelf` is an optional, and the rule also runs without an old value.
    pub(crate) optional_old_self: bool,
    compiled: OnceLock<Result<Option<CompiledRule>, String>>,
}

#[derive(Debug)]
pub(super) struct CompiledRule {
    pub(super) program: Program,
    pub(super) message: Option<Program>,
    /// Whether it is a transition rule.
    pub(super) uses_old_self: bool,
    /// The resolved `fieldPath`; empty for the value itself.
    pub(super) field_path: String,
}

impl Rule {
    pub(crate) fn read(rule: &Object) -> Rule {
        let text = |name: &str| rule.str(name).unwrap_or_default().to_owned();
        Rule {
            source: rule.clone(),
            text: text("rule"),
            message: text("message"),
            message_expression: text("messageExpression"),
            field_path: text("fieldPath"),
            error_type: match rule.str("reason") {
                Some("FieldValueForbidden") => ErrorType::Forbidden,
                Some("FieldValueRequired") => ErrorType::Required,
                Some("FieldValueDuplicate") => ErrorType::Duplicate,
                _ => ErrorType::Invalid,
            },
            optional_old_self: rule.get("optionalOldSelf").and_then(Value::as_bool).unwrap_or_default(),
            compiled: OnceLock::new(),
        }
    }

    /// The rule's name in errors: its message, or else its expression.
    pub(super) fn label(&self) -> &str {
        if self.message.is_empty() { self.text.trim() } else { self.message.trim() }
    }

    /// The message of a value that breaks the rule.
    pub(super) fn detail(&self) -> String {
        if self.message.is_empty() {
            format!("failed rule: {}", self.label())
        } else {
            self.label().to_owned()
        }
    }

    /// The expression for the message, quoted.
    pub(super) fn message_expression(&self) -> String {
        keelson_schema::go::quoted(&self.message_expression)
    }

    /// Compiles the rule on first use; none if its expression is empty.
    pub(super) fn compiled(
        &self,
        node: &Node,
        kind: &Type,
        environment: &Environment,
    ) -> Result<Option<&CompiledRule>, &str> {
        let ready = self.compiled.get_or_init(|| self.compile(node, kind, environment));
        ready.as_ref().map(Option::as_ref).map_err(String::as_str)
    }

    fn compile(
        &self,
        node: &Node,
        kind: &Type,
        environment: &Environment,
    ) -> Result<Option<CompiledRule>, String> {
        if self.text.trim().is_empty() {
            return Ok(None);
        }
        let old = if self.optional_old_self { Type::Optional(Arc::new(kind.clone())) } else { kind.clone() };
        let environment = environment.clone().with("self", kind.clone()).with("oldSelf", old);
        let compiled = environment.compile(&self.text, &[]).map_err(|error| error.to_string())?;
        if *compiled.checked.output() != Type::Bool {
            return Err("cel expression must evaluate to a bool".to_owned());
        }
        // A `messageExpression` that does not compile falls back to the static message.
        let message = environment
            .compile(&self.message_expression, &[Type::String])
            .ok()
            .filter(|_| !self.message_expression.is_empty());
        Ok(Some(CompiledRule {
            uses_old_self: compiled.checked.references("oldSelf"),
            program: compiled.program,
            message: message.map(|message| message.program),
            field_path: resolve_field_path(&self.field_path, node).unwrap_or_default(),
        }))
    }
}

/// The path to a field as errors write it, from `.a.b['c']`; none if there is no such field.
pub(crate) fn resolve_field_path(path: &str, node: &Node) -> Option<String> {
    let (mut rest, mut node) = (path, Some(node));
    let mut resolved = String::new();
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
        node = match &around.additional_properties {
            _ if is_named => Some(around.property(&name)?),
            Some(AdditionalProperties::Schema(other)) => Some(other),
            // The key is allowed, but has no schema.
            Some(AdditionalProperties::Allowed(_)) => None,
            None => return None,
        };
        resolved = match (is_named, resolved.is_empty()) {
            (true, true) => name,
            (true, false) => format!("{resolved}.{name}"),
            (false, _) => format!("{resolved}[{name}]"),
        };
    }
    Some(resolved)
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
