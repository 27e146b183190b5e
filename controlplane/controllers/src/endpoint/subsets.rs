//! Computes, repacks and truncates the subsets of Endpoints.
//!
//! # Invariants
//! - Pure.
//! - The order is that of kube-controller-manager, which is that of the hashes of Go's structs.
//!
//! Source: k8s.io/kubernetes `pkg/api/v1/endpoints/util.go`, `pkg/controller/endpoint`.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::IpAddr;
use std::sync::Arc;

use keelson_client::views::{EndpointAddress, EndpointPort, EndpointSubset, Pod, Service};

use crate::endpointslice::ports::{self, hash, pointer};
use crate::endpointslice::{reconciler, services};

/// The capacity of Endpoints; EndpointSlices have all addresses.
pub(super) const ADDRESSES_MAX: usize = 1000;

/// The subsets of a service with these pods.
pub(super) fn of(service: &Service, pods: &[Arc<Pod>]) -> Vec<EndpointSubset> {
    let with_not_ready = service.spec.publish_not_ready_addresses;
    let mut subsets = Vec::new();
    for pod in pods.iter().filter(|pod| services::is_endpoint(pod)) {
        if pod.metadata.is_deleting() && !with_not_ready {
            continue;
        }
        let Some(address) = address(service, pod) else { continue };
        let is_ready = with_not_ready || pod.is_ready();
        let subset = |ports: Vec<EndpointPort>| {
            let (addresses, not_ready_addresses) =
                if is_ready { (vec![address.clone()], vec![]) } else { (vec![], vec![address.clone()]) };
            EndpointSubset {
                addresses: addresses.into(),
                not_ready_addresses: not_ready_addresses.into(),
                ports: ports.into(),
            }
        };
        if service.spec.ports.is_empty() && !reconciler::has_cluster_ip(service) {
            subsets.push(subset(Vec::new()));
        }
        let ports = ports::of(service, &ports::resolve(service, pod));
        subsets.extend(ports.into_iter().map(|port| subset(vec![port])));
    }
    repack(&subsets)
}

/// The address of a pod in the first family of a service, if it has one.
fn address(service: &Service, pod: &Pod) -> Option<EndpointAddress> {
    let is_v6 = match (service.spec.ip_families.first(), service.spec.cluster_ips.first()) {
        (Some(family), _) => **family == *"IPv6",
        (None, Some(ip)) if **ip != *"None" => ip.contains(':'),
        _ => pod.status.pod_ips.first().is_some_and(IpAddr::is_ipv6),
    };
    let ip = pod.status.pod_ips.iter().find(|ip| ip.is_ipv6() == is_v6)?;
    Some(EndpointAddress {
        ip: ip.to_string().into(),
        hostname: services::hostname(pod, service).map(|name| (**name).into()).unwrap_or_default(),
        node_name: pod.node_name.clone(),
        target_ref: Some(reconciler::reference(pod)),
    })
}

/// The IP and the target's UID: host-network pods share their node's IP.
type Key = (Box<str>, String);

/// Groups addresses with the same ports, and ports with the same addresses. Not ready wins over ready.
pub(crate) fn repack(subsets: &[EndpointSubset]) -> Vec<EndpointSubset> {
    let mut known: BTreeMap<Key, &EndpointAddress> = BTreeMap::new();
    // None for addresses without a port.
    let mut by_port: Vec<(Option<&EndpointPort>, BTreeMap<Key, bool>)> = Vec::new();
    for subset in subsets {
        let ports: Vec<_> = match &subset.ports[..] {
            [] => vec![None],
            ports => ports.iter().map(Some).collect(),
        };
        for port in ports {
            let at = by_port.iter().position(|(existing, _)| *existing == port).unwrap_or_else(|| {
                by_port.push((port, BTreeMap::new()));
                by_port.len() - 1
            });
            let ready = subset.addresses.iter().map(|address| (address, true));
            for (address, is_ready) in
                ready.chain(subset.not_ready_addresses.iter().map(|address| (address, false)))
            {
                let target = address.target_ref.as_ref();
                let key =
                    (address.ip.clone(), target.map(|target| target.uid.to_string()).unwrap_or_default());
                known.entry(key.clone()).or_insert(address);
                let existing = by_port[at].1.entry(key).or_insert(is_ready);
                *existing &= is_ready;
            }
        }
    }
    let mut by_addresses: BTreeMap<BTreeMap<Key, bool>, Vec<EndpointPort>> = BTreeMap::new();
    for (port, addresses) in by_port {
        by_addresses.entry(addresses).or_default().extend(port.cloned());
    }
    let mut packed: Vec<_> = by_addresses
        .into_iter()
        .map(|(addresses, mut ports)| {
            let of = |wanted: bool| {
                let some = addresses.iter().filter(|(_, is_ready)| **is_ready == wanted);
                some.map(|(key, _)| known[key].clone()).collect()
            };
            ports.sort_by_cached_key(|port| hash(&format!("(v1.EndpointPort){}", dumped_port(port))));
            EndpointSubset { addresses: of(true), not_ready_addresses: of(false), ports: ports.into() }
        })
        .collect();
    if packed.len() > 1 {
        packed.sort_by_cached_key(|subset| hash(&dumped(subset)));
    }
    packed
}

/// A subset as Go's `dump.ForHash` writes it.
fn dumped(subset: &EndpointSubset) -> String {
    let list = |kind: &str, items: Vec<String>| match &items[..] {
        [] => format!("([]v1.{kind})<nil>"),
        _ => format!("([]v1.{kind})[{}]", items.join(" ")),
    };
    let addresses = |addresses: &[EndpointAddress]| {
        list("EndpointAddress", addresses.iter().map(dumped_address).collect())
    };
    format!(
        "(v1.EndpointSubset){{Addresses:{} NotReadyAddresses:{} Ports:{}}}",
        addresses(&subset.addresses),
        addresses(&subset.not_ready_addresses),
        list("EndpointPort", subset.ports.iter().map(dumped_port).collect())
    )
}

fn dumped_port(port: &EndpointPort) -> String {
    let EndpointPort { name, protocol, port, app_protocol } = port;
    let (port, app_protocol) = (port.unwrap_or_default(), pointer(app_protocol));
    format!(
        "{{Name:(string){name} Port:(int32){port} Protocol:(v1.Protocol){protocol} AppProtocol:(*string){app_protocol}}}"
    )
}

fn dumped_address(address: &EndpointAddress) -> String {
    let EndpointAddress { ip, hostname, node_name, target_ref } = address;
    let node = node_name.as_deref().unwrap_or("<nil>");
    let mut text = format!(
        "{{IP:(string){ip} Hostname:(string){hostname} NodeName:(*string){node} TargetRef:(*v1.ObjectReference)"
    );
    match target_ref {
        Some(target) => write!(
            text,
            "{{Kind:(string){} Namespace:(string){} Name:(string){} UID:(types.UID){} APIVersion:(string) \
             ResourceVersion:(string) FieldPath:(string)}}}}",
            target.kind, target.namespace, target.name, target.uid
        ),
        None => write!(text, "<nil>}}"),
    }
    .expect("writing to a string");
    text
}

/// Truncates each subset in proportion, keeping ready addresses first; returns whether any were dropped.
pub(super) fn truncate(subsets: &mut [EndpointSubset]) -> bool {
    let ready: usize = subsets.iter().map(|subset| subset.addresses.len()).sum();
    let not_ready: usize = subsets.iter().map(|subset| subset.not_ready_addresses.len()).sum();
    if ready + not_ready <= ADDRESSES_MAX {
        return false;
    }
    let cuts_ready = ready > ADDRESSES_MAX;
    let (room, all) = if cuts_ready { (ADDRESSES_MAX, ready) } else { (ADDRESSES_MAX - ready, not_ready) };
    let mut left = room;
    for subset in subsets {
        let list = if cuts_ready { &mut subset.addresses } else { &mut subset.not_ready_addresses };
        // Rounded up, so the last one may have less.
        let share = (list.len() * room).div_ceil(all).min(left);
        let mut kept = std::mem::take(list).into_vec();
        kept.truncate(share);
        left -= kept.len();
        *list = kept.into();
        if cuts_ready {
            subset.not_ready_addresses = Box::default();
        }
    }
    true
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn address(ip: &str) -> EndpointAddress {
        EndpointAddress { ip: ip.into(), ..EndpointAddress::default() }
    }

    fn port(name: &str, number: u16) -> EndpointPort {
        EndpointPort {
            name: name.into(),
            protocol: "TCP".into(),
            port: Some(number.into()),
            ..EndpointPort::default()
        }
    }

    fn subset(ready: &[&str], not_ready: &[&str], ports: &[EndpointPort]) -> EndpointSubset {
        let addresses = |ips: &[&str]| ips.iter().map(|ip| address(ip)).collect();
        EndpointSubset {
            addresses: addresses(ready),
            not_ready_addresses: addresses(not_ready),
            ports: ports.into(),
        }
    }

    /// The hashes are those of `DeepHashObject` of Kubernetes 1.37.
    #[test]
    fn subsets_have_the_order_of_gos_hashes() {
        assert_eq!(hash(&dumped(&subset(&[], &["1.2.3.4"], &[]))), 0x4b67_fd63_c52c_2545_6f2b_fe51_caa9_9231);
        let full = json!({
            "addresses": [
                { "ip": "1.2.3.4", "nodeName": "n", "targetRef": { "kind": "Pod", "namespace": "ns", "name": "a", "uid": "u" } },
                { "ip": "1.2.3.5", "hostname": "h" },
            ],
            "ports": [{ "name": "http", "port": 80, "protocol": "TCP" }],
        });
        let full: EndpointSubset = serde_json::from_value(full).unwrap();
        assert_eq!(hash(&dumped(&full)), 0x2585_1056_5ce8_7c65_5100_89ad_492e_ede3);
    }

    #[test]
    fn addresses_with_the_same_ports_are_together() {
        let (a, b) = (port("a", 1), port("b", 2));
        let one = |ip: &str, port: &EndpointPort| subset(&[ip], &[], std::slice::from_ref(port));
        let packed =
            repack(&[one("1.1.1.2", &a), one("1.1.1.2", &b), one("1.1.1.1", &a), one("1.1.1.1", &b)]);
        assert_eq!(packed.len(), 1);
        assert_eq!((packed[0].addresses.len(), packed[0].ports.len()), (2, 2));
        assert_eq!(&*packed[0].addresses[0].ip, "1.1.1.1");
        assert_eq!(repack(&packed), packed, "it is the one form");
        let packed = repack(&[one("1.1.1.2", &a), one("1.1.1.1", &b)]);
        assert_eq!(packed.len(), 2);
        let packed = repack(&[one("1.1.1.2", &a), subset(&[], &["1.1.1.2"], &[a])]);
        assert_eq!((packed[0].addresses.len(), packed[0].not_ready_addresses.len()), (0, 1));
        assert_eq!(repack(&[subset(&["1.1.1.1"], &[], &[])])[0].addresses.len(), 1, "no port is needed");
    }

    #[test]
    fn each_subset_keeps_its_share_and_ready_addresses_go_last() {
        let check = |counts: &[[usize; 2]], expected: &[[usize; 2]]| {
            let subset = |[ready, not_ready]: &[usize; 2]| {
                subset(&vec!["1.1.1.1"; *ready], &vec!["1.1.1.1"; *not_ready], &[])
            };
            let mut subsets: Vec<_> = counts.iter().map(subset).collect();
            assert_eq!(truncate(&mut subsets), counts != expected);
            let left: Vec<_> = subsets
                .iter()
                .map(|subset| [subset.addresses.len(), subset.not_ready_addresses.len()])
                .collect();
            assert_eq!(left, expected);
        };
        check(&[[600, 400]], &[[600, 400]]);
        check(&[[900, 400]], &[[900, 100]]);
        check(&[[900, 400], [600, 0]], &[[600, 0], [400, 0]]);
        check(&[[400, 300], [400, 101]], &[[400, 150], [400, 50]]);
    }
}
