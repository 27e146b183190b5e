//! Validation of PriorityClass.
//!
//! Source: k8s.io/kubernetes `pkg/apis/scheduling/validation`, `pkg/apis/scheduling/v1/helpers.go`.

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::metadata::{self, subdomain_name};
use super::rules::Rules;

/// The system priority classes.
const SYSTEM: [(&str, i64); 2] =
    [("system-node-critical", 2_000_001_000), ("system-cluster-critical", 2_000_000_000)];
const MOST: i64 = 1_000_000_000;

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "PriorityClass" => Rules::new(created, updated),
        _ => Rules::default(),
    }
}

fn created(out: &mut ErrorList, object: &FieldRef) {
    let metadata = object.get("metadata");
    let (name, value, policy) = (metadata.get("name"), object.get("value"), object.get("preemptionPolicy"));
    metadata::created(out, &metadata, false, subdomain_name);
    if !name.str().starts_with("system-") {
        if value.number() > MOST {
            out.forbidden(&value, &format!("maximum allowed value of a user defined priority is {MOST}"));
        }
    } else if let Some(why) =
        system_class_error(name.str(), value.number(), object.get("globalDefault").flag())
    {
        let rule = "priority class names with 'system-' prefix are reserved for system use only. error:";
        out.forbidden(&name, &format!("{rule} {why}"));
    }
    if policy.is_set() {
        out.require_one_of(&policy, &["PreemptLowerPriority", "Never"]);
    }
}

fn system_class_error(name: &str, value: i64, is_default: bool) -> Option<String> {
    let Some((_, own)) = SYSTEM.iter().find(|(known, _)| *known == name) else {
        return Some(format!("{name} is not a known system priority class"));
    };
    if value != *own {
        return Some(format!("value of {name} PriorityClass must be {own}"));
    }
    is_default.then(|| format!("globalDefault of {name} PriorityClass must be false"))
}

fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    if object.get("value").number() != old.get("value").number() {
        out.forbidden(&object.get("value"), "may not be changed in an update.");
    }
    out.immutable(&object.get("preemptionPolicy"), &old.get("preemptionPolicy"), "*string");
}
