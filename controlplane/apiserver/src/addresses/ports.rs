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
use crate::kept;

/// The storage key of the allocation.
pub(super) const KEY: &str = "/registry/ranges/servicenodeports";
/// A dry run allocates upwards from here, outside the default range.
const NONE_YET: i64 = 32_768;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Ports {
    first: i64,
    given: Vec<bool>,
    returned: Vec<i64>,
    /// The ports allocated in a dry run; none outside a dry run.
    tried: Option<Vec<i64>>,
}

/// An allocation failure.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(super) enum NoPort {
    #[error("provided port is already allocated")]
    Given,
    #[error("provided port is not in the valid range. The range of valid ports is {0}")]
    Outside(String),
    #[error("range is full")]
    Full,
}

impl Ports {
    /// The ports of a range, all free.
    pub(super) fn of(range: PortRange) -> Ports {
        let size = usize::from(range.last - range.first) + 1;
        Ports { first: range.first.into(), given: vec![false; size], returned: Vec::new(), tried: None }
    }

    /// Decodes a stored RangeAllocation.
    ///
    /// # Errors
    /// The value is malformed.
    pub(super) fn read(schema: Schema, value: &Bytes) -> Result<Ports, String> {
        let kept = codec::decode(schema, kept::format(value), value, None, false);
        let kept = kept.map_err(|error| error.to_string())?.object;
        let text = kept.str("range").unwrap_or_default();
        let range = text.parse().ok().filter(|_| !text.is_empty());
        let mut ports = range.map(Ports::of).ok_or_else(|| format!("{text:?} is not a valid port range"))?;
        let bits: &[u8] = match kept.get("data") {
            Some(Value::Bytes(bits)) => bits,
            _ => &[],
        };
        // A number with a bit for each port, as Go writes it: the highest byte first.
        for (at, given) in ports.given.iter_mut().enumerate() {
            let byte = bits.len().checked_sub(1 + at / 8).map_or(0, |byte| bits[byte]);
            *given = byte >> (at % 8) & 1 == 1;
        }
        Ok(ports)
    }

    /// Encodes the allocation, without the released ports.
    pub(super) fn write(&self, schema: Schema) -> Vec<u8> {
        let mut bits = vec![0; self.given.len().div_ceil(8)];
        let count = bits.len();
        for (at, _) in self.given.iter().enumerate().filter(|(_, given)| **given) {
            if !self.returned.contains(&(self.first + at as i64)) {
                bits[count - 1 - at / 8] |= 1 << (at % 8);
            }
        }
        let begin = bits.iter().position(|byte| *byte != 0).unwrap_or(count);
        let mut kept = Object::new();
        kept.set("kind", Value::from("RangeAllocation"));
        kept.set("apiVersion", Value::from("v1"));
        kept.set("range", Value::from(self.to_string().as_str()));
        kept.set("data", Value::Bytes(bits.split_off(begin).into()));
        let id =
            schema.kind("", "v1", "RangeAllocation").expect("the schema has every kind of the core group");
        codec::encode(schema, Format::Protobuf, id, &kept)
    }

    /// Switches to dry-run mode.
    pub(super) fn on_trial(self) -> Ports {
        Ports { tried: Some(Vec::new()), ..self }
    }

    /// All allocated ports.
    pub(super) fn all(&self) -> impl Iterator<Item = i64> {
        let given = self.given.iter().enumerate().filter(|(_, given)| **given);
        given.map(|(at, _)| self.first + at as i64)
    }

    pub(super) fn has(&self, port: i64) -> bool {
        self.place(port).is_some_and(|at| self.given[at])
    }

    /// Allocates a specific port.
    pub(super) fn take(&mut self, port: i64) -> Result<(), NoPort> {
        let is_given = self.has(port);
        if let Some(tried) = &mut self.tried {
            if is_given || tried.contains(&port) {
                return Err(NoPort::Given);
            }
            tried.push(port);
            return Ok(());
        }
        let at = self.place(port).ok_or_else(|| NoPort::Outside(self.to_string()))?;
        if is_given {
            return Err(NoPort::Given);
        }
        self.given[at] = true;
        Ok(())
    }

    /// Allocates a free port, from the static band only if the rest is full.
    pub(super) fn take_any(&mut self, lot: u64) -> Result<i64, NoPort> {
        if let Some(tried) = &mut self.tried {
            let port = tried.iter().max().copied().unwrap_or(NONE_YET) + 1;
            tried.push(port);
            return Ok(port);
        }
        let (reserved, size) = (reserved(self.given.len()), self.given.len());
        let around = |from: usize, end: usize| {
            let size = end - from;
            let start = (lot % size.max(1) as u64) as usize;
            (0..size).map(move |step| from + (start + step) % size)
        };
        let mut places = around(reserved, size).chain(around(0, reserved));
        let at = places.find(|at| !self.given[*at]).ok_or(NoPort::Full)?;
        self.given[at] = true;
        Ok(self.first + at as i64)
    }

    /// Releases a port when the allocation is written.
    pub(super) fn give_back(&mut self, port: i64) {
        if self.has(port) {
            self.returned.push(port);
        }
    }

    /// Reapplies the change since `before` to `now`; none if another Service took one of the ports, or the range differs.
    pub(super) fn changed_onto(&self, before: &Ports, mut now: Ports) -> Option<Ports> {
        if (self.first, self.given.len()) != (now.first, now.given.len()) {
            return None;
        }
        for port in self.all().filter(|port| !before.has(*port)) {
            now.take(port).ok()?;
        }
        self.returned.iter().for_each(|port| now.give_back(*port));
        Some(now)
    }

    fn place(&self, port: i64) -> Option<usize> {
        usize::try_from(port - self.first).ok().filter(|at| *at < self.given.len())
    }
}

impl fmt::Display for Ports {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}-{}", self.first, self.first + self.given.len() as i64 - 1)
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
    fn a_port_is_given_once_and_the_lowest_are_given_last() {
        let mut ports = Ports::of(PortRange { first: 30_000, last: 30_019 });
        assert_eq!(ports.take(30_017), Ok(()));
        assert_eq!(ports.take(30_017), Err(NoPort::Given));
        let outside = ports.take(40_000).unwrap_err().to_string();
        assert_eq!(
            outside,
            "provided port is not in the valid range. The range of valid ports is 30000-30019"
        );
        let drawn: Vec<_> = std::iter::from_fn(|| ports.take_any(5).ok()).collect();
        assert_eq!(drawn[..5], [30_018, 30_019, 30_016, 30_005, 30_006]);
        assert_eq!(drawn.len(), 19);
        assert_eq!(ports.take_any(1), Err(NoPort::Full));
        ports.give_back(30_017);
        assert_eq!(ports.take(30_017), Err(NoPort::Given), "not before everything is done");
        let after = Ports::read(Schema::current(), &ports.write(Schema::current()).into()).unwrap();
        assert!(!after.has(30_017) && after.has(30_016) && after.has(30_000));
    }

    #[test]
    fn a_change_is_made_again_unless_somebody_else_has_the_port() {
        let with = |ports: &Ports, port| {
            let mut ports = ports.clone();
            ports.take(port).unwrap();
            ports
        };
        let before = with(&Ports::of(PortRange::default()), 30_001);
        let mut own = with(&before, 30_002);
        own.give_back(30_001);
        let others = with(&before, 30_003);
        let both = own.changed_onto(&before, others.clone()).unwrap().write(Schema::current());
        let both = Ports::read(Schema::current(), &both.into()).unwrap();
        assert_eq!(both.all().collect::<Vec<_>>(), [30_002, 30_003]);
        assert_eq!(own.changed_onto(&before, with(&others, 30_002)), None);
        assert_eq!(own.changed_onto(&before, Ports::of(PortRange { first: 30_000, last: 30_019 })), None);
    }

    #[test]
    fn a_trial_gives_ports_that_there_are_none_of() {
        let mut ports = Ports::of(PortRange::default());
        ports.take(30_001).unwrap();
        let mut ports = ports.on_trial();
        assert_eq!(ports.take(30_001), Err(NoPort::Given));
        assert_eq!((ports.take_any(0), ports.take_any(0)), (Ok(32_769), Ok(32_770)));
        assert_eq!(ports.take(99), Ok(()), "no range is looked at");
    }

    /// Read from the etcd of a kube-apiserver 1.37 with two services.
    #[test]
    fn the_value_is_a_number_with_a_bit_for_each_port() {
        let mut ports = Ports::of(PortRange::default());
        ports.take(30_000).unwrap();
        ports.take(30_009).unwrap();
        let value = ports.write(Schema::current());
        assert!(value.windows(17).any(|part| part == b"\x12\x0b30000-32767\x1a\x02\x02\x01"), "{value:?}");
        assert_eq!(Ports::read(Schema::current(), &value.into()), Ok(ports));
    }
}
