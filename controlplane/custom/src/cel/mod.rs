//! Validation of an object by the CEL rules of its schema (`x-kubernetes-validations`).
//!
//! # Invariants
//! - All rules of an object together cost no more than [`COST_BUDGET`].
//! - A failed rule on an unchanged value is ratcheted to a warning, unless it is a transition rule.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/cel/validation.go`; k8s.io/apiserver `pkg/apis/cel/config.go`.

mod evaluate;
mod rule;
mod schema;

use keelson_cel::DeclType;
use keelson_kinds::field::FieldError;
use keelson_schema::{Object, Value};

pub(crate) use self::rule::{Rule, resolve_field_path};
pub(crate) use self::schema::{CelSchema, declares_type_and_object_meta};
use crate::node::Node;
use crate::validation::path::Path;
use crate::validation::ratcheting::{Correlated, EqualityCache, MapList};

/// The runtime cost budget of one object.
pub(crate) const COST_BUDGET: u64 = 10_000_000;

/// A cost limit is exceeded; no more rules are evaluated.
struct OutOfBudget;

/// Walks an object and evaluates its rules.
pub(crate) struct CelValidator<'s> {
    schema: &'s CelSchema,
    equality: &'s mut EqualityCache,
    budget: u64,
    pub(crate) errors: Vec<FieldError>,
    /// Failures on unchanged values, which become warnings.
    pub(crate) ratcheted: Vec<FieldError>,
}

/// The schemas of the current value.
#[derive(Clone, Copy)]
struct Schemas<'a> {
    /// The structural node itself, or one of its `allOf` schemas.
    with_rules: &'a Node,
    /// The node that gives the value's type.
    structural: &'a Node,
    /// That type in CEL.
    declared: &'a DeclType,
}

/// The value of `oldSelf`, and the correlated value for ratcheting.
#[derive(Clone, Copy, Default)]
struct OldValue<'a> {
    old: Option<&'a Value>,
    correlated: Option<Correlated<'a>>,
    /// The nearest ancestor that has a correlated old value.
    ancestor: Option<(&'a Value, Correlated<'a>)>,
}

impl<'a> OldValue<'a> {
    /// Descends to a child of `value`.
    fn part(
        self,
        value: &'a Value,
        old: Option<&'a Value>,
        correlated: Option<Correlated<'a>>,
    ) -> OldValue<'a> {
        match self.correlated {
            Some(now) => OldValue { old, correlated, ancestor: Some((value, now)) },
            None => OldValue { old, ..self },
        }
    }

    fn field(self, value: &'a Value, name: &str) -> OldValue<'a> {
        let old = self.old.and_then(Value::as_object).and_then(|old| old.find(name));
        // Never ratcheted: the old object has the same values here as the new one, whatever was stored.
        if self.correlated.is_some() && self.ancestor.is_none() && matches!(name, "apiVersion" | "kind") {
            return OldValue { old, ..OldValue::default() };
        }
        self.part(value, old, self.correlated.and_then(|now| now.field(name)))
    }
}

impl<'s> CelValidator<'s> {
    /// `left`: the cost budget.
    pub(crate) fn new(cel_schema: &'s CelSchema, same: &'s mut EqualityCache, left: u64) -> CelValidator<'s> {
        let (errors, forgiven) = (Vec::new(), Vec::new());
        CelValidator { schema: cel_schema, equality: same, budget: left, errors, ratcheted: forgiven }
    }

    /// Evaluates all rules for an object.
    pub(crate) fn object<'a>(&mut self, root: &'a Node, object: &'a Value, old: Option<&'a Value>)
    where
        's: 'a,
    {
        let schemas = Schemas { with_rules: root, structural: root, declared: &self.schema.declared };
        let now = old.map(|old| Correlated { node: root, old });
        let _: Result<(), OutOfBudget> = self.value(
            &mut Path::default(),
            schemas,
            object,
            OldValue { old, correlated: now, ancestor: None },
        );
    }

    /// Evaluates all rules for a value; returns the remaining budget, none if it is exceeded.
    pub(crate) fn without_ratcheting<'a>(
        &mut self,
        path: &mut Path,
        node: &'a Node,
        value: &'a Value,
        old: Option<&'a Value>,
    ) -> Option<u64>
    where
        's: 'a,
    {
        let schemas = Schemas { with_rules: node, structural: node, declared: &self.schema.declared };
        self.value(path, schemas, value, OldValue { old, ..OldValue::default() }).ok().map(|()| self.budget)
    }

    fn value<'a>(
        &mut self,
        path: &mut Path,
        schemas: Schemas<'a>,
        value: &'a Value,
        before: OldValue<'a>,
    ) -> Result<(), OutOfBudget> {
        if *value == Value::Null || !schemas.with_rules.has_rules {
            return Ok(());
        }
        let before = OldValue { old: before.old.filter(|old| **old != Value::Null), ..before };
        self.rules(path, schemas, value, before)?;
        for with_rules in schemas.with_rules.value_validation.iter().flat_map(|conditions| &conditions.all_of)
        {
            // Rules under `allOf` are not ratcheted by the value's own correlation.
            self.value(
                path,
                Schemas { with_rules, ..schemas },
                value,
                OldValue { correlated: None, ..before },
            )?;
        }
        match value {
            Value::Object(object) => self.fields(path, schemas, value, object, before),
            Value::List(items) => self.items(path, schemas, value, items, before),
            _ => Ok(()),
        }
    }

    fn fields<'a>(
        &mut self,
        path: &mut Path,
        place: Schemas<'a>,
        value: &'a Value,
        object: &'a Object,
        before: OldValue<'a>,
    ) -> Result<(), OutOfBudget> {
        if let (Some(with_rules), Some(structural)) =
            (place.with_rules.additional_schema(), place.structural.additional_schema())
        {
            for (name, field) in object.iter() {
                let Some(declared) = place.declared.entry(name) else { continue };
                let (place, before) =
                    (Schemas { with_rules, structural, declared }, before.field(value, name));
                path.key(name, |path| self.value(path, place, field, before))?;
            }
        }
        for (name, field) in object.iter() {
            let schemas = (
                place.with_rules.property(name),
                place.structural.property(name),
                place.declared.entry(name),
            );
            let (Some(with_rules), Some(structural), Some(declared)) = schemas else { continue };
            let (place, before) = (Schemas { with_rules, structural, declared }, before.field(value, name));
            path.field(name, |path| self.value(path, place, field, before))?;
        }
        Ok(())
    }

    fn items<'a>(
        &mut self,
        path: &mut Path,
        place: Schemas<'a>,
        value: &'a Value,
        items: &'a [Value],
        before: OldValue<'a>,
    ) -> Result<(), OutOfBudget> {
        let schemas = (&place.with_rules.items, &place.structural.items, place.declared.item());
        let (Some(with_rules), Some(structural), Some(declared)) = schemas else { return Ok(()) };
        let old = before.old.and_then(|old| MapList::of(place.structural, old));
        let correlated = before.correlated.and_then(Correlated::items);
        for (at, item) in items.iter().enumerate() {
            let old = old.as_ref().and_then(|old| old.get(item));
            let before = before.part(
                value,
                old,
                correlated.as_ref().and_then(|correlated| correlated.correlate(item)),
            );
            path.item(at, |path| {
                self.value(path, Schemas { with_rules, structural, declared }, item, before)
            })?;
        }
        Ok(())
    }
}
