//! An RBAC `PolicyRule` and the requests that it matches.
//!
//! # Invariants
//! - Rules only allow.
//! - An empty list of names matches all names; any other empty list matches nothing.
//!
//! Source: k8s.io/kubernetes `pkg/apis/rbac/v1/evaluation_helpers.go`.

use std::fmt;

use keelson_schema::go::quoted;
use keelson_schema::{Object, Text, Value};

use super::Attributes;

/// The wildcard.
pub(super) const ALL: &str = "*";

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Rule {
    /// Allowed verbs.
    pub verbs: Vec<String>,
    /// API groups.
    pub groups: Vec<String>,
    /// Resources; `pods/log` for a subresource, `*/scale` for that subresource of every resource.
    pub resources: Vec<String>,
    /// Resource names; empty for all.
    pub names: Vec<String>,
    /// Non-resource URLs; may end with `*`.
    pub urls: Vec<String>,
}

impl Rule {
    /// Reads a rule of a Role.
    pub fn of(object: &Object) -> Rule {
        let texts =
            |name| object.list(name).iter().filter_map(Value::as_str).map(str::to_owned).collect::<Vec<_>>();
        Rule {
            verbs: texts("verbs"),
            groups: texts("apiGroups"),
            resources: texts("resources"),
            names: texts("resourceNames"),
            urls: texts("nonResourceURLs"),
        }
    }

    /// Every verb on every resource and every non-resource URL.
    pub(super) fn everything() -> [Rule; 2] {
        let all = || vec![ALL.to_owned()];
        let resources = Rule { verbs: all(), groups: all(), resources: all(), ..Rule::default() };
        [resources, Rule { verbs: all(), urls: all(), ..Rule::default() }]
    }

    /// The rules of a role.
    pub fn all_of(role: &Object) -> Vec<Rule> {
        role.list("rules").iter().filter_map(Value::as_object).map(Rule::of).collect()
    }

    /// Adds the lists that are not empty to an object, under the names they have in roles and in reviews.
    pub(crate) fn write(&self, object: &mut Object) {
        let lists = [
            ("verbs", &self.verbs),
            ("apiGroups", &self.groups),
            ("resources", &self.resources),
            ("resourceNames", &self.names),
            ("nonResourceURLs", &self.urls),
        ];
        for (name, texts) in lists.into_iter().filter(|(_, texts)| !texts.is_empty()) {
            let texts = texts.iter().map(|text| Value::from(text.as_str())).collect();
            object.set(Text::fixed(name), Value::List(texts));
        }
    }

    /// Whether the rule allows something.
    pub fn allows(&self, attributes: &Attributes) -> bool {
        if !contains_or_wildcard(&self.verbs, &attributes.verb) {
            return false;
        }
        if !attributes.is_resource {
            return self.urls.iter().any(|held| url_covers(held, &attributes.path));
        }
        contains_or_wildcard(&self.groups, &attributes.group)
            && self.resources.iter().any(|held| resource_matches(held, attributes))
            && (self.names.is_empty() || self.names.contains(&attributes.name))
    }
}

pub(crate) fn contains_or_wildcard(list: &[String], wanted: &str) -> bool {
    list.iter().any(|held| held == ALL || held == wanted)
}

/// Whether a path is one of those a rule names.
pub(crate) fn url_covers(held: &str, path: &str) -> bool {
    held == ALL || held == path || (held.ends_with('*') && path.starts_with(held.trim_end_matches('*')))
}

fn resource_matches(held: &str, attributes: &Attributes) -> bool {
    let (resource, subresource) = (attributes.resource.as_str(), attributes.subresource.as_str());
    if held == ALL || subresource.is_empty() {
        return held == ALL || held == resource;
    }
    // Names of subresources may have slashes of their own.
    held.strip_suffix(subresource)
        .and_then(|rest| rest.strip_suffix('/'))
        .is_some_and(|rest| rest == ALL || rest == resource)
}

/// The format of a rule in error messages.
impl fmt::Display for Rule {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let lists = [
            ("APIGroups", &self.groups),
            ("Resources", &self.resources),
            ("NonResourceURLs", &self.urls),
            ("ResourceNames", &self.names),
            ("Verbs", &self.verbs),
        ];
        let shown: Vec<_> = lists
            .iter()
            .filter(|(_, texts)| !texts.is_empty())
            .map(|(name, texts)| format!("{name}:{}", listed(texts)))
            .collect();
        write!(out, "{{{}}}", shown.join(", "))
    }
}

/// A list of strings in the format of Go's `%q`.
pub(crate) fn listed(texts: &[String]) -> String {
    let texts: Vec<_> = texts.iter().map(|text| quoted(text)).collect();
    format!("[{}]", texts.join(" "))
}
