//! NodePorts: a host port belongs to one pod of a node.
//!
//! Source: also k8s.io/kube-scheduler `framework` (`HostPortInfo`).

use std::sync::Arc;

use keelson_client::views::{Container, PodSpec};

/// Reason of a rejection.
pub(crate) const REASON: &str = "node(s) didn't have free ports for the requested pod ports";

const ALL_ADDRESSES: &str = "0.0.0.0";

/// A port of a node.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub(crate) struct HostPort {
    address: Arc<str>,
    pub(crate) protocol: Arc<str>,
    pub(crate) port: u16,
}

impl HostPort {
    /// Whether the two cannot be in use at once.
    fn conflicts(&self, other: &HostPort) -> bool {
        let is_same_address =
            self.address == other.address || [self, other].iter().any(|one| &*one.address == ALL_ADDRESSES);
        self.port == other.port && self.protocol == other.protocol && is_same_address
    }
}

/// Whether none of the wanted ports is taken.
pub(crate) fn fits(wanted: &[HostPort], held: &[HostPort]) -> bool {
    !wanted.iter().any(|wanted| held.iter().any(|held| wanted.conflicts(held)))
}

/// The number of pairs that cannot be in use at once.
pub(crate) fn conflicts(wanted: &[HostPort], held: &[HostPort]) -> i64 {
    wanted.iter().map(|wanted| held.iter().filter(|held| wanted.conflicts(held)).count() as i64).sum()
}

/// The host ports of sidecars and containers. Source: `pkg/scheduler/util` (`GetHostPorts`).
pub(crate) fn host_ports(spec: &PodSpec) -> Box<[HostPort]> {
    let or = |text: &Arc<str>, default: &str| if text.is_empty() { default.into() } else { Arc::clone(text) };
    let stays = |container: &&Container| &*container.restart_policy == "Always";
    let containers = spec.init_containers.iter().filter(stays).chain(&spec.containers);
    let ports = containers.flat_map(|container| &container.ports).filter(|port| port.host_port > 0);
    ports
        .map(|port| HostPort {
            address: or(&port.host_ip, ALL_ADDRESSES),
            protocol: or(&port.protocol, "TCP"),
            port: port.host_port,
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn ports(ports: &[(&str, &str, u16)]) -> Box<[HostPort]> {
        let ports = ports.iter().map(|(ip, protocol, port)| {
            json!({ "hostIP": ip, "protocol": protocol, "hostPort": port, "containerPort": port })
        });
        let ports: Vec<_> = ports.collect();
        let spec = json!({ "containers": [{ "name": "c", "ports": ports }] });
        host_ports(&serde_json::from_value(spec).expect("a spec"))
    }

    #[test]
    fn ports_conflict_as_upstreams() {
        for (wanted, held, expected) in [
            (("", "TCP", 80), ("", "TCP", 80), false),
            (("", "TCP", 80), ("", "UDP", 80), true),
            (("", "", 80), ("10.0.0.1", "TCP", 80), false),
            (("10.0.0.1", "TCP", 80), ("0.0.0.0", "TCP", 80), false),
            (("10.0.0.1", "TCP", 80), ("10.0.0.2", "TCP", 80), true),
            (("", "TCP", 80), ("", "TCP", 81), true),
            (("", "TCP", 0), ("", "TCP", 0), true),
        ] {
            assert_eq!(fits(&ports(&[wanted]), &ports(&[held])), expected, "{wanted:?} beside {held:?}");
        }
    }
}
