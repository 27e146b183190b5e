//! Validation of a CRD's defaults against their own schema.
//!
//! # Invariants
//! - All defaults of a schema share one object's CEL cost budget.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/defaulting/validation.go`.

use keelson_kinds::field::{ErrorType, FieldError, aggregate};
use keelson_schema::Value;

use crate::cel::{COST_BUDGET, CelSchema, CelValidator};
use crate::node::{Node, is_meta};
use crate::read::defaults::{Step, surrounding_object};
use crate::validation::path::Path;
use crate::validation::ratcheting::EqualityCache;
use crate::validation::{self, format_value, has_rules};
use crate::{object_meta, prune};

/// Validates the defaults of a schema whose root is marked as an embedded resource.
///
/// `pruned`: unknown fields in defaults are errors.
pub(super) fn check(path: &mut Path, root: &Node, pruned: bool) -> Vec<FieldError> {
    let mut defaults = DefaultsValidator { pruned, budget: Some(COST_BUDGET), errors: Vec::new() };
    defaults.node(path, root, &mut SurroundingObject { root, steps: Vec::new(), is_meta: false });
    defaults.errors
}

struct DefaultsValidator {
    pruned: bool,
    /// The remaining CEL cost budget; none once it is exceeded.
    budget: Option<u64>,
    errors: Vec<FieldError>,
}

/// The innermost resource around a value.
struct SurroundingObject<'n> {
    root: &'n Node,
    steps: Vec<Step>,
    /// The value is within that resource's `apiVersion`, `kind` or `metadata`.
    is_meta: bool,
}

impl<'n> SurroundingObject<'n> {
    fn step<T>(&mut self, step: Step, run: impl FnOnce(&mut Self) -> T) -> T {
        self.steps.push(step);
        let result = run(self);
        self.steps.pop();
        result
    }
}

impl DefaultsValidator {
    /// Does not descend into `additionalProperties`: there are no defaults.
    fn node<'n>(&mut self, path: &mut Path, node: &'n Node, within: &mut SurroundingObject<'n>) {
        let mut own = SurroundingObject { root: node, steps: Vec::new(), is_meta: false };
        let within = if node.embedded { &mut own } else { within };
        if let Some(default) = &node.default {
            path.field("default", |path| self.default(path, node, default, within));
        }
        if let Some(item) = node.items.as_deref().filter(|_| self.budget.is_some()) {
            within.step(Step::Item, |within| path.field("items", |path| self.node(path, item, within)));
        }
        for (name, field) in &node.properties {
            if self.budget.is_none() {
                return;
            }
            let was_meta = within.is_meta;
            within.is_meta |= node.embedded && is_meta(name);
            within.step(Step::Field(name.clone()), |within| {
                path.field("properties", |path| path.key(name, |path| self.node(path, field, within)));
            });
            within.is_meta = was_meta;
        }
    }

    fn default(&mut self, path: &mut Path, node: &Node, default: &Value, within: &SurroundingObject) {
        let mut default = default.clone();
        if within.is_meta {
            if let Err(why) = validate_meta_default(within, &default) {
                let why = format!("must result in valid metadata: {why}");
                return self.errors.push(FieldError::of(
                    ErrorType::Invalid,
                    path.render(),
                    format_value(&default),
                    why,
                ));
            }
        } else {
            if self.pruned && !prune::is_pruned(node, &default) {
                let why = "must not have unknown fields";
                self.errors.push(FieldError::of(
                    ErrorType::Invalid,
                    path.render(),
                    format_value(&default),
                    why,
                ));
            }
            if let Err(error) = object_meta::coerce_value(path, node, &mut default) {
                return self.errors.push(error);
            }
            let mut found = Vec::new();
            object_meta::value(&mut found, path, node, &default);
            if !found.is_empty() {
                return self.errors.append(&mut found);
            }
        }
        let mut found = validation::validate_value(node, &default, &path.render());
        if found.is_empty() && has_rules(node) {
            found = self.rules(path, node, &default);
        }
        self.errors.append(&mut found);
    }

    /// A default must pass the CEL rules both as an unchanged value and as a new one.
    fn rules(&mut self, path: &mut Path, node: &Node, default: &Value) -> Vec<FieldError> {
        let Some(left) = self.budget else { return Vec::new() };
        let (cel_schema, mut same) = (CelSchema::of(node, node.embedded), EqualityCache::default());
        let mut validator = CelValidator::new(&cel_schema, &mut same, left);
        self.budget = validator.without_ratcheting(path, node, default, Some(default));
        if !validator.errors.is_empty() {
            return validator.errors;
        }
        let mut validator = CelValidator::new(&cel_schema, &mut same, left);
        self.budget = self.budget.min(validator.without_ratcheting(path, node, default, None));
        validator.errors
    }
}

/// Validates an object that holds only this default in its type or object metadata.
///
/// # Errors
/// The aggregated validation errors.
fn validate_meta_default(within: &SurroundingObject, default: &Value) -> Result<(), String> {
    let Value::Object(mut object) = surrounding_object(&within.steps, default.clone()) else { return Ok(()) };
    for (name, value) in [("apiVersion", "validation/v1"), ("kind", "Validation")] {
        if object.get(name).is_none() {
            object.set(name, Value::from(value));
        }
    }
    object.sort();
    object_meta::coerce(within.root, &mut object, false).map_err(|error| error.to_string())?;
    let found = object_meta::check(within.root, &object);
    if found.is_empty() { Ok(()) } else { Err(aggregate(&found)) }
}
