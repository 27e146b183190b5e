//! Validation of OS-specific pod fields and of `hostUsers`.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`validateOS`, `validateWindows`, `validateHostUsers`).

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::{PodOptions, each_container};

const OF_POD: [&str; 11] = [
    "appArmorProfile",
    "seLinuxOptions",
    "seccompProfile",
    "fsGroup",
    "fsGroupChangePolicy",
    "sysctls",
    "runAsUser",
    "runAsGroup",
    "supplementalGroups",
    "supplementalGroupsPolicy",
    "seLinuxChangePolicy",
];
const OF_CONTAINER: [&str; 10] = [
    "appArmorProfile",
    "seLinuxOptions",
    "seccompProfile",
    "capabilities",
    "readOnlyRootFilesystem",
    "privileged",
    "allowPrivilegeEscalation",
    "procMount",
    "runAsUser",
    "runAsGroup",
];

pub(super) fn rules(out: &mut ErrorList, spec: &FieldRef) {
    let os = spec.get("os");
    if !os.is_set() {
        return;
    }
    let name = os.get("name");
    match name.str() {
        "" => out.required(&name, ""),
        "linux" => linux(out, spec),
        "windows" => windows(out, spec),
        _ => out.not_supported(&FieldRef { path: os.path, value: name.value }, &["linux", "windows"]),
    }
}

fn linux(out: &mut ErrorList, spec: &FieldRef) {
    let mut check = |security: FieldRef| {
        if security.get("windowsOptions").is_set() {
            let why = "windows options cannot be set for a linux pod";
            out.forbidden(&security.get("windowsOptions"), why);
        }
    };
    check(spec.get("securityContext"));
    each_container(spec, |container| check(container.get("securityContext")));
}

fn windows(out: &mut ErrorList, spec: &FieldRef) {
    let mut check = |at: &FieldRef, names: &[&str]| {
        for name in names {
            let field = at.get(name);
            let empty = *name == "sysctls" && field.is_empty();
            if field.is_set() && !empty {
                out.forbidden(&field, "cannot be set for a windows pod");
            }
        }
    };
    check(&spec.get("securityContext"), &OF_POD);
    check(spec, &["hostUsers", "hostPID", "hostIPC", "shareProcessNamespace"]);
    each_container(spec, |container| check(&container.get("securityContext"), &OF_CONTAINER));
}

/// A pod in a user namespace cannot share host namespaces. The capitalization of the fields is upstream's.
pub(super) fn host_users(out: &mut ErrorList, spec: &FieldRef, options: PodOptions) {
    if spec.get("hostUsers").flag_if_set() != Some(false) {
        return;
    }
    let why = "when `hostUsers` is false";
    for (field, reported_as) in
        [("hostNetwork", "hostNetwork"), ("hostPID", "HostPID"), ("hostIPC", "HostIPC")]
    {
        if spec.get(field).flag() && (field != "hostNetwork" || !options.host_network) {
            out.forbidden(&spec.named(reported_as, None), why);
        }
    }
    if !options.volume_devices {
        each_container(spec, |container| {
            if !container.get("volumeDevices").is_empty() {
                out.forbidden(&container.get("volumeDevices"), why);
            }
        });
    }
}
