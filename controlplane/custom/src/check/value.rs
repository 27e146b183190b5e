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

use super::findings::{Findings, Found};
use super::numbers::{self, is_whole};
use super::past::{Past, Sameness};
use crate::forms::Form;
use crate::node::{Conditions, Format, Kind, Node, Others};

/// Walks a value and its schema together.
#[derive(Default)]
pub(super) struct Check<'s> {
    /// The current field path; empty at the root.
    pub(super) path: String,
    same: Option<&'s mut Sameness>,
}

/// The types that a schema allows.
#[derive(Clone, Copy)]
struct Types<'n>(&'n Node);

impl Types<'_> {
    fn any(self) -> bool {
        self.0.kind == Kind::Any && !self.0.int_or_string
    }

    fn has(self, kind: Kind) -> bool {
        if self.0.int_or_string { matches!(kind, Kind::Integer | Kind::String) } else { self.0.kind == kind }
    }

    fn told(self) -> &'static str {
        if self.0.int_or_string { "integer,string" } else { self.0.kind.name() }
    }
}

/// The type of a value, and the name of its format in Go.
fn type_of(value: &Value) -> (Kind, &'static str) {
    match value {
        Value::Null | Value::Raw(_) => (Kind::Any, ""),
        Value::Bool(_) => (Kind::Boolean, ""),
        Value::Int(_) | Value::Uint(_) => (Kind::Integer, "int64"),
        Value::Float(_) => (Kind::Number, "float64"),
        Value::String(_) | Value::Bytes(_) => (Kind::String, ""),
        Value::List(_) => (Kind::Array, ""),
        Value::Object(_) => (Kind::Object, ""),
    }
}

impl<'s> Check<'s> {
    /// A validator that drops errors in unchanged values.
    pub(super) fn forgiving(same: &'s mut Sameness) -> Check<'s> {
        Check { path: String::new(), same: Some(same) }
    }

    /// Validates a value; `correlated` is its old value where ratcheting applies.
    pub(super) fn value(&mut self, node: &Node, value: &Value, past: Option<Past>) -> Findings {
        let mut found = self.judge(node, value, past);
        if let (false, Some(past), Some(same)) = (found.is_valid(), past, &mut self.same)
            && same.holds(value, past)
        {
            found.forgive();
        }
        found
    }

    fn judge(&mut self, node: &Node, value: &Value, past: Option<Past>) -> Findings {
        static NONE: Conditions = Conditions::NONE;
        let conditions = node.conditions.as_deref().unwrap_or(&NONE);
        let mut found = Findings::default();
        if *value == Value::Null {
            found.merge(self.null(node));
            found.merge(self.listed(conditions, value));
            return found;
        }
        let mut add = |one: Findings| {
            found.merge(one);
            found.matches += 1;
        };
        if !Types(node).any() || conditions.format.is_some() {
            add(self.kind(node, conditions, value));
        }
        add(self.alternatives(conditions, value));
        match value {
            Value::String(text) => {
                add(self.text(conditions, text));
                if let Some(Format { form: Form::Text(form), name }) = &conditions.format {
                    let wrong = (!form.fits(text)).then(|| Found::mistyped(&self.path, name, text));
                    add(wrong.map_or_else(Findings::default, Findings::from));
                }
            }
            Value::Int(_) | Value::Float(_) => add(numbers::check(node, conditions, value, &self.path)),
            Value::List(items) => add(self.items(node, conditions, items, past)),
            _ => {}
        }
        add(self.listed(conditions, value));
        if let Value::Object(object) = value {
            add(self.fields(node, conditions, object, past));
        }
        found.matches += 1;
        found
    }

    fn null(&self, node: &Node) -> Findings {
        if !Types(node).any() && !node.nullable {
            return Found::mistyped(&self.path, Types(node).told(), "null").into();
        }
        Findings::passed()
    }

    fn kind(&self, node: &Node, conditions: &Conditions, value: &Value) -> Findings {
        let (types, (kind, in_go)) = (Types(node), type_of(value));
        let fits = types.has(kind)
            || kind == Kind::Integer && types.has(Kind::Number)
            || matches!(value, Value::Float(number) if types.has(Kind::Integer) && is_whole(*number));
        let passed = Findings::passed();
        if let Some(format) = &conditions.format {
            let is_text = matches!(kind, Kind::String | Kind::Array);
            if !is_text && !fits && *format.name != *in_go {
                return Found::mistyped(&self.path, &format.name, in_go).into();
            }
            // With a format, a string or list gets no further type check.
            if is_text && !types.has(Kind::Number) && !types.has(Kind::Integer) {
                return passed;
            }
        }
        if fits { passed } else { Found::mistyped(&self.path, types.told(), kind.name()).into() }
    }

    fn text(&self, conditions: &Conditions, text: &str) -> Findings {
        let length = || i64::try_from(text.chars().count()).unwrap_or(i64::MAX);
        if let Some(most) = conditions.max_length.filter(|most| length() > *most) {
            return Found::too_long(&self.path, most).into();
        }
        let told = || super::findings::shown(&Value::from(text));
        if let Some(least) = conditions.min_length.filter(|least| length() < *least) {
            return Found::invalid(&self.path, told(), &format!("should be at least {least} chars long"))
                .into();
        }
        let Some(pattern) = &conditions.pattern else { return Findings::default() };
        let wanted = match pattern.is_in(text) {
            Ok(true) => return Findings::default(),
            Ok(false) => pattern.text.clone(),
            Err(why) => format!("{}, but pattern is invalid: {why}", pattern.text),
        };
        Found::invalid(&self.path, told(), &format!("should match '{wanted}'")).into()
    }

    fn listed(&self, conditions: &Conditions, value: &Value) -> Findings {
        let values = &conditions.values;
        if values.is_empty() || values.iter().any(|listed| is_listed(value, listed)) {
            return Findings::default();
        }
        Found::unlisted(&self.path, value, values).into()
    }

    /// Runs a check of a part whose path is `step` longer.
    fn inside(&mut self, step: std::fmt::Arguments, run: impl FnOnce(&mut Self) -> Findings) -> Findings {
        let length = self.path.len();
        self.path.write_fmt(step).expect("a string takes all");
        let found = run(self);
        self.path.truncate(length);
        found
    }

    fn items(
        &mut self,
        node: &Node,
        conditions: &Conditions,
        items: &[Value],
        past: Option<Past>,
    ) -> Findings {
        let mut found = Findings::default();
        if let Some(node) = &node.items {
            let old = past.and_then(Past::items);
            for (at, item) in items.iter().enumerate() {
                let past = old.as_ref().and_then(|old| old.past(item));
                found.merge(self.inside(format_args!("[{at}]"), |check| check.value(node, item, past)));
            }
        }
        let count = i64::try_from(items.len()).unwrap_or(i64::MAX);
        if let Some(least) = conditions.min_items.filter(|least| count < *least) {
            let rule = format!("should have at least {least} items");
            found.add(Found::invalid(&self.path, count.to_string(), &rule));
        }
        if let Some(most) = conditions.max_items.filter(|most| count > *most) {
            found.add(Found::too_many(&self.path, count, most, "items"));
        }
        let mut known = HashSet::new();
        if conditions.unique_items && !items.iter().all(|item| known.insert(format!("{item:?}"))) {
            found.add(Found::invalid(&self.path, "\"\"".to_owned(), "shouldn't contain duplicates"));
        }
        found.matches += 1;
        found
    }

    fn fields(
        &mut self,
        node: &Node,
        conditions: &Conditions,
        object: &Object,
        past: Option<Past>,
    ) -> Findings {
        let mut found = Findings::default();
        let count = i64::try_from(object.len()).unwrap_or(i64::MAX);
        if let Some(least) = conditions.min_properties.filter(|least| count < *least) {
            let rule = format!("should have at least {least} properties");
            found.add(Found::invalid(&self.path, count.to_string(), &rule));
        }
        if let Some(most) = conditions.max_properties.filter(|most| count > *most) {
            found.add(Found::too_many(&self.path, count, most, "properties"));
        }
        let is_root = self.path.is_empty();
        let past_of = |name: &str| {
            // Never ratcheted: the old object has the same values here as the new one, whatever was stored.
            let hidden = is_root && matches!(name, "apiVersion" | "kind");
            past.filter(|_| !hidden).and_then(|past| past.field(name))
        };
        for (name, value) in object.iter().filter(|(name, _)| node.property(name).is_none()) {
            match &node.others {
                Some(Others::Allowed(false)) => found.add(Found::forbidden(&self.path, name)),
                Some(Others::Schema(node)) => {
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
            found.add(Found::required(&format!("{}.{name}", self.path)));
        }
        found
    }
}

/// Whether a value equals an `enum` entry. Upstream first converts it to the entry's type by Go's rules, so an integer also
/// matches the character with that code.
fn is_listed(value: &Value, listed: &Value) -> bool {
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
