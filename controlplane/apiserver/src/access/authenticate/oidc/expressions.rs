//! The CEL expressions of a JWT authenticator: claim mappings, claim validation rules and user validation rules.
//!
//! # Invariants
//! - A rule that fails to evaluate rejects the token.
//!
//! Source: k8s.io/apiserver `plugin/pkg/authenticator/token/oidc/oidc.go` (`newClaimsValue`, `getExtra`,
//! `checkValidationRulesEvaluation`).

use keelson_cel::{Map, Value};
use serde_json::Value as Json;

use crate::access::Identity;
use crate::access::expression::{Expression, Variable, string_list};

#[derive(Debug, Default)]
pub(in crate::access) struct Expressions {
    pub(in crate::access) username: Option<Expression>,
    pub(in crate::access) groups: Option<Expression>,
    pub(in crate::access) uid: Option<Expression>,
    /// Mappings for `extra`, by key.
    pub(in crate::access) extra: Vec<(String, Expression)>,
    /// Claim validation rules, with their messages.
    pub(in crate::access) claim_rules: Vec<(Expression, String)>,
    /// User validation rules, with their messages.
    pub(in crate::access) user_rules: Vec<(Expression, String)>,
}

impl Expressions {
    /// The claims as expressions see them.
    pub(super) fn claims(&self, claims: &Json) -> Variable<'static> {
        let Expressions { username, groups, uid, extra, claim_rules, .. } = self;
        let is_asked = [username, groups, uid].into_iter().any(Option::is_some)
            || !extra.is_empty()
            || !claim_rules.is_empty();
        let all = claims.as_object().filter(|_| is_asked).into_iter().flatten();
        let all = all.map(|(name, claim)| (name.as_str().into(), value(claim)));
        Variable("claims", Value::named("kubernetes.claims", all))
    }

    pub(super) fn username(&self, claims: &Variable<'_>) -> Option<Result<String, String>> {
        let name = text(self.username.as_ref()?, "username", claims);
        let is_empty = name.as_ref().is_ok_and(String::is_empty);
        Some(if is_empty {
            Err("oidc: empty username via CEL expression is not allowed".to_owned())
        } else {
            name
        })
    }

    pub(super) fn uid(&self, claims: &Variable<'_>) -> Option<Result<String, String>> {
        Some(text(self.uid.as_ref()?, "uid", claims))
    }

    pub(super) fn groups(&self, claims: &Variable<'_>) -> Option<Result<Vec<String>, String>> {
        let groups = self.groups.as_ref()?.value(claims).and_then(|value| listed(&value));
        Some(groups.map_err(|why| format!("oidc: error evaluating group claim expression: {why}")))
    }

    /// The user's `extra`; empty values are omitted.
    pub(super) fn extra(&self, claims: &Variable<'_>) -> Result<Vec<(String, Vec<String>)>, String> {
        let values = self.extra.iter().map(|(_, expression)| expression.value(claims));
        let values = values.collect::<Result<Vec<_>, _>>()?;
        let mut found = Vec::new();
        for ((key, Expression { text, .. }), value) in self.extra.iter().zip(&values) {
            let listed = listed(value);
            let listed = listed
                .map_err(|why| format!("oidc: error evaluating extra claim expression: {text}: {why}"))?;
            if !listed.is_empty() {
                found.push((key.clone(), listed));
            }
        }
        Ok(found)
    }

    /// Whether the rules hold.
    ///
    /// # Errors
    /// Upstream's message for the first that does not.
    pub(super) fn check(&self, claims: &Variable<'_>, user_info: &Identity) -> Result<(), String> {
        check(&self.claim_rules, claims)
            .map_err(|why| format!("oidc: error evaluating claim validation expression: {why}"))?;
        if self.user_rules.is_empty() {
            return Ok(());
        }
        check(&self.user_rules, &user(user_info))
            .map_err(|why| format!("oidc: error evaluating user info validation rule: {why}"))
    }
}

fn text(expression: &Expression, what: &str, claims: &Variable<'_>) -> Result<String, String> {
    let value = expression.value(claims).and_then(|value| {
        value
            .as_str()
            .map(str::to_owned)
            .ok_or_else(|| format!("{what} claim expression must return a string"))
    });
    value.map_err(|why| format!("oidc: error evaluating {what} claim expression: {why}"))
}

/// A string or a list of strings; empty strings are omitted.
///
/// Upstream rejects a list that comes straight from `split` or `findAll`, because its Go type differs, although its documentation
/// allows any list of strings. Such a list is accepted here.
fn listed(value: &Value<'_>) -> Result<Vec<String>, String> {
    let texts = match value {
        Value::Null => Some(Vec::new()),
        Value::String(text) => Some(vec![text.to_string()]),
        Value::List(list) => list.iter().map(|one| one.as_str().map(str::to_owned)).collect(),
        _ => None,
    };
    let mut texts = texts.ok_or("expression must return a string or a list of strings")?;
    texts.retain(|text| !text.is_empty());
    Ok(texts)
}

/// All rules are evaluated before the first result is checked.
fn check(rules: &[(Expression, String)], variable: &Variable<'_>) -> Result<(), String> {
    let values = rules.iter().map(|(rule, _)| rule.value(variable)).collect::<Result<Vec<_>, _>>()?;
    for ((rule, message), value) in rules.iter().zip(values) {
        match value {
            Value::Bool(true) => {}
            Value::Bool(false) => {
                return Err(format!("validation expression '{}' failed: {message}", rule.text));
            }
            _ => return Err("validation expression must return a boolean".to_owned()),
        }
    }
    Ok(())
}

fn user(user_info: &Identity) -> Variable<'static> {
    let extra =
        user_info.extra.iter().map(|(key, values)| (Value::string(key.as_str()), string_list(values)));
    let fields = [
        ("username", Value::string(user_info.user.as_str())),
        ("uid", Value::string(user_info.uid.as_str())),
        ("groups", string_list(&user_info.groups)),
        ("extra", Value::Map(Map::from_entries(extra))),
    ];
    Variable("user", Value::named("kubernetes.UserInfo", fields.map(|(name, value)| (name.into(), value))))
}

/// A claim as a CEL value. All numbers are doubles, as in Go's untyped JSON.
fn value(claim: &Json) -> Value<'static> {
    match claim {
        Json::Null => Value::Null,
        Json::Bool(value) => Value::Bool(*value),
        Json::Number(number) => Value::Double(number.as_f64().unwrap_or_default()),
        Json::String(text) => Value::string(text.as_str()),
        Json::Array(all) => Value::list(all.iter().map(value).collect()),
        Json::Object(all) => Value::Map(Map::from_entries(
            all.iter().map(|(name, one)| (Value::string(name.as_str()), value(one))),
        )),
    }
}
