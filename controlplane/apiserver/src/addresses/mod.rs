//! Allocation of cluster IPs and node ports for Services.
//!
//! As in kube-apiserver, a cluster IP is an IPAddress object and all node ports are one RangeAllocation ([`port_allocator`]).
//! Addresses are reserved before the Service is written and released after it is updated or deleted, each at a revision of its
//! own ([`crate::store::Transaction`]). Node ports are written in the Service's transaction.
//!
//! # Invariants
//! - An address or a port belongs to one Service, however many servers allocate at once: the Service's transaction compares its
//!   reservations.
//! - A rejected Service leaves no reservation. After a crash, [`repair`] releases the leaked ones.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/storage`.

mod alloc;
mod cidr_allocator;
mod ip_address;
mod port_allocator;
mod port_range;
mod range;
pub mod repair;

use async_trait::async_trait;
use keelson_kinds::strategy::{cluster_ips, ip_families};
use keelson_schema::go::quoted;
use keelson_schema::{Object, Text, Value};

use crate::StatusError;
use crate::admission::{AdmissionAttributes, Allocator, TxnExtras};
use crate::field::{ErrorType, FieldError};
use crate::store::{Write, WriteOp};
use alloc::{Change, invalid, name, spec_strings};
use cidr_allocator::{AddressError, CidrAllocator, FreeAddress};
use port_allocator::PortAllocator;
pub use port_range::PortRange;
pub use range::Range;

pub(crate) struct ServiceAllocator;

#[async_trait]
impl Allocator for ServiceAllocator {
    fn handles(&self, attempt: &AdmissionAttributes<'_>) -> bool {
        let resource = attempt.resource();
        (resource.group, resource.name) == ("", "services")
    }

    async fn allocate(
        &self,
        attempt: &AdmissionAttributes<'_>,
        service: &mut Object,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        // A status update allocates nothing.
        if !attempt.subresource().is_empty() {
            return Ok(());
        }
        cluster_ips::normalize(service, old);
        allocate_cluster_ips(attempt, service, old, extras).await?;
        let (before, revision) = ports(attempt).await?;
        let mut ports = if attempt.dry_run { before.clone().for_dry_run() } else { before.clone() };
        alloc::allocate_node_ports(service, old, &mut ports, &mut || random_offset(attempt))?;
        write_ports(attempt, ports, before, revision, extras);
        Ok(())
    }

    async fn release(
        &self,
        attempt: &AdmissionAttributes<'_>,
        old: &Object,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        for address in alloc::cluster_ips(old) {
            release_address(attempt, old, &address, extras).await?;
        }
        let held = alloc::allocated_ports(old);
        if !held.is_empty() {
            let (before, revision) = ports(attempt).await?;
            let mut ports = before.clone();
            held.into_iter().for_each(|port| ports.release(port));
            write_ports(attempt, ports, before, revision, extras);
        }
        Ok(())
    }
}

fn random_offset(attempt: &AdmissionAttributes<'_>) -> u64 {
    let mut random = [0; 8];
    attempt.server.ambient.random(&mut random);
    u64::from_be_bytes(random)
}

async fn allocate_cluster_ips(
    attempt: &AdmissionAttributes<'_>,
    service: &mut Object,
    old: Option<&Object>,
    extras: &mut TxnExtras,
) -> Result<(), StatusError> {
    let pools = CidrAllocator::read(attempt).await?;
    ip_families::init_ip_families(service, old, &pools.families())
        .map_err(|errors| invalid(&name(service), &errors))?;
    let Change { to_allocate, to_release } = alloc::change(service, old);
    grow_cluster_ips(service, to_allocate.last().map_or(0, |last| last + 1));
    for at in to_allocate {
        let family = spec_strings(service, "ipFamilies").swap_remove(at);
        let requested = spec_strings(service, "clusterIPs").swap_remove(at);
        let free = match ip_families::address(&requested) {
            requested if attempt.dry_run => pools.dry_run(&family, requested),
            Some(requested) => pools.allocate(attempt, requested, (service, old), extras).await,
            None => pools.allocate_next(attempt, &family, random_offset(attempt), extras).await,
        };
        let FreeAddress { address, after } =
            free.map_err(|why| allocation_error(service, &requested, why))?;
        if !attempt.dry_run && name(service).is_empty() {
            return Err(allocation_error(service, &requested, AddressError::UnnamedService(address)));
        }
        if requested.is_empty() {
            set_address(service, at, &address.to_string());
        }
        if !attempt.dry_run {
            extras.reserve(
                cidr_allocator::key(address),
                after,
                ip_address::value(attempt.server, address, service),
            );
        }
    }
    for address in to_release.iter().filter(|_| !attempt.dry_run) {
        release_address(attempt, service, address, extras).await?;
    }
    Ok(())
}

/// Releases an address, if it is this service's.
async fn release_address(
    attempt: &AdmissionAttributes<'_>,
    service: &Object,
    address: &str,
    extras: &mut TxnExtras,
) -> Result<(), StatusError> {
    let Some(key) = ip_families::address(address).map(cidr_allocator::key) else { return Ok(()) };
    if let Some(held) = attempt.value(&key).await?
        && ip_address::belongs_to(attempt.server, &held, service)
    {
        extras.release(key, held.revision);
    }
    Ok(())
}

/// The node port allocation and its revision.
async fn ports(attempt: &AdmissionAttributes<'_>) -> Result<(PortAllocator, u64), StatusError> {
    let Some(held) = attempt.value(port_allocator::KEY).await? else {
        return Ok((PortAllocator::of(attempt.server.node_ports), 0));
    };
    let ports = PortAllocator::read(attempt.server.catalog.schema(), &held.value);
    Ok((ports.map_err(|why| StatusError::internal(&why))?, held.revision))
}

fn write_ports(
    attempt: &AdmissionAttributes<'_>,
    ports: PortAllocator,
    before: PortAllocator,
    after: u64,
    extras: &mut TxnExtras,
) {
    if !attempt.dry_run && ports != before {
        let schema = attempt.server.catalog.schema();
        let then = WriteOp::Put(ports.write(schema).into(), 0);
        extras.merge(
            Write { key: port_allocator::KEY.to_owned(), mod_revision: after, op: then },
            move |held| {
                let now = PortAllocator::read(schema, &held.value).ok()?;
                Some(ports.rebase(&before, now)?.write(schema).into())
            },
        );
    }
}

/// Pads `clusterIPs` with empty strings to `count` entries.
fn grow_cluster_ips(service: &mut Object, count: usize) {
    let mut all = spec_strings(service, "clusterIPs");
    if all.len() < count {
        all.resize(count, String::new());
        set_all(service, &all);
    }
}

/// Sets one entry of `clusterIPs`; the first is mirrored in `clusterIP`.
fn set_address(service: &mut Object, at: usize, address: &str) {
    let mut all = spec_strings(service, "clusterIPs");
    address.clone_into(&mut all[at]);
    set_all(service, &all);
    if at == 0 {
        service.child("spec").set(Text::fixed("clusterIP"), Value::from(address));
    }
}

fn set_all(service: &mut Object, addresses: &[String]) {
    let all = addresses.iter().map(|address| Value::from(address.as_str())).collect();
    service.child("spec").set(Text::fixed("clusterIPs"), Value::List(all));
}

fn allocation_error(service: &Object, requested: &str, why: AddressError) -> StatusError {
    let name = name(service);
    let what = match (requested, why) {
        (_, AddressError::Store(error)) => return error,
        ("", why @ AddressError::Full) => {
            let service = quoted(&name);
            return StatusError::internal(&format!(
                "failed to allocate a serviceIP for Service {service}: {why}"
            ));
        }
        ("", why) => format!("failed to allocate IP: {why}"),
        (requested, why) => format!("failed to allocate IP {requested}: {why}"),
    };
    let all = spec_strings(service, "clusterIPs");
    let shown = ip_families::format_addresses(&all.iter().map(String::as_str).collect::<Vec<_>>());
    invalid(&name, &[FieldError::of(ErrorType::Invalid, "spec.clusterIPs", shown, what)])
}
