//! Validation of the rules and selectors by which webhooks and policies match requests.
//!
//! Source: k8s.io/kubernetes `pkg/apis/admissionregistration/validation` (`validateRuleWithOperations`,
//! `validateMatchResources`).

use std::collections::BTreeSet;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::selectors;
use crate::names;

const OPERATIONS: [&str; 5] = ["*", "CONNECT", "CREATE", "DELETE", "UPDATE"];
const MUTATING: [&str; 4] = ["*", "CONNECT", "CREATE", "UPDATE"];
pub(super) const MATCHES: [&str; 2] = ["Equivalent", "Exact"];

/// A wildcard must be the only entry.
fn lone_wildcard(out: &mut ErrorList, list: &FieldRef, others: &str) {
    if list.len() > 1 && list.strings().any(|item| item == "*") {
        out.invalid_as(list, "[]string", format!("if '*' is present, must not specify other {others}"));
    }
}

pub(super) fn rule(out: &mut ErrorList, rule: &FieldRef) {
    let (operations, groups, versions) =
        (rule.get("operations"), rule.get("apiGroups"), rule.get("apiVersions"));
    out.require(&operations);
    lone_wildcard(out, &operations, "operations");
    operations.items().for_each(|operation| out.one_of(&operation, &OPERATIONS));
    out.require(&groups);
    lone_wildcard(out, &groups, "API groups");
    out.require(&versions);
    lone_wildcard(out, &versions, "API versions");
    for version in versions.items() {
        out.require(&version);
    }
    resources(out, &rule.get("resources"));
    out.one_of_if_set(&rule.get("scope"), &["*", "Cluster", "Namespaced"]);
}

/// Resources and their subresources, either of which may be a wildcard.
fn resources(out: &mut ErrorList, resources: &FieldRef) {
    out.require(resources);
    let (mut whole, mut everywhere) = (BTreeSet::new(), BTreeSet::new());
    let mut plain = false;
    for item in resources.items().filter(|item| out.require(item)).collect::<Vec<_>>() {
        let Some((resource, part)) = item.str().split_once('/') else {
            plain = item.str() != "*";
            continue;
        };
        let text = item.str();
        if whole.contains(resource) {
            out.invalid(&item, format!("if '{resource}/*' is present, must not specify {text}"));
        }
        if everywhere.contains(part) {
            out.invalid(&item, format!("if '*/{part}' is present, must not specify {text}"));
        }
        if part == "*" {
            whole.insert(resource);
        }
        if resource == "*" {
            everywhere.insert(part);
        }
    }
    let has = |text: &str| resources.strings().any(|item| item == text);
    if resources.len() > 1 && has("*/*") {
        out.invalid_as(resources, "[]string", "if '*/*' is present, must not specify other resources");
    }
    if has("*") && plain {
        let why = "if '*' is present, must not specify other resources without subresources";
        out.invalid_as(resources, "[]string", why);
    }
}

/// The `MatchResources` of a policy or binding.
pub(super) fn validate(out: &mut ErrorList, matched: &FieldRef) {
    let policy = matched.get("matchPolicy");
    if policy.is_set() {
        out.one_of(&policy, &MATCHES);
    } else {
        out.required(&policy, "");
    }
    for name in ["namespaceSelector", "objectSelector"] {
        let selector = matched.get(name);
        if !selector.is_set() {
            out.required(&selector, "");
        }
        selectors::label_selector(out, &selector, false);
    }
    for list in ["resourceRules", "excludeResourceRules"] {
        for rule in matched.get(list).items() {
            let mut given = BTreeSet::new();
            for name in rule.get("resourceNames").items() {
                out.format(&name, names::path_segment);
                if !given.insert(name.str()) {
                    out.duplicate(&name, name.str());
                }
            }
            self::rule(out, &rule);
        }
    }
}

/// A mutating policy cannot match DELETE.
pub(super) fn mutating_operations(out: &mut ErrorList, matched: &FieldRef) {
    let rules = matched.get("resourceRules");
    for rule in rules.items() {
        for operation in rule.get("operations").items() {
            out.one_of(&rules.named("operations", operation.value), &MUTATING);
        }
    }
}
