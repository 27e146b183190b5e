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

use super::expressions::Answers;
use super::{Attempt, Operation};
use crate::Refusal;
use crate::catalog::{Served, Version};
use crate::refusal::Qualified;
use crate::selector::labels::Selector;
use crate::selector::written;

const NAMESPACES: Qualified<'_> = Qualified { group: "", name: "namespaces" };

/// The object and the old one.
pub(super) type Pair<'o> = (Option<&'o Object>, Option<&'o Object>);

/// Lookups for one request, shared by the policies or webhooks that run together.
#[derive(Debug, Default)]
pub(super) struct Known<'a> {
    equivalents: OnceLock<Vec<&'a Served>>,
    namespace: OnceCell<Option<Arc<Object>>>,
    /// Authorization decisions for their expressions.
    pub(super) answers: Answers,
}

impl<'a> Known<'a> {
    /// Equivalent resources: other groups or versions of the same objects.
    fn equivalents(&self, attempt: &Attempt<'a>) -> &[&'a Served] {
        self.equivalents.get_or_init(|| {
            if attempt.served.custom.is_none() {
                return attempt.server.catalog.equivalents(attempt.served).collect();
            }
            let is_other = |served: &&Served| !std::ptr::eq(served.resource, attempt.served.resource);
            let of = |version: &'a Version| version.find(attempt.served.resource.name);
            attempt.versions.iter().filter_map(of).filter(is_other).collect()
        })
    }

    /// The Namespace object for [`namespace`], if it exists.
    async fn namespace(&self, attempt: &Attempt<'a>, name: &str) -> Result<Option<&Object>, Refusal> {
        let read = || async {
            let found = attempt.get(NAMESPACES, "", name).await;
            found.map(|held| held.map(|held| held.object))
        };
        self.namespace.get_or_try_init(read).await.map(Option::as_deref)
    }

    /// The namespace that an object is in; a namespace itself is in none.
    pub(super) async fn home(&self, attempt: &Attempt<'a>) -> Result<Option<&Object>, Refusal> {
        match attempt.namespace() {
            "" => Ok(None),
            name => self.namespace(attempt, name).await,
        }
    }
}

/// The object's name: from the path or, on create, from its metadata.
pub(super) fn name<'a>(attempt: &'a Attempt<'_>, object: Option<&'a Object>) -> &'a str {
    let said = || object.and_then(|object| object.at(&["metadata", "name"])).and_then(Value::as_str);
    match attempt.info.name.as_str() {
        "" => said().unwrap_or_default(),
        name => name,
    }
}

/// The namespace of a request: for a namespace its own name.
pub(super) fn namespace<'a>(attempt: &'a Attempt<'_>, object: Option<&'a Object>) -> &'a str {
    if attempt.resource() == NAMESPACES { name(attempt, object) } else { attempt.namespace() }
}

#[derive(Debug)]
pub(super) struct Matched {
    namespaces: Result<Selector, String>,
    objects: Result<Selector, String>,
    /// None for all requests.
    rules: Option<Vec<Rule>>,
    excluded: Vec<Rule>,
    /// `matchPolicy: Equivalent`.
    takes_equivalents: bool,
}

impl Matched {
    /// The rules and selectors of a webhook.
    pub(super) fn of_webhook(hook: &Object) -> Matched {
        Matched::new(hook, Some(Rule::all_of(hook, "rules")), Vec::new())
    }

    /// The `MatchResources` of a policy or a binding, which without rules are for all requests.
    pub(super) fn of_policy(matched: &Object) -> Matched {
        let rules = Some(Rule::all_of(matched, "resourceRules")).filter(|rules| !rules.is_empty());
        Matched::new(matched, rules, Rule::all_of(matched, "excludeResourceRules"))
    }

    fn new(found: &Object, rules: Option<Vec<Rule>>, excluded: Vec<Rule>) -> Matched {
        let selector = |name: &str| found.object(name).map_or(Ok(Selector::default()), written::of_object);
        Matched {
            namespaces: selector("namespaceSelector"),
            objects: selector("objectSelector"),
            rules,
            excluded,
            takes_equivalents: found.str("matchPolicy") == Some("Equivalent"),
        }
    }

    /// The matched resource, which decides the object's version; `None` if the request does not match.
    ///
    /// # Errors
    /// Outer: a store error. Inner: a selector is wrong, or there is no such namespace.
    pub(super) async fn matches<'a>(
        &self,
        attempt: &Attempt<'a>,
        (object, old): Pair<'_>,
        known: &Known<'a>,
    ) -> Result<Result<Option<&'a Served>, Refusal>, Refusal> {
        let Some(served) = self.served(attempt, object, known) else { return Ok(Ok(None)) };
        let selected = self.objects.as_ref().map(|selector| {
            selector.is_empty() || [object, old].into_iter().flatten().any(|one| selector.matches_object(one))
        });
        if selected == Ok(false) {
            return Ok(Ok(None));
        }
        // In upstream's order, since the client gets the first error.
        Ok(match self.in_namespace(attempt, object, known).await? {
            Ok(false) => Ok(None),
            Ok(true) => selected.map(|_| Some(served)).map_err(|why| Refusal::internal(why)),
            Err(refusal) => Err(refusal),
        })
    }

    fn served<'a>(
        &self,
        attempt: &Attempt<'a>,
        object: Option<&Object>,
        known: &Known<'a>,
    ) -> Option<&'a Served> {
        if self.named(attempt, object, known, &self.excluded).is_some() {
            return None;
        }
        match &self.rules {
            Some(rules) => self.named(attempt, object, known, rules),
            None => Some(attempt.served),
        }
    }

    /// The resource that the rules match: the request's, or an equivalent one.
    fn named<'a>(
        &self,
        attempt: &Attempt<'a>,
        object: Option<&Object>,
        known: &Known<'a>,
        rules: &[Rule],
    ) -> Option<&'a Served> {
        if rules.iter().any(|rule| rule.matches(attempt, attempt.served, object)) {
            return Some(attempt.served);
        }
        if rules.is_empty() || !self.takes_equivalents {
            return None;
        }
        let others = known.equivalents(attempt);
        let named = |rule: &Rule| others.iter().copied().find(|other| rule.matches(attempt, other, object));
        rules.iter().find_map(named)
    }

    async fn in_namespace<'a>(
        &self,
        attempt: &Attempt<'a>,
        object: Option<&Object>,
        known: &Known<'a>,
    ) -> Result<Result<bool, Refusal>, Refusal> {
        let name = namespace(attempt, object);
        if name.is_empty() && attempt.resource().name != "namespaces" {
            return Ok(Ok(true));
        }
        let selector = match &self.namespaces {
            Ok(selector) if selector.is_empty() => return Ok(Ok(true)),
            Ok(selector) => selector,
            Err(why) => return Ok(Err(Refusal::internal(why))),
        };
        // The labels that a namespace is about to have.
        let own = attempt.is_of("", "namespaces")
            && matches!(attempt.operation, Operation::Create | Operation::Update);
        if let Some(object) = object.filter(|_| own) {
            return Ok(Ok(selector.matches_object(object)));
        }
        let found = known.namespace(attempt, name).await?.map(|found| selector.matches_object(found));
        Ok(found.ok_or_else(|| Refusal::not_found(NAMESPACES, name)))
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
    fn matches(&self, attempt: &Attempt<'_>, served: &Served, object: Option<&Object>) -> bool {
        let has = |list: &[String], wanted: &str| list.iter().any(|held| held == "*" || held == wanted);
        let resource = served.resource;
        let (kind, below) = resource.name.split_once('/').unwrap_or((resource.name, ""));
        let in_scope = match self.scope.as_str() {
            // Namespace objects are cluster-scoped.
            "Namespaced" => !attempt.namespace().is_empty(),
            "Cluster" => attempt.namespace().is_empty(),
            scope => scope == "*",
        };
        let is_named = |held: &String| {
            let (held, held_below) = held.split_once('/').unwrap_or((held, ""));
            (held == "*" || held == kind) && (held_below == "*" || held_below == below)
        };
        in_scope
            && has(&self.operations, attempt.operation.name())
            && has(&self.groups, resource.group)
            && has(&self.versions, resource.version)
            && self.resources.iter().any(is_named)
            && (self.names.is_empty() || self.names.iter().any(|held| held == name(attempt, object)))
    }
}
