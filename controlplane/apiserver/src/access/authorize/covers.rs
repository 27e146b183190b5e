//! The comparison of RBAC rules: whether one set covers another.
//!
//! # Invariants
//! - Rules are broken down into single permissions, and each must be covered by one rule.
//! - A grant with too many permissions to list is rejected.
//!
//! Source: k8s.io/component-helpers `auth/rbac/validation/policy_comparator.go`; k8s.io/kubernetes
//! `pkg/registry/rbac/validation/policy_compact.go`.

use std::collections::{BTreeMap, BTreeSet};

use super::rule::{ALL, Rule, url_covers};

/// Limit on the permissions compared one by one: 100 times those of the largest default role.
const PERMISSIONS_MAX: usize = 100_000;

/// The permissions of `wanted` that none of `held` gives, each as a rule of its own; none if there are too many to tell.
pub(crate) fn missing(held: &[&Rule], wanted: &[Rule]) -> Option<Vec<Rule>> {
    // A rule that is covered as a whole has no part that is not; names do not count for paths.
    let whole = |rule: &&Rule| rule.urls.is_empty() && held.iter().any(|held| covers(held, rule));
    let open: Vec<&Rule> = wanted.iter().filter(|rule| !whole(rule)).collect();
    let count = open.iter().fold(0_usize, |sum, rule| sum.saturating_add(permissions_count(rule)));
    if count > PERMISSIONS_MAX {
        return None;
    }
    let single = open.into_iter().flat_map(permissions);
    Some(single.filter(|one| !held.iter().any(|held| covers(held, one))).collect())
}

/// Formats missing rules for an error: verbs grouped by resource, lines sorted and deduplicated.
pub(crate) fn describe_missing(missing: Vec<Rule>) -> String {
    let mut verbs_on: BTreeMap<_, Vec<String>> = BTreeMap::new();
    let mut lines = BTreeSet::new();
    for rule in missing {
        if rule.urls.is_empty() {
            verbs_on.entry((rule.groups, rule.resources, rule.names)).or_default().extend(rule.verbs);
        } else {
            lines.insert(rule.to_string());
        }
    }
    for ((groups, resources, names), verbs) in verbs_on {
        lines.insert(Rule { verbs, groups, resources, names, urls: Vec::new() }.to_string());
    }
    lines.into_iter().collect::<Vec<_>>().join("\n")
}

fn permissions_count(rule: &Rule) -> usize {
    let lists = [rule.groups.len(), rule.resources.len(), rule.names.len().max(1)];
    let things = lists.into_iter().fold(1_usize, usize::saturating_mul);
    things.saturating_add(rule.urls.len()).saturating_mul(rule.verbs.len())
}

/// Every single permission of a rule, in upstream's order.
fn permissions(rule: &Rule) -> Vec<Rule> {
    let one = |text: &String| vec![text.clone()];
    let names: Vec<Vec<String>> =
        if rule.names.is_empty() { vec![Vec::new()] } else { rule.names.iter().map(one).collect() };
    let mut found = Vec::with_capacity(permissions_count(rule));
    for group in &rule.groups {
        for resource in &rule.resources {
            for verb in &rule.verbs {
                found.extend(names.iter().map(|names| Rule {
                    groups: one(group),
                    resources: one(resource),
                    verbs: one(verb),
                    names: names.clone(),
                    urls: Vec::new(),
                }));
            }
        }
    }
    for url in &rule.urls {
        found.extend(rule.verbs.iter().map(|verb| Rule {
            urls: one(url),
            verbs: one(verb),
            ..Rule::default()
        }));
    }
    found
}

/// Whether `held` grants everything that `wanted` does.
fn covers(held: &Rule, wanted: &Rule) -> bool {
    let all = |held: &[String], wanted: &[String]| {
        held.iter().any(|text| text == ALL) || wanted.iter().all(|text| held.contains(text))
    };
    let resource = |wanted: &String| {
        let of_all = wanted.split_once('/').map(|(_, below)| format!("*/{below}"));
        held.resources.iter().any(|held| held == ALL || held == wanted || Some(held) == of_all.as_ref())
    };
    // A star among names is a name like any other.
    let names = held.names.is_empty()
        || (!wanted.names.is_empty() && wanted.names.iter().all(|name| held.names.contains(name)));
    all(&held.verbs, &wanted.verbs)
        && all(&held.groups, &wanted.groups)
        && wanted.resources.iter().all(resource)
        && names
        && wanted.urls.iter().all(|path| held.urls.iter().any(|held| url_covers(held, path)))
}
