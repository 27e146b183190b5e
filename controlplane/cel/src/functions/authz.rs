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
use crate::value::{EvalError, Value, ValueResult, error, no_overload};

/// The attributes of an authorization check.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct AuthzCheck {
    /// Namespace and name of the service account to check; none for the request's user.
    pub service_account: Option<(Text, Text)>,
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
    pub field_selector: Text,
    /// The raw label selector.
    pub label_selector: Text,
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
pub trait CelAuthorizer: std::fmt::Debug + Sync {
    /// The decision; none if it is not known yet.
    fn authorize(&self, check: &AuthzCheck) -> Option<Decision>;
}

/// A CEL value of this library: a check being built, or its decision.
#[derive(Clone, Debug)]
pub struct Authorization<'a> {
    authorizer: &'a (dyn CelAuthorizer + 'a),
    check: AuthzCheck,
    stage: Stage,
}

#[derive(Clone, Debug)]
enum Stage {
    Authorizer,
    Path,
    Group,
    Resource,
    Decided(Decision),
}

impl<'a> Value<'a> {
    /// The variable `authorizer`.
    pub fn authorizer(authorizer: &'a (dyn CelAuthorizer + 'a)) -> Value<'a> {
        Value::Authorization(Arc::new(Authorization {
            authorizer,
            check: AuthzCheck::default(),
            stage: Stage::Authorizer,
        }))
    }

    /// The variable `authorizer.requestResource`; `check` has the request's resource attributes.
    pub fn request_authorizer(authorizer: &'a (dyn CelAuthorizer + 'a), check: AuthzCheck) -> Value<'a> {
        Value::Authorization(Arc::new(Authorization { authorizer, check, stage: Stage::Resource }))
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
            Stage::Decided(_) => "kubernetes.authorization.Decision",
        }
    }

    fn next(&self, stage: Stage, change: impl FnOnce(&mut AuthzCheck)) -> ValueResult<'a> {
        let mut next = Authorization { stage, ..self.clone() };
        change(&mut next.check);
        Ok(Value::Authorization(Arc::new(next)))
    }
}

/// A call's receiver and string argument.
fn with_text<'v, 'a>(values: &'v [Value<'a>]) -> Result<(&'v Authorization<'a>, Text), EvalError> {
    match values {
        [Value::Authorization(one), Value::String(text)] => Ok((one, text.clone())),
        _ => no_overload(),
    }
}

fn decision<'v>(values: &'v [Value<'_>]) -> Result<&'v Decision, EvalError> {
    match values {
        [Value::Authorization(one)] => match &one.stage {
            Stage::Decided(decision) => Ok(decision),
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
            one.next(Stage::Path, |check| check.path = Some(path))
        },
        "authorizer_group" => |values| {
            let (one, group) = with_text(values)?;
            one.next(Stage::Group, |check| check.group = group)
        },
        "authorizer_serviceaccount" => account,
        "groupcheck_resource" => |values| {
            let (one, resource) = with_text(values)?;
            if resource.trim().is_empty() {
                return error("resource must not be empty");
            }
            one.next(Stage::Resource, |check| check.resource = resource)
        },
        "resourcecheck_subresource" => |values| refined(values, |check, text| check.subresource = text),
        "resourcecheck_namespace" => |values| refined(values, |check, text| check.namespace = text),
        "resourcecheck_name" => |values| refined(values, |check, text| check.name = text),
        "authorizer_fieldselector" => |values| refined(values, |check, text| check.field_selector = text),
        "authorizer_labelselector" => |values| refined(values, |check, text| check.label_selector = text),
        "pathcheck_check" | "resourcecheck_check" => run_check,
        "decision_allowed" => |values| Ok(Value::Bool(decision(values)?.allowed)),
        "decision_reason" => |values| Ok(Value::string(decision(values)?.reason.clone())),
        "decision_errored" => |values| Ok(Value::Bool(decision(values)?.error.is_some())),
        "decision_error" => |values| Ok(Value::string(decision(values)?.error.clone().unwrap_or_default())),
        _ => return None,
    };
    Some(run)
}

fn refined<'a>(values: &[Value<'a>], change: fn(&mut AuthzCheck, Text)) -> ValueResult<'a> {
    let (one, text) = with_text(values)?;
    one.next(Stage::Resource, |check| change(check, text))
}

fn account<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let [Value::Authorization(one), Value::String(namespace), Value::String(name)] = values else {
        return no_overload();
    };
    if !names::dns_subdomain(name).is_empty() {
        return error("Invalid service account name");
    }
    if !names::dns_label(namespace).is_empty() {
        return error("Invalid service account namespace");
    }
    one.next(Stage::Authorizer, |check| check.service_account = Some((namespace.clone(), name.clone())))
}

fn run_check<'a>(values: &[Value<'a>]) -> ValueResult<'a> {
    let (one, verb) = with_text(values)?;
    let check = AuthzCheck { verb, ..one.check.clone() };
    match one.authorizer.authorize(&check) {
        Some(decision) => one.next(Stage::Decided(decision), |held| *held = check),
        None => Err(EvalError::AuthzPending),
    }
}
