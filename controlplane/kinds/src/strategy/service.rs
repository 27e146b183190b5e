//! The fields that each type of Service needs, and their removal when the type changes.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/strategy.go`.

use std::collections::BTreeSet;

use keelson_schema::{Object, Value};

use super::same;
use crate::tree::{below, is_empty, items, text};

/// Whether the service has a cluster IP, including "None".
pub fn wants_address(service: &Object) -> bool {
    text(service, &["spec", "type"]) != "ExternalName"
}

pub fn wants_node_ports(service: &Object) -> bool {
    matches!(text(service, &["spec", "type"]), "NodePort" | "LoadBalancer")
}

/// Whether missing node ports are allocated automatically.
pub fn draws_node_ports(service: &Object) -> bool {
    let said = service.at(&["spec", "allocateLoadBalancerNodePorts"]).and_then(Value::as_bool);
    wants_node_ports(service) && (!is_balanced(service) || said != Some(false))
}

fn is_balanced(service: &Object) -> bool {
    text(service, &["spec", "type"]) == "LoadBalancer"
}

pub fn has_checks(service: &Object) -> bool {
    is_balanced(service) && text(service, &["spec", "externalTrafficPolicy"]) == "Local"
}

fn is_reached_from_outside(service: &Object) -> bool {
    wants_node_ports(service)
        || text(service, &["spec", "type"]) == "ClusterIP" && !is_empty(service.at(&["spec", "externalIPs"]))
}

/// A predicate, and the fields to drop when it stops holding; the fields of one list are dropped together.
type Need = (fn(&Object) -> bool, &'static [&'static [&'static str]]);

/// Drops unchanged fields that the old type needed and the new one does not.
pub(super) fn drop_unneeded(service: &mut Object, old: &Object) {
    let needs: [Need; 5] = [
        (wants_address, &[&["clusterIP", "clusterIPs"], &["ipFamilies"], &["ipFamilyPolicy"]]),
        (has_checks, &[&["healthCheckNodePort"]]),
        (is_balanced, &[&["allocateLoadBalancerNodePorts"]]),
        (is_balanced, &[&["loadBalancerClass"]]),
        (is_reached_from_outside, &[&["externalTrafficPolicy"]]),
    ];
    let ports = |service: &Object| {
        let ports = service.object("spec").map(|spec| spec.list("ports")).unwrap_or_default();
        ports
            .iter()
            .filter_map(Value::as_object)
            .filter_map(|port| port.get("nodePort").and_then(Value::as_i64))
            .collect::<BTreeSet<_>>()
    };
    let bare_ports =
        wants_node_ports(old) && !wants_node_ports(service) && ports(old).is_superset(&ports(service));
    let idle: Vec<&str> = needs
        .iter()
        .filter(|(needs, _)| needs(old) && !needs(service))
        .flat_map(|(_, together)| together.iter())
        .filter(|fields| {
            fields.iter().all(|field| same(service.at(&["spec", field]), old.at(&["spec", field])))
        })
        .flat_map(|fields| fields.iter().copied())
        .collect();
    let keeps_balancer = is_balanced(service);
    if let Some(spec) = below(service, &["spec"]) {
        for field in idle {
            spec.remove(field);
        }
        if bare_ports {
            items(spec, "ports").for_each(|port| drop(port.remove("nodePort")));
        }
    }
    if !keeps_balancer && let Some(status) = below(service, &["status"]) {
        status.remove("loadBalancer");
    }
}
