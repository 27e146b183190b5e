//! Computes the EndpointSlices that mirror an Endpoints object.
//!
//! # Invariants
//! - Pure.
//! - Addresses with the same ports are in one slice for each family, which has at most [`ENDPOINTS_MAX`].
//!
//! Source: k8s.io/kubernetes `pkg/controller/endpointslicemirroring/reconciler.go`.

use std::net::IpAddr;

use keelson_client::views::{EndpointAddress, EndpointPort, Endpoints};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::endpoint::subsets::repack;
use crate::endpointslice::reconciler::{MANAGED_BY, SERVICE_NAME};
use crate::endpointslice::{self, TRIGGER_TIME, ports};

/// Of each subset; the default of `--mirroring-max-endpoints-per-subset`.
pub(super) const ENDPOINTS_MAX: usize = 1000;
/// By this value of the label `managed-by` the slices of this controller are known.
pub(super) const MANAGER: &str = "endpointslicemirroring-controller.k8s.io";
const LAST_APPLIED: &str = "kubectl.kubernetes.io/last-applied-configuration";

/// See [`plan`]. Slices are whole objects.
#[derive(Debug, Default)]
pub(super) struct Plan {
    pub(super) create: Vec<Value>,
    pub(super) update: Vec<Value>,
    pub(super) delete: Vec<Value>,
    /// The number of invalid addresses.
    pub(super) invalid: usize,
    /// The number of skipped addresses, invalid ones included.
    pub(super) skipped: usize,
}

/// The endpoints of one family that have the same ports.
struct Group {
    address_type: &'static str,
    ports: Vec<EndpointPort>,
    endpoints: Vec<Value>,
}

/// What has to be written so that the slices in `existing` become those of some Endpoints.
pub(super) fn plan(endpoints: &Value, existing: Vec<Value>) -> Plan {
    let mut plan = Plan::default();
    let mut existing: Vec<_> = existing.into_iter().map(Some).collect();
    for group in groups(endpoints, &mut plan) {
        let mut slice = new_slice(endpoints, &group);
        let is_of_group =
            |current: &&mut Option<Value>| current.as_ref().is_some_and(|current| has_ports(current, &group));
        let mut current = existing.iter_mut().filter(is_of_group).filter_map(Option::take);
        match current.next() {
            Some(first) if is_same(&first, &slice) => {}
            Some(first) => {
                take_place(&mut slice, &first);
                if let Some(metadata) = slice["metadata"].as_object_mut() {
                    metadata.remove("generateName");
                }
                plan.update.push(slice);
            }
            None => plan.create.push(slice),
        }
        plan.delete.extend(current);
    }
    plan.delete.extend(existing.into_iter().flatten());
    // One write instead of two.
    let create = std::mem::take(&mut plan.create);
    for mut slice in create {
        match plan.delete.iter().position(|current| current["addressType"] == slice["addressType"]) {
            Some(at) => {
                take_place(&mut slice, &plan.delete.remove(at));
                plan.update.push(slice);
            }
            None => plan.create.push(slice),
        }
    }
    plan
}

fn groups(endpoints: &Value, plan: &mut Plan) -> Vec<Group> {
    let read = Endpoints::deserialize(endpoints).unwrap_or_default();
    let mut groups: Vec<Group> = Vec::new();
    for subset in repack(&read.subsets) {
        let mut added = 0;
        let ready = subset.addresses.iter().map(|address| (address, true));
        let all = ready.chain(subset.not_ready_addresses.iter().map(|address| (address, false)));
        for (address, is_ready) in all {
            if added == ENDPOINTS_MAX {
                break;
            }
            let Ok(ip) = address.ip.parse::<IpAddr>() else {
                plan.invalid += 1;
                continue;
            };
            added += 1;
            let address_type = if ip.is_ipv6() { "IPv6" } else { "IPv4" };
            let is_it = |group: &Group| group.address_type == address_type && *group.ports == *subset.ports;
            let at = groups.iter().position(is_it).unwrap_or_else(|| {
                groups.push(Group { address_type, ports: subset.ports.to_vec(), endpoints: Vec::new() });
                groups.len() - 1
            });
            groups[at].endpoints.push(endpoint(endpoints, address, ip, is_ready));
        }
        plan.skipped += subset.addresses.len() + subset.not_ready_addresses.len() - added;
    }
    groups
}

fn endpoint(endpoints: &Value, address: &EndpointAddress, ip: IpAddr, is_ready: bool) -> Value {
    let mut endpoint = json!({ "addresses": [ip], "conditions": { "ready": is_ready } });
    if let Some(node) = &address.node_name {
        endpoint["nodeName"] = json!(node);
    }
    if !address.hostname.is_empty() {
        endpoint["hostname"] = json!(address.hostname);
    }
    if let Some(target) = &address.target_ref {
        endpoint["targetRef"] = whole_target(endpoints, address, &target.uid.to_string());
    }
    endpoint
}

/// The reference of an address with the fields that views do not have.
fn whole_target(endpoints: &Value, address: &EndpointAddress, uid: &str) -> Value {
    let subsets = endpoints["subsets"].as_array().into_iter().flatten();
    let lists = subsets.flat_map(|subset| [&subset["addresses"], &subset["notReadyAddresses"]]);
    let mut addresses = lists.filter_map(Value::as_array).flatten();
    let is_it = |current: &&Value| {
        current["ip"] == *address.ip && current["targetRef"]["uid"].as_str().unwrap_or_default() == uid
    };
    addresses.find(is_it).map(|current| current["targetRef"].clone()).unwrap_or_default()
}

fn new_slice(endpoints: &Value, group: &Group) -> Value {
    let metadata = &endpoints["metadata"];
    let name = metadata["name"].as_str().unwrap_or_default();
    let mut slice = endpointslice::new_slice(("Endpoints", name, &metadata["uid"]), group.address_type);
    let mut ports = group.ports.clone();
    ports::sort(&mut ports);
    slice["ports"] = ports.iter().map(endpointslice::port).collect();
    slice["endpoints"] = group.endpoints.clone().into();
    let mut labels = if metadata["labels"].is_object() { metadata["labels"].clone() } else { json!({}) };
    labels[SERVICE_NAME] = name.into();
    labels[MANAGED_BY] = MANAGER.into();
    slice["metadata"]["labels"] = labels;
    let annotations = metadata["annotations"].as_object().into_iter().flatten();
    let mirrored = annotations.filter(|(name, _)| ![TRIGGER_TIME, LAST_APPLIED].contains(&name.as_str()));
    slice["metadata"]["annotations"] = mirrored.map(|(name, value)| (name.clone(), value.clone())).collect();
    slice
}

fn has_ports(slice: &Value, group: &Group) -> bool {
    let ports = Vec::<EndpointPort>::deserialize(&slice["ports"]).unwrap_or_default();
    slice["addressType"] == group.address_type
        && ports.len() == group.ports.len()
        && ports.iter().all(|port| group.ports.contains(port))
}

/// Whether a slice says already what a new one would.
fn is_same(current: &Value, new: &Value) -> bool {
    let endpoints = |slice: &Value| {
        let mut endpoints = slice["endpoints"].as_array().cloned().unwrap_or_default();
        for endpoint in &mut endpoints {
            if let Some(target) = endpoint["targetRef"].as_object_mut() {
                target.remove("resourceVersion");
            }
        }
        endpoints.sort_by_cached_key(Value::to_string);
        endpoints
    };
    let is_equal = |name: &str| {
        let (current, new) = (&current["metadata"][name], &new["metadata"][name]);
        current == new || (current.is_null() && *new == json!({}))
    };
    ["labels", "annotations", "ownerReferences"].into_iter().all(is_equal)
        && endpoints(current) == endpoints(new)
}

/// Gives a new slice the name of one that is there, which it replaces.
fn take_place(slice: &mut Value, current: &Value) {
    let metadata = slice["metadata"].as_object_mut().expect("a slice has metadata");
    for name in ["name", "resourceVersion"] {
        metadata.insert(name.to_owned(), current["metadata"][name].clone());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoints(subsets: Value) -> Value {
        json!({
            "metadata": {
                "name": "db", "uid": "e", "labels": { "a": "b" },
                "annotations": { "example.com/x": "y", TRIGGER_TIME: "z", LAST_APPLIED: "{}" },
            },
            "subsets": subsets,
        })
    }

    #[test]
    fn slices_say_what_endpoints_say() {
        let target = json!({ "kind": "Pod", "name": "p", "uid": "u", "fieldPath": "f" });
        let port = json!([{ "name": "sql", "port": 5432, "protocol": "TCP" }]);
        let one = endpoints(json!([
            { "addresses": [{ "ip": "1.1.1.1", "targetRef": target }, { "ip": "fd00::1" }], "ports": port },
            { "notReadyAddresses": [{ "ip": "1.1.1.2", "hostname": "h" }], "ports": port },
        ]));
        let first = plan(&one, vec![]);
        assert_eq!((first.create.len(), first.update.len(), first.skipped), (2, 0, 0));
        let slice = first.create.iter().find(|slice| slice["addressType"] == "IPv4").unwrap();
        let expected = json!([
            { "addresses": ["1.1.1.1"], "conditions": { "ready": true }, "targetRef": target },
            { "addresses": ["1.1.1.2"], "conditions": { "ready": false }, "hostname": "h" },
        ]);
        assert_eq!(slice["endpoints"], expected);
        assert_eq!(slice["metadata"]["annotations"], json!({ "example.com/x": "y" }));
        assert_eq!(slice["metadata"]["labels"], json!({ "a": "b", SERVICE_NAME: "db", MANAGED_BY: MANAGER }));

        let mut current = first.create;
        current.iter_mut().for_each(|slice| slice["metadata"]["name"] = slice["addressType"].clone());
        let again = plan(&one, current.clone());
        assert!(again.create.is_empty() && again.update.is_empty() && again.delete.is_empty(), "{again:?}");

        // Another port: the slice with the old one takes it.
        let other = endpoints(
            json!([{ "addresses": [{ "ip": "1.1.1.1" }], "ports": [{ "port": 1, "protocol": "TCP" }] }]),
        );
        let changed = plan(&other, current);
        assert_eq!((changed.create.len(), changed.update.len(), changed.delete.len()), (0, 1, 1));
        assert_eq!(changed.update[0]["metadata"]["name"], "IPv4");
    }

    #[test]
    fn what_is_no_address_and_what_is_too_much_is_counted() {
        let addresses: Vec<Value> =
            (0..1100).map(|at| json!({ "ip": format!("10.0.{}.{}", at / 200, at % 200) })).collect();
        let mut subsets = json!([{ "addresses": addresses, "ports": [{ "port": 1 }] }]);
        subsets[0]["addresses"][0]["ip"] = "0.no".into();
        let plan = plan(&endpoints(subsets), vec![]);
        assert_eq!((plan.invalid, plan.skipped), (1, 100));
        assert_eq!(plan.create[0]["endpoints"].as_array().unwrap().len(), ENDPOINTS_MAX);
    }
}
