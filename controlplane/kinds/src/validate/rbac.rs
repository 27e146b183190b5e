//! Validation of `rbac.authorization.k8s.io`.
//!
//! Source: k8s.io/kubernetes `pkg/apis/rbac/validation`.

use super::error_list::ErrorList;
use super::field_ref::{FieldRef, Path};
use super::metadata::{self, segment_name};
use super::rules::Rules;
use super::selectors;
use crate::names;

const GROUP: &str = "rbac.authorization.k8s.io";

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "Role" => Rules::new(|out, role| self::role(out, role, true), role_updated),
        "ClusterRole" => Rules::new(
            |out, role| {
                cluster_role(out, role, false);
                need_verbs(out, role);
            },
            cluster_role_updated,
        ),
        "RoleBinding" => {
            Rules::new(|out, it| created(out, it, true), |out, it, old| updated(out, it, old, true))
        }
        "ClusterRoleBinding" => {
            Rules::new(|out, it| created(out, it, false), |out, it, old| updated(out, it, old, false))
        }
        _ => Rules::default(),
    }
}

fn role(out: &mut ErrorList, role: &FieldRef, namespaced: bool) {
    permissions(out, role, namespaced);
    need_verbs(out, role);
}

fn role_updated(out: &mut ErrorList, role: &FieldRef, old: &FieldRef) {
    permissions(out, role, true);
    metadata::updated(out, &role.get("metadata"), &old.get("metadata"));
    need_verbs(out, role);
}

fn cluster_role_updated(out: &mut ErrorList, role: &FieldRef, old: &FieldRef) {
    let rule = old.get("aggregationRule");
    let allow_invalid_values =
        rule.get("clusterRoleSelectors").items().any(|selector| selectors::is_invalid(&selector));
    cluster_role(out, role, allow_invalid_values);
    metadata::updated(out, &role.get("metadata"), &old.get("metadata"));
    need_verbs(out, role);
}

/// A declarative rule, which comes after all others.
fn need_verbs(out: &mut ErrorList, role: &FieldRef) {
    for rule in role.get("rules").items() {
        out.require(&rule.get("verbs"));
    }
}

fn permissions(out: &mut ErrorList, role: &FieldRef, namespaced: bool) {
    metadata::created(out, &role.get("metadata"), namespaced, segment_name);
    for rule in role.get("rules").items() {
        let (paths, groups, resources) =
            (rule.get("nonResourceURLs"), rule.get("apiGroups"), rule.get("resources"));
        if paths.is_empty() {
            if groups.is_empty() {
                out.required(&groups, "resource rules must supply at least one api group");
            }
            if resources.is_empty() {
                out.required(&resources, "resource rules must supply at least one resource");
            }
            continue;
        }
        if namespaced {
            out.invalid_as(&paths, "[]string", "namespaced rules cannot apply to non-resource URLs");
        }
        if !groups.is_empty() || !resources.is_empty() || !rule.get("resourceNames").is_empty() {
            let why = "rules cannot apply to both regular resources and non-resource URLs";
            out.invalid_as(&paths, "[]string", why);
        }
    }
}

fn cluster_role(out: &mut ErrorList, role: &FieldRef, allow_invalid_values: bool) {
    permissions(out, role, false);
    let rule = role.get("aggregationRule");
    let selectors = rule.get("clusterRoleSelectors");
    if rule.is_set() && selectors.is_empty() {
        out.required(&selectors, "at least one clusterRoleSelector required if aggregationRule is non-nil");
    }
    for selector in selectors.items() {
        selectors::label_selector(out, &selector, allow_invalid_values);
        if selectors::matches(&selector, &FieldRef { path: Path::Root, value: None }).is_none() {
            out.invalid_value(&selector, "null", "invalid label selector.");
        }
    }
}

fn created(out: &mut ErrorList, binding: &FieldRef, namespaced: bool) {
    self::binding(out, binding, namespaced, true);
    need_subjects(out, binding);
    out.require(&binding.get("roleRef").get("name"));
}

/// `roleRef` is immutable: otherwise a user who may update the binding could escalate privileges.
fn updated(out: &mut ErrorList, binding: &FieldRef, old: &FieldRef, namespaced: bool) {
    self::binding(out, binding, namespaced, false);
    metadata::updated(out, &binding.get("metadata"), &old.get("metadata"));
    out.immutable(&binding.get("roleRef"), &old.get("roleRef"), "rbac.RoleRef");
    need_subjects(out, binding);
}

fn need_subjects(out: &mut ErrorList, binding: &FieldRef) {
    for subject in binding.get("subjects").items() {
        out.require(&subject.get("name"));
    }
}

/// `is_new`: the role's name is a declarative rule then, which comes after all others.
fn binding(out: &mut ErrorList, binding: &FieldRef, namespaced: bool, is_new: bool) {
    metadata::created(out, &binding.get("metadata"), namespaced, segment_name);
    let role = binding.get("roleRef");
    out.one_of(&role.get("apiGroup"), &[GROUP]);
    out.one_of(&role.get("kind"), if namespaced { &["Role", "ClusterRole"] } else { &["ClusterRole"] });
    if is_new || out.require(&role.get("name")) {
        out.format_if_any(&role.get("name"), names::path_segment);
    }
    for subject in binding.get("subjects").items() {
        self::subject(out, &subject, namespaced);
    }
}

fn subject(out: &mut ErrorList, subject: &FieldRef, namespaced: bool) {
    let (kind, group) = (subject.get("kind"), subject.get("apiGroup"));
    match kind.str() {
        "ServiceAccount" => {
            out.format_if_any(&subject.get("name"), names::dns_subdomain);
            out.one_of(&group, &[""]);
            if !namespaced {
                out.require(&subject.get("namespace"));
            }
        }
        "User" | "Group" => out.one_of(&group, &[GROUP]),
        _ => out.not_supported(&kind, &["ServiceAccount", "User", "Group"]),
    }
}
