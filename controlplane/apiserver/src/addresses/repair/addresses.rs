//! Repair of mismatches between IPAddress objects and the cluster IPs of Services.
//!
//! # Invariants
//! - An address belongs to the Service that its IPAddress references.
//! - Another Service with the same address must be recreated, which only its author can do.
//! - An address is released only if its Service is unchanged since the snapshot, so a new allocation is never lost.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/ipallocator/controller/repairip.go`.

use std::collections::HashMap;
use std::net::IpAddr;

use keelson_kinds::strategy::ip_families;
use keelson_schema::Object;
use keelson_schema::special::time::{self, Precision};

use super::super::{alloc, cidr_allocator, ip_address};
use super::{Finding, Listed, SERVICES, Step};
use crate::admission::tree::text;
use crate::server::Server;
use crate::store::{Write, WriteOp};

const CONTROLLER: &str = "ipallocator-repair-controller";
/// How long an unused reservation is left alone: the longest that the reserving request can last.
const GRACE_SECONDS: i64 = 60;

/// The repair steps for all Services and IPAddresses.
pub(super) fn plan(server: &Server, services: &[Listed], held: &[Listed], ranges: &[Listed]) -> Vec<Step> {
    let by_name: HashMap<(&str, &str), &Listed> =
        services.iter().map(|service| (namespaced_name(&service.object), service)).collect();
    let addresses: HashMap<&str, &Listed> =
        held.iter().map(|address| (text(&address.object, &["metadata", "name"]), address)).collect();
    let snapshot = Snapshot { server, by_name, addresses, ranges };
    let services = services.iter().flat_map(|service| {
        let addresses = alloc::cluster_ips(&service.object);
        addresses
            .into_iter()
            .filter_map(|address| snapshot.check_service(service, &address))
            .collect::<Vec<_>>()
    });
    services.chain(held.iter().filter_map(|address| snapshot.check_address(address))).collect()
}

struct Snapshot<'a> {
    server: &'a Server,
    by_name: HashMap<(&'a str, &'a str), &'a Listed>,
    addresses: HashMap<&'a str, &'a Listed>,
    ranges: &'a [Listed],
}

impl Snapshot<'_> {
    /// Checks one cluster IP of a Service.
    fn check_service(&self, service: &Listed, said: &str) -> Option<Step> {
        let event = |reason, action, note| Some(finding(&service.object, reason, action, note));
        let Some(address) = ip_families::address(said) else {
            let note = "Cluster IP <nil> is not a valid IP; please recreate Service".to_owned();
            let finding = event("ClusterIPNotValid", "ClusterIPValidation", note);
            return Some(Step { finding, writes: Vec::new() });
        };
        let family = ip_families::family_of(address);
        let action = "ClusterIPAllocation";
        if !self
            .ranges
            .iter()
            .any(|range| cidr_allocator::ranges(&range.object).any(|range| range.contains(address)))
        {
            let why = "is not within any configured Service CIDR; please recreate service";
            let note = format!("Cluster IP [{family}]: {address} {why}");
            return Some(Step { finding: event("ClusterIPOutOfRange", action, note), writes: Vec::new() });
        }
        let Some(held) = self.addresses.get(address.to_string().as_str()) else {
            let note = format!("Cluster IP [{family}]: {address} is not allocated; repairing");
            let writes = self.recreate(service, address, 0);
            return Some(Step { finding: event("ClusterIPNotAllocated", action, note), writes });
        };
        let (namespace, name) = namespaced_name(&service.object);
        let parent = parent(&held.object);
        let other = parent.and_then(|parent| self.by_name.get(&parent));
        if parent != Some((namespace, name)) {
            let is_others = other.is_some_and(|other| alloc::has(&other.object, address));
            if is_others {
                let why = "was assigned to multiple services; please recreate service";
                let note = format!("Cluster IP [{family}]:{address} {why}");
                let finding = event("ClusterIPAlreadyAllocated", action, note);
                return Some(Step { finding, writes: Vec::new() });
            }
            let whose = format!("the ClusterIP [{family}]: {address} for Service {namespace}/{name}");
            let note = format!("{whose} has a wrong reference; repairing");
            let writes = self.recreate(service, address, held.revision);
            return Some(Step { finding: event("ClusterIPNotAllocated", action, note), writes });
        }
        let is_marked = ip_address::is_managed(&held.object)
            && text(&held.object, &["metadata", "labels", ip_address::FAMILY_LABEL]) == family;
        (!is_marked).then(|| Step { finding: None, writes: self.recreate(service, address, held.revision) })
    }

    /// Writes that create or replace an IPAddress, provided that the Service is unchanged.
    fn recreate(&self, service: &Listed, address: IpAddr, after: u64) -> Vec<Write> {
        let value = ip_address::value(self.server, address, &service.object);
        vec![
            Write {
                key: cidr_allocator::key(address),
                mod_revision: after,
                op: WriteOp::Put(value.into(), 0),
            },
            Write { key: service.key.clone(), mod_revision: service.revision, op: WriteOp::Compare },
        ]
    }

    /// Checks one IPAddress.
    fn check_address(&self, held: &Listed) -> Option<Step> {
        if !ip_address::is_managed(&held.object) {
            return None;
        }
        let name = text(&held.object, &["metadata", "name"]);
        let mut writes =
            vec![Write { key: held.key.clone(), mod_revision: held.revision, op: WriteOp::Delete }];
        let (reason, note) = match parent(&held.object) {
            None => {
                let reference = |field| text(&held.object, &["spec", "parentRef", field]);
                let [group, resource, namespace, parent] =
                    ["group", "resource", "namespace", "name"].map(reference);
                let reference = format!(
                    "&ParentReference{{Group:{group},Resource:{resource},Namespace:{namespace},Name:{parent},}}"
                );
                let why = format!("appears to have been modified, not referencing a Service {reference}");
                ("IPAddressNotAllocated", format!("IPAddress {name} {why}: cleaning up"))
            }
            Some(parent) => {
                let (namespace, service) = parent;
                let whose = format!("IPAddress: {name} for Service {namespace}/{service}");
                let found = self.by_name.get(&parent);
                let address = ip_families::address(name);
                let has =
                    |service: &&Listed| address.is_some_and(|address| alloc::has(&service.object, address));
                if found.is_some_and(has) || self.age(&held.object) <= GRACE_SECONDS {
                    return None;
                }
                let key = format!("{SERVICES}{namespace}/{service}");
                let after = found.map_or(0, |service| service.revision);
                writes.push(Write { key, mod_revision: after, op: WriteOp::Compare });
                match found {
                    None => ("IPAddressNotAllocated", format!("{whose} appears to have leaked: cleaning up")),
                    Some(_) => {
                        ("IPAddressWrongReference", format!("{whose} has a wrong reference; cleaning up"))
                    }
                }
            }
        };
        let finding = Some(finding(&held.object, reason, "IPAddressAllocation", note));
        Some(Step { finding, writes })
    }

    /// The age of an object, in seconds.
    fn age(&self, object: &Object) -> i64 {
        let seconds = |text: &str| time::parse(text, Precision::Second).map_or(0, |instant| instant.seconds);
        seconds(&self.server.ambient.now()) - seconds(text(object, &["metadata", "creationTimestamp"]))
    }
}

fn namespaced_name(object: &Object) -> (&str, &str) {
    (text(object, &["metadata", "namespace"]), text(object, &["metadata", "name"]))
}

/// The service an address is for, if it is for one.
fn parent(address: &Object) -> Option<(&str, &str)> {
    let said = |field| text(address, &["spec", "parentRef", field]);
    ((said("group"), said("resource")) == ("", "services")).then(|| (said("namespace"), said("name")))
}

fn finding(about: &Object, reason: &'static str, action: &'static str, note: String) -> Finding {
    Finding { controller: CONTROLLER, regarding: about.clone(), reason, action, note }
}
