//! `SelfSubjectRulesReview`: the caller's rules in a namespace, as `kubectl auth can-i --list` prints them.
//!
//! # Invariants
//! - The list covers every authorizer that can enumerate rules, and is marked incomplete if one cannot.
//!
//! Source: k8s.io/kubernetes `pkg/registry/authorization/selfsubjectrulesreview`.

use keelson_schema::{Object, Text, Value};

use super::{ReviewContext, bare};
use crate::StatusError;
use crate::access::authorize::{ResolvedRules, Rule, rules_for};
use crate::metadata;

pub(super) async fn create(context: &ReviewContext<'_>, review: &Object) -> Result<Object, StatusError> {
    let namespace = review.at(&["spec", "namespace"]).and_then(Value::as_str).unwrap_or_default();
    if namespace.is_empty() {
        return Err(StatusError::bad_request("no namespace on request"));
    }
    let ResolvedRules { rules, is_incomplete, error } =
        rules_for(context.server, context.caller, namespace).await?;
    let list = |is_listed: fn(&Rule) -> bool| {
        let rules = rules.iter().filter(|rule| is_listed(rule)).map(|rule| {
            let mut listed = Object::new();
            rule.write(&mut listed);
            Value::Object(listed)
        });
        Value::List(rules.collect())
    };
    let mut answer = bare(review);
    let status = answer.child("status");
    status.set(Text::fixed("resourceRules"), list(|rule| !rule.resources.is_empty()));
    status.set(Text::fixed("nonResourceRules"), list(|rule| !rule.urls.is_empty()));
    status.set(Text::fixed("incomplete"), Value::Bool(is_incomplete));
    metadata::set(status, "evaluationError", &error);
    Ok(answer)
}
