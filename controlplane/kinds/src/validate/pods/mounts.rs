//! Validation of `volumeMounts` and `volumeDevices`.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidateVolumeMounts`, `ValidateVolumeDevices`).

use std::collections::BTreeSet;

use super::super::error_list::{ErrorList, has_backsteps};
use super::super::field_ref::FieldRef;
use super::{Context, is_claim};

/// Whether a list has an item with a text in a field. Of items of one name the last counts.
fn has(list: &FieldRef, field: &str, text: &str) -> bool {
    list.list()
        .iter()
        .filter_map(|item| item.as_object())
        .any(|item| item.str(field).unwrap_or_default() == text)
}

pub(super) fn all(out: &mut ErrorList, container: &FieldRef, pod: &Context) {
    let (mounts, devices) = (container.get("volumeMounts"), container.get("volumeDevices"));
    let privileged = container.get("securityContext").get("privileged").flag();
    let mut given = BTreeSet::new();
    for mount in mounts.items() {
        let (name, path) = (mount.get("name"), mount.get("mountPath"));
        out.require(&name);
        if !pod.volumes.contains_key(name.str()) {
            out.not_found(&name, name.str(), "");
        }
        out.require(&path);
        if !given.insert(path.str()) {
            out.invalid(&path, "must be unique");
        }
        if has(&devices, "name", name.str()) {
            out.invalid(&name, "must not already exist in volumeDevices");
        }
        if has(&devices, "devicePath", path.str()) {
            out.invalid(&path, "must not already exist as a path in volumeDevices");
        }
        part(out, &mounts, &mount);
        sharing(out, &mounts, &mount, privileged);
        options(out, &mount, pod);
    }
    self::devices(out, &devices, &mounts, pod);
}

/// `subPath` and `subPathExpr`. Upstream reports them without the list index.
fn part(out: &mut ErrorList, mounts: &FieldRef, mount: &FieldRef) {
    let (path, expression) = (mount.get("subPath"), mount.get("subPathExpr"));
    if !path.is_empty() {
        out.local_path(&mounts.named("subPath", path.value));
    }
    if !expression.is_empty() {
        if !path.is_empty() {
            out.invalid(&expression, "subPathExpr and subPath are mutually exclusive");
        }
        out.local_path(&mounts.named("subPathExpr", expression.value));
    }
}

fn sharing(out: &mut ErrorList, mounts: &FieldRef, mount: &FieldRef, privileged: bool) {
    let shared = mount.get("mountPropagation");
    if shared.is_set() {
        let at = mounts.named("mountPropagation", shared.value);
        out.one_of(&at, &["Bidirectional", "HostToContainer", "None"]);
        if shared.str() == "Bidirectional" && !privileged {
            let why = "Bidirectional mount propagation is available only to privileged containers";
            out.forbidden(&at, why);
        }
    }
    let deep = mount.get("recursiveReadOnly");
    let at = mounts.named("recursiveReadOnly", deep.value);
    match deep.str_if_set() {
        None | Some("Disabled") => {}
        Some("Enabled" | "IfPossible") => {
            if !mount.get("readOnly").flag() {
                out.forbidden(&at, "may only be specified when readOnly is true");
            }
            if !matches!(shared.str_if_set(), None | Some("None")) {
                out.forbidden(&at, "may only be specified when mountPropagation is None or not specified");
            }
        }
        Some(_) => out.not_supported(&at, &["Disabled", "Enabled", "IfPossible"]),
    }
}

fn options(out: &mut ErrorList, mount: &FieldRef, pod: &Context) {
    let options = mount.get("bindMountOptions");
    let mut given = BTreeSet::new();
    for option in options.items() {
        out.one_of(&option, &["nodev", "noexec", "nosuid"]);
        if !given.insert(option.str()) {
            out.duplicate(&option, option.str());
        }
    }
    let volume = pod.volumes.get(mount.get("name").str());
    if !options.is_empty() && volume.is_some_and(|volume| volume.get("image").is_some()) {
        out.invalid_as(&options, "[]string", "bindMountOptions may not be used with image volumes");
    }
}

fn devices(out: &mut ErrorList, devices: &FieldRef, mounts: &FieldRef, pod: &Context) {
    let (mut names, mut paths) = (BTreeSet::new(), BTreeSet::new());
    for device in devices.items() {
        let (name, path) = (device.get("name"), device.get("devicePath"));
        out.require(&name);
        if names.contains(name.str()) {
            out.invalid(&name, "must be unique");
        }
        match pod.volumes.get(name.str()) {
            None => out.not_found(&name, name.str(), ""),
            Some(volume) if !is_claim(volume) => {
                let why =
                    "can only use volume source type of PersistentVolumeClaim or Ephemeral for block mode";
                out.invalid(&name, why);
            }
            Some(_) => {}
        }
        out.require(&path);
        if paths.contains(path.str()) {
            out.invalid(&path, "must be unique");
        }
        if has_backsteps(path.str()) {
            out.invalid(&path, "can not contain backsteps ('..')");
        } else {
            paths.insert(path.str());
        }
        if has(mounts, "name", name.str()) {
            out.invalid(&name, "must not already exist in volumeMounts");
        }
        if has(mounts, "mountPath", path.str()) {
            out.invalid(&path, "must not already exist as a path in volumeMounts");
        }
        if !name.is_empty() {
            names.insert(name.str());
        }
    }
}
