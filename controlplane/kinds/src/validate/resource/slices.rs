//! Validation of ResourceSlice.
//!
//! Source: k8s.io/kubernetes `pkg/apis/resource/validation` (`validateResourceSliceSpec`).

use std::collections::BTreeSet;

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;
use super::super::metadata::{self, subdomain_name};
use super::super::{declarative, selectors, volume_sources};
use super::capacity;
use crate::names;

const DEVICES_MAX: usize = 128;
/// With taints or shared counters a device takes more room.
const ADVANCED_DEVICES_MAX: usize = 64;
const PROPERTIES_MAX: usize = 32;
const TAINTS_MAX: usize = 16;
const CONDITIONS_MAX: usize = 4;
const VALUE_BYTES_MAX: usize = 64;
const COUNTERS_MAX: usize = 32;

pub(super) fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), false, subdomain_name);
    spec(out, &object.get("spec"), None);
    declarative::check(out, object, "ResourceSlice");
}

pub(super) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    spec(out, &object.get("spec"), Some(&old.get("spec")));
    declarative::check(out, object, "ResourceSlice");
}

fn spec(out: &mut ErrorList, spec: &FieldRef, old: Option<&FieldRef>) {
    let (pool, devices, counters) = (spec.get("pool"), spec.get("devices"), spec.get("sharedCounters"));
    volume_sources::driver(out, &spec.get("driver"));
    super::pool(out, &pool.get("name"));
    let (count, generation) = (pool.get("resourceSliceCount"), pool.get("generation"));
    if count.number() <= 0 {
        out.invalid_value(&count, count.number(), "must be greater than zero");
    }
    if generation.number() < 0 {
        out.invalid_value(&generation, generation.number(), "must be greater than or equal to zero");
    }
    if let Some(old) = old {
        out.immutable(&pool.get("name"), &old.get("pool").get("name"), "string");
        out.immutable(&spec.get("driver"), &old.get("driver"), "string");
        out.immutable(&spec.get("nodeName"), &old.get("nodeName"), "*string");
    }
    nodes(out, spec);
    if counters.is_set() && devices.is_set() {
        out.invalid_str(spec, "", "only one of `sharedCounters` or `devices` is allowed");
    }
    let is_advanced =
        |device: FieldRef| !device.get("taints").is_empty() || !device.get("consumesCounters").is_empty();
    let most = if devices.items().any(is_advanced) { ADVANCED_DEVICES_MAX } else { DEVICES_MAX };
    if devices.len() > most {
        out.too_many(&devices, most);
    } else {
        let by_device = spec.get("perDeviceNodeSelection").flag();
        let held = old.map(|old| old.get("devices"));
        for device in devices.items() {
            let is_same = |held: &FieldRef| held.get("name").str() == device.get("name").str();
            let before = held.as_ref().and_then(|held| held.items().find(is_same));
            self::device(out, &device, before.as_ref(), by_device);
        }
        let mut given = BTreeSet::new();
        for device in devices.items() {
            let name = device.get("name").str();
            if !given.insert(name) {
                out.duplicate(&device, name);
            }
        }
    }
    for set in counters.items() {
        counted(out, &set.get("counters"));
    }
}

fn counted(out: &mut ErrorList, counters: &FieldRef) {
    if counters.len() > COUNTERS_MAX {
        out.too_many(counters, COUNTERS_MAX);
    }
}

/// Validates `nodeName`, `nodeSelector` and `allNodes`. Returns those that are set.
fn chosen(out: &mut ErrorList, owner: &FieldRef, no_name: &str) -> Vec<&'static str> {
    let (name, selector, all) = (owner.get("nodeName"), owner.get("nodeSelector"), owner.get("allNodes"));
    let mut set = Vec::new();
    if name.is_set() && name.is_empty() {
        out.invalid(&name, no_name);
    } else if name.is_set() {
        set.push("`nodeName`");
        out.format(&name, names::dns_subdomain);
    }
    if selector.is_set() {
        set.push("`nodeSelector`");
        selectors::node_selector(out, &selector, false);
    }
    if all.is_set() && !all.flag() {
        out.invalid_value(&all, false, "must be either unset or set to true");
    } else if all.is_set() {
        set.push("`allNodes`");
    }
    set
}

fn nodes(out: &mut ErrorList, spec: &FieldRef) {
    let mut set = chosen(out, spec, "must be either unset or set to a non-empty string");
    let (terms, each) = (spec.get("nodeSelector"), spec.get("perDeviceNodeSelection"));
    let terms = terms.get("nodeSelectorTerms");
    if spec.get("nodeSelector").is_set() && terms.len() != 1 {
        out.invalid_as(&terms, "[]core.NodeSelectorTerm", "must have exactly one node selector term");
    }
    if each.is_set() && !each.flag() {
        out.invalid_value(&each, false, "must be either unset or set to true");
    } else if each.is_set() {
        set.push("`perDeviceNodeSelection`");
    }
    let why = "exactly one of `nodeName`, `nodeSelector`, `allNodes`, `perDeviceNodeSelection` is required";
    match set.len() {
        0 => out.required(spec, why),
        1 => {}
        _ => {
            let shown = format!("{{{}}}", set.join(", "));
            out.invalid_str(spec, &shown, format!("{why}, but multiple fields are set"));
        }
    }
}

fn device(out: &mut ErrorList, device: &FieldRef, before: Option<&FieldRef>, by_device: bool) {
    let (attributes, capacities, taints) =
        (device.get("attributes"), device.get("capacity"), device.get("taints"));
    out.format(&device.get("name"), names::dns_label);
    let properties = attributes.len() + capacities.len();
    if properties > PROPERTIES_MAX {
        let why = format!("the total number of attributes and capacities must not exceed {PROPERTIES_MAX}");
        out.invalid_value(device, properties, why);
    }
    for (name, attribute) in attributes.entries() {
        super::key(out, &attributes, name);
        out.bytes_at_most(&attribute.get("string"), VALUE_BYTES_MAX);
        version(out, &attribute.get("version"));
    }
    // Unchanged capacities are not validated again.
    let is_held = before.is_some_and(|before| before.get("capacity").value == capacities.value);
    for (name, amount) in capacities.entries().filter(|_| !is_held) {
        super::key(out, &capacities, name);
        capacity::policy(out, &amount, device.get("allowMultipleAllocations").flag());
    }
    if taints.len() > TAINTS_MAX {
        out.too_many(&taints, TAINTS_MAX);
    } else {
        taints.items().for_each(|taint| super::taint(out, &taint));
    }
    for consumption in device.get("consumesCounters").items() {
        counted(out, &consumption.get("counters"));
    }
    if by_device {
        let set = chosen(out, device, "must not be empty");
        let why = "exactly one of `nodeName`, `nodeSelector`, or `allNodes` is required when `perDeviceNodeSelection` is set to true in the ResourceSlice spec";
        match set.len() {
            0 => out.required(device, why),
            1 => {}
            _ => out.invalid_str(device, &format!("{{{}}}", set.join(", ")), why),
        }
    } else if ["nodeName", "nodeSelector", "allNodes"].iter().any(|name| device.get(name).is_set()) {
        let why = "`nodeName`, `nodeSelector` and `allNodes` can only be set if `perDeviceNodeSelection` is set to true in the ResourceSlice spec";
        out.invalid_value(device, "null", why);
    }
    binding(out, device);
}

fn version(out: &mut ErrorList, version: &FieldRef) {
    if version.is_set() && !is_semantic(version.str()) {
        out.invalid(version, "must be a string compatible with semver.org spec 2.0.0");
    }
    out.bytes_at_most(version, VALUE_BYTES_MAX);
}

/// Whether a string is a semantic version.
fn is_semantic(text: &str) -> bool {
    let is_number = |part: &str| {
        !part.is_empty()
            && part.bytes().all(|b| b.is_ascii_digit())
            && (part == "0" || !part.starts_with('0'))
    };
    let is_word =
        |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-');
    let (text, build) = text.split_once('+').map_or((text, None), |(text, build)| (text, Some(build)));
    let (core, release) = text.split_once('-').map_or((text, None), |(core, release)| (core, Some(release)));
    let is_release =
        |part: &str| is_number(part) || (is_word(part) && !part.bytes().all(|b| b.is_ascii_digit()));
    core.split('.').count() == 3
        && core.split('.').all(is_number)
        && release.is_none_or(|release| release.split('.').all(is_release))
        && build.is_none_or(|build| build.split('.').all(is_word))
}

/// Binding conditions and binding failure conditions.
fn binding(out: &mut ErrorList, device: &FieldRef) {
    let (good, bad) = (device.get("bindingConditions"), device.get("bindingFailureConditions"));
    for list in [&good, &bad] {
        if list.len() <= CONDITIONS_MAX {
            list.items().for_each(|condition| out.label_key(&condition));
        }
    }
    for list in [&good, &bad] {
        let mut given = BTreeSet::new();
        for condition in list.items() {
            if !given.insert(condition.str()) {
                out.duplicate(&condition, condition.str());
            }
            if std::ptr::eq(list, &bad) && good.strings().any(|other| other == condition.str()) {
                out.invalid(&condition, "bindingFailureConditions must not overlap with bindingConditions");
            }
        }
    }
    if good.is_empty() && !bad.is_empty() {
        out.invalid_as(&good, "[]string", "bindingConditions are required to use bindingFailureConditions");
    }
    if bad.is_empty() && !good.is_empty() {
        out.invalid_as(&bad, "[]string", "bindingFailureConditions are required to use bindingConditions");
    }
}

pub(super) fn warnings(object: &FieldRef) -> Vec<String> {
    let spec = object.get("spec");
    let driver = spec.get("driver").str();
    let shown = keelson_schema::go::quoted(driver);
    let why = format!("spec.driver: driver names should be lowercase; {shown} contains uppercase characters");
    (driver != driver.to_lowercase()).then_some(why).into_iter().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn versions_are_semantic() {
        for text in ["1.2.3", "0.0.0", "1.2.3-rc.1", "1.2.3-0a+b.01"] {
            assert!(is_semantic(text), "{text}");
        }
        for text in ["", "1.2", "01.2.3", "1.2.3-01", "1.2.3-", "1.2.3+", "v1.2.3"] {
            assert!(!is_semantic(text), "{text}");
        }
    }
}
