//! Validation of an object by the CEL rules of its schema (`x-kubernetes-validations`).
//!
//! # Invariants
//! - All rules of an object together cost no more than [`COST_BUDGET`].
//! - A failed rule on an unchanged value is ratcheted to a warning, unless it is a transition rule.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/cel/validation.go`; k8s.io/apiserver `pkg/apis/cel/config.go`.

mod evaluate;
mod rule;
mod sight;

use keelson_cel::Declared;
use keelson_kinds::field::FieldError;
use keelson_schema::{Object, Value};

pub(crate) use self::rule::{Rule, field};
pub(crate) use self::sight::{Sight, identifies_itself};
use crate::check::past::{Keyed, Past, Sameness};
use crate::check::path::Path;
use crate::node::Node;

/// The runtime cost budget of one object.
pub(crate) const COST_MOST: u64 = 10_000_000;

/// A cost limit is exceeded; no more rules are evaluated.
struct Spent;

/// Walks an object and evaluates its rules.
pub(crate) struct Judge<'s> {
    sight: &'s Sight,
    same: &'s mut Sameness,
    left: u64,
    pub(crate) errors: Vec<FieldError>,
    /// Failures on unchanged values, which become warnings.
    pub(crate) forgiven: Vec<FieldError>,
}

/// The schemas of the current value.
#[derive(Clone, Copy)]
struct Place<'a> {
    /// The structural node itself, or one of its `allOf` schemas.
    says: &'a Node,
    /// The node that gives the value's type.
    is: &'a Node,
    /// That type in CEL.
    seen: &'a Declared,
}

/// The value of `oldSelf`, and the correlated value for ratcheting.
#[derive(Clone, Copy, Default)]
struct Before<'a> {
    old: Option<&'a Value>,
    now: Option<Past<'a>>,
    /// The nearest ancestor that has a correlated old value.
    around: Option<(&'a Value, Past<'a>)>,
}

impl<'a> Before<'a> {
    /// Descends to a child of `value`.
    fn part(self, value: &'a Value, old: Option<&'a Value>, past: Option<Past<'a>>) -> Before<'a> {
        match self.now {
            Some(now) => Before { old, now: past, around: Some((value, now)) },
            None => Before { old, ..self },
        }
    }

    fn field(self, value: &'a Value, name: &str) -> Before<'a> {
        let old = self.old.and_then(Value::as_object).and_then(|old| old.find(name));
        // Never ratcheted: the old object has the same values here as the new one, whatever was stored.
        if self.now.is_some() && self.around.is_none() && matches!(name, "apiVersion" | "kind") {
            return Before { old, ..Before::default() };
        }
        self.part(value, old, self.now.and_then(|now| now.field(name)))
    }
}

impl<'s> Judge<'s> {
    /// `left`: the cost budget.
    pub(crate) fn new(sight: &'s Sight, same: &'s mut Sameness, left: u64) -> Judge<'s> {
        let (errors, forgiven) = (Vec::new(), Vec::new());
        Judge { sight, same, left, errors, forgiven }
    }

    /// Evaluates all rules for an object.
    pub(crate) fn object<'a>(&mut self, root: &'a Node, object: &'a Value, old: Option<&'a Value>)
    where
        's: 'a,
    {
        let place = Place { says: root, is: root, seen: &self.sight.declared };
        let now = old.map(|old| Past { node: root, old });
        let _: Result<(), Spent> =
            self.value(&mut Path::default(), place, object, Before { old, now, around: None });
    }

    /// Evaluates all rules for a value; returns the remaining budget, none if it is exceeded.
    pub(crate) fn alone<'a>(
        &mut self,
        path: &mut Path,
        node: &'a Node,
        value: &'a Value,
        old: Option<&'a Value>,
    ) -> Option<u64>
    where
        's: 'a,
    {
        let place = Place { says: node, is: node, seen: &self.sight.declared };
        self.value(path, place, value, Before { old, ..Before::default() }).ok().map(|()| self.left)
    }

    fn value<'a>(
        &mut self,
        path: &mut Path,
        place: Place<'a>,
        value: &'a Value,
        before: Before<'a>,
    ) -> Result<(), Spent> {
        if *value == Value::Null || !place.says.has_rules {
            return Ok(());
        }
        let before = Before { old: before.old.filter(|old| **old != Value::Null), ..before };
        self.rules(path, place, value, before)?;
        for says in place.says.conditions.iter().flat_map(|conditions| &conditions.all_of) {
            // Rules under `allOf` are not ratcheted by the value's own correlation.
            self.value(path, Place { says, ..place }, value, Before { now: None, ..before })?;
        }
        match value {
            Value::Object(object) => self.fields(path, place, value, object, before),
            Value::List(items) => self.items(path, place, value, items, before),
            _ => Ok(()),
        }
    }

    fn fields<'a>(
        &mut self,
        path: &mut Path,
        place: Place<'a>,
        value: &'a Value,
        object: &'a Object,
        before: Before<'a>,
    ) -> Result<(), Spent> {
        if let (Some(says), Some(is)) = (place.says.other(), place.is.other()) {
            for (name, field) in object.iter() {
                let Some(seen) = place.seen.entry(name) else { continue };
                let (place, before) = (Place { says, is, seen }, before.field(value, name));
                path.key(name, |path| self.value(path, place, field, before))?;
            }
        }
        for (name, field) in object.iter() {
            let schemas = (place.says.property(name), place.is.property(name), place.seen.entry(name));
            let (Some(says), Some(is), Some(seen)) = schemas else { continue };
            let (place, before) = (Place { says, is, seen }, before.field(value, name));
            path.field(name, |path| self.value(path, place, field, before))?;
        }
        Ok(())
    }

    fn items<'a>(
        &mut self,
        path: &mut Path,
        place: Place<'a>,
        value: &'a Value,
        items: &'a [Value],
        before: Before<'a>,
    ) -> Result<(), Spent> {
        let schemas = (&place.says.items, &place.is.items, place.seen.item());
        let (Some(says), Some(is), Some(seen)) = schemas else { return Ok(()) };
        let old = before.old.and_then(|old| Keyed::of(place.is, old));
        let past = before.now.and_then(Past::items);
        for (at, item) in items.iter().enumerate() {
            let old = old.as_ref().and_then(|old| old.get(item));
            let before = before.part(value, old, past.as_ref().and_then(|past| past.past(item)));
            path.item(at, |path| self.value(path, Place { says, is, seen }, item, before))?;
        }
        Ok(())
    }
}
