//! Compiles the CEL rules of a CRD's schema and estimates their cost.
//!
//! # Invariants
//! - A rule's cost is multiplied by the maximum cardinality of its value.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apis/apiextensions/validation` (`cel_validation.go`,
//! `ValidateCustomResourceDefinitionOpenAPISchema`), `pkg/apiserver/schema/cel/compilation.go`.

use std::sync::Arc;

use keelson_cel::{Compiled, DeclType, EnvType, Environment, Type};
use keelson_kinds::field::{ErrorType, FieldError};
use keelson_kinds::validate::internal_json;
use keelson_schema::Value;

use super::Preexisting;
use super::costs::TotalCost;
use super::size_estimate::SizeEstimate;
use crate::cel::{CelSchema, Rule, resolve_field_path};
use crate::node::{ListType, Node, SchemaType};
use crate::validation::format_value;
use crate::validation::path::Path;

const NO_TYPE_INFORMATION: &str = "internal error: failed to construct type information for x-kubernetes-validations rules: unable to convert structural schema to CEL declarations";

/// Walks a schema and collects the errors of its rules.
pub(super) struct RuleChecker<'a> {
    preexisting: &'a Preexisting,
    defaults_valid: bool,
    /// For rules that are new, and for those that were accepted before.
    new: Environment,
    stored: Environment,
    /// Errors in `fieldPath`.
    field_paths: Vec<FieldError>,
    rule_errors: Vec<FieldError>,
    costs: TotalCost,
}

/// The context that a schema node inherits from its ancestors.
#[derive(Clone, Copy)]
struct SchemaContext<'a> {
    /// The node's CEL type.
    declared: Option<&'a DeclType>,
    parent: Parent<'a>,
    /// The maximum cardinality, if the schema bounds it.
    count: Option<u64>,
    /// The path of the outermost list whose items cannot be correlated with old ones.
    uncorrelatable: Option<&'a str>,
}

/// The parent of a schema node.
#[derive(Clone, Copy)]
enum Parent<'a> {
    /// No rule applies to it.
    WithoutRules,
    /// It is not exposed to CEL.
    Hidden,
    /// It is exposed; holds the child's size estimate, if the child is exposed too.
    Visible(Option<&'a SizeEstimate>),
}

/// The value that a rule sees as `self`.
struct RuleTarget<'a> {
    kind: Type,
    extent: &'a SizeEstimate,
    /// The maximum cardinality.
    count: u64,
    uncorrelatable: Option<&'a str>,
}

/// Validates the rules of a schema whose root is marked as an embedded resource.
///
/// `usable`: its defaults are valid; otherwise only `fieldPath` is checked.
pub(super) fn check(
    path: &mut Path,
    root: &Node,
    known: &Preexisting,
    unchanged: bool,
    usable: bool,
) -> Vec<FieldError> {
    if !root.has_rules {
        return Vec::new();
    }
    let CelSchema { declared, environment: stored } = CelSchema::of(root, true);
    let new = Environment::new(EnvType::NewExpressions).with_decl_types(&declared);
    let (places, found, costs) = (Vec::new(), Vec::new(), TotalCost::new(unchanged));
    let mut rules = RuleChecker {
        preexisting: known,
        defaults_valid: usable,
        new,
        stored,
        field_paths: places,
        rule_errors: found,
        costs,
    };
    let around = SchemaContext {
        declared: Some(&declared),
        parent: Parent::WithoutRules,
        count: Some(1),
        uncorrelatable: None,
    };
    rules.node(path, root, around);
    let mut errors = rules.field_paths;
    errors.append(&mut rules.rule_errors);
    errors.append(&mut rules.costs.into_errors(&path.render()));
    errors
}

impl RuleChecker<'_> {
    fn node(&mut self, path: &mut Path, node: &Node, around: SchemaContext) {
        if !node.has_rules {
            return;
        }
        let places = self.field_paths.len();
        let is_free = matches!(around.parent, Parent::WithoutRules) && node.rules.is_empty();
        let has_own = matches!(around.parent, Parent::WithoutRules | Parent::Visible(None)) && !is_free;
        let own = if has_own { SizeEstimate::of(node, node.embedded) } else { None };
        let extent = match around.parent {
            Parent::Visible(Some(extent)) => Some(extent),
            _ => own.as_ref(),
        };
        self.parts(path, node, around, if is_free { None } else { Some(extent) });
        self.field_paths(path, node);
        // Compiling against an invalid schema would only repeat its errors in other words.
        if node.rules.is_empty() || self.field_paths.len() > places || !self.defaults_valid {
            return;
        }
        let (Some(kind), Some(extent)) = (around.declared.and_then(DeclType::cel_type), extent) else {
            let place = path.of_field("x-kubernetes-validations");
            return self.rule_errors.push(FieldError::new(ErrorType::Internal, place, NO_TYPE_INFORMATION));
        };
        let count = around.count.unwrap_or_else(|| extent.max_cardinality());
        let about = RuleTarget { kind, extent, count, uncorrelatable: around.uncorrelatable };
        for (at, rule) in node.rules.iter().enumerate() {
            path.field("x-kubernetes-validations", |path| {
                path.item(at, |path| self.rule(path, rule, &about));
            });
        }
    }

    /// Walks the children of a node; `extent` is the node's size estimate, if a rule applies to it.
    fn parts(
        &mut self,
        path: &mut Path,
        node: &Node,
        around: SchemaContext,
        extent: Option<Option<&SizeEstimate>>,
    ) {
        let count = around.count.and_then(|count| Some(count.saturating_mul(max_elements(node)?)));
        let seen = around.declared;
        let inner = match extent {
            None => Parent::WithoutRules,
            Some(None) => Parent::Hidden,
            Some(Some(extent)) => Parent::Visible(extent.inner()),
        };
        if let Some(other) = node.additional_schema() {
            let around = SchemaContext {
                declared: seen.and_then(|seen| seen.entry("")),
                parent: inner,
                count,
                ..around
            };
            path.field("additionalProperties", |path| self.node(path, other, around));
        }
        for (name, field) in &node.properties {
            let above = match extent {
                Some(Some(extent)) => Parent::Visible(extent.property(name)),
                _ => inner,
            };
            let around = SchemaContext {
                declared: seen.and_then(|seen| seen.entry(name)),
                parent: above,
                count,
                ..around
            };
            path.field("properties", |path| path.key(name, |path| self.node(path, field, around)));
        }
        let alternatives = node.value_validation.iter().flat_map(|conditions| &conditions.all_of);
        for (at, node) in alternatives.enumerate() {
            path.field("allOf", |path| path.item(at, |path| self.nested_field_paths(path, node)));
        }
        if let Some(item) = &node.items {
            let place = path.render();
            let is_found = matches!(node.list_type, ListType::Map(_));
            let uncorrelatable = around.uncorrelatable.or_else(|| (!is_found).then_some(&*place));
            let around = SchemaContext {
                declared: seen.and_then(DeclType::item),
                parent: inner,
                count,
                uncorrelatable,
            };
            path.field("items", |path| self.node(path, item, around));
        }
    }

    /// Checks the `fieldPath` of each rule of a node.
    fn field_paths(&mut self, path: &mut Path, node: &Node) {
        let is_wrong =
            |rule: &Rule| !rule.field_path.is_empty() && resolve_field_path(&rule.field_path, node).is_none();
        for (at, rule) in node.rules.iter().enumerate().filter(|(_, rule)| is_wrong(rule)) {
            let place = path
                .field("x-kubernetes-validations", |path| path.item(at, |path| path.of_field("fieldPath")));
            self.field_paths.push(FieldError::of_str(
                ErrorType::Invalid,
                place,
                &rule.field_path,
                "must be a valid path",
            ));
        }
    }

    /// Checks `fieldPath` in all nodes below an `allOf`.
    fn nested_field_paths(&mut self, path: &mut Path, node: &Node) {
        for (name, field) in &node.properties {
            path.field("properties", |path| path.key(name, |path| self.nested_field_paths(path, field)));
        }
        for (name, inner) in
            [("additionalProperties", node.additional_schema()), ("items", node.items.as_deref())]
        {
            inner.into_iter().for_each(|inner| path.field(name, |path| self.nested_field_paths(path, inner)));
        }
        self.field_paths(path, node);
    }

    fn rule(&mut self, path: &mut Path, rule: &Rule, about: &RuleTarget) {
        let compiled = compile(
            &self.environment(self.preexisting.rules.contains(&rule.text), rule, about),
            &rule.text,
            &Type::Bool,
        );
        let uses_old_self = compiled.as_ref().is_ok_and(|compiled| compiled.checked.references("oldSelf"));
        let is_usable = compiled.is_ok();
        match compiled {
            Ok(compiled) => {
                let cost = compiled.checked.cost(about.extent).max.saturating_mul(about.count);
                self.rule_errors.extend(self.costs.add(path.of_field("rule"), "estimated rule cost", cost));
            }
            Err(why) => {
                let why = why.unwrap_or_else(|| "cel expression must evaluate to a bool".to_owned());
                self.reject(path.of_field("rule"), rule, why);
            }
        }
        if is_usable && !rule.message_expression.is_empty() {
            self.message(path, rule, about);
        }
        if let Some(uncorrelatable) = about.uncorrelatable.filter(|_| uses_old_self) {
            let why = format!(
                "oldSelf cannot be used on the uncorrelatable portion of the schema within {uncorrelatable}"
            );
            self.rule_errors.push(FieldError::of_str(
                ErrorType::Invalid,
                path.of_field("rule"),
                &rule.text,
                why,
            ));
        }
        if let Some(optional) = rule.source.get("optionalOldSelf").filter(|_| !uses_old_self) {
            let (place, why) =
                (path.of_field("optionalOldSelf"), "may not be set if oldSelf is not used in rule");
            self.rule_errors.push(FieldError::of(ErrorType::Invalid, place, format_value(optional), why));
        }
    }

    /// Checks the `messageExpression` of a rule that compiled.
    fn message(&mut self, path: &mut Path, rule: &Rule, about: &RuleTarget) {
        let environment =
            self.environment(self.preexisting.messages.contains(&rule.message_expression), rule, about);
        let place = path.of_field("messageExpression");
        match compile(&environment, &rule.message_expression, &Type::String) {
            Ok(compiled) => {
                let cost = compiled.checked.cost(about.extent).max;
                self.rule_errors.extend(self.costs.add(place, "estimated messageExpression cost", cost));
            }
            Err(why) => {
                let why = why.as_deref().unwrap_or("must evaluate to a string");
                let why = format!("messageExpression {}", why.strip_prefix("program ").unwrap_or(why));
                self.reject(place, rule, why);
            }
        }
    }

    /// The CEL environment. A preexisting (`known`) expression may use features that only this version has.
    fn environment(&self, known: bool, rule: &Rule, about: &RuleTarget) -> Environment {
        let kind = about.kind.clone();
        let old = if rule.optional_old_self { Type::Optional(Arc::new(kind.clone())) } else { kind.clone() };
        let environment = if known { &self.stored } else { &self.new };
        environment.clone().with("self", kind).with("oldSelf", old)
    }

    fn reject(&mut self, place: String, rule: &Rule, why: String) {
        let shown = internal_json("apiextensions.ValidationRule", Some(&Value::Object(rule.source.clone())));
        self.rule_errors.push(FieldError::of(ErrorType::Invalid, place, shown, why));
    }
}

/// The maximum number of a node's items or entries; none if unbounded.
fn max_elements(node: &Node) -> Option<u64> {
    let conditions = node.value_validation.as_deref();
    let most = match (node.kind, &node.additional_properties) {
        (SchemaType::Object, Some(_)) => conditions?.max_properties?,
        (SchemaType::Array, _) => conditions?.max_items?,
        _ => 1,
    };
    Some(u64::try_from(most).unwrap_or_default())
}

/// Compiles an expression that must evaluate to `wanted`.
///
/// # Errors
/// Upstream's text; none if the value has another type.
fn compile(environment: &Environment, text: &str, wanted: &Type) -> Result<Compiled, Option<String>> {
    let compiled = environment.compile(text, &[]).map_err(|error| Some(error.to_string()))?;
    if compiled.checked.output() == wanted { Ok(compiled) } else { Err(None) }
}
