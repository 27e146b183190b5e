//! Validation of Node.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidateNode`, `ValidateNodeUpdate`), `pkg/registry/core/node`.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use keelson_schema::go::quoted;

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::internal;
use super::ip;
use super::metadata::{self, subdomain_name};
use super::pods::taint_effect;
use super::resource_names;
use crate::field::{ErrorType, FieldError};
use crate::names;

pub(crate) fn created(out: &mut ErrorList, node: &FieldRef) {
    let (metadata, spec) = (node.get("metadata"), node.get("spec"));
    metadata::created(out, &metadata, false, subdomain_name);
    taints(out, &metadata.named("taints", spec.get("taints").value));
    amounts(out, node);
    features(out, &node.get("status").get("declaredFeatures"));
    let ranges = spec.get("podCIDRs");
    ranges.items().for_each(|range| out.format(&range, ip::cidr));
    let unreadable = ranges.strings().enumerate().find(|(_, range)| ip::lenient_cidr(range).is_none());
    if let Some((at, range)) = unreadable.filter(|_| ranges.len() > 1) {
        let why = "invalid PodCIDRs. failed to check with dual stack with error:invalid CIDR";
        let why = format!("{why}[{at}]: <nil> (invalid CIDR address: {range})");
        out.push(FieldError::new(ErrorType::Internal, ranges.path.to_string(), why));
    }
    let addresses = ranges.strings().map(|range| range.split_once('/').map_or(range, |(address, _)| address));
    if ranges.len() > 1 && (ip::is_dual_stack(addresses) != Some(true) || ranges.len() > 2) {
        out.invalid_as(&ranges, "[]string", "may specify no more than one CIDR for each IP family");
    }
}

fn amounts(out: &mut ErrorList, node: &FieldRef) {
    let status = node.get("status");
    for list in ["capacity", "allocatable"] {
        let list = status.get(list);
        for (name, amount) in list.entries() {
            resource_names::quantity(out, &list.named(name, amount.value), name);
        }
    }
}

/// `declaredFeatures` must be sorted and unique.
fn features(out: &mut ErrorList, features: &FieldRef) {
    let mut last: Option<&str> = None;
    for feature in features.items() {
        let name = feature.str();
        match last.map(|last| last.cmp(name)) {
            Some(Ordering::Equal) => out.duplicate(&feature, name),
            Some(Ordering::Greater) => out.invalid(&feature, "list must be sorted alphabetically"),
            _ => {}
        }
        if let Some(why) = feature_name_error(name) {
            out.invalid(&feature, format!("invalid feature name {}: {why}", quoted(name)));
        }
        last = Some(name);
    }
}

fn feature_name_error(name: &str) -> Option<String> {
    const BYTES_MAX: usize = 253;
    if name.len() > BYTES_MAX {
        return Some(format!("must be no more than {BYTES_MAX} characters"));
    }
    let is_segment = |segment: &str| {
        segment.starts_with(|c: char| c.is_ascii_alphabetic())
            && segment.bytes().all(|byte| byte.is_ascii_alphanumeric())
    };
    let is_name = name.starts_with(|c: char| c.is_ascii_uppercase()) && name.split('/').all(is_segment);
    (!is_name).then(|| {
        "must start with an UpperCamelCase segment, with subsequent segments separated by '/' \
         (e.g., MyFeature or MyFeature/mySubFeature), and contain only alphanumeric characters and slashes"
            .to_owned()
    })
}

/// Upstream reports taints under `metadata`.
fn taints(out: &mut ErrorList, taints: &FieldRef) {
    let mut given = BTreeSet::new();
    for taint in taints.items() {
        let (key, value, effect) = (taint.get("key"), taint.get("value"), taint.get("effect"));
        out.label_key(&key);
        let why = names::label_value(value.str());
        if !why.is_empty() {
            out.invalid(&value, why.join(";"));
        }
        if out.require(&effect) {
            taint_effect(out, &effect);
        }
        if !given.insert((effect.str(), key.str())) {
            let (path, shown) = (taint.path.to_string(), internal::json("core.Taint", taint.value));
            let why = "taints must be unique by key and effect pair";
            out.push(FieldError::of(ErrorType::Duplicate, path, shown, why));
        }
    }
}

pub(crate) fn updated(out: &mut ErrorList, node: &FieldRef, old: &FieldRef) {
    created(out, node);
    status_updated(out, node, old);
}

/// The checks for every update, including one of the status.
pub(crate) fn status_updated(out: &mut ErrorList, node: &FieldRef, old: &FieldRef) {
    let (metadata, spec, old_spec) = (node.get("metadata"), node.get("spec"), old.get("spec"));
    metadata::updated(out, &metadata, &old.get("metadata"));
    amounts(out, node);
    let status = node.get("status");
    features(out, &status.get("declaredFeatures"));
    let mut given = Vec::new();
    for address in status.get("addresses").items() {
        if given.contains(&address.value) {
            let (path, shown) = (address.path.to_string(), internal::json("core.NodeAddress", address.value));
            out.push(FieldError::of(ErrorType::Duplicate, path, shown, ""));
        }
        given.push(address.value);
    }
    let (ranges, old_ranges) = (spec.get("podCIDRs"), old_spec.get("podCIDRs"));
    let changed = match ranges.len() == old_ranges.len() {
        true => ranges.strings().zip(old_ranges.strings()).filter(|(new, old)| new != old).count(),
        false => usize::from(!old_ranges.is_empty()),
    };
    for _ in 0..changed {
        out.forbidden(&ranges, "node updates may not change podCIDR except from \"\" to valid");
    }
    let (provider, old_provider) = (spec.get("providerID"), old_spec.get("providerID"));
    if !old_provider.is_empty() && provider.str() != old_provider.str() {
        let how = if provider.is_empty() { "cleared" } else { "modified" };
        out.invalid_value(&provider, "null", format!("field cannot be {how} once set"));
    }
    taints(out, &metadata.named("taints", spec.get("taints").value));
    if spec.get("externalID").str() != old_spec.get("externalID").str() {
        out.forbidden(&spec.get("externalID"), "may not be updated");
    }
}

pub(crate) fn warnings(node: &FieldRef) -> Vec<String> {
    let spec = node.get("spec");
    let mut warnings = Vec::new();
    if spec.get("configSource").is_set() {
        warnings.push("spec.configSource: the feature is removed".to_owned());
    }
    if !spec.get("externalID").is_empty() {
        let why = "this field is deprecated, and is unused by Kubernetes";
        warnings.push(format!("spec.externalID: {why}"));
    }
    for range in spec.get("podCIDRs").items() {
        warnings.extend(ip::cidr_warnings(&range.path.to_string(), range.str()));
    }
    warnings
}
