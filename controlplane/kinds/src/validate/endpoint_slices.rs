//! Validation of EndpointSlice.
//!
//! # Invariants
//! - `deprecatedTopology` needs no rule, since requests of this version cannot write it.
//!
//! Source: k8s.io/kubernetes `pkg/apis/discovery/validation`, `pkg/registry/discovery/endpointslice`.

use std::collections::BTreeSet;

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::internal;
use super::ip;
use super::metadata::{self, subdomain_name};
use super::rules::Rules;
use super::services::PROTOCOLS;
use crate::names;

const KINDS: [&str; 3] = ["FQDN", "IPv4", "IPv6"];
const ENDPOINTS_MAX: usize = 1000;
const PORTS_MAX: usize = 20_000;
const ADDRESSES_MAX: usize = 100;
const HINTS_MAX: usize = 8;
/// Built-in controllers, which write canonical addresses.
const OWN: [&str; 2] = ["endpointslice-controller.k8s.io", "endpointslicemirroring-controller.k8s.io"];

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "EndpointSlice" => Rules::new(created, updated).warn(warnings),
        _ => Rules::default(),
    }
}

fn created(out: &mut ErrorList, object: &FieldRef) {
    validate_common(out, object, None);
    let kind = object.get("addressType");
    out.require_one_of(&kind, &KINDS);
    amounts(out, object);
}

fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    validate_common(out, object, Some(old));
    let kind = object.get("addressType");
    out.require(&kind);
    out.immutable_declarative(&kind, &old.get("addressType"), "string");
    amounts(out, object);
}

/// Declarative rules, which come after all others.
fn amounts(out: &mut ErrorList, object: &FieldRef) {
    for endpoint in object.get("endpoints").items() {
        let addresses = endpoint.get("addresses");
        out.require(&addresses);
        if addresses.len() > ADDRESSES_MAX {
            out.too_many(&addresses, ADDRESSES_MAX);
        }
    }
}

fn validate_common(out: &mut ErrorList, object: &FieldRef, old: Option<&FieldRef>) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    let (kind, endpoints) = (object.get("addressType"), object.get("endpoints"));
    if old.is_some() && !kind.is_empty() {
        out.one_of(&kind, &KINDS);
    }
    ports(out, &object.get("ports"));
    let shape = "[]discovery.Endpoint";
    if old.is_some_and(|old| internal::semantic_equal(shape, old.get("endpoints").value, endpoints.value)) {
        return;
    }
    if endpoints.len() > ENDPOINTS_MAX {
        return out.too_many(&endpoints, ENDPOINTS_MAX);
    }
    for endpoint in endpoints.items() {
        self::endpoint(out, &endpoint, kind.str());
    }
}

fn ports(out: &mut ErrorList, ports: &FieldRef) {
    if ports.len() > PORTS_MAX {
        return out.too_many(ports, PORTS_MAX);
    }
    let mut given = BTreeSet::new();
    for port in ports.items() {
        let (name, protocol) = (port.get("name"), port.get("protocol"));
        out.format_if_any(&name, names::dns_label);
        if !given.insert(name.str()) {
            out.duplicate(&name, name.str());
        }
        if protocol.is_set() {
            out.one_of(&protocol, &PROTOCOLS);
        } else {
            out.required(&protocol, "");
        }
        if port.get("appProtocol").is_set() {
            out.label_key(&port.get("appProtocol"));
        }
    }
}

fn endpoint(out: &mut ErrorList, endpoint: &FieldRef, kind: &str) {
    let (addresses, node, host) =
        (endpoint.get("addresses"), endpoint.get("nodeName"), endpoint.get("hostname"));
    for address in addresses.items() {
        let form = match kind {
            "IPv4" => ip::address,
            "IPv6" => ip::strict,
            "FQDN" => {
                domain(out, &address);
                continue;
            }
            _ => continue,
        };
        let before = out.len();
        out.format(&address, form);
        if out.len() == before {
            if ip::lenient(address.str()).is_some_and(|it| it.is_ipv4() != (kind == "IPv4")) {
                let reported = FieldRef { path: addresses.path, value: address.value };
                out.invalid(&reported, format!("must be an {kind} address"));
            }
            out.format(&address, ip::endpoint);
        }
    }
    if node.is_set() {
        out.format(&node, names::dns_subdomain);
    }
    if host.is_set() {
        out.format(&host, names::dns_label);
    }
    let hints = endpoint.get("hints");
    let _ = self::hints(out, &hints.get("forZones"), names::label_value)
        && self::hints(out, &hints.get("forNodes"), names::dns_subdomain);
}

/// A domain of at least two segments; only the first error is reported.
fn domain(out: &mut ErrorList, domain: &FieldRef) {
    if !out.require(domain) {
        return;
    }
    let text = domain.str().strip_suffix('.').unwrap_or(domain.str());
    let why = names::dns_subdomain(text);
    let long = text.split('.').map(|part| (part, names::dns_label(part))).find(|(_, why)| !why.is_empty());
    if !why.is_empty() {
        out.invalid_str(domain, text, why.join(","));
    } else if !text.contains('.') {
        out.invalid_str(domain, text, "should be a domain with at least two segments separated by dots");
    } else if let Some((part, why)) = long {
        out.invalid_str(domain, part, why.join(","));
    }
}

/// Topology hints. False if there are too many to validate.
fn hints(out: &mut ErrorList, hints: &FieldRef, form: fn(&str) -> Vec<String>) -> bool {
    if hints.len() > HINTS_MAX {
        out.too_many(hints, HINTS_MAX);
        return false;
    }
    let mut given = BTreeSet::new();
    for hint in hints.items() {
        let name = hint.get("name");
        if !given.insert(name.str()) {
            out.duplicate(&name, name.str());
        }
        out.format(&name, form);
    }
    true
}

fn warnings(object: &FieldRef, old: Option<&FieldRef>) -> Vec<String> {
    let mut warnings = Vec::new();
    if old.is_none() && object.get("addressType").str() == "FQDN" {
        warnings.push("spec.addressType: FQDN endpoints are deprecated".to_owned());
    }
    let metadata = object.get("metadata");
    if OWN.contains(&metadata.get("labels").key("endpointslice.kubernetes.io/managed-by").str()) {
        return warnings;
    }
    for endpoint in object.get("endpoints").items() {
        for address in endpoint.get("addresses").items() {
            warnings.extend(ip::address_warning(&address.path.to_string(), address.str()));
        }
    }
    warnings
}
