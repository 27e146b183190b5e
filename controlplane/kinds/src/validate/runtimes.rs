//! Validation of RuntimeClass.
//!
//! Source: k8s.io/kubernetes `pkg/apis/node/validation`, `pkg/api/node`.

use super::faults::Faults;
use super::internal;
use super::metadata::{self, subdomain_name};
use super::place::Place;
use super::pods::{self, Spared, node_label_message};
use super::rules::Rules;
use super::selectors;
use crate::field::{Fault, FieldError};
use crate::names;

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "RuntimeClass" => Rules::new(created, updated).warn(|object, _| warnings(object)),
        _ => Rules::default(),
    }
}

fn created(out: &mut Faults, object: &Place) {
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
    rest(out, object);
    // Declarative rules come last.
    out.need_form(&object.get("handler"), names::short_name);
}

fn updated(out: &mut Faults, object: &Place, old: &Place) {
    let (handler, held) = (object.get("handler"), old.get("handler"));
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
    out.form_if_any(&handler, names::dns_label);
    rest(out, object);
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    out.fixed(&handler, &held, "string");
    out.need(&handler);
}

fn rest(out: &mut Faults, object: &Place) {
    let (overhead, scheduling) = (object.get("overhead"), object.get("scheduling"));
    pods::overhead(out, &Place { path: overhead.path, value: overhead.get("podFixed").value });
    selectors::labels(out, &scheduling.get("nodeSelector"));
    let tolerations = scheduling.get("tolerations");
    pods::tolerations(out, &tolerations, Spared::default());
    let mut given = Vec::new();
    for toleration in tolerations.items() {
        let key = ["key", "operator", "value", "effect"].map(|name| toleration.get(name).text());
        if given.contains(&key) {
            let (path, shown) =
                (toleration.path.to_string(), internal::json("core.Toleration", toleration.value));
            out.push(FieldError::of(Fault::Duplicate, path, shown, ""));
        }
        given.push(key);
    }
}

fn warnings(object: &Place) -> Vec<String> {
    let scheduling = object.get("scheduling");
    let labels = scheduling.get("nodeSelector");
    let told = labels.entries().filter_map(|(key, _)| node_label_message(key));
    told.map(|why| format!("{}: {why}", labels.path)).collect()
}
