//! Validation of the status of ResourceClaim.
//!
//! # Invariants
//! - An allocation is immutable; it can only be removed as a whole.
//!
//! Source: k8s.io/kubernetes `pkg/apis/resource/validation` (`ValidateResourceClaimStatusUpdate`).

use std::collections::BTreeSet;

use keelson_schema::go::quoted;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::{conditions, declarative, internal, ip, metadata, selectors, volume_sources};
use super::claims;
use crate::names;

const RESERVED_FOR_MAX: usize = 256;
const RESULTS_MAX: usize = 32;
const CONFIGURATIONS_MAX: usize = 64;
const BINDING_CONDITIONS_MAX: usize = 4;
const CONDITIONS_MAX: usize = 8;
const ADDRESSES_MAX: usize = 16;

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    let (status, before) = (object.get("status"), old.get("status"));
    let (allocation, held) = (status.get("allocation"), before.get("allocation"));
    let is_terminating = object.get("metadata").get("deletionTimestamp").is_set();
    users(out, &status);
    let results = allocation.get("devices");
    let results = results.get("results");
    let allocated: Vec<_> = results.items().map(|result| Device::of(&result)).collect();
    for device in status.get("devices").items() {
        self::device(out, &device, &allocated);
    }
    reservations(out, &status, &before, is_terminating);
    let is_new = allocation.is_set() && !held.is_set();
    if is_new {
        self::allocation(out, &allocation, &object.get("spec").get("devices"));
    }
    if allocation.is_set() && held.is_set() {
        if !internal::semantic_equal("*resource.AllocationResult", allocation.value, held.value) {
            out.invalid_value(&allocation, "null", "field cannot be modified once set");
        }
    } else if is_new {
        declarative::check(out, &allocation, "AllocationResult");
    }
    declarative::check(out, &status, "ResourceClaimStatus");
}

/// A device, or a share of one.
#[derive(PartialEq, Eq)]
struct Device<'v> {
    driver: &'v str,
    pool: &'v str,
    name: &'v str,
    share: &'v str,
}

impl<'v> Device<'v> {
    fn of(owner: &FieldRef<'_, 'v>) -> Device<'v> {
        let text = |name| owner.get(name).str();
        Device { driver: text("driver"), pool: text("pool"), name: text("device"), share: text("shareID") }
    }

    /// As Go writes the struct, whose fields have no names in JSON.
    fn shown(&self) -> String {
        let Device { driver, pool, name, share } = self;
        let [driver, pool, name, share] = [driver, pool, name, share].map(|text| quoted(text));
        format!("{{\"Driver\":{driver},\"Pool\":{pool},\"Device\":{name},\"ShareID\":{share}}}")
    }
}

fn users(out: &mut ErrorList, status: &FieldRef) {
    let users = status.get("reservedFor");
    for user in claims::items(&users, RESERVED_FOR_MAX) {
        for name in ["resource", "name", "uid"] {
            out.require(&user.get(name));
        }
    }
}

/// `reservedFor` needs an allocation, and takes no new entries once the claim is being deleted.
fn reservations(out: &mut ErrorList, status: &FieldRef, before: &FieldRef, is_terminating: bool) {
    let (users, held) = (status.get("reservedFor"), before.get("reservedFor"));
    if users.is_empty() {
        return;
    }
    if !status.get("allocation").is_set() {
        out.forbidden(&users, "may not be specified when `allocated` is not set");
    } else if is_terminating && !users.list().iter().all(|user| held.list().contains(user)) {
        let why = "new entries may not be added while `deallocationRequested` or `deletionTimestamp` are set";
        out.forbidden(&users, why);
    }
}

/// An entry of `status.devices`.
fn device(out: &mut ErrorList, device: &FieldRef, allocated: &[Device<'_>]) {
    volume_sources::driver(out, &device.get("driver"));
    super::pool(out, &device.get("pool"));
    out.format(&device.get("device"), names::dns_label);
    let found = Device::of(device);
    if !allocated.contains(&found) {
        out.invalid_value(device, found.shown(), "must be an allocated device in the claim");
    }
    let all = device.get("conditions");
    if all.len() > CONDITIONS_MAX {
        out.too_many(&all, CONDITIONS_MAX);
    }
    conditions::all(out, &all);
    if device.get("data").is_set() {
        claims::parameters(out, &device.get("data"));
    }
    let network = device.get("networkData");
    for address in claims::items(&network.get("ips"), ADDRESSES_MAX) {
        out.format(&address, ip::interface);
    }
}

fn allocation(out: &mut ErrorList, allocation: &FieldRef, claim: &FieldRef) {
    let (devices, nodes) = (allocation.get("devices"), allocation.get("nodeSelector"));
    let requests = claims::requests(claim);
    for result in claims::items(&devices.get("results"), RESULTS_MAX) {
        claims::reference(out, &result.get("request"), &requests);
        out.format(&result.get("device"), names::dns_label);
        bindings(out, &result);
        claims::tolerations(out, &result.get("tolerations"));
    }
    for config in claims::items(&devices.get("config"), CONFIGURATIONS_MAX) {
        claims::references(out, &config.get("requests"), &requests);
        claims::configuration(out, &config);
    }
    if nodes.is_set() {
        selectors::node_selector(out, &nodes, false);
    }
}

/// Binding conditions and binding failure conditions.
fn bindings(out: &mut ErrorList, result: &FieldRef) {
    let (wanted, failed) = (result.get("bindingConditions"), result.get("bindingFailureConditions"));
    for list in [&wanted, &failed] {
        claims::items(list, BINDING_CONDITIONS_MAX).for_each(|kind| out.label_key(&kind));
    }
    let mut given = BTreeSet::new();
    for kind in wanted.items().filter(|kind| !given.insert(kind.str())) {
        out.duplicate(&kind, kind.str());
    }
    let mut given = BTreeSet::new();
    for kind in failed.items() {
        if !given.insert(kind.str()) {
            out.duplicate(&kind, kind.str());
        }
        if wanted.strings().any(|wanted| wanted == kind.str()) {
            out.invalid(&kind, "bindingFailureConditions must not overlap with bindingConditions");
        }
    }
    let alone = |one: &str, other: &str| format!("{one} are required to use {other}");
    let (one, other) = ("bindingConditions", "bindingFailureConditions");
    if wanted.is_empty() && !failed.is_empty() {
        out.invalid_as(&wanted, "[]string", alone(one, other));
    }
    if failed.is_empty() && !wanted.is_empty() {
        out.invalid_as(&failed, "[]string", alone(other, one));
    }
}
