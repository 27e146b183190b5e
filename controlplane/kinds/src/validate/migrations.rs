//! Validation of StorageVersionMigration.
//!
//! Source: k8s.io/kubernetes `pkg/apis/storagemigration/validation`.

use super::conditions;
use super::error_list::{ErrorList, FormatCheck, IMMUTABLE};
use super::field_ref::FieldRef;
use super::metadata::{self, subdomain_name};
use super::rules::Rules;
use crate::names;

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "StorageVersionMigration" => Rules::new(created, updated).status(status_updated),
        _ => Rules::default(),
    }
}

fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
    let spec = object.get("spec");
    let target = spec.get("resource");
    let (resource, group) = (target.get("resource"), target.get("group"));
    if resource.is_empty() {
        out.required(&resource, "resource is required to be set");
    }
    for (field, form) in [(resource, names::dns_1035_label as FormatCheck), (group, names::dns_subdomain)] {
        let why = if field.is_empty() { Vec::new() } else { form(field.str()) };
        if !why.is_empty() {
            out.invalid(&field, why.join(","));
        }
    }
}

fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    created(out, object);
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    out.immutable(&object.get("spec"), &old.get("spec"), "storagemigration.StorageVersionMigrationSpec");
}

fn status_updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    let (status, old_status) = (object.get("status"), old.get("status"));
    let (version, held) = (status.get("resourceVersion"), old_status.get("resourceVersion"));
    let digits = version.str().bytes().all(|byte| byte.is_ascii_digit());
    if !version.is_empty() && (!digits || version.str().starts_with('0')) {
        out.invalid(&version, format!("resource version is not well formed: {}", version.str()));
    }
    conditions::all(out, &status.get("conditions"));
    if !held.is_empty() && held.str() != version.str() {
        out.invalid(&version, IMMUTABLE);
    }
    let found = |status: &FieldRef, name: &str| {
        let conditions = status.get("conditions");
        let found = conditions.items().find(|it| it.get("type").str() == name);
        found.is_some_and(|it| it.get("status").str() == "True")
    };
    let mut reject = |why: &str| out.invalid_as(&status.get("conditions"), "[]meta.Condition", why);
    if found(&status, "Succeeded") && found(&status, "Failed") {
        reject("Both success and failed conditions cannot be true at the same time");
    }
    for (name, reported) in [("Succeeded", "Success"), ("Failed", "Failed")] {
        if found(&old_status, name) && !found(&status, name) {
            reject(&format!("{reported} condition cannot be set to false once it is true"));
        }
    }
}
