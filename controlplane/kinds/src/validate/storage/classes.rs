//! Validation of StorageClass and VolumeAttributesClass.
//!
//! Source: k8s.io/kubernetes `pkg/apis/storage/validation` (`ValidateStorageClass`, `ValidateVolumeAttributesClass`).

use std::collections::{BTreeMap, BTreeSet};

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::metadata::{self, subdomain_name};
use super::super::pods::node_label_message;
use crate::names;

const PARAMETERS_MAX: usize = 512;
const PARAMETERS_BYTES_MAX: usize = 256 << 10;
const CHANGED: [(&str, &str); 4] = [
    ("provisioner", "string"),
    ("parameters", "{}string"),
    ("reclaimPolicy", "*string"),
    ("volumeBindingMode", "*string"),
];

pub(super) fn created(out: &mut ErrorList, class: &FieldRef) {
    validate_common(out, class);
    // A declarative rule comes last.
    out.require(&class.get("provisioner"));
}

pub(super) fn updated(out: &mut ErrorList, class: &FieldRef, old: &FieldRef) {
    validate_common(out, class);
    metadata::updated(out, &class.get("metadata"), &old.get("metadata"));
    out.require(&class.get("provisioner"));
    for (name, shape) in CHANGED {
        out.immutable_declarative(&class.get(name), &old.get(name), shape);
    }
}

fn validate_common(out: &mut ErrorList, class: &FieldRef) {
    metadata::created(out, &class.get("metadata"), false, subdomain_name);
    driver(out, &class.get("provisioner"));
    parameters(out, &class.get("parameters"));
    let (policy, mode) = (class.get("reclaimPolicy"), class.get("volumeBindingMode"));
    if !policy.is_empty() {
        out.one_of(&policy, &["Delete", "Retain"]);
    }
    if mode.is_set() {
        out.one_of(&mode, &["Immediate", "WaitForFirstConsumer"]);
    } else {
        out.required(&mode, "");
    }
    topologies(out, &class.get("allowedTopologies"));
}

/// A provisioner or driver name, ignoring case.
fn driver(out: &mut ErrorList, driver: &FieldRef) {
    if !driver.is_empty() {
        out.format_of(driver, &driver.str().to_lowercase(), names::label_key);
    }
}

fn parameters(out: &mut ErrorList, parameters: &FieldRef) {
    if parameters.len() > PARAMETERS_MAX {
        return out.too_long(parameters, PARAMETERS_MAX);
    }
    if parameters.entries().any(|(name, _)| name.is_empty()) {
        out.invalid_str(parameters, "", "field can not be empty.");
    }
    let bytes: usize = parameters.entries().map(|(name, value)| name.len() + value.len()).sum();
    if bytes > PARAMETERS_BYTES_MAX {
        out.too_long(parameters, PARAMETERS_BYTES_MAX);
    }
}

/// `allowedTopologies`. Upstream reports an empty term as a duplicate.
fn topologies(out: &mut ErrorList, terms: &FieldRef) {
    let mut given = vec![BTreeMap::new()];
    for term in terms.items() {
        let rules = term.get("matchLabelExpressions");
        let mut found = BTreeMap::new();
        for rule in rules.items() {
            let (key, values) = (rule.get("key"), rule.get("values"));
            let mut set = BTreeSet::new();
            out.require(&values);
            for value in values.items() {
                if !set.insert(value.str()) {
                    out.duplicate(&value, value.str());
                }
            }
            out.label_key(&key);
            if found.insert(key.str(), set).is_some() {
                out.duplicate(&key, key.str());
            }
        }
        if given.contains(&found) {
            out.duplicate(&rules, "");
        }
        given.push(found);
    }
}

pub(super) fn warnings(class: &FieldRef) -> Vec<String> {
    let mut warnings = Vec::new();
    for term in class.get("allowedTopologies").items() {
        for rule in term.get("matchLabelExpressions").items() {
            let key = rule.get("key");
            warnings.extend(node_label_message(key.str()).map(|why| format!("{}: {why}", key.path)));
        }
    }
    warnings
}

pub(super) fn attributes_created(out: &mut ErrorList, class: &FieldRef) {
    metadata::created(out, &class.get("metadata"), false, subdomain_name);
    out.require(&class.get("driverName"));
    driver(out, &class.get("driverName"));
    parameters(out, &class.get("parameters"));
    if class.get("parameters").is_empty() {
        out.required(&class.get("parameters"), "must contain at least one key/value pair");
    }
}

pub(super) fn attributes_updated(out: &mut ErrorList, class: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &class.get("metadata"), &old.get("metadata"));
    for name in ["driverName", "parameters"] {
        if class.get(name).value != old.get(name).value {
            out.forbidden(&class.get(name), &format!("updates to {name} are forbidden."));
        }
    }
    attributes_created(out, class);
}
