//! Keeps a Service's `clusterIP` and `clusterIPs` consistent, and preserves allocated values that an update omits.
//!
//! Runs before the missing values are allocated.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/storage` (`normalizeClusterIPs`, `patchAllocatedValues`).

use std::collections::BTreeMap;

use keelson_schema::{Object, Text, Value};

use super::ip_families::{address, family_of};
use super::service::{allocates_node_ports, needs_cluster_ip, needs_health_check_node_port};
use crate::tree::{is_empty, items, put, text};

const CLUSTER_IP: [&str; 2] = ["spec", "clusterIP"];
const CLUSTER_IPS: [&str; 2] = ["spec", "clusterIPs"];

/// Normalizes a new service, or an update of `old`.
pub fn normalize(service: &mut Object, old: Option<&Object>) {
    match old {
        None => create(service),
        Some(old) => update(service, old),
    }
}

/// Adds the fields that older servers did not store, and drops one that they stored needlessly.
///
/// A headless service from before dual-stack counts as IPv4, as those clusters were.
pub fn default_on_read(service: &mut Object) {
    if !needs_cluster_ip(service) {
        put(service.child("spec"), "internalTrafficPolicy", None);
        return;
    }
    create(service);
    if !is_empty(service.at(&["spec", "ipFamilies"])) {
        return;
    }
    let is_free = is_empty(service.at(&["spec", "selector"]));
    let families: Vec<&str> = match text(service, &CLUSTER_IP) {
        "None" if is_free => vec!["IPv4", "IPv6"],
        "None" => vec!["IPv4"],
        _ => {
            let addresses = service.object("spec").map(|spec| spec.list("clusterIPs")).unwrap_or_default();
            let addresses = addresses.iter().filter_map(Value::as_str).filter_map(address);
            addresses.map(family_of).collect()
        }
    };
    if !families.is_empty() {
        let policy = if families.len() == 1 { "SingleStack" } else { "RequireDualStack" };
        let spec = service.child("spec");
        spec.set(Text::fixed("ipFamilies"), Value::List(families.into_iter().map(Value::from).collect()));
        spec.set(Text::fixed("ipFamilyPolicy"), Value::from(policy));
    }
}

/// A client may set `clusterIP` alone.
fn create(service: &mut Object) {
    if is_empty(service.at(&CLUSTER_IPS)) {
        copy_cluster_ip(service);
    }
}

fn copy_cluster_ip(service: &mut Object) {
    let one = service.at(&CLUSTER_IP).cloned().filter(|one| !is_empty(Some(one)));
    if let Some(one) = one {
        service.child("spec").set(Text::fixed("clusterIPs"), Value::List(vec![one]));
    }
}

/// Omitted values are preserved; of `clusterIP` and `clusterIPs`, the one that changed wins.
fn update(service: &mut Object, old: &Object) {
    if needs_cluster_ip(old) && needs_cluster_ip(service) {
        keep_if_empty(service, old, "clusterIP");
        keep_if_empty(service, old, "clusterIPs");
    }
    if allocates_node_ports(old) && allocates_node_ports(service) {
        keep_node_ports(service, old);
    }
    if needs_health_check_node_port(old) && needs_health_check_node_port(service) {
        keep_if_empty(service, old, "healthCheckNodePort");
    }
    let (one, old_one) = (text(service, &CLUSTER_IP), text(old, &CLUSTER_IP));
    if one == old_one {
        keep_if_empty(service, old, "clusterIPs");
    } else if service.at(&CLUSTER_IPS) == old.at(&CLUSTER_IPS) {
        put(service.child("spec"), "clusterIPs", None);
        copy_cluster_ip(service);
    }
}

fn keep_if_empty(service: &mut Object, old: &Object, name: &'static str) {
    let found = service.at(&["spec", name]);
    if is_empty(found) || found.and_then(Value::as_i64) == Some(0) {
        put(service.child("spec"), name, old.at(&["spec", name]).cloned());
    }
}

/// Preserves node ports by port name, unless another port now has the number.
fn keep_node_ports(service: &mut Object, old: &Object) {
    let given = |service: &Object| -> BTreeMap<String, i64> {
        let ports = service.object("spec").map(|spec| spec.list("ports")).unwrap_or_default();
        let ports = ports.iter().filter_map(Value::as_object);
        ports.map(|port| (text(port, &["name"]).to_owned(), node_port(port))).collect()
    };
    let (taken, previous) = (given(service), given(old));
    for port in items(service.child("spec"), "ports").filter(|port| node_port(port) == 0) {
        let kept = previous.get(text(port, &["name"])).copied().unwrap_or_default();
        if kept != 0 && !taken.values().any(|taken| *taken == kept) {
            port.set(Text::fixed("nodePort"), Value::Int(kept));
        }
    }
}

fn node_port(port: &Object) -> i64 {
    port.get("nodePort").and_then(Value::as_i64).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn service(one: &str, all: &[&str]) -> Object {
        let mut service = Object::new();
        let spec = service.child("spec");
        spec.set("type", Value::from("ClusterIP"));
        put(spec, "clusterIP", Some(one).filter(|one| !one.is_empty()).map(Value::from));
        let all: Vec<_> = all.iter().copied().map(Value::from).collect();
        put(spec, "clusterIPs", Some(Value::List(all)).filter(|all| !is_empty(Some(all))));
        service
    }

    #[test]
    fn one_address_is_a_list_of_one() {
        let mut new = service("None", &[]);
        create(&mut new);
        assert_eq!(new, service("None", &["None"]));
    }

    /// As `defaultOnRead` of upstream's storage of services.
    #[test]
    fn a_service_of_an_older_server_says_its_families() {
        let mut old = service("10.0.0.1", &[]);
        default_on_read(&mut old);
        let spec = old.object("spec").unwrap();
        assert_eq!(spec.str("ipFamilyPolicy"), Some("SingleStack"));
        assert_eq!(spec.list("ipFamilies"), [Value::from("IPv4")]);
        assert_eq!(spec.list("clusterIPs"), [Value::from("10.0.0.1")]);
        let mut headless = service("None", &[]);
        default_on_read(&mut headless);
        assert_eq!(headless.object("spec").unwrap().list("ipFamilies").len(), 2);
        let mut outside = service("", &[]);
        outside.child("spec").set("type", Value::from("ExternalName"));
        let wanted = outside.clone();
        outside.child("spec").set("internalTrafficPolicy", Value::from("Cluster"));
        default_on_read(&mut outside);
        assert_eq!(outside, wanted);
    }

    #[test]
    fn a_client_that_leaves_addresses_out_keeps_them() {
        let old = service("10.0.0.1", &["10.0.0.1", "fd00::1"]);
        let mut new = service("", &[]);
        update(&mut new, &old);
        assert_eq!(new, old);
        let mut new = service("10.0.0.2", &["10.0.0.1", "fd00::1"]);
        update(&mut new, &old);
        assert_eq!(new, service("10.0.0.2", &["10.0.0.2"]));
    }
}
