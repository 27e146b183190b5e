//! Validation of a value against its OpenAPI schema.
//!
//! # Invariants
//! - Errors are in upstream's order.
//! - Errors in unchanged values are ratcheted, except inside junctors.
//!
//! Source: k8s.io/kube-openapi `pkg/validation/validate` (`schema.go`, `type.go`, `object_validator.go`, `slice_validator.go`);
//! k8s.io/apiextensions-apiserver `pkg/apiserver/validation/ratcheting.go`.

use std::fmt::Write;

use hashbrown::HashSet;
use keelson_schema::{Object, Value};

use super::numbers::{self, is_integer};
use super::ratcheting::{Correlated, EqualityCache};
use super::result::{SchemaError, SchemaResult};
use crate::formats::KnownFormat;
use crate::node::{AdditionalProperties, Format, Node, SchemaType, ValueValidation};

/// Walks a value and its schema together.
#[derive(Default)]
pub(super) struct SchemaValidator<'s> {
    /// The current field path; empty at the root.
    pub(super) path: String,
    equality: Option<&'s mut EqualityCache>,
}

/// The types that a schema allows.
#[derive(Clone, Copy)]
struct Types<'n>(&'n Node);

impl Types<'_> {
    fn any(self) -> bool {
        self.0.kind == SchemaType::Any && !self.0.int_or_string
    }

    fn has(self, kind: SchemaType) -> bool {
        if self.0.int_or_string {
            matches!(kind, SchemaType::Integer | SchemaType::String)
        } else {
            self.0.kind == kind
        }
    }

    fn name(self) -> &'static str {
        if self.0.int_or_string { "integer,string" } else { self.0.kind.name() }
    }
}

/// The type of a value, and the name of its format in Go.
fn type_of(value: &Value) -> (SchemaType, &'static str) {
    match value {
        Value::Null | Value::Raw(_) => (SchemaType::Any, ""),
        Value::Bool(_) => (SchemaType::Boolean, ""),
        Value::Int(_) | Value::Uint(_) => (SchemaType::Integer, "int64"),
        Value::Float(_) => (SchemaType::Number, "float64"),
        Value::String(_) | Value::Bytes(_) => (SchemaType::String, ""),
        Value::List(_) => (SchemaType::Array, ""),
        Value::Object(_) => (SchemaType::Object, ""),
    }
}

impl<'s> SchemaValidator<'s> {
    /// A validator that drops errors in unchanged values.
    pub(super) fn ratcheting(same: &'s mut EqualityCache) -> SchemaValidator<'s> {
        SchemaValidator { path: String::new(), equality: Some(same) }
    }

    /// Validates a value; `correlated` is its old value where ratcheting applies.
    pub(super) fn value(
        &mut self,
        node: &Node,
        value: &Value,
        correlated: Option<Correlated>,
    ) -> SchemaResult {
        let mut found = self.validate(node, value, correlated);
        if let (false, Some(correlated), Some(same)) = (found.is_valid(), correlated, &mut self.equality)
            && same.is_unchanged(value, correlated)
        {
            found.ratchet();
        }
        found
    }

    fn validate(&mut self, node: &Node, value: &Value, correlated: Option<Correlated>) -> SchemaResult {
        static NONE: ValueValidation = ValueValidation::NONE;
        let conditions = node.value_validation.as_deref().unwrap_or(&NONE);
        let mut found = SchemaResult::default();
        if *value == Value::Null {
            found.merge(self.null(node));
            found.merge(self.enum_values(conditions, value));
            return found;
        }
        let mut add = |one: SchemaResult| {
            found.merge(one);
            found.matches += 1;
        };
        if !Types(node).any() || conditions.format.is_some() {
            add(self.kind(node, conditions, value));
        }
        add(self.junctors(conditions, value));
        match value {
            Value::String(text) => {
                add(self.string(conditions, text));
                if let Some(Format { known: KnownFormat::String(form), name }) = &conditions.format {
                    let wrong =
                        (!form.matches(text)).then(|| SchemaError::invalid_type(&self.path, name, text));
                    add(wrong.map_or_else(SchemaResult::default, SchemaResult::from));
                }
            }
            Value::Int(_) | Value::Float(_) => add(numbers::check(node, conditions, value, &self.path)),
            Value::List(items) => add(self.items(node, conditions, items, correlated)),
            _ => {}
        }
        add(self.enum_values(conditions, value));
        if let Value::Object(object) = value {
            add(self.fields(node, conditions, object, correlated));
        }
        found.matches += 1;
        found
    }

    fn null(&self, node: &Node) -> SchemaResult {
        if !Types(node).any() && !node.nullable {
            return SchemaError::invalid_type(&self.path, Types(node).name(), "null").into();
        }
        SchemaResult::passed()
    }

    fn kind(&self, node: &Node, conditions: &ValueValidation, value: &Value) -> SchemaResult {
        let (types, (kind, in_go)) = (Types(node), type_of(value));
        let fits = types.has(kind)
            || kind == SchemaType::Integer && types.has(SchemaType::Number)
            || matches!(value, Value::Float(number) if types.has(SchemaType::Integer) && is_integer(*number));
        let passed = SchemaResult::passed();
        if let Some(format) = &conditions.format {
            let is_text = matches!(kind, SchemaType::String | SchemaType::Array);
            if !is_text && !fits && *format.name != *in_go {
                return SchemaError::invalid_type(&self.path, &format.name, in_go).into();
            }
            // With a format, a string or list gets no further type check.
            if is_text && !types.has(SchemaType::Number) && !types.has(SchemaType::Integer) {
                return passed;
            }
        }
        if fits { passed } else { SchemaError::invalid_type(&self.path, types.name(), kind.name()).into() }
    }

    fn string(&self, conditions: &ValueValidation, text: &str) -> SchemaResult {
        let length = || i64::try_from(text.chars().count()).unwrap_or(i64::MAX);
        if let Some(most) = conditions.max_length.filter(|most| length() > *most) {
            return SchemaError::too_long(&self.path, most).into();
        }
        let bad_value = || super::result::format_value(&Value::from(text));
        if let Some(least) = conditions.min_length.filter(|least| length() < *least) {
            return SchemaError::invalid(
                &self.path,
                bad_value(),
                &format!("should be at least {least} chars long"),
            )
            .into();
        }
        let Some(pattern) = &conditions.pattern else { return SchemaResult::default() };
        let wanted = match pattern.is_match(text) {
            Ok(true) => return SchemaResult::default(),
            Ok(false) => pattern.text.clone(),
            Err(why) => format!("{}, but pattern is invalid: {why}", pattern.text),
        };
        SchemaError::invalid(&self.path, bad_value(), &format!("should match '{wanted}'")).into()
    }

    fn enum_values(&self, conditions: &ValueValidation, value: &Value) -> SchemaResult {
        let values = &conditions.enum_values;
        if values.is_empty() || values.iter().any(|listed| matches_enum_value(value, listed)) {
            return SchemaResult::default();
        }
        SchemaError::not_in_enum(&self.path, value, values).into()
    }

    /// Runs a check of a part whose path is `step` longer.
    fn inside(
        &mut self,
        step: std::fmt::Arguments,
        run: impl FnOnce(&mut Self) -> SchemaResult,
    ) -> SchemaResult {
        let length = self.path.len();
        self.path.write_fmt(step).expect("a string takes all");
        let found = run(self);
        self.path.truncate(length);
        found
    }

    fn items(
        &mut self,
        node: &Node,
        conditions: &ValueValidation,
        items: &[Value],
        correlated: Option<Correlated>,
    ) -> SchemaResult {
        let mut found = SchemaResult::default();
        if let Some(node) = &node.items {
            let old = correlated.and_then(Correlated::items);
            for (at, item) in items.iter().enumerate() {
                let correlated = old.as_ref().and_then(|old| old.correlate(item));
                found.merge(self.inside(format_args!("[{at}]"), |check| check.value(node, item, correlated)));
            }
        }
        let count = i64::try_from(items.len()).unwrap_or(i64::MAX);
        if let Some(least) = conditions.min_items.filter(|least| count < *least) {
            let rule = format!("should have at least {least} items");
            found.add(SchemaError::invalid(&self.path, count.to_string(), &rule));
        }
        if let Some(most) = conditions.max_items.filter(|most| count > *most) {
            found.add(SchemaError::too_many(&self.path, count, most, "items"));
        }
        let mut known = HashSet::new();
        if conditions.unique_items && !items.iter().all(|item| known.insert(format!("{item:?}"))) {
            found.add(SchemaError::invalid(&self.path, "\"\"".to_owned(), "shouldn't contain duplicates"));
        }
        found.matches += 1;
        found
    }

    fn fields(
        &mut self,
        node: &Node,
        conditions: &ValueValidation,
        object: &Object,
        correlated: Option<Correlated>,
    ) -> SchemaResult {
        let mut found = SchemaResult::default();
        let count = i64::try_from(object.len()).unwrap_or(i64::MAX);
        if let Some(least) = conditions.min_properties.filter(|least| count < *least) {
            let rule = format!("should have at least {least} properties");
            found.add(SchemaError::invalid(&self.path, count.to_string(), &rule));
        }
        if let Some(most) = conditions.max_properties.filter(|most| count > *most) {
            found.add(SchemaError::too_many(&self.path, count, most, "properties"));
        }
        let is_root = self.path.is_empty();
        let past_of = |name: &str| {
            // Never ratcheted: the old object has the same values here as the new one, whatever was stored.
            let hidden = is_root && matches!(name, "apiVersion" | "kind");
            correlated.filter(|_| !hidden).and_then(|correlated| correlated.field(name))
        };
        for (name, value) in object.iter().filter(|(name, _)| node.property(name).is_none()) {
            match &node.additional_properties {
                Some(AdditionalProperties::Allowed(false)) => {
                    found.add(SchemaError::forbidden(&self.path, name))
                }
                Some(AdditionalProperties::Schema(node)) => {
                    let step = format_args!(".{name}");
                    found.merge(self.inside(step, |check| check.value(node, value, past_of(name))));
                }
                _ => {}
            }
        }
        for (name, value) in object.iter() {
            let Some(node) = node.property(name) else { continue };
            let dot = if is_root { "" } else { "." };
            let step = format_args!("{dot}{name}");
            found.merge(self.inside(step, |check| check.value(node, value, past_of(name))));
        }
        for name in conditions.required.iter().filter(|name| object.find(name).is_none()) {
            found.add(SchemaError::required(&format!("{}.{name}", self.path)));
        }
        found
    }
}

/// Whether a value equals an `enum` entry. Upstream first converts it to the entry's type by Go's rules, so an integer also
/// matches the character with that code.
fn matches_enum_value(value: &Value, listed: &Value) -> bool {
    match (value, listed) {
        (Value::Null, _) | (_, Value::Null) => false,
        (Value::Int(number), Value::Float(listed)) => *number as f64 == *listed,
        (Value::Float(number), Value::Int(listed)) => numbers::truncated(*number) == *listed,
        (Value::Int(number), Value::String(listed)) => {
            let character = u32::try_from(*number).ok().and_then(char::from_u32).unwrap_or('\u{fffd}');
            listed.chars().eq([character])
        }
        _ => value == listed,
    }
}
