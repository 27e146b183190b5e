//! The node port allocator: the bitmap in `/registry/ranges/servicenodeports`.
//!
//! # Invariants
//! - No IO; randomness is passed in.
//! - A released port is free only for the next request.
//! - A port is allocated once, whatever the protocol.
//! - The value is kube-apiserver's RangeAllocation, so both servers can allocate side by side.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/{portallocator,allocator}`.

use std::fmt;

use bytes::Bytes;
use keelson_schema::codec::{self, Format};
use keelson_schema::{Object, Schema, Value};

use super::PortRange;
use crate::storage_codec;

/// The storage key of the allocation.
pub(super) const KEY: &str = "/registry/ranges/servicenodeports";
/// A dry run allocates upwards from here, outside the default range.
const DRY_RUN_BASE: i64 = 32_768;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PortAllocator {
    first: i64,
    allocated: Vec<bool>,
    released: Vec<i64>,
    /// The ports allocated in a dry run; none outside a dry run.
    dry_run_ports: Option<Vec<i64>>,
}

/// An allocation failure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum PortError {
    #[error("provided port is already allocated")]
    AlreadyAllocated,
    #[error("provided port is not in the valid range. The range of valid ports is {0}")]
    NotInRange(String),
    #[error("range is full")]
    Full,
}

impl PortAllocator {
    /// The ports of a range, all free.
    pub(super) fn of(range: PortRange) -> PortAllocator {
        let size = usize::from(range.last - range.first) + 1;
        PortAllocator {
            first: range.first.into(),
            allocated: vec![false; size],
            released: Vec::new(),
            dry_run_ports: None,
        }
    }

    /// Decodes a stored RangeAllocation.
    ///
    /// # Errors
    /// The value is malformed.
    pub(super) fn read(schema: Schema, value: &Bytes) -> Result<PortAllocator, String> {
        let stored = codec::decode(schema, storage_codec::format(value), value, None, false);
        let stored = stored.map_err(|error| error.to_string())?.object;
        let text = stored.str("range").unwrap_or_default();
        let range = text.parse().ok().filter(|_| !text.is_empty());
        let mut ports =
            range.map(PortAllocator::of).ok_or_else(|| format!("{text:?} is not a valid port range"))?;
        let bits: &[u8] = match stored.get("data") {
            Some(Value::Bytes(bits)) => bits,
            _ => &[],
        };
        // A number with a bit for each port, as Go writes it: the highest byte first.
        for (at, allocated) in ports.allocated.iter_mut().enumerate() {
            let byte = bits.len().checked_sub(1 + at / 8).map_or(0, |byte| bits[byte]);
            *allocated = byte >> (at % 8) & 1 == 1;
        }
        Ok(ports)
    }

    /// Encodes the allocation, without the released ports.
    pub(super) fn write(&self, schema: Schema) -> Vec<u8> {
        let mut bits = vec![0; self.allocated.len().div_ceil(8)];
        let count = bits.len();
        for (at, _) in self.allocated.iter().enumerate().filter(|(_, allocated)| **allocated) {
            if !self.released.contains(&(self.first + at as i64)) {
                bits[count - 1 - at / 8] |= 1 << (at % 8);
            }
        }
        let begin = bits.iter().position(|byte| *byte != 0).unwrap_or(count);
        let mut stored = Object::new();
        stored.set("kind", Value::from("RangeAllocation"));
        stored.set("apiVersion", Value::from("v1"));
        stored.set("range", Value::from(self.to_string().as_str()));
        stored.set("data", Value::Bytes(bits.split_off(begin).into()));
        let id =
            schema.kind("", "v1", "RangeAllocation").expect("the schema has every kind of the core group");
        codec::encode(schema, Format::Protobuf, id, &stored)
    }

    /// Switches to dry-run mode.
    pub(super) fn for_dry_run(self) -> PortAllocator {
        PortAllocator { dry_run_ports: Some(Vec::new()), ..self }
    }

    /// All allocated ports.
    pub(super) fn all(&self) -> impl Iterator<Item = i64> {
        let allocated = self.allocated.iter().enumerate().filter(|(_, allocated)| **allocated);
        allocated.map(|(at, _)| self.first + at as i64)
    }

    pub(super) fn has(&self, port: i64) -> bool {
        self.offset(port).is_some_and(|at| self.allocated[at])
    }

    /// Allocates a specific port.
    pub(super) fn allocate(&mut self, port: i64) -> Result<(), PortError> {
        let is_allocated = self.has(port);
        if let Some(tried) = &mut self.dry_run_ports {
            if is_allocated || tried.contains(&port) {
                return Err(PortError::AlreadyAllocated);
            }
            tried.push(port);
            return Ok(());
        }
        let at = self.offset(port).ok_or_else(|| PortError::NotInRange(self.to_string()))?;
        if is_allocated {
            return Err(PortError::AlreadyAllocated);
        }
        self.allocated[at] = true;
        Ok(())
    }

    /// Allocates a free port, from the static band only if the rest is full.
    pub(super) fn allocate_next(&mut self, random: u64) -> Result<i64, PortError> {
        if let Some(tried) = &mut self.dry_run_ports {
            let port = tried.iter().max().copied().unwrap_or(DRY_RUN_BASE) + 1;
            tried.push(port);
            return Ok(port);
        }
        let (reserved, size) = (reserved(self.allocated.len()), self.allocated.len());
        let around = |from: usize, end: usize| {
            let size = end - from;
            let start = (random % size.max(1) as u64) as usize;
            (0..size).map(move |step| from + (start + step) % size)
        };
        let mut places = around(reserved, size).chain(around(0, reserved));
        let at = places.find(|at| !self.allocated[*at]).ok_or(PortError::Full)?;
        self.allocated[at] = true;
        Ok(self.first + at as i64)
    }

    /// Releases a port when the allocation is written.
    pub(super) fn release(&mut self, port: i64) {
        if self.has(port) {
            self.released.push(port);
        }
    }

    /// Reapplies the change since `before` to `now`; none if another Service took one of the ports, or the range differs.
    pub(super) fn rebase(&self, before: &PortAllocator, mut now: PortAllocator) -> Option<PortAllocator> {
        if (self.first, self.allocated.len()) != (now.first, now.allocated.len()) {
            return None;
        }
        for port in self.all().filter(|port| !before.has(*port)) {
            now.allocate(port).ok()?;
        }
        self.released.iter().for_each(|port| now.release(*port));
        Some(now)
    }

    fn offset(&self, port: i64) -> Option<usize> {
        usize::try_from(port - self.first).ok().filter(|at| *at < self.allocated.len())
    }
}

impl fmt::Display for PortAllocator {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{}", self.first, self.first + self.allocated.len() as i64 - 1)
    }
}

/// Size of the static band, the lowest ports: a 32nd of the range, from 16 to 128; empty for ranges of up to 16.
fn reserved(size: usize) -> usize {
    if size <= 16 { 0 } else { (size / 32).clamp(16, 128) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_port_is_allocated_once_and_the_static_band_last() {
        let mut ports = PortAllocator::of(PortRange { first: 30_000, last: 30_019 });
        assert_eq!(ports.allocate(30_017), Ok(()));
        assert_eq!(ports.allocate(30_017), Err(PortError::AlreadyAllocated));
        let outside = ports.allocate(40_000).unwrap_err().to_string();
        assert_eq!(
            outside,
            "provided port is not in the valid range. The range of valid ports is 30000-30019"
        );
        let drawn: Vec<_> = std::iter::from_fn(|| ports.allocate_next(5).ok()).collect();
        assert_eq!(drawn[..5], [30_018, 30_019, 30_016, 30_005, 30_006]);
        assert_eq!(drawn.len(), 19);
        assert_eq!(ports.allocate_next(1), Err(PortError::Full));
        ports.release(30_017);
        assert_eq!(ports.allocate(30_017), Err(PortError::AlreadyAllocated), "not before everything is done");
        let after = PortAllocator::read(Schema::current(), &ports.write(Schema::current()).into()).unwrap();
        assert!(!after.has(30_017) && after.has(30_016) && after.has(30_000));
    }

    #[test]
    fn a_change_is_made_again_unless_somebody_else_has_the_port() {
        let with = |ports: &PortAllocator, port| {
            let mut ports = ports.clone();
            ports.allocate(port).unwrap();
            ports
        };
        let before = with(&PortAllocator::of(PortRange::default()), 30_001);
        let mut own = with(&before, 30_002);
        own.release(30_001);
        let others = with(&before, 30_003);
        let both = own.rebase(&before, others.clone()).unwrap().write(Schema::current());
        let both = PortAllocator::read(Schema::current(), &both.into()).unwrap();
        assert_eq!(both.all().collect::<Vec<_>>(), [30_002, 30_003]);
        assert_eq!(own.rebase(&before, with(&others, 30_002)), None);
        assert_eq!(own.rebase(&before, PortAllocator::of(PortRange { first: 30_000, last: 30_019 })), None);
    }

    #[test]
    fn a_dry_run_allocates_ports_outside_the_range() {
        let mut ports = PortAllocator::of(PortRange::default());
        ports.allocate(30_001).unwrap();
        let mut ports = ports.for_dry_run();
        assert_eq!(ports.allocate(30_001), Err(PortError::AlreadyAllocated));
        assert_eq!((ports.allocate_next(0), ports.allocate_next(0)), (Ok(32_769), Ok(32_770)));
        assert_eq!(ports.allocate(99), Ok(()), "no range is looked at");
    }

    /// Read from the etcd of a kube-apiserver 1.37 with two services.
    #[test]
    fn the_value_is_a_number_with_a_bit_for_each_port() {
        let mut ports = PortAllocator::of(PortRange::default());
        ports.allocate(30_000).unwrap();
        ports.allocate(30_009).unwrap();
        let value = ports.write(Schema::current());
        assert!(value.windows(17).any(|part| part == b"\x12\x0b30000-32767\x1a\x02\x02\x01"), "{value:?}");
        assert_eq!(PortAllocator::read(Schema::current(), &value.into()), Ok(ports));
    }
}
