//! Validation of RuntimeClass.
//!
//! Source: k8s.io/kubernetes `pkg/apis/node/validation`, `pkg/api/node`.

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::internal;
use super::metadata::{self, subdomain_name};
use super::pods::{self, PodOptions, node_label_message};
use super::rules::Rules;
use super::selectors;
use crate::field::{ErrorType, FieldError};
use crate::names;

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "RuntimeClass" => Rules::new(created, updated).warn(|object, _| warnings(object)),
        _ => Rules::default(),
    }
}

fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
    rest(out, object);
    // Declarative rules come last.
    out.require_format(&object.get("handler"), names::short_name);
}

fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let (handler, held) = (object.get("handler"), old.get("handler"));
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
    out.format_if_any(&handler, names::dns_label);
    rest(out, object);
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    out.immutable_declarative(&handler, &held, "string");
    out.require(&handler);
}

fn rest(out: &mut ErrorList, object: &FieldRef) {
    let (overhead, scheduling) = (object.get("overhead"), object.get("scheduling"));
    pods::overhead(out, &FieldRef { path: overhead.path, value: overhead.get("podFixed").value });
    selectors::labels(out, &scheduling.get("nodeSelector"));
    let tolerations = scheduling.get("tolerations");
    pods::tolerations(out, &tolerations, PodOptions::default());
    let mut given = Vec::new();
    for toleration in tolerations.items() {
        let key = ["key", "operator", "value", "effect"].map(|name| toleration.get(name).str());
        if given.contains(&key) {
            let (path, shown) =
                (toleration.path.to_string(), internal::json("core.Toleration", toleration.value));
            out.push(FieldError::of(ErrorType::Duplicate, path, shown, ""));
        }
        given.push(key);
    }
}

fn warnings(object: &FieldRef) -> Vec<String> {
    let scheduling = object.get("scheduling");
    let labels = scheduling.get("nodeSelector");
    let reported = labels.entries().filter_map(|(key, _)| node_label_message(key));
    reported.map(|why| format!("{}: {why}", labels.path)).collect()
}
