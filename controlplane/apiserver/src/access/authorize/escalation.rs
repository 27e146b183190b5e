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

use super::rbac::{BoundRole, GROUP, MissingRole, Roles};
use super::rule::listed;
use super::{Attributes, Rule, authorize, describe_missing, errors, missing, store_error};
use crate::StatusError;
use crate::access::{Identity, MASTERS};
use crate::request::RequestInfo;
use crate::server::Server;
use crate::status_error::Qualified;
use crate::store::StoreError;

/// An object being created or updated.
pub(crate) struct RbacWrite<'a> {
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
pub(crate) async fn confirm_no_escalation(
    server: &Server,
    caller: &Identity,
    info: &RequestInfo,
    written: RbacWrite<'_>,
) -> Result<(), StatusError> {
    if info.group != GROUP {
        return Ok(());
    }
    if caller.is_in_group(MASTERS)
        || written.old.is_some_and(|old| changes_only_gc_fields(written.object, old))
    {
        return Ok(());
    }
    match info.resource.as_str() {
        "roles" | "clusterroles" => check_role(server, caller, info, &written).await,
        _ => check_binding(server, caller, info, &written).await,
    }
}

async fn check_role(
    server: &Server,
    caller: &Identity,
    info: &RequestInfo,
    written: &RbacWrite<'_>,
) -> Result<(), StatusError> {
    let mut attributes = Attributes::for_resource("escalate", GROUP, &info.resource, &info.name);
    attributes.namespace.clone_from(&info.namespace);
    if authorize(server, caller, &attributes).await?.allowed {
        return Ok(());
    }
    check_rules(server, caller, &info.namespace, written, &Rule::all_of(written.object)).await?;
    let collects = |role: &Object| {
        role.object("aggregationRule").is_some_and(|rule| !rule.list("clusterRoleSelectors").is_empty())
    };
    if (collects(written.object) || written.old.is_some_and(collects))
        && check_rules(server, caller, &info.namespace, written, &Rule::everything()).await.is_err()
    {
        let why = "must have cluster-admin privileges to use the aggregationRule";
        return Err(StatusError::forbidden(written.resource, name(written.object), why));
    }
    Ok(())
}

async fn check_binding(
    server: &Server,
    caller: &Identity,
    info: &RequestInfo,
    written: &RbacWrite<'_>,
) -> Result<(), StatusError> {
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
        let mut attributes = Attributes::for_resource("bind", group, resource, role_name);
        attributes.namespace.clone_from(&info.namespace);
        if authorize(server, caller, &attributes).await?.allowed {
            return Ok(());
        }
    }
    let found = server.access.roles.role_rules(kind, &info.namespace, role_name).await;
    let rules: Arc<Vec<Rule>> = match found.map_err(|error| store_error(&error))? {
        Ok(rules) => rules,
        // Upstream names the request's resource here, not that of the missing role.
        Err(_) if !resource.is_empty() => return Err(StatusError::not_found(written.resource, role_name)),
        Err(missing) => return Err(StatusError::unclassified(missing.message(""))),
    };
    check_rules(server, caller, &info.namespace, written, &rules).await
}

async fn check_rules(
    server: &Server,
    caller: &Identity,
    namespace: &str,
    written: &RbacWrite<'_>,
    rules: &[Rule],
) -> Result<(), StatusError> {
    let called = written.resource.to_string();
    let excess =
        escalation_error(&server.access.roles, caller, namespace, rules, |missing| missing.message(&called))
            .await;
    match excess.map_err(|error| store_error(&error))? {
        None => Ok(()),
        Some(why) => Err(StatusError::forbidden(written.resource, name(written.object), &why)),
    }
}

/// The message for those of `rules` that a user lacks in a namespace; `None` if they hold all. `text` formats a missing role.
///
/// # Errors
/// The store cannot be read.
pub async fn escalation_error(
    roles: &Roles,
    caller: &Identity,
    namespace: &str,
    rules: &[Rule],
    text: impl Fn(&MissingRole) -> String,
) -> Result<Option<String>, StoreError> {
    let held = roles.bound_roles(caller, namespace, |_: &BoundRole| false).await?;
    let own: Vec<&Rule> = held.iter().filter_map(|held| held.rules.as_deref().ok()).flatten().collect();
    let lines = match missing(&own, rules) {
        Some(missing) if missing.is_empty() => return Ok(None),
        Some(missing) => describe_missing(missing),
        None => "more than can be listed".to_owned(),
    };
    let errors = match errors(&held, text).as_str() {
        "" => String::new(),
        text => format!("; resolution errors: [{text}]"),
    };
    let (user, groups) = (keelson_schema::go::quoted(&caller.user), listed(&caller.groups));
    let what = "is attempting to grant RBAC permissions not currently held";
    Ok(Some(format!("user {user} (groups={groups}) {what}:\n{lines}{errors}")))
}

/// Whether only fields change that the garbage collector writes; it has no permissions to grant.
pub(crate) fn changes_only_gc_fields(object: &Object, old: &Object) -> bool {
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
