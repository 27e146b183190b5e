//! Validation of a CRD's defaults against their own schema.
//!
//! # Invariants
//! - All defaults of a schema share one object's CEL cost budget.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/schema/defaulting/validation.go`.

use keelson_kinds::field::{Fault, FieldError, aggregate};
use keelson_schema::Value;

use crate::check::past::Sameness;
use crate::check::path::Path;
use crate::check::{self, has_rules, shown};
use crate::node::{Node, is_meta};
use crate::read::defaults::{Step, around};
use crate::rules::{COST_MOST, Judge, Sight};
use crate::{embedded, prune};

/// Validates the defaults of a schema whose root is marked as an embedded resource.
///
/// `pruned`: unknown fields in defaults are errors.
pub(super) fn check(path: &mut Path, root: &Node, pruned: bool) -> Vec<FieldError> {
    let mut defaults = Defaults { pruned, left: Some(COST_MOST), errors: Vec::new() };
    defaults.node(path, root, &mut Within { root, steps: Vec::new(), is_meta: false });
    defaults.errors
}

struct Defaults {
    pruned: bool,
    /// The remaining CEL cost budget; none once it is exceeded.
    left: Option<u64>,
    errors: Vec<FieldError>,
}

/// The innermost resource around a value.
struct Within<'n> {
    root: &'n Node,
    steps: Vec<Step>,
    /// The value is within that resource's `apiVersion`, `kind` or `metadata`.
    is_meta: bool,
}

impl<'n> Within<'n> {
    fn step<T>(&mut self, step: Step, run: impl FnOnce(&mut Self) -> T) -> T {
        self.steps.push(step);
        let result = run(self);
        self.steps.pop();
        result
    }
}

impl Defaults {
    /// Does not descend into `additionalProperties`: there are no defaults.
    fn node<'n>(&mut self, path: &mut Path, node: &'n Node, within: &mut Within<'n>) {
        let mut own = Within { root: node, steps: Vec::new(), is_meta: false };
        let within = if node.embedded { &mut own } else { within };
        if let Some(default) = &node.default {
            path.field("default", |path| self.default(path, node, default, within));
        }
        if let Some(item) = node.items.as_deref().filter(|_| self.left.is_some()) {
            within.step(Step::Item, |within| path.field("items", |path| self.node(path, item, within)));
        }
        for (name, field) in &node.properties {
            if self.left.is_none() {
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

    fn default(&mut self, path: &mut Path, node: &Node, default: &Value, within: &Within) {
        let mut default = default.clone();
        if within.is_meta {
            if let Err(why) = identifies(within, &default) {
                let why = format!("must result in valid metadata: {why}");
                return self.errors.push(FieldError::of(Fault::Invalid, path.told(), shown(&default), why));
            }
        } else {
            if self.pruned && !prune::is_known(node, &default) {
                let why = "must not have unknown fields";
                self.errors.push(FieldError::of(Fault::Invalid, path.told(), shown(&default), why));
            }
            if let Err(error) = embedded::coerce_value(path, node, &mut default) {
                return self.errors.push(error);
            }
            let mut found = Vec::new();
            embedded::value(&mut found, path, node, &default);
            if !found.is_empty() {
                return self.errors.append(&mut found);
            }
        }
        let mut found = check::alone(node, &default, &path.told());
        if found.is_empty() && has_rules(node) {
            found = self.rules(path, node, &default);
        }
        self.errors.append(&mut found);
    }

    /// A default must pass the CEL rules both as an unchanged value and as a new one.
    fn rules(&mut self, path: &mut Path, node: &Node, default: &Value) -> Vec<FieldError> {
        let Some(left) = self.left else { return Vec::new() };
        let (sight, mut same) = (Sight::of(node, node.embedded), Sameness::default());
        let mut judge = Judge::new(&sight, &mut same, left);
        self.left = judge.alone(path, node, default, Some(default));
        if !judge.errors.is_empty() {
            return judge.errors;
        }
        let mut judge = Judge::new(&sight, &mut same, left);
        self.left = self.left.min(judge.alone(path, node, default, None));
        judge.errors
    }
}

/// Validates an object that holds only this default in its type or object metadata.
///
/// # Errors
/// The aggregated validation errors.
fn identifies(within: &Within, default: &Value) -> Result<(), String> {
    let Value::Object(mut object) = around(&within.steps, default.clone()) else { return Ok(()) };
    for (name, value) in [("apiVersion", "validation/v1"), ("kind", "Validation")] {
        if object.get(name).is_none() {
            object.set(name, Value::from(value));
        }
    }
    object.sort();
    embedded::coerce(within.root, &mut object, false).map_err(|error| error.to_string())?;
    let found = embedded::check(within.root, &object);
    if found.is_empty() { Ok(()) } else { Err(aggregate(&found)) }
}
