//! Compiles the CEL rules of a CRD's schema and estimates their cost.
//!
//! # Invariants
//! - A rule's cost is multiplied by the maximum cardinality of its value.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apis/apiextensions/validation` (`cel_validation.go`,
//! `ValidateCustomResourceDefinitionOpenAPISchema`), `pkg/apiserver/schema/cel/compilation.go`.

use std::sync::Arc;

use keelson_cel::{Age, Compiled, Declared, Environment, Type};
use keelson_kinds::field::{Fault, FieldError};
use keelson_kinds::validate::shown_as;
use keelson_schema::Value;

use super::Known;
use super::costs::Costs;
use super::extent::Extent;
use crate::check::path::Path;
use crate::check::shown;
use crate::node::{Kind, ListType, Node};
use crate::rules::{Rule, Sight, field};

const UNSEEN: &str = "internal error: failed to construct type information for x-kubernetes-validations rules: unable to convert structural schema to CEL declarations";

/// Walks a schema and collects the errors of its rules.
pub(super) struct Rules<'a> {
    known: &'a Known,
    usable: bool,
    /// For rules that are new, and for those that were accepted before.
    new: Environment,
    stored: Environment,
    /// Errors in `fieldPath`.
    places: Vec<FieldError>,
    found: Vec<FieldError>,
    costs: Costs,
}

/// The context that a schema node inherits from its ancestors.
#[derive(Clone, Copy)]
struct Around<'a> {
    /// The node's CEL type.
    seen: Option<&'a Declared>,
    above: Above<'a>,
    /// The maximum cardinality, if the schema bounds it.
    count: Option<u64>,
    /// The path of the outermost list whose items cannot be correlated with old ones.
    unfound: Option<&'a str>,
}

/// The parent of a schema node.
#[derive(Clone, Copy)]
enum Above<'a> {
    /// No rule applies to it.
    Free,
    /// It is not exposed to CEL.
    Unseen,
    /// It is exposed; holds the child's size estimate, if the child is exposed too.
    Seen(Option<&'a Extent>),
}

/// The value that a rule sees as `self`.
struct About<'a> {
    kind: Type,
    extent: &'a Extent,
    /// The maximum cardinality.
    count: u64,
    unfound: Option<&'a str>,
}

/// Validates the rules of a schema whose root is marked as an embedded resource.
///
/// `usable`: its defaults are valid; otherwise only `fieldPath` is checked.
pub(super) fn check(
    path: &mut Path,
    root: &Node,
    known: &Known,
    unchanged: bool,
    usable: bool,
) -> Vec<FieldError> {
    if !root.has_rules {
        return Vec::new();
    }
    let Sight { declared, environment: stored } = Sight::of(root, true);
    let new = Environment::new(Age::New).with_declared(&declared);
    let (places, found, costs) = (Vec::new(), Vec::new(), Costs::new(unchanged));
    let mut rules = Rules { known, usable, new, stored, places, found, costs };
    let around = Around { seen: Some(&declared), above: Above::Free, count: Some(1), unfound: None };
    rules.node(path, root, around);
    let mut errors = rules.places;
    errors.append(&mut rules.found);
    errors.append(&mut rules.costs.into_errors(&path.told()));
    errors
}

impl Rules<'_> {
    fn node(&mut self, path: &mut Path, node: &Node, around: Around) {
        if !node.has_rules {
            return;
        }
        let places = self.places.len();
        let is_free = matches!(around.above, Above::Free) && node.rules.is_empty();
        let has_own = matches!(around.above, Above::Free | Above::Seen(None)) && !is_free;
        let own = if has_own { Extent::of(node, node.embedded) } else { None };
        let extent = match around.above {
            Above::Seen(Some(extent)) => Some(extent),
            _ => own.as_ref(),
        };
        self.parts(path, node, around, if is_free { None } else { Some(extent) });
        self.places(path, node);
        // Compiling against an invalid schema would only repeat its errors in other words.
        if node.rules.is_empty() || self.places.len() > places || !self.usable {
            return;
        }
        let (Some(kind), Some(extent)) = (around.seen.and_then(Declared::kind), extent) else {
            let place = path.of_field("x-kubernetes-validations");
            return self.found.push(FieldError::new(Fault::Internal, place, UNSEEN));
        };
        let count = around.count.unwrap_or_else(|| extent.count());
        let about = About { kind, extent, count, unfound: around.unfound };
        for (at, rule) in node.rules.iter().enumerate() {
            path.field("x-kubernetes-validations", |path| {
                path.item(at, |path| self.rule(path, rule, &about));
            });
        }
    }

    /// Walks the children of a node; `extent` is the node's size estimate, if a rule applies to it.
    fn parts(&mut self, path: &mut Path, node: &Node, around: Around, extent: Option<Option<&Extent>>) {
        let count = around.count.and_then(|count| Some(count.saturating_mul(times(node)?)));
        let seen = around.seen;
        let inner = match extent {
            None => Above::Free,
            Some(None) => Above::Unseen,
            Some(Some(extent)) => Above::Seen(extent.inner()),
        };
        if let Some(other) = node.other() {
            let around = Around { seen: seen.and_then(|seen| seen.entry("")), above: inner, count, ..around };
            path.field("additionalProperties", |path| self.node(path, other, around));
        }
        for (name, field) in &node.properties {
            let above = match extent {
                Some(Some(extent)) => Above::Seen(extent.property(name)),
                _ => inner,
            };
            let around = Around { seen: seen.and_then(|seen| seen.entry(name)), above, count, ..around };
            path.field("properties", |path| path.key(name, |path| self.node(path, field, around)));
        }
        let alternatives = node.conditions.iter().flat_map(|conditions| &conditions.all_of);
        for (at, node) in alternatives.enumerate() {
            path.field("allOf", |path| path.item(at, |path| self.all_places(path, node)));
        }
        if let Some(item) = &node.items {
            let place = path.told();
            let is_found = matches!(node.list_type, ListType::Map(_));
            let unfound = around.unfound.or_else(|| (!is_found).then_some(&*place));
            let around = Around { seen: seen.and_then(Declared::item), above: inner, count, unfound };
            path.field("items", |path| self.node(path, item, around));
        }
    }

    /// Checks the `fieldPath` of each rule of a node.
    fn places(&mut self, path: &mut Path, node: &Node) {
        let is_wrong = |rule: &Rule| !rule.at.is_empty() && field(&rule.at, node).is_none();
        for (at, rule) in node.rules.iter().enumerate().filter(|(_, rule)| is_wrong(rule)) {
            let place = path
                .field("x-kubernetes-validations", |path| path.item(at, |path| path.of_field("fieldPath")));
            self.places.push(FieldError::of_str(Fault::Invalid, place, &rule.at, "must be a valid path"));
        }
    }

    /// Checks `fieldPath` in all nodes below an `allOf`.
    fn all_places(&mut self, path: &mut Path, node: &Node) {
        for (name, field) in &node.properties {
            path.field("properties", |path| path.key(name, |path| self.all_places(path, field)));
        }
        for (name, inner) in [("additionalProperties", node.other()), ("items", node.items.as_deref())] {
            inner.into_iter().for_each(|inner| path.field(name, |path| self.all_places(path, inner)));
        }
        self.places(path, node);
    }

    fn rule(&mut self, path: &mut Path, rule: &Rule, about: &About) {
        let compiled = compile(
            &self.environment(self.known.rules.contains(&rule.text), rule, about),
            &rule.text,
            &Type::Bool,
        );
        let names_old = compiled.as_ref().is_ok_and(|compiled| compiled.checked.names("oldSelf"));
        let is_usable = compiled.is_ok();
        match compiled {
            Ok(compiled) => {
                let cost = compiled.checked.cost(about.extent).max.saturating_mul(about.count);
                self.found.extend(self.costs.add(path.of_field("rule"), "estimated rule cost", cost));
            }
            Err(why) => {
                let why = why.unwrap_or_else(|| "cel expression must evaluate to a bool".to_owned());
                self.unusable(path.of_field("rule"), rule, why);
            }
        }
        if is_usable && !rule.telling.is_empty() {
            self.message(path, rule, about);
        }
        if let Some(unfound) = about.unfound.filter(|_| names_old) {
            let why = format!(
                "oldSelf cannot be used on the uncorrelatable portion of the schema within {unfound}"
            );
            self.found.push(FieldError::of_str(Fault::Invalid, path.of_field("rule"), &rule.text, why));
        }
        if let Some(optional) = rule.written.get("optionalOldSelf").filter(|_| !names_old) {
            let (place, why) =
                (path.of_field("optionalOldSelf"), "may not be set if oldSelf is not used in rule");
            self.found.push(FieldError::of(Fault::Invalid, place, shown(optional), why));
        }
    }

    /// Checks the `messageExpression` of a rule that compiled.
    fn message(&mut self, path: &mut Path, rule: &Rule, about: &About) {
        let environment = self.environment(self.known.messages.contains(&rule.telling), rule, about);
        let place = path.of_field("messageExpression");
        match compile(&environment, &rule.telling, &Type::String) {
            Ok(compiled) => {
                let cost = compiled.checked.cost(about.extent).max;
                self.found.extend(self.costs.add(place, "estimated messageExpression cost", cost));
            }
            Err(why) => {
                let why = why.as_deref().unwrap_or("must evaluate to a string");
                let why = format!("messageExpression {}", why.strip_prefix("program ").unwrap_or(why));
                self.unusable(place, rule, why);
            }
        }
    }

    /// The CEL environment. A preexisting (`known`) expression may use features that only this version has.
    fn environment(&self, known: bool, rule: &Rule, about: &About) -> Environment {
        let kind = about.kind.clone();
        let old = if rule.optional { Type::Optional(Arc::new(kind.clone())) } else { kind.clone() };
        let environment = if known { &self.stored } else { &self.new };
        environment.clone().with("self", kind).with("oldSelf", old)
    }

    fn unusable(&mut self, place: String, rule: &Rule, why: String) {
        let shown = shown_as("apiextensions.ValidationRule", Some(&Value::Object(rule.written.clone())));
        self.found.push(FieldError::of(Fault::Invalid, place, shown, why));
    }
}

/// The maximum number of a node's items or entries; none if unbounded.
fn times(node: &Node) -> Option<u64> {
    let conditions = node.conditions.as_deref();
    let most = match (node.kind, &node.others) {
        (Kind::Object, Some(_)) => conditions?.max_properties?,
        (Kind::Array, _) => conditions?.max_items?,
        _ => 1,
    };
    Some(u64::try_from(most).unwrap_or_default())
}

/// Compiles an expression that must evaluate to `wanted`.
///
/// # Errors
/// Upstream's text; none if the value has another type.
fn compile(environment: &Environment, text: &str, wanted: &Type) -> Result<Compiled, Option<String>> {
    let compiled = environment.compile(text, &[]).map_err(|refusal| Some(refusal.to_string()))?;
    if compiled.checked.output() == wanted { Ok(compiled) } else { Err(None) }
}
