//! The cluster IP allocator, over a snapshot of the ServiceCIDR objects.
//!
//! # Invariants
//! - An address is free if it has no IPAddress, or one that is reserved for this Service and unused.
//! - An allocation commits only if its ServiceCIDR is unchanged, so none comes from a terminating one.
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
/// The default ServiceCIDR, which determines the cluster's IP families.
const DEFAULT: &str = "kubernetes";
/// Candidates that are read one by one. If all are allocated the range is nearly full, and is listed instead.
const PROBES: usize = 4;

pub(super) struct Pools {
    all: Vec<(Held, Vec<Range>)>,
}

/// An address that can be reserved.
pub(super) struct Free {
    pub(super) address: IpAddr,
    /// Revision of the IPAddress that the reservation replaces; 0 if there is none.
    pub(super) after: u64,
}

/// An allocation failure.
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
    /// The Service has no name, which allocation is the first to notice.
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

/// The storage key of an IPAddress.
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

    /// The cluster's IP families, primary first.
    pub(super) fn families(&self) -> Vec<&'static str> {
        let default = self.all.iter().find(|(held, _)| text(&held.object, &["metadata", "name"]) == DEFAULT);
        default.map_or_else(|| vec!["IPv4"], |(_, ranges)| ranges.iter().map(Range::family).collect())
    }

    /// The ready ranges of a family, each with its ServiceCIDR.
    fn ready(&self, family: &str) -> impl Iterator<Item = (&Held, Range)> {
        let ready = self.all.iter().filter(|(held, _)| is_ready(&held.object));
        let all = ready.flat_map(|(held, ranges)| ranges.iter().map(move |range| (held, *range)));
        all.filter(move |(_, range)| range.family() == family)
    }

    /// Allocates the address that a created or updated Service requests.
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

    /// Allocates any free address of a family.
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

    /// A dry run: checks that the requested address is in range, or returns the network address, which is never allocated.
    pub(super) fn try_out(&self, family: &str, asked: Option<IpAddr>) -> Result<Free, NoAddress> {
        let (_, range) = self.ready(family).next().ok_or(NoAddress::NotReady)?;
        let address = asked.unwrap_or_else(|| range.network());
        if asked.is_some() && !range.has(address) {
            return Err(NoAddress::Outside(address, range));
        }
        Ok(Free { address, after: 0 })
    }
}

/// Whether an address is reserved for this Service but not in its spec. The reserving request has crashed or is still running; in
/// the latter case only one of the two writes the Service. Without this, a cluster's first Service, whose address is fixed, could
/// not be created by several servers at once, nor soon after a crash.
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

/// The ranges of a ServiceCIDR.
pub(super) fn ranges(object: &Object) -> impl Iterator<Item = Range> {
    let ranges = object.object("spec").map(|spec| spec.list("cidrs")).unwrap_or_default();
    ranges.iter().filter_map(|range| Range::parse(range.as_str()?))
}

/// A ServiceCIDR without a Ready condition counts as ready: its controller may not be running yet.
fn is_ready(object: &Object) -> bool {
    let conditions = object.object("status").map(|status| status.list("conditions")).unwrap_or_default();
    let mut conditions = conditions.iter().filter_map(Value::as_object);
    let said = conditions.find(|condition| condition.str("type") == Some("Ready"));
    object.at(&["metadata", "deletionTimestamp"]).is_none()
        && said.is_none_or(|condition| condition.str("status") == Some("True"))
}
