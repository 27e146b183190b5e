//! Validation of Endpoints.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/validation` (`ValidateEndpoints`), `pkg/registry/core/endpoint`.

use super::faults::Faults;
use super::internal;
use super::ip;
use super::metadata::{self, subdomain_name};
use super::place::Place;
use super::services::PROTOCOLS;
use crate::names;

pub(crate) fn created(out: &mut Faults, object: &Place) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    subsets(out, &object.get("subsets"));
}

pub(crate) fn updated(out: &mut Faults, object: &Place, old: &Place) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    let (new, held) = (object.get("subsets"), old.get("subsets"));
    if !internal::same("[]core.EndpointSubset", new.value, held.value) {
        subsets(out, &new);
    }
}

fn subsets(out: &mut Faults, subsets: &Place) {
    for subset in subsets.items() {
        let (ready, other, ports) =
            (subset.get("addresses"), subset.get("notReadyAddresses"), subset.get("ports"));
        if ready.is_empty() && other.is_empty() {
            out.required(&subset, "must specify `addresses` or `notReadyAddresses`");
        }
        for address in ready.items().chain(other.items()) {
            let (ip, node) = (address.get("ip"), address.get("nodeName"));
            out.ip(&ip, &[]);
            out.form_if_any(&address.get("hostname"), names::dns_label);
            if node.is_set() {
                out.form(&node, names::dns_subdomain);
            }
            out.form(&ip, ip::endpoint);
        }
        for port in ports.items() {
            let name = port.get("name");
            if ports.len() > 1 {
                out.need(&name);
            }
            out.form_if_any(&name, names::dns_label);
            out.port(&port.get("port"));
            out.need_one_of(&port.get("protocol"), &PROTOCOLS);
            if port.get("appProtocol").is_set() {
                out.label_key(&port.get("appProtocol"));
            }
        }
    }
}

pub(crate) fn warnings(object: &Place) -> Vec<String> {
    let metadata = object.get("metadata");
    let labels = metadata.get("labels");
    if labels.key("endpoints.kubernetes.io/managed-by").text() == "endpoint-controller" {
        return Vec::new();
    }
    let mut warnings = Vec::new();
    for subset in object.get("subsets").items() {
        for list in ["addresses", "notReadyAddresses"] {
            for address in subset.get(list).items() {
                let ip = address.get("ip");
                warnings.extend(ip::address_warning(&ip.path.to_string(), ip.text()));
            }
        }
    }
    warnings
}
