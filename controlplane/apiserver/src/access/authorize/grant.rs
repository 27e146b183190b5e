//! RBAC privilege escalation prevention, the first check on a create or update of a role or binding.
//!
//! # Invariants
//! - Writing a role requires all of its rules, or the verb `escalate`.
//! - Writing a binding requires all rules of its role, or the verb `bind`.
//! - An aggregated role can grant anything, so writing one requires full privileges.
//!
//! Source: k8s.io/kubernetes `pkg/registry/rbac` (`escalation_check.go`, `*/policybased`), `validation/rule.go`.

use std::sync::Arc;

use keelson_schema::{Object, Value};

use super::held::{GROUP, Held, Missing, Roles};
use super::rule::listed;
use super::{Attributes, Rule, errors, judge, missing, told, unjudged};
use crate::Refusal;
use crate::access::{Identity, MASTERS};
use crate::refusal::Qualified;
use crate::request::RequestInfo;
use crate::server::Server;
use crate::store::StoreError;

/// An object being created or updated.
pub(crate) struct Given<'a> {
    /// The resource, as named in errors.
    pub(crate) resource: Qualified<'a>,
    pub(crate) object: &'a Object,
    /// The stored object, on update.
    pub(crate) old: Option<&'a Object>,
}

/// Checks a role or binding for escalation; other objects pass.
///
/// # Errors
/// It grants more than the caller holds.
pub(crate) async fn check_given(
    server: &Server,
    who: &Identity,
    info: &RequestInfo,
    written: Given<'_>,
) -> Result<(), Refusal> {
    if info.group != GROUP {
        return Ok(());
    }
    if who.is_of(MASTERS) || written.old.is_some_and(|old| changes_owners_alone(written.object, old)) {
        return Ok(());
    }
    match info.resource.as_str() {
        "roles" | "clusterroles" => check_role(server, who, info, &written).await,
        _ => check_binding(server, who, info, &written).await,
    }
}

async fn check_role(
    server: &Server,
    who: &Identity,
    info: &RequestInfo,
    written: &Given<'_>,
) -> Result<(), Refusal> {
    let mut asked = Attributes::to("escalate", GROUP, &info.resource, &info.name);
    asked.namespace.clone_from(&info.namespace);
    if judge(server, who, &asked).await?.allowed {
        return Ok(());
    }
    check_rules(server, who, &info.namespace, written, &Rule::all_of(written.object)).await?;
    let collects = |role: &Object| {
        role.object("aggregationRule").is_some_and(|rule| !rule.list("clusterRoleSelectors").is_empty())
    };
    if (collects(written.object) || written.old.is_some_and(collects))
        && check_rules(server, who, &info.namespace, written, &Rule::everything()).await.is_err()
    {
        let why = "must have cluster-admin privileges to use the aggregationRule";
        return Err(Refusal::forbidden(written.resource, name(written.object), why));
    }
    Ok(())
}

async fn check_binding(
    server: &Server,
    who: &Identity,
    info: &RequestInfo,
    written: &Given<'_>,
) -> Result<(), Refusal> {
    let role = written.object.object("roleRef").cloned().unwrap_or_default();
    let text = |name: &str| role.str(name).unwrap_or_default();
    let (kind, role_name) = (text("kind"), text("name"));
    let resource = match kind {
        "ClusterRole" => "clusterroles",
        "Role" => "roles",
        _ => "",
    };
    if !resource.is_empty() {
        let group = role.str("apiGroup").unwrap_or(GROUP);
        let mut asked = Attributes::to("bind", group, resource, role_name);
        asked.namespace.clone_from(&info.namespace);
        if judge(server, who, &asked).await?.allowed {
            return Ok(());
        }
    }
    let found = server.access.roles.of_role(kind, &info.namespace, role_name).await;
    let rules: Arc<Vec<Rule>> = match found.map_err(|error| unjudged(&error))? {
        Ok(rules) => rules,
        // Upstream names the request's resource here, not that of the missing role.
        Err(_) if !resource.is_empty() => return Err(Refusal::not_found(written.resource, role_name)),
        Err(missing) => return Err(Refusal::unclassified(missing.told(""))),
    };
    check_rules(server, who, &info.namespace, written, &rules).await
}

async fn check_rules(
    server: &Server,
    who: &Identity,
    namespace: &str,
    written: &Given<'_>,
    rules: &[Rule],
) -> Result<(), Refusal> {
    let called = written.resource.to_string();
    let excess = excess(&server.access.roles, who, namespace, rules, |missing| missing.told(&called)).await;
    match excess.map_err(|error| unjudged(&error))? {
        None => Ok(()),
        Some(why) => Err(Refusal::forbidden(written.resource, name(written.object), &why)),
    }
}

/// The message for those of `rules` that a user lacks in a namespace; `None` if they hold all. `text` formats a missing role.
///
/// # Errors
/// The store cannot be read.
pub async fn excess(
    roles: &Roles,
    who: &Identity,
    namespace: &str,
    rules: &[Rule],
    text: impl Fn(&Missing) -> String,
) -> Result<Option<String>, StoreError> {
    let held = roles.held(who, namespace, |_: &Held| false).await?;
    let own: Vec<&Rule> = held.iter().filter_map(|held| held.rules.as_deref().ok()).flatten().collect();
    let lines = match missing(&own, rules) {
        Some(missing) if missing.is_empty() => return Ok(None),
        Some(missing) => told(missing),
        None => "more than can be listed".to_owned(),
    };
    let errors = match errors(&held, text).as_str() {
        "" => String::new(),
        text => format!("; resolution errors: [{text}]"),
    };
    let (user, groups) = (keelson_schema::go::quoted(&who.user), listed(&who.groups));
    let what = "is attempting to grant RBAC permissions not currently held";
    Ok(Some(format!("user {user} (groups={groups}) {what}:\n{lines}{errors}")))
}

/// Whether only fields change that the garbage collector writes; it has no permissions to grant.
pub(crate) fn changes_owners_alone(object: &Object, old: &Object) -> bool {
    let rest = |object: &Object| {
        let mut rest = object.clone();
        let metadata = rest.child("metadata");
        for field in ["ownerReferences", "finalizers", "selfLink", "managedFields"] {
            metadata.remove(field);
        }
        let mut metadata: Vec<_> =
            metadata.iter().map(|(name, value)| (name.clone(), value.clone())).collect();
        metadata.sort_by(|one, next| one.0.cmp(&next.0));
        rest.remove("metadata");
        let mut fields: Vec<_> = rest.iter().map(|(name, value)| (name.clone(), value.clone())).collect();
        fields.sort_by(|one, next| one.0.cmp(&next.0));
        (metadata, fields)
    };
    rest(object) == rest(old)
}

fn name(object: &Object) -> &str {
    object.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default()
}
