//! The addresses a cluster has for its services.
//!
//! Owns [`Pools`], the ServiceCIDR objects as they are at one moment, and the keys of IPAddress objects.
//!
//! # Invariants
//! - An address is free where there is no object of its name, or one that this very service does not use.
//! - An address is given only while the range it is from stands as it was read, so none is given from one that goes.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/ipallocator` (`cidrallocator.go`, `ipallocator.go`).

use std::collections::HashSet;
use std::net::IpAddr;

use keelson_kinds::strategy::families::family_of;
use keelson_schema::{Object, Value};

use super::range::Range;
use super::{object, wants};
use crate::Refusal;
use crate::admission::tree::text;
use crate::admission::{Attempt, Companions, Held};
use crate::refusal::Qualified;
use crate::rest::from_store;
use crate::store::{self, Kept, Keys};

const RANGES: Qualified<'_> = Qualified { group: "networking.k8s.io", name: "servicecidrs" };
const SERVICES: Qualified<'_> = Qualified { group: "", name: "services" };
pub(super) const ADDRESSES: &str = "/registry/ipaddresses/";
/// The object that says which families there are.
const DEFAULT: &str = "kubernetes";
/// So many keys are looked at one by one. Where all of them are there the range is nearly full, and is read as a whole.
const PROBES: usize = 4;

pub(super) struct Pools {
    all: Vec<(Held, Vec<Range>)>,
}

/// An address that can be reserved.
pub(super) struct Free {
    pub(super) address: IpAddr,
    /// Revision of the object in whose place the reservation is written; 0 if there is none.
    pub(super) after: u64,
}

/// Why there is no address.
#[derive(Debug, thiserror::Error)]
pub(super) enum NoAddress {
    #[error("range is full")]
    Full,
    #[error("provided IP is already allocated")]
    Given,
    #[error("the provided network does not match the current range")]
    Elsewhere,
    #[error("allocator not ready")]
    NotReady,
    #[error("the provided IP ({0}) is not in the valid range. The range of valid IPs is {1}")]
    Outside(IpAddr, Range),
    /// What an address is given to must have a name, which is found out here first.
    #[error("IPAddress.networking.k8s.io \"{0}\" is invalid: spec.parentRef.name: Required value")]
    Nameless(IpAddr),
    #[error("the store cannot be read")]
    Store(Refusal),
}

impl From<Refusal> for NoAddress {
    fn from(refusal: Refusal) -> NoAddress {
        NoAddress::Store(refusal)
    }
}

/// Where the object of an address is.
pub(super) fn key(address: IpAddr) -> String {
    format!("{ADDRESSES}{address}")
}

impl Pools {
    pub(super) async fn read(attempt: &Attempt<'_>) -> Result<Pools, Refusal> {
        let objects = attempt.list(RANGES, "").await?;
        let all = objects.into_iter().map(|held| {
            let ranges = ranges(&held.object).collect();
            (held, ranges)
        });
        Ok(Pools { all: all.collect() })
    }

    /// The families of addresses that services have here, the usual one first.
    pub(super) fn families(&self) -> Vec<&'static str> {
        let default = self.all.iter().find(|(held, _)| text(&held.object, &["metadata", "name"]) == DEFAULT);
        default.map_or_else(|| vec!["IPv4"], |(_, ranges)| ranges.iter().map(Range::family).collect())
    }

    /// The ranges of a family from which addresses are given, each with its object.
    fn ready(&self, family: &str) -> impl Iterator<Item = (&Held, Range)> {
        let ready = self.all.iter().filter(|(held, _)| is_ready(&held.object));
        let all = ready.flat_map(|(held, ranges)| ranges.iter().map(move |range| (held, *range)));
        all.filter(move |(_, range)| range.family() == family)
    }

    /// An address that a service asks for, which is new or follows another.
    pub(super) async fn claim(
        &self,
        attempt: &Attempt<'_>,
        address: IpAddr,
        service: (&Object, Option<&Object>),
        along: &mut Companions,
    ) -> Result<Free, NoAddress> {
        let (held, _) = self
            .ready(family_of(address))
            .find(|(_, range)| range.has(address))
            .ok_or(NoAddress::Elsewhere)?;
        along.rely_on(held);
        let after = match attempt.value(&key(address)).await? {
            None => 0,
            Some(held) if is_unused(attempt, address, &held, service).await? => held.revision,
            Some(_) => return Err(NoAddress::Given),
        };
        Ok(Free { address, after })
    }

    /// Any address of a family that nobody has.
    pub(super) async fn draw(
        &self,
        attempt: &Attempt<'_>,
        family: &str,
        lot: u64,
        along: &mut Companions,
    ) -> Result<Free, NoAddress> {
        for (held, range) in self.ready(family) {
            if let Some(address) = free(attempt, range, lot).await? {
                along.rely_on(held);
                return Ok(Free { address, after: 0 });
            }
        }
        Err(NoAddress::Full)
    }

    /// What a request hears that changes nothing: whether the address could be of use, or one that nobody gets.
    pub(super) fn try_out(&self, family: &str, asked: Option<IpAddr>) -> Result<Free, NoAddress> {
        let (_, range) = self.ready(family).next().ok_or(NoAddress::NotReady)?;
        let address = asked.unwrap_or_else(|| range.network());
        if asked.is_some() && !range.has(address) {
            return Err(NoAddress::Outside(address, range));
        }
        Ok(Free { address, after: 0 })
    }
}

/// Whether an address is reserved for this very service, which does not have it. A request that reserved it died, or is under way:
/// then only one of both writes the service. Without this the first service of a cluster, whose address is fixed, could not be
/// made by several servers at once, nor soon after a crash.
async fn is_unused(
    attempt: &Attempt<'_>,
    address: IpAddr,
    held: &Kept,
    (service, old): (&Object, Option<&Object>),
) -> Result<bool, Refusal> {
    if !object::is_reserved_for(attempt.server, held, service) {
        return Ok(false);
    }
    if let Some(old) = old {
        return Ok(!wants::has(old, address));
    }
    let [namespace, name] = ["namespace", "name"].map(|field| text(service, &["metadata", field]));
    Ok(attempt.get(SERVICES, namespace, name).await?.is_none())
}

async fn free(attempt: &Attempt<'_>, range: Range, lot: u64) -> Result<Option<IpAddr>, Refusal> {
    for address in range.candidates(lot).take(PROBES) {
        if attempt.value(&key(address)).await?.is_none() {
            return Ok(Some(address));
        }
    }
    let all = store::Range::of(Keys::Under(ADDRESSES.to_owned()));
    let all = attempt.server.store.list(all).await.map_err(|error| from_store(&error))?.found.kept;
    let address = |key: &[u8]| std::str::from_utf8(key).ok()?.strip_prefix(ADDRESSES)?.parse().ok();
    let given: HashSet<IpAddr> = all.iter().filter_map(|kept| address(&kept.key)).collect();
    Ok(range.candidates(lot).find(|address| !given.contains(address)))
}

/// The ranges that an object has.
pub(super) fn ranges(object: &Object) -> impl Iterator<Item = Range> {
    let ranges = object.object("spec").map(|spec| spec.list("cidrs")).unwrap_or_default();
    ranges.iter().filter_map(|range| Range::parse(range.as_str()?))
}

/// A range that nothing is said of is ready: whoever judges ranges may not run yet.
fn is_ready(object: &Object) -> bool {
    let conditions = object.object("status").map(|status| status.list("conditions")).unwrap_or_default();
    let mut conditions = conditions.iter().filter_map(Value::as_object);
    let said = conditions.find(|condition| condition.str("type") == Some("Ready"));
    object.at(&["metadata", "deletionTimestamp"]).is_none()
        && said.is_none_or(|condition| condition.str("status") == Some("True"))
}
