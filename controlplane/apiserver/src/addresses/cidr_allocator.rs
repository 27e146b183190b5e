//! The cluster IP allocator, over a snapshot of the ServiceCIDR objects.
//!
//! # Invariants
//! - An address is free if it has no IPAddress, or one that is reserved for this Service and unused.
//! - An allocation commits only if its ServiceCIDR is unchanged, so none comes from a terminating one.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/ipallocator` (`cidrallocator.go`, `ipallocator.go`).

use std::collections::HashSet;
use std::net::IpAddr;

use keelson_kinds::strategy::ip_families::family_of;
use keelson_schema::{Object, Value};

use super::range::Range;
use super::{alloc, ip_address};
use crate::StatusError;
use crate::admission::tree::text;
use crate::admission::{AdmissionAttributes, ReadObject, TxnExtras};
use crate::rest::from_store_error;
use crate::status_error::Qualified;
use crate::store::{self, Keys, StoredObject};

const SERVICE_CIDRS: Qualified<'_> = Qualified { group: "networking.k8s.io", name: "servicecidrs" };
const SERVICES: Qualified<'_> = Qualified { group: "", name: "services" };
pub(super) const ADDRESSES: &str = "/registry/ipaddresses/";
/// The default ServiceCIDR, which determines the cluster's IP families.
const DEFAULT: &str = "kubernetes";
/// Candidates that are read one by one. If all are allocated the range is nearly full, and is listed instead.
const PROBES: usize = 4;

pub(super) struct CidrAllocator {
    all: Vec<(ReadObject, Vec<Range>)>,
}

/// An address that can be reserved.
pub(super) struct FreeAddress {
    pub(super) address: IpAddr,
    /// Revision of the IPAddress that the reservation replaces; 0 if there is none.
    pub(super) after: u64,
}

/// An allocation failure.
#[derive(Debug, thiserror::Error)]
pub(super) enum AddressError {
    #[error("range is full")]
    Full,
    #[error("provided IP is already allocated")]
    AlreadyAllocated,
    #[error("the provided network does not match the current range")]
    MismatchedNetwork,
    #[error("allocator not ready")]
    NotReady,
    #[error("the provided IP ({0}) is not in the valid range. The range of valid IPs is {1}")]
    NotInRange(IpAddr, Range),
    /// The Service has no name, which allocation is the first to notice.
    #[error("IPAddress.networking.k8s.io \"{0}\" is invalid: spec.parentRef.name: Required value")]
    UnnamedService(IpAddr),
    #[error("the store cannot be read")]
    Store(StatusError),
}

impl From<StatusError> for AddressError {
    fn from(error: StatusError) -> AddressError {
        AddressError::Store(error)
    }
}

/// The storage key of an IPAddress.
pub(super) fn key(address: IpAddr) -> String {
    format!("{ADDRESSES}{address}")
}

impl CidrAllocator {
    pub(super) async fn read(attempt: &AdmissionAttributes<'_>) -> Result<CidrAllocator, StatusError> {
        let objects = attempt.list(SERVICE_CIDRS, "").await?;
        let all = objects.into_iter().map(|held| {
            let ranges = ranges(&held.object).collect();
            (held, ranges)
        });
        Ok(CidrAllocator { all: all.collect() })
    }

    /// The cluster's IP families, primary first.
    pub(super) fn families(&self) -> Vec<&'static str> {
        let default = self.all.iter().find(|(held, _)| text(&held.object, &["metadata", "name"]) == DEFAULT);
        default.map_or_else(|| vec!["IPv4"], |(_, ranges)| ranges.iter().map(Range::family).collect())
    }

    /// The ready ranges of a family, each with its ServiceCIDR.
    fn ready(&self, family: &str) -> impl Iterator<Item = (&ReadObject, Range)> {
        let ready = self.all.iter().filter(|(held, _)| is_ready(&held.object));
        let all = ready.flat_map(|(held, ranges)| ranges.iter().map(move |range| (held, *range)));
        all.filter(move |(_, range)| range.family() == family)
    }

    /// Allocates the address that a created or updated Service requests.
    pub(super) async fn allocate(
        &self,
        attempt: &AdmissionAttributes<'_>,
        address: IpAddr,
        service: (&Object, Option<&Object>),
        extras: &mut TxnExtras,
    ) -> Result<FreeAddress, AddressError> {
        let (held, _) = self
            .ready(family_of(address))
            .find(|(_, range)| range.contains(address))
            .ok_or(AddressError::MismatchedNetwork)?;
        extras.require_unchanged(held);
        let after = match attempt.value(&key(address)).await? {
            None => 0,
            Some(held) if is_unused(attempt, address, &held, service).await? => held.revision,
            Some(_) => return Err(AddressError::AlreadyAllocated),
        };
        Ok(FreeAddress { address, after })
    }

    /// Allocates any free address of a family.
    pub(super) async fn allocate_next(
        &self,
        attempt: &AdmissionAttributes<'_>,
        family: &str,
        random: u64,
        extras: &mut TxnExtras,
    ) -> Result<FreeAddress, AddressError> {
        for (held, range) in self.ready(family) {
            if let Some(address) = find_free(attempt, range, random).await? {
                extras.require_unchanged(held);
                return Ok(FreeAddress { address, after: 0 });
            }
        }
        Err(AddressError::Full)
    }

    /// A dry run: checks that the requested address is in range, or returns the network address, which is never allocated.
    pub(super) fn dry_run(
        &self,
        family: &str,
        requested: Option<IpAddr>,
    ) -> Result<FreeAddress, AddressError> {
        let (_, range) = self.ready(family).next().ok_or(AddressError::NotReady)?;
        let address = requested.unwrap_or_else(|| range.network());
        if requested.is_some() && !range.contains(address) {
            return Err(AddressError::NotInRange(address, range));
        }
        Ok(FreeAddress { address, after: 0 })
    }
}

/// Whether an address is reserved for this Service but not in its spec. The reserving request has crashed or is still running; in
/// the latter case only one of the two writes the Service. Without this, a cluster's first Service, whose address is fixed, could
/// not be created by several servers at once, nor soon after a crash.
async fn is_unused(
    attempt: &AdmissionAttributes<'_>,
    address: IpAddr,
    held: &StoredObject,
    (service, old): (&Object, Option<&Object>),
) -> Result<bool, StatusError> {
    if !ip_address::is_reserved_for(attempt.server, held, service) {
        return Ok(false);
    }
    if let Some(old) = old {
        return Ok(!alloc::has(old, address));
    }
    let [namespace, name] = ["namespace", "name"].map(|field| text(service, &["metadata", field]));
    Ok(attempt.get(SERVICES, namespace, name).await?.is_none())
}

async fn find_free(
    attempt: &AdmissionAttributes<'_>,
    range: Range,
    random: u64,
) -> Result<Option<IpAddr>, StatusError> {
    for address in range.candidates(random).take(PROBES) {
        if attempt.value(&key(address)).await?.is_none() {
            return Ok(Some(address));
        }
    }
    let all = store::Range::of(Keys::Prefix(ADDRESSES.to_owned()));
    let all = attempt.server.store.list(all).await.map_err(|error| from_store_error(&error))?.found.items;
    let address = |key: &[u8]| std::str::from_utf8(key).ok()?.strip_prefix(ADDRESSES)?.parse().ok();
    let allocated: HashSet<IpAddr> = all.iter().filter_map(|stored| address(&stored.key)).collect();
    Ok(range.candidates(random).find(|address| !allocated.contains(address)))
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
