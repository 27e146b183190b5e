//! Repair of mismatches between the node port allocation and the ports of Services.
//!
//! # Invariants
//! - A port that a Service uses is never allocated again.
//! - A leaked port is released after several passes.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/portallocator/controller/repair.go`.

use std::collections::BTreeMap;

use keelson_schema::Value;

use super::super::port_allocator::{KEY, PortAllocator, PortError};
use super::{Finding, Listed, Step};
use crate::server::Server;
use crate::store::{Write, WriteOp};

const CONTROLLER: &str = "portallocator-repair-controller";
/// A port without a Service is not released at once: its Service may be about to be written.
const PASSES_BEFORE_RELEASE: u32 = 3;

/// The repair steps for node ports. `stored` is the allocation at revision `after`; `unused` counts passes. The allocation is
/// rebuilt with this server's range: only here are all Services known, and so which ports of a new range they use.
pub(super) fn plan(
    server: &Server,
    services: &[Listed],
    stored: &PortAllocator,
    after: u64,
    unused: &mut BTreeMap<i64, u32>,
) -> Vec<Step> {
    let (mut rebuilt, mut steps) = (PortAllocator::of(server.node_ports), Vec::new());
    for service in services {
        for port in ports_of(service) {
            let (reason, note) = match rebuilt.allocate(port) {
                Ok(()) if stored.has(port) => continue,
                Ok(()) => ("PortNotAllocated", format!("Port {port} is not allocated; repairing")),
                Err(PortError::NotInRange(range)) => {
                    let why = format!("is not within the port range {range}; please recreate service");
                    ("PortOutOfRange", format!("Port {port} {why}"))
                }
                Err(_) => {
                    let why = "was assigned to multiple services; please recreate service";
                    ("PortAlreadyAllocated", format!("Port {port} {why}"))
                }
            };
            let regarding = service.object.clone();
            let finding =
                Finding { controller: CONTROLLER, regarding, reason, action: "PortAllocation", note };
            steps.push(Step { finding: Some(finding), writes: Vec::new() });
        }
    }
    let idle: Vec<i64> = stored.all().filter(|port| !rebuilt.has(*port)).collect();
    unused.retain(|port, _| idle.contains(port));
    for port in idle {
        let passes = unused.entry(port).or_default();
        *passes += 1;
        if *passes < PASSES_BEFORE_RELEASE {
            // It may be outside of a new range.
            let _ = rebuilt.allocate(port);
        } else {
            unused.remove(&port);
        }
    }
    if after == 0 || rebuilt != *stored {
        let then = WriteOp::Put(rebuilt.write(server.catalog.schema()).into(), 0);
        steps.push(Step {
            finding: None,
            writes: vec![Write { key: KEY.to_owned(), mod_revision: after, op: then }],
        });
    }
    steps
}

/// The node ports of a Service. A port appears once for all its protocols, and again if one protocol uses it twice.
fn ports_of(service: &Listed) -> Vec<i64> {
    let number = |value: Option<&Value>| value.and_then(Value::as_i64).unwrap_or_default();
    let spec = service.object.object("spec");
    let listed = spec.map(|spec| spec.list("ports")).unwrap_or_default().iter().filter_map(Value::as_object);
    let listed = listed.map(|port| (number(port.get("nodePort")), port.str("protocol").unwrap_or_default()));
    let checked = (number(spec.and_then(|spec| spec.get("healthCheckNodePort"))), "TCP");
    let (mut seen, mut ports) = (Vec::new(), Vec::new());
    for (port, protocol) in listed.chain([checked]).filter(|(port, _)| *port != 0) {
        if seen.contains(&(port, protocol)) || !ports.contains(&port) {
            ports.push(port);
        }
        seen.push((port, protocol));
    }
    ports
}
