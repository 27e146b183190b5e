//! Validation of StorageClass and VolumeAttributesClass.
//!
//! Source: k8s.io/kubernetes `pkg/apis/storage/validation` (`ValidateStorageClass`, `ValidateVolumeAttributesClass`).

use std::collections::{BTreeMap, BTreeSet};

use super::super::faults::Faults;
use super::super::metadata::{self, subdomain_name};
use super::super::place::Place;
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

pub(super) fn created(out: &mut Faults, class: &Place) {
    whole(out, class);
    // A declarative rule comes last.
    out.need(&class.get("provisioner"));
}

pub(super) fn updated(out: &mut Faults, class: &Place, old: &Place) {
    whole(out, class);
    metadata::updated(out, &class.get("metadata"), &old.get("metadata"));
    out.need(&class.get("provisioner"));
    for (name, shape) in CHANGED {
        out.fixed(&class.get(name), &old.get(name), shape);
    }
}

fn whole(out: &mut Faults, class: &Place) {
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
fn driver(out: &mut Faults, driver: &Place) {
    if !driver.is_empty() {
        out.form_of(driver, &driver.text().to_lowercase(), names::label_key);
    }
}

fn parameters(out: &mut Faults, parameters: &Place) {
    if parameters.len() > PARAMETERS_MAX {
        return out.too_long(parameters, PARAMETERS_MAX);
    }
    if parameters.entries().any(|(name, _)| name.is_empty()) {
        out.invalid_text(parameters, "", "field can not be empty.");
    }
    let bytes: usize = parameters.entries().map(|(name, value)| name.len() + value.len()).sum();
    if bytes > PARAMETERS_BYTES_MAX {
        out.too_long(parameters, PARAMETERS_BYTES_MAX);
    }
}

/// `allowedTopologies`. Upstream reports an empty term as a duplicate.
fn topologies(out: &mut Faults, terms: &Place) {
    let mut given = vec![BTreeMap::new()];
    for term in terms.items() {
        let rules = term.get("matchLabelExpressions");
        let mut found = BTreeMap::new();
        for rule in rules.items() {
            let (key, values) = (rule.get("key"), rule.get("values"));
            let mut set = BTreeSet::new();
            out.need(&values);
            for value in values.items() {
                if !set.insert(value.text()) {
                    out.duplicate(&value, value.text());
                }
            }
            out.label_key(&key);
            if found.insert(key.text(), set).is_some() {
                out.duplicate(&key, key.text());
            }
        }
        if given.contains(&found) {
            out.duplicate(&rules, "");
        }
        given.push(found);
    }
}

pub(super) fn warnings(class: &Place) -> Vec<String> {
    let mut warnings = Vec::new();
    for term in class.get("allowedTopologies").items() {
        for rule in term.get("matchLabelExpressions").items() {
            let key = rule.get("key");
            warnings.extend(node_label_message(key.text()).map(|why| format!("{}: {why}", key.path)));
        }
    }
    warnings
}

pub(super) fn attributes_created(out: &mut Faults, class: &Place) {
    metadata::created(out, &class.get("metadata"), false, subdomain_name);
    out.need(&class.get("driverName"));
    driver(out, &class.get("driverName"));
    parameters(out, &class.get("parameters"));
    if class.get("parameters").is_empty() {
        out.required(&class.get("parameters"), "must contain at least one key/value pair");
    }
}

pub(super) fn attributes_updated(out: &mut Faults, class: &Place, old: &Place) {
    metadata::updated(out, &class.get("metadata"), &old.get("metadata"));
    for name in ["driverName", "parameters"] {
        if class.get(name).value != old.get(name).value {
            out.forbidden(&class.get(name), &format!("updates to {name} are forbidden."));
        }
    }
    attributes_created(out, class);
}
