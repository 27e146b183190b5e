//! Matches requests against the rules and selectors of policies, bindings and webhooks.
//!
//! # Invariants
//! - An object is presented in the request's version or else, with `matchPolicy: Equivalent`, in the first that the rules name.
//! - A selector error counts only if the rules match.
//!
//! Source: k8s.io/apiserver `admission/plugin/webhook/predicates`, `admission/plugin/policy/matching`.

use std::sync::Arc;
use std::sync::OnceLock;

use keelson_schema::{Object, Value};
use tokio::sync::OnceCell;

use super::expressions::CachingAuthorizer;
use super::versioned::Conversions;
use super::{AdmissionAttributes, Operation};
use crate::StatusError;
use crate::catalog::{ServedResource, Version};
use crate::selector::label_selector;
use crate::selector::labels::Selector;
use crate::status_error::Qualified;

const NAMESPACES: Qualified<'_> = Qualified { group: "", name: "namespaces" };

/// The object and the old one.
pub(super) type Pair<'o> = (Option<&'o Object>, Option<&'o Object>);

/// Lookups for one request, shared by the policies or webhooks that run together.
#[derive(Debug, Default)]
pub(super) struct MatchCache<'a> {
    equivalents: OnceLock<Vec<&'a ServedResource>>,
    namespace: OnceCell<Option<Arc<Object>>>,
    /// Authorization decisions for their expressions.
    pub(super) authorizer: CachingAuthorizer,
    /// The objects in the versions that were matched.
    pub(super) conversions: Conversions,
}

impl<'a> MatchCache<'a> {
    /// Equivalent resources: other groups or versions of the same objects.
    fn equivalents(&self, attributes: &AdmissionAttributes<'a>) -> &[&'a ServedResource] {
        self.equivalents.get_or_init(|| {
            if attributes.served.custom.is_none() {
                return attributes.server.catalog.equivalents(attributes.served).collect();
            }
            let is_other =
                |served: &&ServedResource| !std::ptr::eq(served.resource, attributes.served.resource);
            let of = |version: &'a Version| version.find(attributes.served.resource.name);
            attributes.versions.iter().filter_map(of).filter(is_other).collect()
        })
    }

    /// The Namespace object for [`namespace`], if it exists.
    async fn namespace(
        &self,
        attributes: &AdmissionAttributes<'a>,
        name: &str,
    ) -> Result<Option<&Object>, StatusError> {
        let read = || async {
            let found = attributes.get(NAMESPACES, "", name).await;
            found.map(|held| held.map(|held| held.object))
        };
        self.namespace.get_or_try_init(read).await.map(Option::as_deref)
    }

    /// The namespace that an object is in; a namespace itself is in none.
    pub(super) async fn namespace_object(
        &self,
        attributes: &AdmissionAttributes<'a>,
    ) -> Result<Option<&Object>, StatusError> {
        match attributes.namespace() {
            "" => Ok(None),
            name => self.namespace(attributes, name).await,
        }
    }
}

/// The object's name: from the path or, on create, from its metadata.
pub(super) fn name<'a>(attributes: &'a AdmissionAttributes<'_>, object: Option<&'a Object>) -> &'a str {
    let said = || object.and_then(|object| object.at(&["metadata", "name"])).and_then(Value::as_str);
    match attributes.info.name.as_str() {
        "" => said().unwrap_or_default(),
        name => name,
    }
}

/// The namespace of a request: for a namespace its own name.
pub(super) fn namespace<'a>(attributes: &'a AdmissionAttributes<'_>, object: Option<&'a Object>) -> &'a str {
    if attributes.resource() == NAMESPACES { name(attributes, object) } else { attributes.namespace() }
}

#[derive(Debug)]
pub(super) struct Matcher {
    namespaces: Result<Selector, String>,
    objects: Result<Selector, String>,
    /// None for all requests.
    rules: Option<Vec<Rule>>,
    excluded: Vec<Rule>,
    /// `matchPolicy: Equivalent`.
    matches_equivalent: bool,
}

impl Matcher {
    /// The rules and selectors of a webhook.
    pub(super) fn of_webhook(hook: &Object) -> Matcher {
        Matcher::new(hook, Some(Rule::all_of(hook, "rules")), Vec::new())
    }

    /// The `MatchResources` of a policy or a binding, which without rules are for all requests.
    pub(super) fn of_policy(matched: &Object) -> Matcher {
        let rules = Some(Rule::all_of(matched, "resourceRules")).filter(|rules| !rules.is_empty());
        Matcher::new(matched, rules, Rule::all_of(matched, "excludeResourceRules"))
    }

    fn new(found: &Object, rules: Option<Vec<Rule>>, excluded: Vec<Rule>) -> Matcher {
        let selector =
            |name: &str| found.object(name).map_or(Ok(Selector::default()), label_selector::of_object);
        Matcher {
            namespaces: selector("namespaceSelector"),
            objects: selector("objectSelector"),
            rules,
            excluded,
            matches_equivalent: found.str("matchPolicy") == Some("Equivalent"),
        }
    }

    /// The matched resource, which decides the object's version; `None` if the request does not match.
    ///
    /// # Errors
    /// Outer: a store error. Inner: a selector is wrong, or there is no such namespace.
    pub(super) async fn matches<'a>(
        &self,
        attributes: &AdmissionAttributes<'a>,
        (object, old): Pair<'_>,
        cache: &MatchCache<'a>,
    ) -> Result<Result<Option<&'a ServedResource>, StatusError>, StatusError> {
        let Some(served) = self.served(attributes, object, cache) else { return Ok(Ok(None)) };
        let selected = self.objects.as_ref().map(|selector| {
            selector.is_empty() || [object, old].into_iter().flatten().any(|one| selector.matches_object(one))
        });
        if selected == Ok(false) {
            return Ok(Ok(None));
        }
        // In upstream's order, since the client gets the first error.
        Ok(match self.in_namespace(attributes, object, cache).await? {
            Ok(false) => Ok(None),
            Ok(true) => selected.map(|_| Some(served)).map_err(|why| StatusError::internal(why)),
            Err(refusal) => Err(refusal),
        })
    }

    fn served<'a>(
        &self,
        attributes: &AdmissionAttributes<'a>,
        object: Option<&Object>,
        cache: &MatchCache<'a>,
    ) -> Option<&'a ServedResource> {
        if self.named(attributes, object, cache, &self.excluded).is_some() {
            return None;
        }
        match &self.rules {
            Some(rules) => self.named(attributes, object, cache, rules),
            None => Some(attributes.served),
        }
    }

    /// The resource that the rules match: the request's, or an equivalent one.
    fn named<'a>(
        &self,
        attributes: &AdmissionAttributes<'a>,
        object: Option<&Object>,
        cache: &MatchCache<'a>,
        rules: &[Rule],
    ) -> Option<&'a ServedResource> {
        if rules.iter().any(|rule| rule.matches(attributes, attributes.served, object)) {
            return Some(attributes.served);
        }
        if rules.is_empty() || !self.matches_equivalent {
            return None;
        }
        let others = cache.equivalents(attributes);
        let named =
            |rule: &Rule| others.iter().copied().find(|other| rule.matches(attributes, other, object));
        rules.iter().find_map(named)
    }

    async fn in_namespace<'a>(
        &self,
        attributes: &AdmissionAttributes<'a>,
        object: Option<&Object>,
        cache: &MatchCache<'a>,
    ) -> Result<Result<bool, StatusError>, StatusError> {
        let name = namespace(attributes, object);
        if name.is_empty() && attributes.resource().name != "namespaces" {
            return Ok(Ok(true));
        }
        let selector = match &self.namespaces {
            Ok(selector) if selector.is_empty() => return Ok(Ok(true)),
            Ok(selector) => selector,
            Err(why) => return Ok(Err(StatusError::internal(why))),
        };
        // The labels that a namespace is about to have.
        let own = attributes.is_for("", "namespaces")
            && matches!(attributes.operation, Operation::Create | Operation::Update);
        if let Some(object) = object.filter(|_| own) {
            return Ok(Ok(selector.matches_object(object)));
        }
        let found = cache.namespace(attributes, name).await?.map(|found| selector.matches_object(found));
        Ok(found.ok_or_else(|| StatusError::not_found(NAMESPACES, name)))
    }
}

/// Upstream's `NamedRuleWithOperations`.
#[derive(Debug)]
struct Rule {
    operations: Vec<String>,
    groups: Vec<String>,
    versions: Vec<String>,
    resources: Vec<String>,
    /// Resource names; empty for all.
    names: Vec<String>,
    /// `*`, `Cluster` or `Namespaced`.
    scope: String,
}

impl Rule {
    fn all_of(object: &Object, name: &str) -> Vec<Rule> {
        object.list(name).iter().filter_map(Value::as_object).map(Rule::of).collect()
    }

    fn of(rule: &Object) -> Rule {
        let texts = |name: &str| -> Vec<String> {
            rule.list(name).iter().filter_map(Value::as_str).map(str::to_owned).collect()
        };
        Rule {
            operations: texts("operations"),
            groups: texts("apiGroups"),
            versions: texts("apiVersions"),
            resources: texts("resources"),
            names: texts("resourceNames"),
            scope: rule.str("scope").unwrap_or("*").to_owned(),
        }
    }

    /// Whether the rule matches the request, taken as a request for `served`.
    fn matches(
        &self,
        attributes: &AdmissionAttributes<'_>,
        served: &ServedResource,
        object: Option<&Object>,
    ) -> bool {
        let has = |list: &[String], wanted: &str| list.iter().any(|held| held == "*" || held == wanted);
        let resource = served.resource;
        let (kind, below) = resource.name.split_once('/').unwrap_or((resource.name, ""));
        let in_scope = match self.scope.as_str() {
            // Namespace objects are cluster-scoped.
            "Namespaced" => !attributes.namespace().is_empty(),
            "Cluster" => attributes.namespace().is_empty(),
            scope => scope == "*",
        };
        let is_named = |held: &String| {
            let (held, held_below) = held.split_once('/').unwrap_or((held, ""));
            (held == "*" || held == kind) && (held_below == "*" || held_below == below)
        };
        in_scope
            && has(&self.operations, attributes.operation.name())
            && has(&self.groups, resource.group)
            && has(&self.versions, resource.version)
            && self.resources.iter().any(is_named)
            && (self.names.is_empty() || self.names.iter().any(|held| held == name(attributes, object)))
    }
}
