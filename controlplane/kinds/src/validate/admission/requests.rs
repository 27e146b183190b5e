//! Validation of the rules and selectors by which webhooks and policies match requests.
//!
//! Source: k8s.io/kubernetes `pkg/apis/admissionregistration/validation` (`validateRuleWithOperations`,
//! `validateMatchResources`).

use std::collections::BTreeSet;

use super::super::faults::Faults;
use super::super::place::Place;
use super::super::selectors;
use crate::names;

const OPERATIONS: [&str; 5] = ["*", "CONNECT", "CREATE", "DELETE", "UPDATE"];
const MUTATING: [&str; 4] = ["*", "CONNECT", "CREATE", "UPDATE"];
pub(super) const MATCHES: [&str; 2] = ["Equivalent", "Exact"];

/// A wildcard must be the only entry.
fn lone_star(out: &mut Faults, list: &Place, others: &str) {
    if list.len() > 1 && list.texts().any(|item| item == "*") {
        out.invalid_as(list, "[]string", format!("if '*' is present, must not specify other {others}"));
    }
}

pub(super) fn rule(out: &mut Faults, rule: &Place) {
    let (operations, groups, versions) =
        (rule.get("operations"), rule.get("apiGroups"), rule.get("apiVersions"));
    out.need(&operations);
    lone_star(out, &operations, "operations");
    operations.items().for_each(|operation| out.one_of(&operation, &OPERATIONS));
    out.need(&groups);
    lone_star(out, &groups, "API groups");
    out.need(&versions);
    lone_star(out, &versions, "API versions");
    for version in versions.items() {
        out.need(&version);
    }
    resources(out, &rule.get("resources"));
    out.one_of_if_set(&rule.get("scope"), &["*", "Cluster", "Namespaced"]);
}

/// Resources and their subresources, either of which may be a wildcard.
fn resources(out: &mut Faults, resources: &Place) {
    out.need(resources);
    let (mut whole, mut everywhere) = (BTreeSet::new(), BTreeSet::new());
    let mut plain = false;
    for item in resources.items().filter(|item| out.need(item)).collect::<Vec<_>>() {
        let Some((resource, part)) = item.text().split_once('/') else {
            plain = item.text() != "*";
            continue;
        };
        let text = item.text();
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
    let has = |text: &str| resources.texts().any(|item| item == text);
    if resources.len() > 1 && has("*/*") {
        out.invalid_as(resources, "[]string", "if '*/*' is present, must not specify other resources");
    }
    if has("*") && plain {
        let why = "if '*' is present, must not specify other resources without subresources";
        out.invalid_as(resources, "[]string", why);
    }
}

/// The `MatchResources` of a policy or binding.
pub(super) fn matched(out: &mut Faults, matched: &Place) {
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
        selectors::by_labels(out, &selector, false);
    }
    for list in ["resourceRules", "excludeResourceRules"] {
        for rule in matched.get(list).items() {
            let mut given = BTreeSet::new();
            for name in rule.get("resourceNames").items() {
                out.form(&name, names::path_segment);
                if !given.insert(name.text()) {
                    out.duplicate(&name, name.text());
                }
            }
            self::rule(out, &rule);
        }
    }
}

/// A mutating policy cannot match DELETE.
pub(super) fn changeable(out: &mut Faults, matched: &Place) {
    let rules = matched.get("resourceRules");
    for rule in rules.items() {
        for operation in rule.get("operations").items() {
            out.one_of(&rules.named("operations", operation.value), &MUTATING);
        }
    }
}
