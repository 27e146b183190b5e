//! Validation of Endpoints.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidateEndpoints`), `pkg/registry/core/endpoint`.

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::internal;
use super::ip;
use super::metadata::{self, subdomain_name};
use super::services::PROTOCOLS;
use crate::names;

pub(crate) fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    subsets(out, &object.get("subsets"));
}

pub(crate) fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    let (new, held) = (object.get("subsets"), old.get("subsets"));
    if !internal::semantic_equal("[]core.EndpointSubset", new.value, held.value) {
        subsets(out, &new);
    }
}

fn subsets(out: &mut ErrorList, subsets: &FieldRef) {
    for subset in subsets.items() {
        let (ready, other, ports) =
            (subset.get("addresses"), subset.get("notReadyAddresses"), subset.get("ports"));
        if ready.is_empty() && other.is_empty() {
            out.required(&subset, "must specify `addresses` or `notReadyAddresses`");
        }
        for address in ready.items().chain(other.items()) {
            let (ip, node) = (address.get("ip"), address.get("nodeName"));
            out.ip(&ip, &[]);
            out.format_if_any(&address.get("hostname"), names::dns_label);
            if node.is_set() {
                out.format(&node, names::dns_subdomain);
            }
            out.format(&ip, ip::endpoint);
        }
        for port in ports.items() {
            let name = port.get("name");
            if ports.len() > 1 {
                out.require(&name);
            }
            out.format_if_any(&name, names::dns_label);
            out.port(&port.get("port"));
            out.require_one_of(&port.get("protocol"), &PROTOCOLS);
            if port.get("appProtocol").is_set() {
                out.label_key(&port.get("appProtocol"));
            }
        }
    }
}

pub(crate) fn warnings(object: &FieldRef) -> Vec<String> {
    let metadata = object.get("metadata");
    let labels = metadata.get("labels");
    if labels.key("endpoints.kubernetes.io/managed-by").str() == "endpoint-controller" {
        return Vec::new();
    }
    let mut warnings = Vec::new();
    for subset in object.get("subsets").items() {
        for list in ["addresses", "notReadyAddresses"] {
            for address in subset.get(list).items() {
                let ip = address.get("ip");
                warnings.extend(ip::address_warning(&ip.path.to_string(), ip.str()));
            }
        }
    }
    warnings
}
