//! Resolves the target ports of Services, and orders them.
//!
//! # Invariants
//! - Ports are written in the order in which kube-controller-manager writes them, which is that of the hashes of Go's structs, so
//!   that either of two controllers leaves what the other has written.
//!
//! Source: k8s.io/endpointslice `utils.go` (`FindPort`), `util/controller_utils.go`; k8s.io/apimachinery `util/dump`.

use std::sync::Arc;

use keelson_client::views::{Container, EndpointPort, IntOrString, Pod, Service, ServicePort};

/// The number of a service's port at a pod; none if the pod has no port of that name.
pub(crate) fn find(pod: &Pod, port: &ServicePort) -> Option<u16> {
    let name = match &port.target_port {
        IntOrString::Int(number) => return u16::try_from(*number).ok(),
        IntOrString::String(name) => name,
    };
    let stays = |container: &&Container| &*container.restart_policy == "Always";
    let containers = pod.spec.containers.iter().chain(pod.spec.init_containers.iter().filter(stays));
    let mut ports = containers.flat_map(|container| &container.ports);
    let found = ports
        .find(|current| *current.name == **name && protocol(&current.protocol) == protocol(&port.protocol));
    found.map(|found| found.container_port)
}

/// The target ports at a pod, in the Service's order; none for those that the pod lacks.
pub(crate) fn resolve(service: &Service, pod: &Pod) -> Vec<Option<u16>> {
    service.spec.ports.iter().map(|port| find(pod, port)).collect()
}

/// The ports of endpoints at which a service's ports are found at `numbers`.
pub(crate) fn of(service: &Service, numbers: &[Option<u16>]) -> Vec<EndpointPort> {
    let ports = service.spec.ports.iter().zip(numbers).filter(|(_, number)| number.is_some());
    ports
        .map(|(port, number)| EndpointPort {
            name: Arc::clone(&port.name),
            protocol: protocol(&port.protocol).into(),
            port: number.map(i32::from),
            app_protocol: Arc::clone(&port.app_protocol),
        })
        .collect()
}

fn protocol(named: &str) -> &str {
    if named.is_empty() { "TCP" } else { named }
}

/// A `*string` as Go prints it.
pub(crate) fn pointer(text: &str) -> &str {
    if text.is_empty() { "<nil>" } else { text }
}

/// Brings the ports of an EndpointSlice into their order.
pub(crate) fn sort(ports: &mut [EndpointPort]) {
    ports.sort_by_cached_key(|EndpointPort { name, protocol, port, app_protocol }| {
        hash(&format!(
            "(v1.EndpointPort){{Name:(*string){name} Protocol:(*v1.Protocol){protocol} Port:(*int32){} AppProtocol:(*string){}}}",
            port.unwrap_or_default(),
            pointer(app_protocol)
        ))
    });
}

/// FNV-1a with 128 bits.
pub(crate) fn hash(text: &str) -> u128 {
    const OFFSET: u128 = 0x6c62_272e_07bb_0142_62b8_2175_6295_c58d;
    const PRIME: u128 = (1 << 88) + (1 << 8) + 0x3b;
    text.bytes().fold(OFFSET, |hash, byte| (hash ^ u128::from(byte)).wrapping_mul(PRIME))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The texts and hashes are those of `DeepHashObject` of Kubernetes 1.37.
    #[test]
    fn ports_have_the_order_of_gos_hashes() {
        let text = "(v1.EndpointPort){Name:(*string)http Protocol:(*v1.Protocol)TCP Port:(*int32)80 AppProtocol:(*string)<nil>}";
        assert_eq!(hash(text), 0xb6c4_d325_122a_5ba6_f795_b0bb_ffce_bb6f);
        assert_eq!(hash("([]v1.EndpointPort)[]"), 0xb823_fa27_7840_572f_948b_7ebd_b09f_7a1d);
        let port = |name: &str, app: &str| EndpointPort {
            name: name.into(),
            protocol: "TCP".into(),
            port: Some(80),
            app_protocol: app.into(),
        };
        let mut ports = [port("", "x"), port("http", "")];
        sort(&mut ports);
        // b6c4... and ef12...
        assert_eq!(ports.map(|port| port.name.to_string()), ["http", ""]);
    }

    #[test]
    fn a_named_port_is_looked_up_in_containers_and_sidecars() {
        let pod: Pod = serde_json::from_value(serde_json::json!({ "spec": {
            "containers": [{ "name": "a", "ports": [{ "name": "web", "containerPort": 53, "protocol": "UDP" }] }],
            "initContainers": [
                { "name": "b", "ports": [{ "name": "web", "containerPort": 1 }] },
                { "name": "c", "restartPolicy": "Always", "ports": [{ "name": "web", "containerPort": 8080 }] },
            ],
        }}))
        .unwrap();
        let service: Service = serde_json::from_value(serde_json::json!({ "spec": { "ports": [
            { "name": "a", "port": 1, "targetPort": "web", "protocol": "TCP" },
            { "name": "b", "port": 2, "targetPort": "web", "protocol": "UDP" },
            { "name": "c", "port": 3, "targetPort": "none", "protocol": "TCP" },
            { "name": "d", "port": 4, "targetPort": 99, "protocol": "TCP" },
        ]}}))
        .unwrap();
        let numbers = resolve(&service, &pod);
        assert_eq!(numbers, [Some(8080), Some(53), None, Some(99)]);
        let names: Vec<_> = of(&service, &numbers).iter().map(|port| port.name.to_string()).collect();
        assert_eq!(names, ["a", "b", "d"]);
    }
}
