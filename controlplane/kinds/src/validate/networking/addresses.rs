//! Validation of IPAddress and ServiceCIDR.
//!
//! Source: k8s.io/kubernetes `pkg/apis/networking/validation` (`ValidateIPAddress`, `ValidateServiceCIDR`).

use super::super::error_list::{ErrorList, FormatCheck, IMMUTABLE};
use super::super::field_ref::FieldRef;
use super::super::ip;
use super::super::metadata::{self, subdomain_name};
use crate::names;

/// The name is the address in canonical form.
fn address_name(name: &str, _: bool) -> Vec<String> {
    ip::strict(name)
}

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    taken(out, object, ErrorList::format_if_any);
    let spec = object.get("spec");
    let parent = spec.get("parentRef");
    // Declarative rules come last.
    if !parent.is_set() {
        return out.required(&parent, "");
    }
    out.require(&parent.get("resource"));
    out.require(&parent.get("name"));
}

fn taken(out: &mut ErrorList, object: &FieldRef, form: fn(&mut ErrorList, &FieldRef, FormatCheck)) {
    metadata::created(out, &object.get("metadata"), false, address_name);
    let spec = object.get("spec");
    let parent = spec.get("parentRef");
    out.format_if_any(&parent.get("group"), names::dns_subdomain);
    if parent.is_set() {
        form(out, &parent.get("resource"), names::path_segment);
        form(out, &parent.get("name"), names::path_segment);
    }
    out.format_if_any(&parent.get("namespace"), names::path_segment);
}

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    taken(out, object, ErrorList::require_format);
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    let (spec, old_spec) = (object.get("spec"), old.get("spec"));
    let parent = spec.get("parentRef");
    if !parent.is_set() {
        out.required(&parent, "");
    }
    out.immutable_declarative(&parent, &old_spec.get("parentRef"), "*networking.ParentReference");
}

pub(super) fn range_created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
    ranges(out, &object.get("spec"));
}

fn ranges(out: &mut ErrorList, spec: &FieldRef) {
    let ranges = spec.get("cidrs");
    if ranges.is_empty() {
        return out.required(&ranges, "at least one CIDR required");
    }
    if ranges.len() > 2 {
        let reported = FieldRef { path: ranges.path, value: spec.value };
        return out.invalid_as(&reported, "networking.ServiceCIDRSpec", "may only hold up to 2 values");
    }
    ranges.items().for_each(|range| out.format(&range, ip::strict_cidr));
    let families: Vec<_> =
        ranges.strings().filter_map(ip::lenient_cidr).map(|(address, _)| address.is_ipv4()).collect();
    if families.len() == 2 && families[0] == families[1] {
        let why = "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64";
        out.invalid_as(&ranges, "[]string", why);
    }
}

/// CIDRs are immutable, but a second one may be added.
pub(super) fn range_updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    let (spec, old_spec) = (object.get("spec"), old.get("spec"));
    let (new, held) = (spec.get("cidrs"), old_spec.get("cidrs"));
    let comes = held.len() == 1 && new.len() == 2;
    if !comes && new.len() != held.len() {
        return out.invalid_as(&new, "[]string", IMMUTABLE);
    }
    for (range, _) in new.items().zip(held.strings()).filter(|(range, old)| range.str() != *old) {
        out.invalid(&range, IMMUTABLE);
    }
    if comes {
        ranges(out, &spec);
    }
}
