//! Validation of CSIDriver and CSINode.
//!
//! Source: k8s.io/kubernetes `pkg/apis/storage/validation` (`ValidateCSIDriver`, `ValidateCSINode`),
//! `pkg/registry/storage/csidriver`.

use std::collections::BTreeSet;

use keelson_schema::Value;

use super::super::error_list::{ErrorList, IMMUTABLE};
use super::super::field_ref::FieldRef;
use super::super::internal;
use super::super::metadata::{self, subdomain_name};
use super::super::volume_sources;

const NODE_ID_BYTES_MAX: usize = 256;
const TOKEN_SECONDS_MIN: i64 = 600;
const UPDATE_SECONDS_MIN: i64 = 10;
const WARNING: &str = "spec.serviceAccountTokenInSecrets is unset; if supported by this CSI driver, set to true to prevent possible logging of tokens in volume attributes";

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
    spec(out, &object.get("spec"));
}

/// Upstream has another name for the field in errors.
fn attach<'p, 'v>(spec: &'p FieldRef<'p, 'v>) -> FieldRef<'p, 'v> {
    spec.named("attachedRequired", spec.get("attachRequired").value)
}

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    let (new, held) = (object.get("spec"), old.get("spec"));
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    spec(out, &new);
    out.immutable(&attach(&new), &attach(&held), "*bool");
    out.immutable(&new.get("volumeLifecycleModes"), &held.get("volumeLifecycleModes"), "[]string");
}

fn spec(out: &mut ErrorList, spec: &FieldRef) {
    let (period, modes, secrets) = (
        spec.get("nodeAllocatableUpdatePeriodSeconds"),
        spec.get("volumeLifecycleModes"),
        spec.get("serviceAccountTokenInSecrets"),
    );
    let mut set = |field: &FieldRef| {
        if !field.is_set() {
            out.required(field, "");
        }
    };
    set(&attach(spec));
    set(&spec.get("podInfoOnMount"));
    set(&spec.get("storageCapacity"));
    out.one_of_if_set(&spec.get("fsGroupPolicy"), &["File", "None", "ReadWriteOnceWithFSType"]);
    tokens(out, &spec.get("tokenRequests"));
    for mode in modes.items() {
        out.one_of(&FieldRef { path: modes.path, value: mode.value }, &["Persistent", "Ephemeral"]);
    }
    if !spec.get("seLinuxMount").is_set() {
        out.required(&spec.get("seLinuxMount"), "");
    }
    if period.is_set() && period.number() < UPDATE_SECONDS_MIN {
        let why = format!("must be greater than or equal to {UPDATE_SECONDS_MIN} seconds");
        out.invalid_value(&period, period.number(), why);
    }
    if secrets.is_set() && spec.get("tokenRequests").is_empty() {
        let why = "serviceAccountTokenInSecrets is set but no tokenRequests are specified";
        out.invalid_value(&secrets, secrets.flag(), why);
    }
    if !spec.get("preventPodSchedulingIfMissing").is_set() {
        out.required(&spec.get("preventPodSchedulingIfMissing"), "");
    }
}

/// Tokens the driver is handed, one for each audience.
fn tokens(out: &mut ErrorList, requests: &FieldRef) {
    let mut given = BTreeSet::new();
    for request in requests.items() {
        let (audience, seconds) = (request.get("audience"), request.get("expirationSeconds"));
        if !given.insert(audience.str()) {
            out.duplicate(&audience, audience.str());
        } else if seconds.is_set() && seconds.number() < TOKEN_SECONDS_MIN {
            out.invalid_value(&seconds, seconds.number(), "may not specify a duration less than 10 minutes");
        } else if seconds.number() > 1 << 32 {
            out.invalid_value(
                &seconds,
                seconds.number(),
                "may not specify a duration larger than 2^32 seconds",
            );
        }
    }
}

pub(super) fn warnings(object: &FieldRef, old: Option<&FieldRef>) -> Vec<String> {
    let tokens = |spec: &FieldRef| spec.get("tokenRequests").value.cloned();
    let spec = object.get("spec");
    let is_new = old.is_none_or(|old| tokens(&old.get("spec")) != tokens(&spec));
    let reported =
        is_new && !spec.get("tokenRequests").is_empty() && !spec.get("serviceAccountTokenInSecrets").is_set();
    reported.then(|| WARNING.to_owned()).into_iter().collect()
}

pub(super) fn node_created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
    let mut given = BTreeSet::new();
    let spec = object.get("spec");
    for driver in spec.get("drivers").items() {
        let (name, id, room) = (driver.get("name"), driver.get("nodeID"), driver.get("allocatable"));
        volume_sources::driver(out, &name);
        out.require(&id);
        if id.len() > NODE_ID_BYTES_MAX {
            out.invalid(&id, format!("must be {NODE_ID_BYTES_MAX} characters or less"));
        }
        out.not_negative(&room.get("count"));
        if !given.insert(name.str()) {
            out.duplicate(&name, name.str());
        }
        keys(out, &driver);
    }
}

/// `topologyKeys`; errors are reported at the driver.
fn keys(out: &mut ErrorList, driver: &FieldRef) {
    let mut given = BTreeSet::new();
    for key in driver.get("topologyKeys").items() {
        if key.is_empty() {
            out.required(driver, "");
        }
        if !given.insert(key.str()) {
            out.duplicate(driver, key.str());
        }
        out.label_key(&FieldRef { path: driver.path, value: key.value });
    }
}

/// A driver's entry is immutable, except for `allocatable`.
pub(super) fn node_updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    node_created(out, object);
    let (spec, old_spec) = (object.get("spec"), old.get("spec"));
    let drivers = spec.get("drivers");
    let fixed = |driver: &FieldRef| {
        let mut kept = driver.object().cloned().unwrap_or_default();
        kept.remove("allocatable");
        Value::Object(kept)
    };
    for held in old_spec.get("drivers").items() {
        for driver in drivers.items().filter(|driver| driver.get("name").str() == held.get("name").str()) {
            let (new, held) = (fixed(&driver), fixed(&held));
            if !internal::semantic_equal("storage.CSINodeDriver", Some(&new), Some(&held)) {
                let reported = FieldRef { path: drivers.path, value: Some(&new) };
                out.invalid_as(&reported, "storage.CSINodeDriver", IMMUTABLE);
            }
        }
    }
}
