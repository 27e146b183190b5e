//! Validation of IngressClass.
//!
//! Source: k8s.io/kubernetes `pkg/apis/networking/validation` (`ValidateIngressClass`, `ValidateIngressClassUpdate`).

use super::super::faults::Faults;
use super::super::metadata::{self, subdomain_name};
use super::super::place::Place;
use crate::names;

const CONTROLLER_BYTES_MAX: usize = 250;

pub(super) fn created(out: &mut Faults, object: &Place) {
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

fn parameters(out: &mut Faults, parameters: &Place) {
    let (scope, namespace) = (parameters.get("scope"), parameters.get("namespace"));
    if parameters.get("apiGroup").is_set() {
        out.form(&parameters.get("apiGroup"), names::dns_subdomain);
    }
    out.form_if_any(&parameters.get("kind"), names::path_segment);
    out.form_if_any(&parameters.get("name"), names::path_segment);
    match scope.text_if_set() {
        None => out.required(&scope, ""),
        Some("Namespace") if !namespace.is_set() => {
            out.required(&namespace, "`parameters.scope` is set to 'Namespace'");
        }
        Some("Namespace") => out.form(&namespace, names::dns_label),
        Some("Cluster") if namespace.is_set() => {
            out.forbidden(&namespace, "`parameters.scope` is set to 'Cluster'");
        }
        Some(_) => out.one_of(&scope, &["Cluster", "Namespace"]),
    }
    // Declarative rules come last.
    out.need(&parameters.get("kind"));
    out.need(&parameters.get("name"));
}

pub(super) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    let (spec, old_spec) = (object.get("spec"), old.get("spec"));
    out.immutable(&spec.get("controller"), &old_spec.get("controller"), "string");
    created(out, object);
}
