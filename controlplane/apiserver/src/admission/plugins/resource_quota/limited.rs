//! `limitedResources`: resources that may be consumed only under a covering quota.
//!
//! Source: k8s.io/apiserver `admission/plugin/resourcequota/apis`, `limitedByDefault`, `getMatchedLimitedScopes`.

use keelson_kinds::quota::{Evaluator, Quantity, ResourceList, Scope};
use keelson_schema::Object;

use crate::status_error::Qualified;

/// An entry of `limitedResources`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Limited {
    /// API group; empty for the core one.
    pub group: String,
    /// Its plural name.
    pub resource: String,
    /// `matchContains`: substrings of the limited quota resource names.
    pub contains: Vec<String>,
    /// `matchScopes`: objects in one of these scopes are limited.
    pub scopes: Vec<Scope>,
}

/// The configured entries, applied to one resource.
pub(super) struct LimitedResources<'a> {
    pub(super) all: &'a [Limited],
    pub(super) resource: Qualified<'a>,
}

impl LimitedResources<'_> {
    /// The limited resource names that an object consumes.
    pub(super) fn names(&self, usage: &ResourceList) -> Vec<String> {
        let is_its = |limited: &&Limited| {
            (limited.group.as_str(), limited.resource.as_str()) == (self.resource.group, self.resource.name)
        };
        let limited: Vec<&Limited> = self.all.iter().filter(is_its).collect();
        let is_limited = |name: &str| {
            limited.iter().any(|limited| limited.contains.iter().any(|part| name.contains(part.as_str())))
        };
        let used = usage.iter().filter(|(_, amount)| *amount > Quantity::ZERO);
        used.filter(|(name, _)| is_limited(name)).map(|(name, _)| name.to_owned()).collect()
    }

    /// The limited scopes that an object matches.
    pub(super) fn scopes(&self, evaluator: &Evaluator, object: &Object) -> Vec<&Scope> {
        let all = self.all.iter().flat_map(|limited| &limited.scopes);
        all.filter(|scope| evaluator.matches_scope(scope, object)).collect()
    }
}
