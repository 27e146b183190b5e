//! Classification and validation of resource names: standard, huge pages, extended.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/helper`.

use super::amount::Amount;
use super::faults::Faults;
use super::place::Place;
use crate::names;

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
const COMPUTED: [&str; 9] = [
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

pub(crate) fn is_pages(name: &str) -> bool {
    name.starts_with("hugepages-")
}

fn is_pages_of_quota(name: &str) -> bool {
    is_pages(name) || name.starts_with("requests.hugepages-")
}

/// Whether Kubernetes gives the name its meaning.
pub(crate) fn is_native(name: &str) -> bool {
    !name.contains('/') || name.contains("kubernetes.io/")
}

pub(crate) fn may_exceed(name: &str) -> bool {
    is_native(name) && !is_pages(name)
}

/// Whether it is an extended resource, such as a device.
pub(crate) fn is_extended(name: &str) -> bool {
    !is_native(name)
        && !name.starts_with("requests.")
        && names::label_key(&format!("requests.{name}")).is_empty()
}

pub(crate) fn is_of_quota(name: &str) -> bool {
    COUNTED.contains(&name)
        || COMPUTED.contains(&name)
        || name == "requests.storage"
        || is_pages_of_quota(name)
}

fn is_standard(name: &str) -> bool {
    is_of_quota(name) || name == "storage"
}

/// Validates any resource name. True if it is valid.
pub(crate) fn any(out: &mut Faults, at: &Place, name: &str) -> bool {
    let before = out.len();
    out.form_of(at, name, names::label_key);
    if out.len() == before && !name.contains('/') && !is_standard(name) {
        out.invalid_text(at, name, "must be a standard resource type or fully qualified");
    }
    out.len() == before
}

/// A resource of a container.
pub(crate) fn of_container(out: &mut Faults, at: &Place, name: &str) {
    any(out, at, name);
    if !name.contains('/') {
        if !["cpu", "memory", "ephemeral-storage"].contains(&name) && !is_pages(name) {
            out.invalid_text(at, name, "must be a standard resource for containers");
        }
    } else if !is_native(name) && !is_extended(name) {
        out.invalid_text(at, name, "doesn't follow extended resource name standard");
    }
}

/// A resource that a quota can limit.
pub(crate) fn of_quota(out: &mut Faults, at: &Place, name: &str) {
    any(out, at, name);
    if !name.contains('/') && !is_of_quota(name) {
        out.invalid_text(at, name, "must be a standard resource for quota");
    }
}

pub(crate) fn not_negative(out: &mut Faults, at: &Place) {
    if Amount::of(at.value) < Amount::ZERO {
        out.invalid(at, "must be greater than or equal to 0");
    }
}

/// A quantity must not be negative, and must be an integer for counts and extended resources.
pub(crate) fn amount(out: &mut Faults, at: &Place, name: &str) {
    not_negative(out, at);
    if (COUNTED.contains(&name) || is_extended(name)) && Amount::of(at.value).is_fractional() {
        out.invalid(at, "must be an integer");
    }
}
