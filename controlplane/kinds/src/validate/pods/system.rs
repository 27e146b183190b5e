//! Validation of OS-specific pod fields and of `hostUsers`.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`validateOS`, `validateWindows`, `validateHostUsers`).

use super::super::faults::Faults;
use super::super::place::Place;
use super::{Spared, each_container};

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

pub(super) fn rules(out: &mut Faults, spec: &Place) {
    let os = spec.get("os");
    if !os.is_set() {
        return;
    }
    let name = os.get("name");
    match name.text() {
        "" => out.required(&name, ""),
        "linux" => linux(out, spec),
        "windows" => windows(out, spec),
        _ => out.not_supported(&Place { path: os.path, value: name.value }, &["linux", "windows"]),
    }
}

fn linux(out: &mut Faults, spec: &Place) {
    let mut check = |security: Place| {
        if security.get("windowsOptions").is_set() {
            let why = "windows options cannot be set for a linux pod";
            out.forbidden(&security.get("windowsOptions"), why);
        }
    };
    check(spec.get("securityContext"));
    each_container(spec, |container| check(container.get("securityContext")));
}

fn windows(out: &mut Faults, spec: &Place) {
    let mut check = |at: &Place, names: &[&str]| {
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
pub(super) fn namespaces(out: &mut Faults, spec: &Place, spared: Spared) {
    if spec.get("hostUsers").flag_if_set() != Some(false) {
        return;
    }
    let why = "when `hostUsers` is false";
    for (field, told_as) in [("hostNetwork", "hostNetwork"), ("hostPID", "HostPID"), ("hostIPC", "HostIPC")] {
        if spec.get(field).flag() && (field != "hostNetwork" || !spared.host_network) {
            out.forbidden(&spec.named(told_as, None), why);
        }
    }
    if !spared.devices {
        each_container(spec, |container| {
            if !container.get("volumeDevices").is_empty() {
                out.forbidden(&container.get("volumeDevices"), why);
            }
        });
    }
}
