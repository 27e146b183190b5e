//! Admission policies and their bindings, read from the store and compiled.
//!
//! # Invariants
//! - The list reflects the store at the time of the request, sorted by name.
//! - A cached entry is valid only while its key has the same revision.
//!
//! Source: k8s.io/apiserver `admission/plugin/policy/generic/policy_source.go`, `admission/plugin/policy/validating/plugin.go`
//! (`compilePolicy`).

use std::collections::HashMap;
use std::sync::Arc;

use keelson_cel::admission::{Options, environment};
use keelson_cel::{EnvType, Environment, Type};
use keelson_schema::{Object, Value};

use crate::StatusError;
use crate::admission::AdmissionAttributes;
use crate::admission::expressions::{Expression, MatchConditions};
use crate::admission::matching::Matcher;
use crate::catalog::Kind;
use crate::storage_codec::{self, ParseCache};
use crate::store::StoredObject;

/// Limit on cached policies, and on cached bindings.
const CACHED_MAX: usize = 1000;

/// A rule of a policy.
#[derive(Debug)]
pub(super) struct Validation {
    pub(super) rule: Expression,
    pub(super) message: String,
    pub(super) message_expression: Option<Expression>,
    pub(super) reason: String,
}

#[derive(Debug)]
pub(super) struct Policy {
    pub(super) name: String,
    /// Whether an evaluation error rejects the request (`failurePolicy: Fail`).
    pub(super) fails_closed: bool,
    /// Version and kind of its parameters.
    pub(super) parameters: Option<(String, String)>,
    pub(super) matcher: Matcher,
    pub(super) conditions: MatchConditions,
    pub(super) variables: Vec<(String, Expression)>,
    pub(super) validations: Vec<Validation>,
    /// Audit annotations, by key.
    pub(super) annotations: Vec<(String, Expression)>,
    pub(super) mutations: Vec<Mutation>,
    /// `reinvocationPolicy: IfNeeded`.
    pub(super) reinvoke_if_needed: bool,
}

/// One mutation of a policy.
#[derive(Debug)]
pub(super) enum Mutation {
    JsonPatch(Expression),
    ApplyConfiguration(Expression),
}

/// A binding's validation action.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Action {
    Deny,
    Audit,
    Warn,
}

impl Action {
    pub(super) fn quoted(self) -> &'static str {
        match self {
            Action::Deny => "\"Deny\"",
            Action::Audit => "\"Audit\"",
            Action::Warn => "\"Warn\"",
        }
    }
}

#[derive(Debug)]
pub(super) struct Binding {
    pub(super) name: String,
    policy: String,
    pub(super) matcher: Option<Matcher>,
    /// The `paramRef`.
    pub(super) parameters: Option<Object>,
    pub(super) actions: Vec<Action>,
}

#[derive(Debug)]
pub(super) struct PolicySource {
    /// Key prefixes of policies and of bindings.
    folders: [String; 2],
    kinds: [Kind; 2],
    policies: ParseCache<Arc<Policy>>,
    bindings: ParseCache<Arc<Binding>>,
}

impl PolicySource {
    /// `word` is `mutating` or `validating`.
    pub(super) fn new(word: &str, kinds: [&'static str; 2]) -> PolicySource {
        let folders =
            ["policies", "policybindings"].map(|folder| format!("/registry/{word}admission{folder}/"));
        let kinds = kinds.map(|kind| Kind { group: "admissionregistration.k8s.io", version: "v1", kind });
        PolicySource {
            folders,
            kinds,
            policies: ParseCache::new(CACHED_MAX),
            bindings: ParseCache::new(CACHED_MAX),
        }
    }

    pub(super) fn is_mutating(&self) -> bool {
        self.kinds[0].kind == "MutatingAdmissionPolicy"
    }

    /// The policies that are bound, each with its bindings.
    pub(super) async fn read(
        &self,
        attributes: &AdmissionAttributes<'_>,
    ) -> Result<Vec<(Arc<Policy>, Vec<Arc<Binding>>)>, StatusError> {
        let open = |kept: &StoredObject, kind| storage_codec::decode(attributes.schema(), kept, kind);
        let [of_policies, of_bindings] = self.kinds;
        let [policies, bindings] = &self.folders;
        let mut bound: HashMap<String, Vec<Arc<Binding>>> = HashMap::new();
        for kept in attributes.values(bindings).await? {
            let read = || open(&kept, of_bindings).map(|object| Arc::new(binding(&object)));
            let binding = self.bindings.get(&kept, read)?;
            bound.entry(binding.policy.clone()).or_default().push(binding);
        }
        // Without bindings the policies need not be read.
        let policies = if bound.is_empty() { Vec::new() } else { attributes.values(policies).await? };
        let mut found = Vec::with_capacity(bound.len());
        for kept in policies {
            let name = kept.key.rsplit(|byte| *byte == b'/').next().unwrap_or_default();
            // A binding may be created before its policy, and outlive it.
            if let Some(bindings) = bound.remove(&*String::from_utf8_lossy(name)) {
                let read = || open(&kept, of_policies).map(|object| Arc::new(policy(&object)));
                found.push((self.policies.get(&kept, read)?, bindings));
            }
        }
        Ok(found)
    }
}

fn name(object: &Object) -> String {
    object.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default().to_owned()
}

fn binding(object: &Object) -> Binding {
    let spec = object.object("spec").cloned().unwrap_or_default();
    let actions = spec.list("validationActions").iter().filter_map(|action| match action.as_str()? {
        "Deny" => Some(Action::Deny),
        "Audit" => Some(Action::Audit),
        "Warn" => Some(Action::Warn),
        _ => None,
    });
    Binding {
        name: name(object),
        policy: spec.str("policyName").unwrap_or_default().to_owned(),
        matcher: spec.object("matchResources").map(Matcher::of_policy),
        parameters: spec.object("paramRef").cloned(),
        actions: actions.collect(),
    }
}

fn policy(object: &Object) -> Policy {
    let spec = object.object("spec").cloned().unwrap_or_default();
    let kind = spec.object("paramKind");
    let parameters = kind.map(|kind| {
        let text = |name| kind.str(name).unwrap_or_default().to_owned();
        (text("apiVersion"), text("kind"))
    });
    let options = Options { parameters: parameters.is_some(), authorizer: true, patches: false };
    let (variables, known) = variables(&spec, options);
    // A message expression may not use the authorizer.
    let silent = known_without_authorizer(options, &variables);
    Policy {
        name: name(object),
        fails_closed: spec.str("failurePolicy") != Some("Ignore"),
        parameters,
        matcher: Matcher::of_policy(spec.object("matchConstraints").unwrap_or(&Object::default())),
        conditions: MatchConditions::new(&known, spec.list("matchConditions")),
        validations: objects(&spec, "validations").map(|found| validation(found, &known, &silent)).collect(),
        annotations: objects(&spec, "auditAnnotations")
            .map(|found| {
                let text = found.str("valueExpression").unwrap_or_default();
                let value = Expression::new(&known, text, &[Type::String, Type::Null]);
                (found.str("key").unwrap_or_default().to_owned(), value)
            })
            .collect(),
        mutations: mutations(&spec, options, &variables),
        reinvoke_if_needed: spec.str("reinvocationPolicy") == Some("IfNeeded"),
        variables,
    }
}

fn mutations(spec: &Object, options: Options, variables: &[(String, Expression)]) -> Vec<Mutation> {
    let known = || {
        environment(EnvType::StoredExpressions, Options { patches: true, ..options })
            .with_variables(types(variables))
    };
    let mutation = |found: &Object| {
        let expression = |part: &str, wanted: Type| {
            let text = found.object(part)?.str("expression")?;
            Some(Expression::new(&known(), text, &[wanted]))
        };
        match found.str("patchType") {
            Some("JSONPatch") => {
                expression("jsonPatch", Type::list(Type::object("JSONPatch"))).map(Mutation::JsonPatch)
            }
            _ => expression("applyConfiguration", Type::object("Object")).map(Mutation::ApplyConfiguration),
        }
    };
    objects(spec, "mutations").filter_map(mutation).collect()
}

fn objects<'a>(spec: &'a Object, list: &str) -> impl Iterator<Item = &'a Object> {
    spec.list(list).iter().filter_map(Value::as_object)
}

fn types(variables: &[(String, Expression)]) -> Vec<(String, Type)> {
    let of = |(name, expression): &(String, Expression)| {
        (name.clone(), expression.output().cloned().unwrap_or(Type::Dyn))
    };
    variables.iter().map(of).collect()
}

/// Variables can name those before them.
fn variables(spec: &Object, options: Options) -> (Vec<(String, Expression)>, Environment) {
    let mut variables: Vec<(String, Expression)> = Vec::new();
    let known = |variables: &[(String, Expression)]| {
        environment(EnvType::StoredExpressions, options).with_variables(types(variables))
    };
    for found in objects(spec, "variables") {
        let text = found.str("expression").unwrap_or_default();
        let expression = Expression::new(&known(&variables), text, &[]);
        variables.push((found.str("name").unwrap_or_default().to_owned(), expression));
    }
    let known = known(&variables);
    (variables, known)
}

fn known_without_authorizer(options: Options, variables: &[(String, Expression)]) -> Environment {
    environment(EnvType::StoredExpressions, Options { authorizer: false, ..options })
        .with_variables(types(variables))
}

fn validation(found: &Object, known: &Environment, silent: &Environment) -> Validation {
    let text = |name| found.str(name).unwrap_or_default();
    let telling = Some(text("messageExpression")).filter(|text| !text.is_empty());
    Validation {
        rule: Expression::new(known, text("expression"), &[Type::Bool]),
        message: text("message").trim().to_owned(),
        message_expression: telling.map(|text| Expression::new(silent, text, &[Type::String])),
        reason: text("reason").to_owned(),
    }
}
