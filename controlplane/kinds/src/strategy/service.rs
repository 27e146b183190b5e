//! The fields that each type of Service needs, and their removal when the type changes.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/strategy.go`.

use std::collections::BTreeSet;

use keelson_schema::{Object, Value};

use super::semantic_equal;
use crate::tree::{is_empty, items, object_at_mut, text};

/// Whether the service has a cluster IP, including "None".
pub fn needs_cluster_ip(service: &Object) -> bool {
    text(service, &["spec", "type"]) != "ExternalName"
}

pub fn needs_node_ports(service: &Object) -> bool {
    matches!(text(service, &["spec", "type"]), "NodePort" | "LoadBalancer")
}

/// Whether missing node ports are allocated automatically.
pub fn allocates_node_ports(service: &Object) -> bool {
    let said = service.at(&["spec", "allocateLoadBalancerNodePorts"]).and_then(Value::as_bool);
    needs_node_ports(service) && (!is_load_balancer(service) || said != Some(false))
}

fn is_load_balancer(service: &Object) -> bool {
    text(service, &["spec", "type"]) == "LoadBalancer"
}

pub fn needs_health_check_node_port(service: &Object) -> bool {
    is_load_balancer(service) && text(service, &["spec", "externalTrafficPolicy"]) == "Local"
}

fn is_externally_accessible(service: &Object) -> bool {
    needs_node_ports(service)
        || text(service, &["spec", "type"]) == "ClusterIP" && !is_empty(service.at(&["spec", "externalIPs"]))
}

/// A predicate, and the fields to drop when it stops holding; the fields of one list are dropped together.
type Need = (fn(&Object) -> bool, &'static [&'static [&'static str]]);

/// Drops unchanged fields that the old type needed and the new one does not.
pub(super) fn drop_unneeded(service: &mut Object, old: &Object) {
    let needs: [Need; 5] = [
        (needs_cluster_ip, &[&["clusterIP", "clusterIPs"], &["ipFamilies"], &["ipFamilyPolicy"]]),
        (needs_health_check_node_port, &[&["healthCheckNodePort"]]),
        (is_load_balancer, &[&["allocateLoadBalancerNodePorts"]]),
        (is_load_balancer, &[&["loadBalancerClass"]]),
        (is_externally_accessible, &[&["externalTrafficPolicy"]]),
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
        needs_node_ports(old) && !needs_node_ports(service) && ports(old).is_superset(&ports(service));
    let idle: Vec<&str> = needs
        .iter()
        .filter(|(needs, _)| needs(old) && !needs(service))
        .flat_map(|(_, together)| together.iter())
        .filter(|fields| {
            fields.iter().all(|field| semantic_equal(service.at(&["spec", field]), old.at(&["spec", field])))
        })
        .flat_map(|fields| fields.iter().copied())
        .collect();
    let keeps_balancer = is_load_balancer(service);
    if let Some(spec) = object_at_mut(service, &["spec"]) {
        for field in idle {
            spec.remove(field);
        }
        if bare_ports {
            items(spec, "ports").for_each(|port| drop(port.remove("nodePort")));
        }
    }
    if !keeps_balancer && let Some(status) = object_at_mut(service, &["status"]) {
        status.remove("loadBalancer");
    }
}
