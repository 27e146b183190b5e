//! Validation of DeviceClass and DeviceTaintRule.
//!
//! Source: k8s.io/kubernetes `pkg/apis/resource/validation` (`ValidateDeviceClass`, `ValidateDeviceTaintRule`).

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::metadata::{self, subdomain_name};
use super::super::{conditions, declarative, volume_sources};
use super::claims::{configuration, selectors};
use crate::names;

const CONFIGURATIONS_MAX: usize = 32;
const CONDITIONS_MAX: usize = 8;

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    class(out, object, false);
    declarative::check(out, object, "DeviceClass");
}

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    // Upstream validates the metadata in between, with the same errors.
    let selectors = |object: &FieldRef| object.get("spec").get("selectors").value.cloned();
    class(out, object, selectors(object) == selectors(old));
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    declarative::check(out, object, "DeviceClass");
}

/// `spare_selectors`: the selectors are unchanged, and so not validated again.
fn class(out: &mut ErrorList, object: &FieldRef, spare_selectors: bool) {
    // A declarative rule checks the name.
    let form = |name: &str, prefix: bool| if prefix { subdomain_name(name, true) } else { Vec::new() };
    metadata::created(out, &object.get("metadata"), false, form);
    let spec = object.get("spec");
    if !spare_selectors {
        selectors(out, &spec.get("selectors"));
    }
    let configurations = spec.get("config");
    if configurations.len() <= CONFIGURATIONS_MAX {
        configurations.items().for_each(|config| configuration(out, &config));
    }
}

pub(super) fn taint_created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
    taint(out, object);
}

pub(super) fn taint_updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    taint(out, object);
}

fn taint(out: &mut ErrorList, object: &FieldRef) {
    let spec = object.get("spec");
    let which = spec.get("deviceSelector");
    let (driver, pool, device) = (which.get("driver"), which.get("pool"), which.get("device"));
    if driver.is_set() {
        volume_sources::driver(out, &driver);
    }
    if pool.is_set() {
        super::pool(out, &pool);
    }
    if device.is_set() {
        out.format(&device, names::dns_label);
    }
    super::taint(out, &spec.get("taint"));
    declarative::check(out, object, "DeviceTaintRule");
}

pub(super) fn taint_status(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    let status = object.get("status");
    let all = status.get("conditions");
    conditions::all(out, &all);
    if all.len() > CONDITIONS_MAX {
        out.too_many(&all, CONDITIONS_MAX);
    }
}
