//! CEL evaluation for admission policies and webhooks: inputs, cost budgets and match conditions.
//!
//! # Invariants
//! - An evaluation never blocks: when it needs the authorizer it stops, and restarts once the decision is cached.
//!
//! Source: k8s.io/apiserver `admission/plugin/cel/{activation,composition}.go`, `admission/plugin/webhook/matchconditions`.

use std::cell::{Cell, RefCell};
use std::collections::HashMap;

use keelson_cel::admission::{Options, environment};
use keelson_cel::{
    AuthzCheck, CelActivation, CelAuthorizer, Compiled, Decision, EnvType, Environment, EvalError, Map,
    PER_CALL_COST_LIMIT, Type, Value, ValueResult,
};
use keelson_schema::go::quoted;
use keelson_schema::{Object, Schema};
use parking_lot::Mutex;

use super::AdmissionAttributes;
use super::matching::{name, namespace};
use crate::StatusError;
use crate::access::Identity;
use crate::access::authorize::{self, Attributes, AuthzResult};
use crate::field::aggregate;
use crate::selector::{fields, labels};

/// Cost budget of a policy for one object and its parameters.
pub(super) const BUDGET: u64 = 10_000_000;
/// Cost budget of match conditions.
pub(super) const CONDITIONS_BUDGET: u64 = BUDGET / 4;
const OUT_OF_BUDGET: &str =
    "validation failed due to running out of cost budget, no further validation rules will be run";

/// An expression with its program or compilation error.
#[derive(Debug)]
pub(super) struct Expression {
    pub(super) text: String,
    compiled: Result<Compiled, String>,
}

impl Expression {
    pub(super) fn new(environment: &Environment, text: &str, wanted: &[Type]) -> Expression {
        let compiled = environment.compile(text, wanted).map_err(|refusal| refusal.to_string());
        Expression { text: text.to_owned(), compiled }
    }

    /// The type of the value, if it compiled.
    pub(super) fn output(&self) -> Option<&Type> {
        Some(self.compiled.as_ref().ok()?.checked.output())
    }
}

/// The `matchConditions` of a policy or webhook.
#[derive(Debug, Default)]
pub(super) struct MatchConditions {
    all: Vec<Expression>,
}

impl MatchConditions {
    /// Compiles the `matchConditions` of a webhook.
    pub(super) fn of_webhook(conditions: &[keelson_schema::Value]) -> MatchConditions {
        let options = Options { authorizer: true, ..Options::default() };
        MatchConditions::new(&environment(EnvType::StoredExpressions, options), conditions)
    }

    pub(super) fn new(environment: &Environment, conditions: &[keelson_schema::Value]) -> MatchConditions {
        let texts = conditions.iter().filter_map(|condition| condition.as_object()?.str("expression"));
        MatchConditions { all: texts.map(|text| Expression::new(environment, text, &[Type::Bool])).collect() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// Whether a request matches. Conditions cannot see `namespaceObject`.
    ///
    /// # Errors
    /// None is false, and some could not be evaluated: what follows is up to the failure policy.
    pub(super) fn matches(
        &self,
        inputs: &Inputs<'_>,
        variables: &[(String, Expression)],
    ) -> Stoppable<Result<bool, String>> {
        let objects = Objects { namespace: None, ..inputs.objects };
        let inputs = Inputs { objects, ..inputs.clone() };
        let mut run = BudgetedEvaluator::new(&inputs, variables, true, CONDITIONS_BUDGET);
        let mut errors: Vec<String> = Vec::new();
        for condition in &self.all {
            match run.evaluate(condition) {
                Ok(Ok(Value::Bool(false))) => return Ok(Ok(false)),
                Ok(Ok(_)) => {}
                Ok(Err(error)) => errors.push(error),
                Err(Stop::OutOfBudget) => return Ok(Err(OUT_OF_BUDGET.to_owned())),
                Err(Stop::NeedsAuthorization) => return Err(Stop::NeedsAuthorization),
            }
        }
        Ok(if errors.is_empty() { Ok(true) } else { Err(aggregate(errors)) })
    }
}

/// Why an evaluation gave up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Stop {
    /// The authorizer must be asked first.
    NeedsAuthorization,
    /// The budget is spent.
    OutOfBudget,
}

impl Stop {
    pub(super) fn text(self) -> &'static str {
        OUT_OF_BUDGET
    }
}

pub(super) type Stoppable<T> = Result<T, Stop>;

/// The authorization decisions made so far for a request's expressions, and the one still pending.
#[derive(Debug, Default)]
pub(super) struct CachingAuthorizer {
    decisions: Mutex<HashMap<AuthzCheck, Decision>>,
    pending: Mutex<Option<AuthzCheck>>,
}

impl CelAuthorizer for CachingAuthorizer {
    fn authorize(&self, question: &AuthzCheck) -> Option<Decision> {
        let known = self.decisions.lock().get(question).cloned();
        if known.is_none() {
            *self.pending.lock() = Some(question.clone());
        }
        known
    }
}

impl CachingAuthorizer {
    /// Repeats an evaluation until no decision is missing. `evaluate` fails only with [`Stop::NeedsAuthorization`].
    pub(super) async fn complete<T>(
        &self,
        attributes: &AdmissionAttributes<'_>,
        objects: &Objects<'_>,
        evaluate: impl Fn(&Inputs<'_>) -> Stoppable<T>,
    ) -> Result<T, StatusError> {
        loop {
            if let Ok(done) = evaluate(&Inputs::new(attributes, objects, self)) {
                return Ok(done);
            }
            self.resolve_pending(attributes).await?;
        }
    }

    /// Authorizes the check that stopped the last evaluation.
    async fn resolve_pending(&self, attributes: &AdmissionAttributes<'_>) -> Result<(), StatusError> {
        let Some(question) = self.pending.lock().take() else { return Ok(()) };
        let who = match &question.service_account {
            None => attributes.caller.clone(),
            Some((namespace, name)) => Identity::new(
                format!("system:serviceaccount:{namespace}:{name}"),
                ["system:serviceaccounts".to_owned(), format!("system:serviceaccounts:{namespace}")],
            ),
        };
        let asked = Attributes {
            is_resource: question.path.is_none(),
            verb: question.verb.to_string(),
            group: question.group.to_string(),
            version: "*".to_owned(),
            resource: question.resource.to_string(),
            subresource: question.subresource.to_string(),
            namespace: question.namespace.to_string(),
            name: question.name.to_string(),
            path: question.path.as_deref().unwrap_or_default().to_owned(),
            // A malformed selector narrows nothing.
            fields: fields::Selector::parse(&question.field_selector).unwrap_or_default(),
            labels: labels::Selector::parse(&question.label_selector).unwrap_or_default(),
        };
        let AuthzResult { allowed, reason, error, .. } =
            authorize::authorize(attributes.server, &who, &asked).await?;
        self.decisions.lock().insert(
            question,
            Decision { allowed, reason, error: Some(error).filter(|error| !error.is_empty()) },
        );
        Ok(())
    }
}

/// The objects an evaluation is about, in the version that its rules name.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Objects<'a> {
    pub(crate) object: Option<&'a Object>,
    pub(crate) old: Option<&'a Object>,
    pub(crate) parameters: Option<&'a Object>,
    pub(crate) namespace: Option<&'a Object>,
    /// See `versioned.rs`.
    pub(crate) request: Option<&'a Object>,
}

/// The values of the CEL variables.
#[derive(Clone, Debug)]
pub(super) struct Inputs<'a> {
    schema: Schema,
    objects: Objects<'a>,
    authorizer: &'a CachingAuthorizer,
    /// The authorization check for the request's own resource.
    request_resource: AuthzCheck,
}

impl<'a> Inputs<'a> {
    pub(super) fn new(
        attributes: &AdmissionAttributes<'_>,
        objects: &Objects<'a>,
        answers: &'a CachingAuthorizer,
    ) -> Inputs<'a> {
        let resource = attributes.resource();
        let about = AuthzCheck {
            group: resource.group.into(),
            resource: resource.name.into(),
            subresource: attributes.subresource().into(),
            namespace: namespace(attributes, objects.object).into(),
            name: name(attributes, objects.object).into(),
            ..AuthzCheck::default()
        };
        Inputs {
            schema: attributes.schema(),
            objects: *objects,
            authorizer: answers,
            request_resource: about,
        }
    }

    fn typed(&self, object: Option<&'a Object>) -> Value<'a> {
        let Some(object) = object else { return Value::Null };
        let api_version = object.api_version();
        let (group, version) = api_version.split_once('/').unwrap_or(("", api_version));
        match self.schema.kind(group, version, object.kind()) {
            Some(id) => Value::object(id, object),
            None => Value::untyped(object),
        }
    }
}

/// Evaluates expressions in sequence within one budget; each variable is evaluated once.
pub(super) struct BudgetedEvaluator<'a> {
    inputs: &'a Inputs<'a>,
    variables: &'a [(String, Expression)],
    /// Whether `authorizer` has a value.
    authorizer: bool,
    left: u64,
    known: RefCell<HashMap<&'a str, ValueResult<'a>>>,
    /// Cost of the variables evaluated since the budget was last charged.
    spent: Cell<u64>,
}

impl<'a> BudgetedEvaluator<'a> {
    pub(super) fn new(
        inputs: &'a Inputs<'a>,
        variables: &'a [(String, Expression)],
        authorizer: bool,
        budget: u64,
    ) -> BudgetedEvaluator<'a> {
        BudgetedEvaluator {
            inputs,
            variables,
            authorizer,
            left: budget,
            known: RefCell::default(),
            spent: Cell::new(0),
        }
    }

    /// What is left of the budget.
    pub(super) fn left(&self) -> u64 {
        self.left
    }

    /// The value of an expression, or its error message.
    pub(super) fn evaluate(&mut self, expression: &Expression) -> Stoppable<Result<Value<'a>, String>> {
        let compiled = match &expression.compiled {
            Ok(compiled) => compiled,
            Err(why) => return Ok(Err(format!("compilation error: {why}"))),
        };
        let evaluation = compiled.program.run(&*self, PER_CALL_COST_LIMIT);
        if matches!(evaluation.outcome, Err(EvalError::AuthzPending)) {
            return Err(Stop::NeedsAuthorization);
        }
        let cost = self.spent.take().saturating_add(evaluation.cost);
        self.left = self.left.checked_sub(cost).ok_or(Stop::OutOfBudget)?;
        let told = |failure| format!("expression '{}' resulted in error: {failure}", expression.text);
        Ok(evaluation.outcome.map_err(told))
    }
}

impl<'a> CelActivation<'a> for BudgetedEvaluator<'a> {
    fn value(&self, name: &str) -> Option<Value<'a>> {
        let Inputs { objects, authorizer: answers, request_resource: about, .. } = self.inputs;
        Some(match name {
            "object" => self.inputs.typed(objects.object),
            "oldObject" => self.inputs.typed(objects.old),
            "params" => self.inputs.typed(objects.parameters),
            "namespaceObject" => self.inputs.typed(objects.namespace),
            "request" => objects.request.map_or(Value::Null, Value::untyped),
            "variables" => Value::Map(Map::Lazy(self.variables.len())),
            "authorizer" if self.authorizer => Value::authorizer(*answers),
            "authorizer.requestResource" if self.authorizer => {
                Value::request_authorizer(*answers, about.clone())
            }
            _ => return None,
        })
    }

    fn variable(&self, name: &str) -> Option<ValueResult<'a>> {
        let (name, expression) = self.variables.iter().rev().find(|(known, _)| known == name)?;
        if let Some(known) = self.known.borrow().get(name.as_str()) {
            return Some(known.clone());
        }
        let told = |what: &str, why: &dyn std::fmt::Display| {
            Err(EvalError::Error(format!("composited variable {} fails to {what}: {why}", quoted(name))))
        };
        let outcome = match &expression.compiled {
            Err(why) => told("compile", why),
            Ok(compiled) => {
                let evaluation = compiled.program.run(self, PER_CALL_COST_LIMIT);
                self.spent.set(self.spent.get().saturating_add(evaluation.cost));
                match evaluation.outcome {
                    Err(EvalError::AuthzPending) => return Some(Err(EvalError::AuthzPending)),
                    Err(failure) => told("evaluate", &failure),
                    value => value,
                }
            }
        };
        self.known.borrow_mut().insert(name, outcome.clone());
        Some(outcome)
    }
}
