//! Validation of APIService.
//!
//! Source: k8s.io/kube-aggregator `pkg/apis/apiregistration/validation`.

use super::error_list::{ErrorList, range};
use super::field_ref::FieldRef;
use super::metadata;
use super::rules::Rules;
use crate::names;

const GROUP_PRIORITY_MAX: i64 = 20_000;
const VERSION_PRIORITY_MAX: i64 = 1000;

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "APIService" => Rules::new(created, updated).status(status_updated),
        _ => Rules::default(),
    }
}

fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    created(out, object);
}

fn created(out: &mut ErrorList, object: &FieldRef) {
    let spec = object.get("spec");
    let (group, version) = (spec.get("group"), spec.get("version"));
    let whole = format!("{}.{}", version.str(), group.str());
    let form = |name: &str, _: bool| {
        let why = names::path_segment(name);
        if why.is_empty() && name != whole {
            return vec![format!(
                "must be `spec.version+\".\"+spec.group`: {}",
                keelson_schema::go::quoted(&whole)
            )];
        }
        why
    };
    metadata::created(out, &object.get("metadata"), false, form);
    if group.is_empty() && version.str() != "v1" {
        out.required(&group, "only v1 may have an empty group and it better be legacy kube");
    }
    out.format_if_any(&group, names::dns_subdomain);
    out.format(&version, names::dns_1035_label);
    for (name, most) in
        [("groupPriorityMinimum", GROUP_PRIORITY_MAX), ("versionPriority", VERSION_PRIORITY_MAX)]
    {
        let priority = spec.get(name);
        if !(1..=most).contains(&priority.number()) {
            out.invalid_value(&priority, priority.number(), format!("must be positive and less than {most}"));
        }
    }
    let (service, bundle, insecure) =
        (spec.get("service"), spec.get("caBundle"), spec.get("insecureSkipTLSVerify"));
    if !service.is_set() {
        if !bundle.is_empty() {
            out.invalid_str(
                &bundle,
                &format!("{} bytes", bundle.len()),
                "local APIServices may not have a caBundle",
            );
        }
        if insecure.flag() {
            out.invalid_value(&insecure, true, "local APIServices may not have insecureSkipTLSVerify");
        }
        return;
    }
    out.require(&service.get("namespace"));
    out.require(&service.get("name"));
    let port = service.get("port");
    if !(1..=65535).contains(&port.number()) {
        out.invalid_value(&port, port.number(), format!("port is not valid: {}", range(1, 65535)));
    }
    if insecure.flag() && !bundle.is_empty() {
        out.invalid_value(&insecure, true, "may not be true if caBundle is present");
    }
}

fn status_updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    for condition in object.get("status").get("conditions").items() {
        out.one_of(&condition.get("status"), &["True", "False", "Unknown"]);
    }
}
