//! The `authorizer` library.
//!
//! # Invariants
//! - An evaluation never blocks: a check without a decision ends it with [`EvalError::AuthzPending`], and it is run again
//!   once the decision is known.
//!
//! Source: k8s.io/apiserver, pkg/cel/library/authz.go.

use std::sync::Arc;

use keelson_schema::{Text, names};

use super::Run;
use crate::value::{Failure, Outcome, Value, error, no_overload};

/// The attributes of an authorization check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Question {
    /// Namespace and name of the service account to check; none for the request's user.
    pub account: Option<(Text, Text)>,
    /// The path of a non-resource check.
    pub path: Option<Text>,
    /// API group.
    pub group: Text,
    /// Plural name.
    pub resource: Text,
    /// E.g. `status`.
    pub subresource: Text,
    /// Namespace; empty for all.
    pub namespace: Text,
    /// Name of the object; empty for all.
    pub name: Text,
    /// The raw field selector.
    pub fields: Text,
    /// The raw label selector.
    pub labels: Text,
    /// The verb.
    pub verb: Text,
}

/// An authorization decision.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Decision {
    /// Whether the request is allowed.
    pub allowed: bool,
    /// The authorizer's reason.
    pub reason: String,
    /// The authorizer's error, if any.
    pub error: Option<String>,
}

/// The authorizer behind the `authorizer` variable.
pub trait Judge: std::fmt::Debug + Sync {
    /// The decision; none if it is not known yet.
    fn judge(&self, question: &Question) -> Option<Decision>;
}

/// A CEL value of this library: a check being built, or its decision.
#[derive(Clone, Debug)]
pub struct Authorization<'a> {
    judge: &'a (dyn Judge + 'a),
    question: Question,
    stage: Stage,
}

#[derive(Clone, Debug)]
enum Stage {
    Authorizer,
    Path,
    Group,
    Resource,
    Answered(Decision),
}

impl<'a> Value<'a> {
    /// The variable `authorizer`.
    pub fn authorizer(judge: &'a (dyn Judge + 'a)) -> Value<'a> {
        Value::Authorization(Arc::new(Authorization {
            judge,
            question: Question::default(),
            stage: Stage::Authorizer,
        }))
    }

    /// The variable `authorizer.requestResource`; `check` has the request's resource attributes.
    pub fn request_authorizer(judge: &'a (dyn Judge + 'a), question: Question) -> Value<'a> {
        Value::Authorization(Arc::new(Authorization { judge, question, stage: Stage::Resource }))
    }
}

impl<'a> Authorization<'a> {
    /// The name of its type.
    pub(crate) fn name(&self) -> &'static str {
        match self.stage {
            Stage::Authorizer => "kubernetes.authorization.Authorizer",
            Stage::Path => "kubernetes.authorization.PathCheck",
            Stage::Group => "kubernetes.authorization.GroupCheck",
            Stage::Resource => "kubernetes.authorization.ResourceCheck",
            Stage::Answered(_) => "kubernetes.authorization.Decision",
        }
    }

    fn next(&self, stage: Stage, change: impl FnOnce(&mut Question)) -> Outcome<'a> {
        let mut next = Authorization { stage, ..self.clone() };
        change(&mut next.question);
        Ok(Value::Authorization(Arc::new(next)))
    }
}

/// A call's receiver and string argument.
fn with_text<'v, 'a>(values: &'v [Value<'a>]) -> Result<(&'v Authorization<'a>, Text), Failure> {
    match values {
        [Value::Authorization(one), Value::String(text)] => Ok((one, text.clone())),
        _ => no_overload(),
    }
}

fn decision<'v>(values: &'v [Value<'_>]) -> Result<&'v Decision, Failure> {
    match values {
        [Value::Authorization(one)] => match &one.stage {
            Stage::Answered(decision) => Ok(decision),
            _ => no_overload(),
        },
        _ => no_overload(),
    }
}

pub(super) fn run(id: &str) -> Option<Run> {
    let run: Run = match id {
        "authorizer_path" => |values| {
            let (one, path) = with_text(values)?;
            if path.trim().is_empty() {
                return error("path must not be empty");
            }
            one.next(Stage::Path, |question| question.path = Some(path))
        },
        "authorizer_group" => |values| {
            let (one, group) = with_text(values)?;
            one.next(Stage::Group, |question| question.group = group)
        },
        "authorizer_serviceaccount" => account,
        "groupcheck_resource" => |values| {
            let (one, resource) = with_text(values)?;
            if resource.trim().is_empty() {
                return error("resource must not be empty");
            }
            one.next(Stage::Resource, |question| question.resource = resource)
        },
        "resourcecheck_subresource" => |values| refined(values, |question, text| question.subresource = text),
        "resourcecheck_namespace" => |values| refined(values, |question, text| question.namespace = text),
        "resourcecheck_name" => |values| refined(values, |question, text| question.name = text),
        "authorizer_fieldselector" => |values| refined(values, |question, text| question.fields = text),
        "authorizer_labelselector" => |values| refined(values, |question, text| question.labels = text),
        "pathcheck_check" | "resourcecheck_check" => asked,
        "decision_allowed" => |values| Ok(Value::Bool(decision(values)?.allowed)),
        "decision_reason" => |values| Ok(Value::text(decision(values)?.reason.clone())),
        "decision_errored" => |values| Ok(Value::Bool(decision(values)?.error.is_some())),
        "decision_error" => |values| Ok(Value::text(decision(values)?.error.clone().unwrap_or_default())),
        _ => return None,
    };
    Some(run)
}

fn refined<'a>(values: &[Value<'a>], change: fn(&mut Question, Text)) -> Outcome<'a> {
    let (one, text) = with_text(values)?;
    one.next(Stage::Resource, |question| change(question, text))
}

fn account<'a>(values: &[Value<'a>]) -> Outcome<'a> {
    let [Value::Authorization(one), Value::String(namespace), Value::String(name)] = values else {
        return no_overload();
    };
    if !names::dns_subdomain(name).is_empty() {
        return error("Invalid service account name");
    }
    if !names::dns_label(namespace).is_empty() {
        return error("Invalid service account namespace");
    }
    one.next(Stage::Authorizer, |question| question.account = Some((namespace.clone(), name.clone())))
}

fn asked<'a>(values: &[Value<'a>]) -> Outcome<'a> {
    let (one, verb) = with_text(values)?;
    let question = Question { verb, ..one.question.clone() };
    match one.judge.judge(&question) {
        Some(decision) => one.next(Stage::Answered(decision), |held| *held = question),
        None => Err(Failure::Asks),
    }
}
