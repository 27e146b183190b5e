//! Validation of `resource.k8s.io` (dynamic resource allocation).
//!
//! # Invariants
//! - Declarative rules are in `data/declared.txt` and run last.
//!
//! Source: k8s.io/kubernetes `pkg/apis/resource/validation`.

mod capacity;
mod claims;
mod classes;
mod slices;
mod status;

use super::declarative;
use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::rules::Rules;
use super::volume_sources;
use crate::names;

const POOL_BYTES_MAX: usize = 253;

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "ResourceClaim" => Rules::new(claims::created, claims::updated).status(status::updated),
        "ResourceClaimTemplate" => Rules::new(claims::template_created, claims::template_updated),
        "DeviceClass" => Rules::new(classes::created, classes::updated),
        "DeviceTaintRule" => {
            Rules::new(classes::taint_created, classes::taint_updated).status(classes::taint_status)
        }
        "ResourceSlice" => {
            Rules::new(slices::created, slices::updated).warn(|object, _| slices::warnings(object))
        }
        _ => Rules::default(),
    }
}

/// The name of a pool: domains with slashes between them.
fn pool(out: &mut ErrorList, name: &FieldRef) {
    if !out.require(name) {
        return;
    }
    out.bytes_at_most(name, POOL_BYTES_MAX);
    name.str().split('/').for_each(|part| out.format_of(name, part, names::dns_subdomain));
}

/// The name of an attribute or capacity, with an optional domain.
fn key(out: &mut ErrorList, at: &FieldRef, key: &str) {
    let key = keelson_schema::Value::from(key);
    let at = FieldRef { path: at.path, value: Some(&key) };
    match at.str().split('/').collect::<Vec<_>>()[..] {
        [name] => declarative::identifier(out, &at, name),
        [domain, name] => {
            if domain.is_empty() {
                out.invalid_str(&at, "", "the domain must not be empty");
            } else {
                let domain = keelson_schema::Value::from(domain);
                volume_sources::driver(out, &FieldRef { path: at.path, value: Some(&domain) });
            }
            if name.is_empty() {
                out.invalid_str(&at, "", "the name must not be empty");
            } else {
                declarative::identifier(out, &at, name);
            }
        }
        _ => {}
    }
}

fn taint(out: &mut ErrorList, taint: &FieldRef) {
    out.label_key(&taint.get("key"));
    out.format_if_any(&taint.get("value"), names::label_value);
}
