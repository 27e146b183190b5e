//! `SelfSubjectRulesReview`: the caller's rules in a namespace, as `kubectl auth can-i --list` prints them.
//!
//! # Invariants
//! - The list covers every authorizer that can enumerate rules, and is marked incomplete if one cannot.
//!
//! Source: k8s.io/kubernetes `pkg/registry/authorization/selfsubjectrulesreview`.

use keelson_schema::{Object, Text, Value};

use super::{Asked, bare};
use crate::Refusal;
use crate::access::authorize::{Rights, Rule, rights};
use crate::metadata;

pub(super) async fn answered(asked: &Asked<'_>, question: &Object) -> Result<Object, Refusal> {
    let namespace = question.at(&["spec", "namespace"]).and_then(Value::as_str).unwrap_or_default();
    if namespace.is_empty() {
        return Err(Refusal::bad_request("no namespace on request"));
    }
    let Rights { rules, is_incomplete, error } = rights(asked.server, asked.who, namespace).await?;
    let list = |is_listed: fn(&Rule) -> bool| {
        let rules = rules.iter().filter(|rule| is_listed(rule)).map(|rule| {
            let mut listed = Object::new();
            rule.write(&mut listed);
            Value::Object(listed)
        });
        Value::List(rules.collect())
    };
    let mut answer = bare(question);
    let status = answer.child("status");
    status.set(Text::fixed("resourceRules"), list(|rule| !rule.resources.is_empty()));
    status.set(Text::fixed("nonResourceRules"), list(|rule| !rule.urls.is_empty()));
    status.set(Text::fixed("incomplete"), Value::Bool(is_incomplete));
    metadata::set(status, "evaluationError", &error);
    Ok(answer)
}
