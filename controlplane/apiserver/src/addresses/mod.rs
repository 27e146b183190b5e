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

mod object;
mod pools;
mod port_range;
mod ports;
mod range;
pub mod repair;
mod wants;

use async_trait::async_trait;
use keelson_kinds::strategy::{addresses, families};
use keelson_schema::go::quoted;
use keelson_schema::{Object, Text, Value};

use crate::Refusal;
use crate::admission::{Allocator, Attempt, Companions};
use crate::field::{Fault, FieldError};
use crate::store::{Then, Write};
use pools::{Free, NoAddress, Pools};
pub use port_range::PortRange;
use ports::Ports;
pub use range::Range;
use wants::{Change, invalid, name, texts};

pub(crate) struct Addresses;

#[async_trait]
impl Allocator for Addresses {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        let resource = attempt.resource();
        (resource.group, resource.name) == ("", "services")
    }

    async fn allocate(
        &self,
        attempt: &Attempt<'_>,
        service: &mut Object,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        // A status update allocates nothing.
        if !attempt.subresource().is_empty() {
            return Ok(());
        }
        addresses::complete(service, old);
        settle_addresses(attempt, service, old, along).await?;
        let (before, revision) = ports(attempt).await?;
        let mut ports = if attempt.dry_run { before.clone().on_trial() } else { before.clone() };
        wants::settle_ports(service, old, &mut ports, &mut || lot(attempt))?;
        write_ports(attempt, ports, before, revision, along);
        Ok(())
    }

    async fn release(
        &self,
        attempt: &Attempt<'_>,
        old: &Object,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        for address in wants::held(old) {
            release_address(attempt, old, &address, along).await?;
        }
        let held = wants::held_ports(old);
        if !held.is_empty() {
            let (before, revision) = ports(attempt).await?;
            let mut ports = before.clone();
            held.into_iter().for_each(|port| ports.give_back(port));
            write_ports(attempt, ports, before, revision, along);
        }
        Ok(())
    }
}

fn lot(attempt: &Attempt<'_>) -> u64 {
    let mut lot = [0; 8];
    attempt.server.ambient.random(&mut lot);
    u64::from_be_bytes(lot)
}

async fn settle_addresses(
    attempt: &Attempt<'_>,
    service: &mut Object,
    old: Option<&Object>,
    along: &mut Companions,
) -> Result<(), Refusal> {
    let pools = Pools::read(attempt).await?;
    families::settle(service, old, &pools.families()).map_err(|faults| invalid(&name(service), &faults))?;
    let Change { wanted, returned } = wants::change(service, old);
    make_room(service, wanted.last().map_or(0, |last| last + 1));
    for at in wanted {
        let family = texts(service, "ipFamilies").swap_remove(at);
        let asked = texts(service, "clusterIPs").swap_remove(at);
        let free = match families::address(&asked) {
            asked if attempt.dry_run => pools.try_out(&family, asked),
            Some(asked) => pools.claim(attempt, asked, (service, old), along).await,
            None => pools.draw(attempt, &family, lot(attempt), along).await,
        };
        let Free { address, after } = free.map_err(|why| no_address(service, &asked, why))?;
        if !attempt.dry_run && name(service).is_empty() {
            return Err(no_address(service, &asked, NoAddress::Nameless(address)));
        }
        if asked.is_empty() {
            set_address(service, at, &address.to_string());
        }
        if !attempt.dry_run {
            along.reserve(pools::key(address), after, object::value(attempt.server, address, service));
        }
    }
    for address in returned.iter().filter(|_| !attempt.dry_run) {
        release_address(attempt, service, address, along).await?;
    }
    Ok(())
}

/// Releases an address, if it is this service's.
async fn release_address(
    attempt: &Attempt<'_>,
    service: &Object,
    address: &str,
    along: &mut Companions,
) -> Result<(), Refusal> {
    let Some(key) = families::address(address).map(pools::key) else { return Ok(()) };
    if let Some(held) = attempt.value(&key).await?
        && object::is_of(attempt.server, &held, service)
    {
        along.release(key, held.revision);
    }
    Ok(())
}

/// The node port allocation and its revision.
async fn ports(attempt: &Attempt<'_>) -> Result<(Ports, u64), Refusal> {
    let Some(held) = attempt.value(ports::KEY).await? else {
        return Ok((Ports::of(attempt.server.node_ports), 0));
    };
    let ports = Ports::read(attempt.server.catalog.schema(), &held.value);
    Ok((ports.map_err(|why| Refusal::internal(&why))?, held.revision))
}

fn write_ports(attempt: &Attempt<'_>, ports: Ports, before: Ports, after: u64, along: &mut Companions) {
    if !attempt.dry_run && ports != before {
        let schema = attempt.server.catalog.schema();
        let then = Then::Put(ports.write(schema).into(), 0);
        along.merge(Write { key: ports::KEY.to_owned(), after, then }, move |held| {
            let now = Ports::read(schema, &held.value).ok()?;
            Some(ports.changed_onto(&before, now)?.write(schema).into())
        });
    }
}

/// Pads `clusterIPs` with empty strings to `count` entries.
fn make_room(service: &mut Object, count: usize) {
    let mut all = texts(service, "clusterIPs");
    if all.len() < count {
        all.resize(count, String::new());
        set_all(service, &all);
    }
}

/// Sets one entry of `clusterIPs`; the first is mirrored in `clusterIP`.
fn set_address(service: &mut Object, at: usize, address: &str) {
    let mut all = texts(service, "clusterIPs");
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

fn no_address(service: &Object, asked: &str, why: NoAddress) -> Refusal {
    let name = name(service);
    let what = match (asked, why) {
        (_, NoAddress::Store(refusal)) => return refusal,
        ("", why @ NoAddress::Full) => {
            let service = quoted(&name);
            return Refusal::internal(&format!(
                "failed to allocate a serviceIP for Service {service}: {why}"
            ));
        }
        ("", why) => format!("failed to allocate IP: {why}"),
        (asked, why) => format!("failed to allocate IP {asked}: {why}"),
    };
    let all = texts(service, "clusterIPs");
    let shown = families::shown(&all.iter().map(String::as_str).collect::<Vec<_>>());
    invalid(&name, &[FieldError::of(Fault::Invalid, "spec.clusterIPs", shown, what)])
}
