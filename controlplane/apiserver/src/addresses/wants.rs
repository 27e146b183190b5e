//! Decides which cluster IPs and node ports a write to a Service allocates and releases.
//!
//! # Invariants
//! - No IO.
//! - A requested address or port is allocated or rejected, never replaced.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/storage/alloc.go`.

use std::net::IpAddr;

use keelson_kinds::strategy::families::{self, stays};
use keelson_kinds::strategy::service::{draws_node_ports, has_checks, wants_address, wants_node_ports};
use keelson_schema::{Object, Text, Value};

use super::ports::{NoPort, Ports};
use crate::Refusal;
use crate::admission::tree::text;
use crate::field::{Fault, FieldError};
use crate::refusal::Qualified;

/// The change to a Service's cluster IPs.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Change {
    /// Indexes into `clusterIPs`; an empty entry gets any free address.
    pub(super) wanted: Vec<usize>,
    /// Addresses to release.
    pub(super) returned: Vec<String>,
}

pub(super) fn texts(service: &Object, field: &str) -> Vec<String> {
    let list = service.object("spec").map(|spec| spec.list(field)).unwrap_or_default();
    list.iter().filter_map(Value::as_str).map(str::to_owned).collect()
}

fn number(object: &Object, path: &[&str]) -> i64 {
    object.at(path).and_then(Value::as_i64).unwrap_or_default()
}

/// The addresses a service holds.
pub(super) fn held(service: &Object) -> Vec<String> {
    let addresses = texts(service, "clusterIPs");
    let has_any = wants_address(service) && addresses.first().is_some_and(|first| first != "None");
    if has_any { addresses } else { Vec::new() }
}

/// Whether a service holds an address.
pub(super) fn has(service: &Object, address: IpAddr) -> bool {
    held(service).iter().any(|held| families::address(held) == Some(address))
}

/// The change on create, or on update from `old`. The IP families of `service` are already resolved.
pub(super) fn change(service: &Object, old: Option<&Object>) -> Change {
    let families = texts(service, "ipFamilies").len();
    let is_headless =
        |service: &Object| texts(service, "clusterIPs").first().is_some_and(|one| one == "None");
    let all = || if is_headless(service) { Vec::new() } else { (0..families).collect() };
    let Some(old) = old.filter(|old| wants_address(old)) else {
        let wanted = if wants_address(service) { all() } else { Vec::new() };
        return Change { wanted, returned: Vec::new() };
    };
    if !wants_address(service) {
        return Change { wanted: Vec::new(), returned: held(old) };
    }
    if stays(service, old) || is_headless(old) {
        return Change::default();
    }
    match (texts(old, "ipFamilies").len(), families) {
        (1, 2) => Change { wanted: vec![1], returned: Vec::new() },
        (2, 1) => Change { wanted: Vec::new(), returned: held(old).split_off(1) },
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
pub(super) fn held_ports(service: &Object) -> Vec<i64> {
    let checks = has_checks(service).then(|| number(service, &["spec", "healthCheckNodePort"]));
    node_ports(service).into_iter().chain(checks).filter(|port| *port != 0).collect()
}

/// Allocates and releases node ports on create, or on update from `old`.
///
/// # Errors
/// A requested port is taken or out of range, or the range is full.
pub(super) fn settle_ports(
    service: &mut Object,
    old: Option<&Object>,
    ports: &mut Ports,
    lot: &mut dyn FnMut() -> u64,
) -> Result<(), Refusal> {
    match old {
        None if wants_node_ports(service) => first_ports(service, ports, lot)?,
        Some(old) if wants_node_ports(service) => next_ports(service, old, ports, lot)?,
        Some(old) if wants_node_ports(old) => {
            node_ports(old).into_iter().for_each(|port| ports.give_back(port))
        }
        _ => {}
    }
    match (old.is_some_and(has_checks), has_checks(service)) {
        (false, true) => check_port(service, ports, lot),
        (true, false) => {
            ports.give_back(old.map_or(0, |old| number(old, &["spec", "healthCheckNodePort"])));
            Ok(())
        }
        _ => Ok(()),
    }
}

/// Node ports on create. Entries with the same port and different protocols share a node port.
fn first_ports(service: &mut Object, ports: &mut Ports, lot: &mut dyn FnMut() -> u64) -> Result<(), Refusal> {
    let (name, draws) = (name(service), draws_node_ports(service));
    let asked: Vec<(i64, i64)> =
        ports_mut(service).map(|port| (number(port, &["port"]), number(port, &["nodePort"]))).collect();
    let mut given: Vec<(i64, i64)> = Vec::new();
    for (at, port) in ports_mut(service).enumerate() {
        let (inner, wanted) = asked[at];
        if wanted == 0 && !draws {
            continue;
        }
        let before = given.iter().find(|(known, _)| *known == inner).map(|(_, outer)| *outer);
        let chosen =
            asked.iter().find(|(other, outer)| *other == inner && *outer != 0).map(|(_, outer)| *outer);
        let outer = match (before, chosen) {
            (Some(before), _) if wanted == 0 || wanted == before => before,
            (Some(_), _) => {
                ports.take(wanted).map_err(|why| no_port(&name, at, wanted, &why))?;
                wanted
            }
            (None, Some(chosen)) => {
                ports.take(chosen).map_err(|why| no_port(&name, at, chosen, &why))?;
                chosen
            }
            (None, None) => draw(ports, lot)?,
        };
        if before.is_none() {
            given.push((inner, outer));
        }
        port.set(Text::fixed("nodePort"), Value::Int(outer));
    }
    Ok(())
}

/// Node ports on update.
fn next_ports(
    service: &mut Object,
    old: &Object,
    ports: &mut Ports,
    lot: &mut dyn FnMut() -> u64,
) -> Result<(), Refusal> {
    let (name, draws, held) = (name(service), draws_node_ports(service), node_ports(old));
    let (mut taken, mut seen) = (Vec::new(), Vec::new());
    for (at, port) in ports_mut(service).enumerate() {
        let mut outer = number(port, &["nodePort"]);
        if outer == 0 && !draws {
            continue;
        }
        if outer == 0 {
            outer = draw(ports, lot)?;
            port.set(Text::fixed("nodePort"), Value::Int(outer));
        } else if !held.contains(&outer) && !taken.contains(&outer) {
            ports.take(outer).map_err(|why| no_port(&name, at, outer, &why))?;
            taken.push(outer);
        }
        let protocol = port.str("protocol").unwrap_or_default().to_owned();
        if seen.contains(&(protocol.clone(), outer)) {
            return Err(Refusal::unclassified(format!("duplicate nodePort: {{{protocol} {outer}}}")));
        }
        seen.push((protocol, outer));
    }
    let kept = node_ports(service);
    held.into_iter().filter(|port| !kept.contains(port)).for_each(|port| ports.give_back(port));
    Ok(())
}

/// Allocates `healthCheckNodePort`, on which a load balancer checks whether a node has pods of the Service.
fn check_port(service: &mut Object, ports: &mut Ports, lot: &mut dyn FnMut() -> u64) -> Result<(), Refusal> {
    let asked = number(service, &["spec", "healthCheckNodePort"]);
    if asked != 0 {
        let why = |why| format!("failed to allocate requested HealthCheck NodePort {asked}: {why}");
        return ports.take(asked).map_err(|none| Refusal::internal(&why(none)));
    }
    let why = |why| format!("failed to allocate a HealthCheck NodePort 0: {why}");
    let port = ports.take_any(lot()).map_err(|none| Refusal::internal(&why(none)))?;
    service.child("spec").set(Text::fixed("healthCheckNodePort"), Value::Int(port));
    Ok(())
}

fn draw(ports: &mut Ports, lot: &mut dyn FnMut() -> u64) -> Result<i64, Refusal> {
    ports.take_any(lot()).map_err(|why| Refusal::internal(&format!("failed to allocate a nodePort: {why}")))
}

pub(super) fn name(service: &Object) -> String {
    text(service, &["metadata", "name"]).to_owned()
}

fn no_port(name: &str, at: usize, port: i64, why: &NoPort) -> Refusal {
    let path = format!("spec.ports[{at}].nodePort");
    invalid(name, &[FieldError::of(Fault::Invalid, path, port, why.to_string())])
}

pub(super) fn invalid(name: &str, faults: &[FieldError]) -> Refusal {
    Refusal::invalid(Qualified { group: "", name: "Service" }, name, faults)
}
