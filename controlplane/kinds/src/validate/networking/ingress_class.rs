//! Validation of IngressClass.
//!
//! Source: k8s.io/kubernetes `pkg/apis/networking/validation` (`ValidateIngressClass`, `ValidateIngressClassUpdate`).

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::metadata::{self, subdomain_name};
use crate::names;

const CONTROLLER_BYTES_MAX: usize = 250;

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
    let spec = object.get("spec");
    let (controller, parameters) = (spec.get("controller"), spec.get("parameters"));
    if controller.len() > CONTROLLER_BYTES_MAX {
        out.too_long(&controller, CONTROLLER_BYTES_MAX);
    }
    out.domain_prefixed_path(&controller);
    if parameters.is_set() {
        self::parameters(out, &parameters);
    }
}

fn parameters(out: &mut ErrorList, parameters: &FieldRef) {
    let (scope, namespace) = (parameters.get("scope"), parameters.get("namespace"));
    if parameters.get("apiGroup").is_set() {
        out.format(&parameters.get("apiGroup"), names::dns_subdomain);
    }
    out.format_if_any(&parameters.get("kind"), names::path_segment);
    out.format_if_any(&parameters.get("name"), names::path_segment);
    match scope.str_if_set() {
        None => out.required(&scope, ""),
        Some("Namespace") if !namespace.is_set() => {
            out.required(&namespace, "`parameters.scope` is set to 'Namespace'");
        }
        Some("Namespace") => out.format(&namespace, names::dns_label),
        Some("Cluster") if namespace.is_set() => {
            out.forbidden(&namespace, "`parameters.scope` is set to 'Cluster'");
        }
        Some(_) => out.one_of(&scope, &["Cluster", "Namespace"]),
    }
    // Declarative rules come last.
    out.require(&parameters.get("kind"));
    out.require(&parameters.get("name"));
}

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    let (spec, old_spec) = (object.get("spec"), old.get("spec"));
    out.immutable(&spec.get("controller"), &old_spec.get("controller"), "string");
    created(out, object);
}
