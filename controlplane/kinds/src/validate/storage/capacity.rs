//! Validation of CSIStorageCapacity.
//!
//! Source: k8s.io/kubernetes `pkg/apis/storage/validation` (`ValidateCSIStorageCapacity`), `pkg/api/node`.

use super::super::faults::Faults;
use super::super::metadata::{self, subdomain_name};
use super::super::place::Place;
use super::super::pods::node_label_message;
use super::super::{resource_names, selectors};
use crate::names;

pub(super) fn created(out: &mut Faults, object: &Place) {
    whole(out, object, false);
}

pub(super) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    whole(out, object, selectors::has_faults(&old.get("nodeTopology")));
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    out.immutable(&object.get("nodeTopology"), &old.get("nodeTopology"), "*meta.LabelSelector");
    out.immutable(&object.get("storageClassName"), &old.get("storageClassName"), "string");
}

fn whole(out: &mut Faults, object: &Place, spared: bool) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    selectors::by_labels(out, &object.get("nodeTopology"), spared);
    out.form(&object.get("storageClassName"), names::dns_subdomain);
    resource_names::not_negative(out, &object.get("capacity"));
}

pub(super) fn warnings(object: &Place) -> Vec<String> {
    let nodes = object.get("nodeTopology");
    let mut warnings = Vec::new();
    for rule in nodes.get("matchExpressions").items() {
        let key = rule.get("key");
        let told = node_label_message(key.text());
        warnings.extend(told.map(|why| format!("{}: {} is {why}", key.path, key.text())));
    }
    let labels = nodes.get("matchLabels");
    for (key, _) in labels.entries() {
        warnings.extend(node_label_message(key).map(|why| format!("{}: {why}", labels.get(key).path)));
    }
    warnings
}
