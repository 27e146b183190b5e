//! Classification and validation of resource names: standard, huge pages, extended.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/helper`.

pub(crate) use keelson_schema::resource::is_huge_pages;

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use crate::names;
use crate::quota::Quantity;

/// Objects that a quota counts.
const COUNTED: [&str; 9] = [
    "pods",
    "resourcequotas",
    "services",
    "replicationcontrollers",
    "secrets",
    "configmaps",
    "persistentvolumeclaims",
    "services.nodeports",
    "services.loadbalancers",
];
const COMPUTE_RESOURCES: [&str; 9] = [
    "cpu",
    "memory",
    "ephemeral-storage",
    "requests.cpu",
    "requests.memory",
    "requests.ephemeral-storage",
    "limits.cpu",
    "limits.memory",
    "limits.ephemeral-storage",
];

fn is_pages_of_quota(name: &str) -> bool {
    is_huge_pages(name) || name.starts_with("requests.hugepages-")
}

/// Whether Kubernetes gives the name its meaning.
pub(crate) fn is_native(name: &str) -> bool {
    !name.contains('/') || name.contains("kubernetes.io/")
}

pub(crate) fn is_overcommit_allowed(name: &str) -> bool {
    is_native(name) && !is_huge_pages(name)
}

/// Whether it is an extended resource, such as a device.
pub(crate) fn is_extended(name: &str) -> bool {
    !is_native(name)
        && !name.starts_with("requests.")
        && names::label_key(&format!("requests.{name}")).is_empty()
}

pub(crate) fn is_quota_resource(name: &str) -> bool {
    COUNTED.contains(&name)
        || COMPUTE_RESOURCES.contains(&name)
        || name == "requests.storage"
        || is_pages_of_quota(name)
}

fn is_standard(name: &str) -> bool {
    is_quota_resource(name) || name == "storage"
}

/// Validates any resource name. True if it is valid.
pub(crate) fn any(out: &mut ErrorList, at: &FieldRef, name: &str) -> bool {
    let before = out.len();
    out.format_of(at, name, names::label_key);
    if out.len() == before && !name.contains('/') && !is_standard(name) {
        out.invalid_str(at, name, "must be a standard resource type or fully qualified");
    }
    out.len() == before
}

/// A resource of a container.
pub(crate) fn of_container(out: &mut ErrorList, at: &FieldRef, name: &str) {
    any(out, at, name);
    if !name.contains('/') {
        if !["cpu", "memory", "ephemeral-storage"].contains(&name) && !is_huge_pages(name) {
            out.invalid_str(at, name, "must be a standard resource for containers");
        }
    } else if !is_native(name) && !is_extended(name) {
        out.invalid_str(at, name, "doesn't follow extended resource name standard");
    }
}

/// A resource that a quota can limit.
pub(crate) fn of_quota(out: &mut ErrorList, at: &FieldRef, name: &str) {
    any(out, at, name);
    if !name.contains('/') && !is_quota_resource(name) {
        out.invalid_str(at, name, "must be a standard resource for quota");
    }
}

pub(crate) fn not_negative(out: &mut ErrorList, at: &FieldRef) {
    if Quantity::of(at.value) < Quantity::ZERO {
        out.invalid(at, "must be greater than or equal to 0");
    }
}

/// A quantity must not be negative, and must be an integer for counts and extended resources.
pub(crate) fn quantity(out: &mut ErrorList, at: &FieldRef, name: &str) {
    not_negative(out, at);
    if (COUNTED.contains(&name) || is_extended(name)) && Quantity::of(at.value).is_fractional() {
        out.invalid(at, "must be an integer");
    }
}
