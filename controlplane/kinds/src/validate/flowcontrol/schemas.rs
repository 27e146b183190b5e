//! Validation of FlowSchema.
//!
//! Source: k8s.io/kubernetes `pkg/apis/flowcontrol/validation` (`ValidateFlowSchema`).

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::internal;
use super::super::metadata::{self, subdomain_name};
use crate::names;

const PRECEDENCE_MAX: i64 = 10_000;
const VERBS: [&str; 9] =
    ["create", "delete", "deletecollection", "get", "list", "patch", "proxy", "update", "watch"];
/// Kinds of subjects, and the fields that describe them.
const SUBJECTS: [(&str, &str); 3] =
    [("ServiceAccount", "serviceAccount"), ("User", "user"), ("Group", "group")];

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    let (metadata, spec) = (object.get("metadata"), object.get("spec"));
    let name = metadata.get("name").str();
    metadata::created(out, &metadata, false, subdomain_name);
    self::spec(out, &spec, name);
    let shape = "flowcontrol.FlowSchemaSpec";
    if super::mandatory("FlowSchema", name)
        .is_some_and(|fixed| !internal::semantic_equal(shape, Some(fixed), spec.value))
    {
        out.invalid_as(&spec, shape, format!("spec of '{name}' must equal the fixed value"));
    }
    super::conditions(out, object);
}

fn spec(out: &mut ErrorList, spec: &FieldRef, name: &str) {
    let (precedence, method) = (spec.get("matchingPrecedence"), spec.get("distinguisherMethod"));
    let number = precedence.number();
    if number <= 0 {
        out.invalid_value(&precedence, number, "must be a positive value");
    }
    if number > PRECEDENCE_MAX {
        out.invalid_value(&precedence, number, format!("must not be greater than {PRECEDENCE_MAX}"));
    }
    if number == 1 && name != "exempt" {
        out.invalid_value(
            &precedence,
            number,
            "only the schema named 'exempt' may have matchingPrecedence 1",
        );
    }
    if method.is_set() && !matches!(method.get("type").str(), "ByNamespace" | "ByUser") {
        let reported = method.named("type", method.value);
        out.not_supported_as(&reported, "*flowcontrol.FlowDistinguisherMethod", &["ByNamespace", "ByUser"]);
    }
    let level = spec.get("priorityLevelConfiguration");
    if level.get("name").is_empty() {
        out.required(&level.get("name"), "must reference a priority level");
    } else {
        out.format(&level.get("name"), names::dns_subdomain);
    }
    for rule in spec.get("rules").items() {
        self::rule(out, &rule);
    }
}

fn rule(out: &mut ErrorList, rule: &FieldRef) {
    let (subjects, resources, paths) =
        (rule.get("subjects"), rule.get("resourceRules"), rule.get("nonResourceRules"));
    if subjects.is_empty() {
        out.required(&subjects, "subjects must contain at least one value");
    }
    for subject in subjects.items() {
        self::subject(out, &subject);
    }
    if resources.is_empty() && paths.is_empty() {
        out.required(rule, "at least one of resourceRules and nonResourceRules has to be non-empty");
    }
    for resource in resources.items() {
        self::resource(out, &resource);
    }
    for path in paths.items() {
        verbs(out, &path);
        let urls = path.get("nonResourceURLs");
        if urls.is_empty() {
            out.required(&urls, "nonResourceURLs must contain at least one value");
        } else if !any(out, &urls, "non-resource URLs") {
            urls.items().for_each(|url| self::url(out, &url));
        }
    }
}

fn subject(out: &mut ErrorList, subject: &FieldRef) {
    let kind = subject.get("kind");
    let Some((name, field)) = SUBJECTS.iter().find(|(name, _)| *name == kind.str()) else {
        return out.not_supported(&kind, &["Group", "ServiceAccount", "User"]);
    };
    let who = subject.get(field);
    if !who.is_set() {
        out.required(&who, &format!("{field} is required when subject kind is '{name}'"));
    } else if out.require(&who.get("name")) && *name == "ServiceAccount" && who.get("name").str() != "*" {
        out.format(&who.get("name"), names::dns_subdomain);
    }
    if who.is_set() && *name == "ServiceAccount" {
        if who.get("namespace").is_empty() {
            out.required(&who.get("namespace"), "must specify namespace for service account");
        } else {
            out.format(&who.get("namespace"), names::dns_label);
        }
    }
    for (name, field) in
        SUBJECTS.iter().filter(|(name, field)| *name != kind.str() && subject.get(field).is_set())
    {
        out.forbidden(
            &subject.get(field),
            &format!("{field} is forbidden when subject kind is not '{name}'"),
        );
    }
}

/// Whether the list has a wildcard, which must be its only entry.
fn any(out: &mut ErrorList, list: &FieldRef, others: &str) -> bool {
    let any = list.strings().any(|item| item == "*");
    if any && list.len() > 1 {
        out.invalid_as(list, "[]string", format!("if '*' is present, must not specify other {others}"));
    }
    any
}

fn verbs(out: &mut ErrorList, rule: &FieldRef) {
    let verbs = rule.get("verbs");
    if verbs.is_empty() {
        out.required(&verbs, "verbs must contain at least one value");
    } else if !any(out, &verbs, "verbs") && !verbs.strings().all(|verb| VERBS.contains(&verb)) {
        out.not_supported_as(&verbs, "[]string", &VERBS);
    }
}

fn resource(out: &mut ErrorList, rule: &FieldRef) {
    let (groups, resources, namespaces) =
        (rule.get("apiGroups"), rule.get("resources"), rule.get("namespaces"));
    verbs(out, rule);
    if groups.is_empty() {
        out.required(&groups, "resource rules must supply at least one api group");
    }
    any(out, &groups, "api groups");
    if resources.is_empty() {
        out.required(&resources, "resource rules must supply at least one resource");
    }
    any(out, &resources, "resources");
    if namespaces.is_empty() && !rule.get("clusterScope").flag() {
        let why = "resource rules that are not cluster scoped must supply at least one namespace";
        out.required(&namespaces, why);
    } else if !any(out, &namespaces, "namespaces") {
        for namespace in namespaces.items() {
            for why in names::dns_label(namespace.str()) {
                out.invalid(
                    &namespace,
                    format!("each member of this list must be '*' or a DNS-1123 label; {why}"),
                );
            }
        }
    }
}

fn url(out: &mut ErrorList, url: &FieldRef) {
    let text = url.str();
    let stars = text.matches('*').count();
    let why = match text {
        "" => "must not be empty",
        "/" => return,
        _ if !text.starts_with('/') => "must start with slash",
        _ if text.contains(' ') => "must not contain white-space",
        _ if text.contains("//") => "must not contain double slash",
        _ if stars > 1 || (stars == 1 && !text.ends_with("/*")) => "wildcard can only do suffix matching",
        _ => return,
    };
    out.invalid(url, why);
}
