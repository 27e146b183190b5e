//! The claim mappings and validation rules of a JWT authenticator in `AuthenticationConfiguration`.
//!
//! # Invariants
//! - Every expression compiles, or the file is rejected.
//! - A username expression may use `claims.email` only if some expression uses `claims.email_verified`.
//!
//! Source: k8s.io/apiserver `apis/apiserver/validation/validation.go` (`validateClaimMappings`, `validateClaimValidationRules`,
//! `validateUserValidationRules`).

use std::collections::HashSet;

use keelson_cel::{CompileError, Environment, Type, auth};
use serde::Deserialize;

use super::ErrorList;
use crate::access::authenticate::{ClaimMappings, Expressions, Mapping};
use crate::access::expression::Expression;
use crate::names;

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
pub(super) struct Rule {
    claim: String,
    required_value: String,
    expression: String,
    message: String,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct UserRule {
    expression: String,
    message: String,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub(super) struct Mappings {
    username: Claim,
    groups: Claim,
    uid: Plain,
    extra: Vec<Extra>,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Claim {
    claim: String,
    prefix: Option<String>,
    expression: String,
}

#[derive(Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
struct Plain {
    claim: String,
    expression: String,
}

#[derive(Default, Deserialize)]
#[serde(rename_all = "camelCase", deny_unknown_fields, default)]
struct Extra {
    key: String,
    value_expression: String,
}

const BOTH: &str = "claim and expression can't both be set";
const UNVERIFIED: &str = "claims.email_verified must be used in claimMappings.username.expression or \
                          claimMappings.extra[*].valueExpression or claimValidationRules[*].expression when \
                          claims.email is used in claimMappings.username.expression";

/// Validates a JWT authenticator's claim settings and compiles its expressions. `path` is its field path.
pub(super) fn compile(
    errors: &mut ErrorList,
    path: &str,
    rules: &[Rule],
    mappings: &Mappings,
    user_rules: &[UserRule],
) -> Expressions {
    let claims = auth::claims();
    let claim_rules = check_rules(errors, &format!("{path}.claimValidationRules"), &claims, rules);
    let path_of_mappings = format!("{path}.claimMappings");
    let mut found = check_mappings(errors, &path_of_mappings, &claims, mappings);
    found.claim_rules = claim_rules;
    let asks = |expression: &Expression| expression.reads_claim("email_verified");
    let is_verified = found.username.as_ref().is_some_and(asks)
        || found.extra.iter().any(|(_, expression)| asks(expression))
        || found.claim_rules.iter().any(|(expression, _)| asks(expression));
    if found.username.as_ref().is_some_and(|name| name.reads_claim("email")) && !is_verified {
        let path = format!("{path_of_mappings}.username.expression");
        errors.invalid(&path, &mappings.username.expression, UNVERIFIED);
    }
    found.user_rules = check_user_rules(errors, &format!("{path}.userValidationRules"), user_rules);
    found
}

/// The mappings and rules that use no expressions.
pub(super) fn plain(rules: Vec<Rule>, mappings: Mappings) -> ClaimMappings {
    let mapping = |claim: Claim| Mapping { claim: claim.claim, prefix: claim.prefix.unwrap_or_default() };
    let required = rules.into_iter().filter(|rule| !rule.claim.is_empty());
    ClaimMappings {
        username: mapping(mappings.username),
        groups: mapping(mappings.groups),
        uid: mappings.uid.claim,
        required: required.map(|rule| (rule.claim, rule.required_value)).collect(),
    }
}

fn check_rules(
    errors: &mut ErrorList,
    path: &str,
    claims: &Environment,
    rules: &[Rule],
) -> Vec<(Expression, String)> {
    let (mut seen, mut said) = (HashSet::new(), HashSet::new());
    let mut found = Vec::new();
    for (at, rule) in rules.iter().enumerate() {
        let path = format!("{path}[{at}]");
        match (rule.claim.as_str(), rule.expression.as_str()) {
            ("", "") => errors.required(&path, "claim or expression is required"),
            ("", expression) => {
                if !rule.required_value.is_empty() {
                    let why = "may not be specified when expression is set";
                    errors.invalid(&format!("{path}.requiredValue"), &rule.required_value, why);
                }
                let path = format!("{path}.expression");
                if !said.insert(expression) {
                    errors.duplicate(&path, expression);
                } else if let Some(made) = condition(errors, &path, claims, expression) {
                    found.push((made, rule.message.clone()));
                }
            }
            (claim, "") => {
                if !rule.message.is_empty() {
                    let why = "may not be specified when claim is set";
                    errors.invalid(&format!("{path}.message"), &rule.message, why);
                }
                if !seen.insert(claim) {
                    errors.duplicate(&format!("{path}.claim"), claim);
                }
            }
            (claim, _) => errors.invalid(&path, claim, BOTH),
        }
    }
    found
}

fn check_user_rules(errors: &mut ErrorList, path: &str, rules: &[UserRule]) -> Vec<(Expression, String)> {
    let (user, mut said) = (auth::user(), HashSet::new());
    let mut found = Vec::new();
    for (at, UserRule { expression, message }) in rules.iter().enumerate() {
        let path = format!("{path}[{at}].expression");
        if expression.is_empty() {
            errors.required(&path, "");
        } else if !said.insert(expression) {
            errors.duplicate(&path, expression);
        } else if let Some(made) = condition(errors, &path, &user, expression) {
            found.push((made, message.clone()));
        }
    }
    found
}

fn check_mappings(
    errors: &mut ErrorList,
    path: &str,
    claims: &Environment,
    mappings: &Mappings,
) -> Expressions {
    let Mappings { username, groups, uid, extra } = mappings;
    let username = check_claim(errors, &format!("{path}.username"), claims, username, true);
    let groups = check_claim(errors, &format!("{path}.groups"), claims, groups, false);
    let path_of_uid = format!("{path}.uid");
    let uid = match (uid.claim.as_str(), uid.expression.as_str()) {
        (_, "") => None,
        ("", expression) => errors.compiled(&format!("{path_of_uid}.expression"), claims, expression, &[]),
        _ => {
            errors.invalid(&path_of_uid, "", BOTH);
            None
        }
    };
    let extra = check_extra(errors, &format!("{path}.extra"), claims, extra);
    Expressions { username, groups, uid, extra, ..Expressions::default() }
}

fn check_claim(
    errors: &mut ErrorList,
    path: &str,
    claims: &Environment,
    Claim { claim, prefix, expression }: &Claim,
    is_needed: bool,
) -> Option<Expression> {
    match (claim.as_str(), expression.as_str()) {
        ("", "") if is_needed => errors.required(path, "claim or expression is required"),
        ("", "") => {}
        ("", expression) => {
            let before = errors.0.len();
            if let Some(prefix) = prefix {
                let why = "may not be specified when expression is set";
                errors.invalid(&format!("{path}.prefix"), prefix, why);
            }
            let made = errors.compiled(&format!("{path}.expression"), claims, expression, &[]);
            return made.filter(|_| errors.0.len() == before);
        }
        (_, "") if prefix.is_none() => {
            let why =
                "prefix is required when claim is set. It can be set to an empty string to disable prefixing";
            errors.required(&format!("{path}.prefix"), why);
        }
        (_, "") => {}
        _ => errors.invalid(path, "", BOTH),
    }
    None
}

fn check_extra(
    errors: &mut ErrorList,
    path: &str,
    claims: &Environment,
    extra: &[Extra],
) -> Vec<(String, Expression)> {
    let (mut keys, mut found) = (HashSet::new(), Vec::new());
    for (at, Extra { key, value_expression }) in extra.iter().enumerate() {
        let (path, path_of_key) = (format!("{path}[{at}].valueExpression"), format!("{path}[{at}].key"));
        check_key(errors, &path_of_key, key);
        if !keys.insert(key) {
            errors.duplicate(&path_of_key, key);
        } else if value_expression.is_empty() {
            errors.required(&path, "");
        } else if let Some(made) = errors.compiled(&path, claims, value_expression, &[]) {
            found.push((key.clone(), made));
        }
    }
    found
}

/// An `extra` key is a lowercase, domain-prefixed path; the Kubernetes domains are reserved.
fn check_key(errors: &mut ErrorList, path: &str, key: &str) {
    let (domain, rest) = key.split_once('/').unwrap_or_default();
    if key.is_empty() {
        errors.required(path, "");
    } else if domain.is_empty() || rest.is_empty() {
        errors.invalid(path, key, "must be a domain-prefixed path (such as \"acme.io/foo\")");
    } else {
        names::dns_subdomain(domain).iter().for_each(|why| errors.invalid(path, domain, why));
        names::http_path(rest).iter().for_each(|why| errors.invalid(path, rest, why));
    }
    if key.to_lowercase() != key {
        errors.invalid(path, key, "must be lowercase");
    }
    let is_below =
        |own: &str| domain.strip_suffix(own).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'));
    if is_below("kubernetes.io") || is_below("k8s.io") {
        let why = "k8s.io, kubernetes.io and their subdomains are reserved for Kubernetes use";
        errors.invalid(path, key, why);
    }
}

/// Compiles a boolean expression. Unlike elsewhere, the error does not name the actual type.
fn condition(
    errors: &mut ErrorList,
    path: &str,
    environment: &Environment,
    text: &str,
) -> Option<Expression> {
    let made = errors.compiled(path, environment, text, &[])?;
    if *made.output() == Type::Bool {
        return Some(made);
    }
    errors.compile_error(path, text, CompileError::Invalid("must evaluate to bool".to_owned()));
    None
}
