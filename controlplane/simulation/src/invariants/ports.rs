//! No two pods of a node have one of its ports, no two services an address or a port of all nodes.

use super::Invariant;
use super::capacity::bound;
use crate::observed::{Change, Object, Observed};

pub(super) struct PortsAreSingle;

impl Invariant for PortsAreSingle {
    fn name(&self) -> &'static str {
        "ports are single"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        if let Some(Object::Service(service)) = &change.after {
            let is_shared = |other: &&crate::observed::Service| {
                other.name != service.name
                    && (other.addresses.iter().any(|address| service.addresses.contains(address))
                        || other.node_ports.iter().any(|port| service.node_ports.contains(port)))
            };
            return match observed.services.values().find(is_shared) {
                Some(other) => Err(format!("{service:?} and {other:?}")),
                None => Ok(()),
            };
        }
        let Some(node) = bound(change) else { return Ok(()) };
        let on_it =
            observed.pods.values().filter(|pod| pod.node.as_deref() == Some(node) && !pod.has_ended());
        let mut ports: Vec<u64> = on_it.flat_map(|pod| pod.host_ports.iter().copied()).collect();
        ports.sort_unstable();
        match ports.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(pair) => Err(format!("two pods have port {} of {node}", pair[0])),
            None => Ok(()),
        }
    }
}
