//! API objects for tests, in the namespace `default`.

use keelson_client::views::{EndpointSlice, Node, Object, Service};
use serde::Deserialize;
use serde_json::{Value, json};

/// The Node `here`.
pub(crate) fn node(pod_cidrs: &[&str], addresses: &[&str]) -> Value {
    let addresses: Value =
        addresses.iter().map(|address| json!({ "type": "InternalIP", "address": address })).collect();
    json!({
        "kind": "Node",
        "metadata": { "name": "here" },
        "spec": { "podCIDRs": pod_cidrs },
        "status": { "addresses": addresses },
    })
}

/// A Service with port 80 and `node_port` for TCP and UDP, and the further fields of `spec`.
pub(crate) fn service(name: &str, cluster_ip: &str, node_port: u16, spec: Value) -> Value {
    let ports = ["TCP", "UDP"]
        .map(|name| json!({ "name": name, "protocol": name, "port": 80, "nodePort": node_port }));
    let mut service = json!({
        "kind": "Service",
        "metadata": { "name": name, "namespace": "default" },
        "spec": { "clusterIPs": [cluster_ip], "ports": ports },
    });
    merge(&mut service["spec"], &spec);
    service
}

/// The EndpointSlice of a Service, with port 8080. An endpoint is an address and words: `away` for another node, `unready`,
/// `terminating`, and the hints `zone=NAME` and `node=NAME`.
pub(crate) fn slice(service: &str, endpoints: &[&str]) -> Value {
    let is_v6 = endpoints.first().is_some_and(|first| first.contains(':'));
    let endpoints = endpoints.iter().map(|text| {
        let words: Vec<&str> = text.split(' ').collect();
        let (is_unready, is_terminating) = (words.contains(&"unready"), words.contains(&"terminating"));
        let hints = |prefix| -> Value {
            words.iter().filter_map(|word| word.strip_prefix(prefix)).map(|name| json!({ "name": name })).collect()
        };
        json!({
            "addresses": [words[0]],
            "nodeName": if words.contains(&"away") { "away" } else { "here" },
            "conditions": { "ready": !is_unready && !is_terminating, "serving": !is_unready, "terminating": is_terminating },
            "hints": { "forZones": hints("zone="), "forNodes": hints("node=") },
        })
    });
    json!({
        "kind": "EndpointSlice",
        "metadata": {
            "name": if is_v6 { format!("{service}-6") } else { service.to_owned() },
            "namespace": "default",
            "labels": { "kubernetes.io/service-name": service },
        },
        "addressType": if is_v6 { "IPv6" } else { "IPv4" },
        "ports": (["TCP", "UDP"].map(|name| json!({ "name": name, "protocol": name, "port": 8080 }))),
        "endpoints": endpoints.collect::<Value>(),
    })
}

/// Sets each field of `fields`.
pub(crate) fn merge(object: &mut Value, fields: &Value) {
    fields.as_object().into_iter().flatten().for_each(|(name, value)| object[name] = value.clone());
}

pub(crate) fn decode(object: &Value) -> Object {
    match object["kind"].as_str() {
        Some("Node") => Node::deserialize(object).unwrap().into(),
        Some("Service") => Service::deserialize(object).unwrap().into(),
        _ => EndpointSlice::deserialize(object).unwrap().into(),
    }
}
