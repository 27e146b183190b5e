//! Validation of IPAddress and ServiceCIDR.
//!
//! Source: k8s.io/kubernetes `pkg/apis/networking/validation` (`ValidateIPAddress`, `ValidateServiceCIDR`).

use super::super::faults::{Faults, Form, IMMUTABLE};
use super::super::ip;
use super::super::metadata::{self, subdomain_name};
use super::super::place::Place;
use crate::names;

/// The name is the address in canonical form.
fn address_name(name: &str, _: bool) -> Vec<String> {
    ip::strict(name)
}

pub(super) fn created(out: &mut Faults, object: &Place) {
    taken(out, object, Faults::form_if_any);
    let spec = object.get("spec");
    let parent = spec.get("parentRef");
    // Declarative rules come last.
    if !parent.is_set() {
        return out.required(&parent, "");
    }
    out.need(&parent.get("resource"));
    out.need(&parent.get("name"));
}

fn taken(out: &mut Faults, object: &Place, form: fn(&mut Faults, &Place, Form)) {
    metadata::created(out, &object.get("metadata"), false, address_name);
    let spec = object.get("spec");
    let parent = spec.get("parentRef");
    out.form_if_any(&parent.get("group"), names::dns_subdomain);
    if parent.is_set() {
        form(out, &parent.get("resource"), names::path_segment);
        form(out, &parent.get("name"), names::path_segment);
    }
    out.form_if_any(&parent.get("namespace"), names::path_segment);
}

pub(super) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    taken(out, object, Faults::need_form);
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    let (spec, old_spec) = (object.get("spec"), old.get("spec"));
    let parent = spec.get("parentRef");
    if !parent.is_set() {
        out.required(&parent, "");
    }
    out.fixed(&parent, &old_spec.get("parentRef"), "*networking.ParentReference");
}

pub(super) fn range_created(out: &mut Faults, object: &Place) {
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
    ranges(out, &object.get("spec"));
}

fn ranges(out: &mut Faults, spec: &Place) {
    let ranges = spec.get("cidrs");
    if ranges.is_empty() {
        return out.required(&ranges, "at least one CIDR required");
    }
    if ranges.len() > 2 {
        let told = Place { path: ranges.path, value: spec.value };
        return out.invalid_as(&told, "networking.ServiceCIDRSpec", "may only hold up to 2 values");
    }
    ranges.items().for_each(|range| out.form(&range, ip::strict_range));
    let families: Vec<_> =
        ranges.texts().filter_map(ip::lenient_range).map(|(address, _)| address.is_ipv4()).collect();
    if families.len() == 2 && families[0] == families[1] {
        let why = "may specify no more than one IP for each IP family, i.e 192.168.0.0/24 and 2001:db8::/64";
        out.invalid_as(&ranges, "[]string", why);
    }
}

/// CIDRs are immutable, but a second one may be added.
pub(super) fn range_updated(out: &mut Faults, object: &Place, old: &Place) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    let (spec, old_spec) = (object.get("spec"), old.get("spec"));
    let (new, held) = (spec.get("cidrs"), old_spec.get("cidrs"));
    let comes = held.len() == 1 && new.len() == 2;
    if !comes && new.len() != held.len() {
        return out.invalid_as(&new, "[]string", IMMUTABLE);
    }
    for (range, _) in new.items().zip(held.texts()).filter(|(range, old)| range.text() != *old) {
        out.invalid(&range, IMMUTABLE);
    }
    if comes {
        ranges(out, &spec);
    }
}
