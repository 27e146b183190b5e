//! Validation of CSIStorageCapacity.
//!
//! Source: k8s.io/kubernetes `pkg/apis/storage/validation` (`ValidateCSIStorageCapacity`), `pkg/api/node`.

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::metadata::{self, subdomain_name};
use super::super::pods::node_label_message;
use super::super::{resource_names, selectors};
use crate::names;

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    validate_common(out, object, false);
}

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    validate_common(out, object, selectors::is_invalid(&old.get("nodeTopology")));
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    out.immutable(&object.get("nodeTopology"), &old.get("nodeTopology"), "*meta.LabelSelector");
    out.immutable(&object.get("storageClassName"), &old.get("storageClassName"), "string");
}

fn validate_common(out: &mut ErrorList, object: &FieldRef, allow_invalid_values: bool) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    selectors::label_selector(out, &object.get("nodeTopology"), allow_invalid_values);
    out.format(&object.get("storageClassName"), names::dns_subdomain);
    resource_names::not_negative(out, &object.get("capacity"));
}

pub(super) fn warnings(object: &FieldRef) -> Vec<String> {
    let nodes = object.get("nodeTopology");
    let mut warnings = Vec::new();
    for rule in nodes.get("matchExpressions").items() {
        let key = rule.get("key");
        let reported = node_label_message(key.str());
        warnings.extend(reported.map(|why| format!("{}: {} is {why}", key.path, key.str())));
    }
    let labels = nodes.get("matchLabels");
    for (key, _) in labels.entries() {
        warnings.extend(node_label_message(key).map(|why| format!("{}: {why}", labels.get(key).path)));
    }
    warnings
}
