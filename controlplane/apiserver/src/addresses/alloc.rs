//! Decides which cluster IPs and node ports a write to a Service allocates and releases.
//!
//! # Invariants
//! - No IO.
//! - A requested address or port is allocated or rejected, never replaced.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/storage/alloc.go`.

use std::net::IpAddr;

use keelson_kinds::strategy::ip_families::{self, is_unchanged_prefer_dual_stack};
use keelson_kinds::strategy::service::{
    allocates_node_ports, needs_cluster_ip, needs_health_check_node_port, needs_node_ports,
};
use keelson_schema::{Object, Text, Value};

use super::port_allocator::{PortAllocator, PortError};
use crate::StatusError;
use crate::admission::tree::text;
use crate::field::{ErrorType, FieldError};
use crate::status_error::Qualified;

/// The change to a Service's cluster IPs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Change {
    /// Indexes into `clusterIPs`; an empty entry gets any free address.
    pub(super) to_allocate: Vec<usize>,
    /// Addresses to release.
    pub(super) to_release: Vec<String>,
}

pub(super) fn spec_strings(service: &Object, field: &str) -> Vec<String> {
    let list = service.object("spec").map(|spec| spec.list(field)).unwrap_or_default();
    list.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

fn number(object: &Object, path: &[&str]) -> i64 {
    object.at(path).and_then(Value::as_i64).unwrap_or_default()
}

/// The addresses a service holds.
pub(super) fn cluster_ips(service: &Object) -> Vec<String> {
    let addresses = spec_strings(service, "clusterIPs");
    let has_any = needs_cluster_ip(service) && addresses.first().is_some_and(|first| first != "None");
    if has_any { addresses } else { Vec::new() }
}

/// Whether a service holds an address.
pub(super) fn has(service: &Object, address: IpAddr) -> bool {
    cluster_ips(service).iter().any(|held| ip_families::address(held) == Some(address))
}

/// The change on create, or on update from `old`. The IP families of `service` are already resolved.
pub(super) fn change(service: &Object, old: Option<&Object>) -> Change {
    let families = spec_strings(service, "ipFamilies").len();
    let is_headless =
        |service: &Object| spec_strings(service, "clusterIPs").first().is_some_and(|one| one == "None");
    let all = || if is_headless(service) { Vec::new() } else { (0..families).collect() };
    let Some(old) = old.filter(|old| needs_cluster_ip(old)) else {
        let wanted = if needs_cluster_ip(service) { all() } else { Vec::new() };
        return Change { to_allocate: wanted, to_release: Vec::new() };
    };
    if !needs_cluster_ip(service) {
        return Change { to_allocate: Vec::new(), to_release: cluster_ips(old) };
    }
    if is_unchanged_prefer_dual_stack(service, old) || is_headless(old) {
        return Change::default();
    }
    match (spec_strings(old, "ipFamilies").len(), families) {
        (1, 2) => Change { to_allocate: vec![1], to_release: Vec::new() },
        (2, 1) => Change { to_allocate: Vec::new(), to_release: cluster_ips(old).split_off(1) },
        _ => Change::default(),
    }
}

fn ports_mut(service: &mut Object) -> impl Iterator<Item = &mut Object> {
    let ports = match service.child("spec").get_mut("ports") {
        Some(Value::List(ports)) => ports.as_mut_slice(),
        _ => &mut [],
    };
    ports.iter_mut().filter_map(Value::as_object_mut)
}

/// The `nodePort` of each entry of `spec.ports`.
fn node_ports(service: &Object) -> Vec<i64> {
    let ports = service.object("spec").map(|spec| spec.list("ports")).unwrap_or_default();
    let ports = ports.iter().filter_map(Value::as_object);
    ports.map(|port| number(port, &["nodePort"])).collect()
}

/// All node ports of a Service, including the health check port.
pub(super) fn allocated_ports(service: &Object) -> Vec<i64> {
    let checks =
        needs_health_check_node_port(service).then(|| number(service, &["spec", "healthCheckNodePort"]));
    node_ports(service).into_iter().chain(checks).filter(|port| *port != 0).collect()
}

/// Allocates and releases node ports on create, or on update from `old`.
///
/// # Errors
/// A requested port is taken or out of range, or the range is full.
pub(super) fn allocate_node_ports(
    service: &mut Object,
    old: Option<&Object>,
    ports: &mut PortAllocator,
    random: &mut dyn FnMut() -> u64,
) -> Result<(), StatusError> {
    match old {
        None if needs_node_ports(service) => init_node_ports(service, ports, random)?,
        Some(old) if needs_node_ports(service) => update_node_ports(service, old, ports, random)?,
        Some(old) if needs_node_ports(old) => {
            node_ports(old).into_iter().for_each(|port| ports.release(port))
        }
        _ => {}
    }
    match (old.is_some_and(needs_health_check_node_port), needs_health_check_node_port(service)) {
        (false, true) => allocate_health_check_port(service, ports, random),
        (true, false) => {
            ports.release(old.map_or(0, |old| number(old, &["spec", "healthCheckNodePort"])));
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Node ports on create. Entries with the same port and different protocols share a node port.
fn init_node_ports(
    service: &mut Object,
    ports: &mut PortAllocator,
    random: &mut dyn FnMut() -> u64,
) -> Result<(), StatusError> {
    let (name, draws) = (name(service), allocates_node_ports(service));
    let requested: Vec<(i64, i64)> =
        ports_mut(service).map(|port| (number(port, &["port"]), number(port, &["nodePort"]))).collect();
    let mut allocated: Vec<(i64, i64)> = Vec::new();
    for (at, port) in ports_mut(service).enumerate() {
        let (service_port, wanted) = requested[at];
        if wanted == 0 && !draws {
            continue;
        }
        let before =
            allocated.iter().find(|(known, _)| *known == service_port).map(|(_, node_port)| *node_port);
        let chosen = requested
            .iter()
            .find(|(other, node_port)| *other == service_port && *node_port != 0)
            .map(|(_, node_port)| *node_port);
        let node_port = match (before, chosen) {
            (Some(before), _) if wanted == 0 || wanted == before => before,
            (Some(_), _) => {
                ports.allocate(wanted).map_err(|why| port_error(&name, at, wanted, &why))?;
                wanted
            }
            (None, Some(chosen)) => {
                ports.allocate(chosen).map_err(|why| port_error(&name, at, chosen, &why))?;
                chosen
            }
            (None, None) => allocate_next(ports, random)?,
        };
        if before.is_none() {
            allocated.push((service_port, node_port));
        }
        port.set(Text::fixed("nodePort"), Value::Int(node_port));
    }
    Ok(())
}

/// Node ports on update.
fn update_node_ports(
    service: &mut Object,
    old: &Object,
    ports: &mut PortAllocator,
    random: &mut dyn FnMut() -> u64,
) -> Result<(), StatusError> {
    let (name, draws, held) = (name(service), allocates_node_ports(service), node_ports(old));
    let (mut taken, mut seen) = (Vec::new(), Vec::new());
    for (at, port) in ports_mut(service).enumerate() {
        let mut node_port = number(port, &["nodePort"]);
        if node_port == 0 && !draws {
            continue;
        }
        if node_port == 0 {
            node_port = allocate_next(ports, random)?;
            port.set(Text::fixed("nodePort"), Value::Int(node_port));
        } else if !held.contains(&node_port) && !taken.contains(&node_port) {
            ports.allocate(node_port).map_err(|why| port_error(&name, at, node_port, &why))?;
            taken.push(node_port);
        }
        let protocol = port.str("protocol").unwrap_or_default().to_owned();
        if seen.contains(&(protocol.clone(), node_port)) {
            return Err(StatusError::unclassified(format!("duplicate nodePort: {{{protocol} {node_port}}}")));
        }
        seen.push((protocol, node_port));
    }
    let stored = node_ports(service);
    held.into_iter().filter(|port| !stored.contains(port)).for_each(|port| ports.release(port));
    Ok(())
}

/// Allocates `healthCheckNodePort`, on which a load balancer checks whether a node has pods of the Service.
fn allocate_health_check_port(
    service: &mut Object,
    ports: &mut PortAllocator,
    random: &mut dyn FnMut() -> u64,
) -> Result<(), StatusError> {
    let requested = number(service, &["spec", "healthCheckNodePort"]);
    if requested != 0 {
        let why = |why| format!("failed to allocate requested HealthCheck NodePort {requested}: {why}");
        return ports.allocate(requested).map_err(|none| StatusError::internal(&why(none)));
    }
    let why = |why| format!("failed to allocate a HealthCheck NodePort 0: {why}");
    let port = ports.allocate_next(random()).map_err(|none| StatusError::internal(&why(none)))?;
    service.child("spec").set(Text::fixed("healthCheckNodePort"), Value::Int(port));
    Ok(())
}

fn allocate_next(ports: &mut PortAllocator, random: &mut dyn FnMut() -> u64) -> Result<i64, StatusError> {
    ports
        .allocate_next(random())
        .map_err(|why| StatusError::internal(&format!("failed to allocate a nodePort: {why}")))
}

pub(super) fn name(service: &Object) -> String {
    text(service, &["metadata", "name"]).to_owned()
}

fn port_error(name: &str, at: usize, port: i64, why: &PortError) -> StatusError {
    let path = format!("spec.ports[{at}].nodePort");
    invalid(name, &[FieldError::of(ErrorType::Invalid, path, port, why.to_string())])
}

pub(super) fn invalid(name: &str, errors: &[FieldError]) -> StatusError {
    StatusError::invalid(Qualified { group: "", name: "Service" }, name, errors)
}
