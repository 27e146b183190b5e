//! Allocates subnets of equal size from a cluster CIDR.
//!
//! # Invariants
//! - Pure.
//! - A subnet that is in use or reserved is never allocated.
//!
//! Source: k8s.io/kubernetes `pkg/controller/nodeipam/ipam/cidrset`.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::ops::RangeInclusive;

/// The largest difference between the node's and the cluster's mask size in IPv6.
const BITS_MAX: u8 = 16;

#[derive(Debug)]
pub(super) struct CidrSet {
    cluster_cidr: Cidr,
    node_mask_size: u8,
    /// A use count per subnet; users can assign the same one to two nodes.
    used: BTreeMap<usize, usize>,
    reserved: Vec<RangeInclusive<usize>>,
    next: usize,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Cidr {
    /// The first address, left-aligned.
    first: u128,
    prefix: u8,
    is_v6: bool,
}

impl Cidr {
    /// Reads `10.244.0.0/16`; none if it is no range.
    pub(super) fn parse(text: &str) -> Option<Cidr> {
        let (address, prefix) = text.split_once('/')?;
        let (bits, is_v6, width) = match address.parse().ok()? {
            IpAddr::V4(address) => (u128::from(address.to_bits()) << 96, false, 32),
            IpAddr::V6(address) => (address.to_bits(), true, 128),
        };
        let prefix = prefix.parse().ok().filter(|prefix| *prefix <= width)?;
        Some(Cidr { first: bits & mask(prefix), prefix, is_v6 })
    }
}

impl std::fmt::Display for Cidr {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let address = if self.is_v6 {
            IpAddr::V6(Ipv6Addr::from_bits(self.first))
        } else {
            IpAddr::V4(Ipv4Addr::from_bits(u32::try_from(self.first >> 96).expect("32 bits are left")))
        };
        write!(out, "{address}/{}", self.prefix)
    }
}

fn mask(prefix: u8) -> u128 {
    u128::MAX.checked_shl(128 - u32::from(prefix)).unwrap_or_default()
}

impl CidrSet {
    /// Divides a range into subnets of a prefix length.
    ///
    /// # Errors
    /// Upstream's words for a range that cannot be divided so.
    pub(super) fn new(range: Cidr, part: u8) -> Result<CidrSet, &'static str> {
        if range.prefix > part {
            return Err("mask size of cluster CIDR must be less than or equal to the node's");
        }
        if range.is_v6 && part - range.prefix > BITS_MAX {
            return Err("New CIDR set failed; the node CIDR size is too big");
        }
        Ok(CidrSet {
            cluster_cidr: range,
            node_mask_size: part,
            used: BTreeMap::new(),
            reserved: Vec::new(),
            next: 0,
        })
    }

    fn len(&self) -> usize {
        1 << (self.node_mask_size - self.cluster_cidr.prefix)
    }

    /// The indexes of the subnets that overlap a range.
    pub(super) fn overlapping(&self, range: Cidr) -> Option<RangeInclusive<usize>> {
        let common = mask(range.prefix.min(self.cluster_cidr.prefix));
        if range.is_v6 != self.cluster_cidr.is_v6 || (range.first ^ self.cluster_cidr.first) & common != 0 {
            return None;
        }
        if range.prefix <= self.cluster_cidr.prefix {
            return Some(0..=self.len() - 1);
        }
        let index = |address: u128| {
            let offset =
                (address & !mask(self.cluster_cidr.prefix)).checked_shr(128 - u32::from(self.node_mask_size));
            usize::try_from(offset.unwrap_or_default()).expect("there are no more parts")
        };
        Some(index(range.first)..=index(range.first | !mask(range.prefix)))
    }

    /// Excludes the subnets that overlap these ranges.
    pub(super) fn reserve(&mut self, ranges: &[Cidr]) {
        self.reserved = ranges.iter().filter_map(|range| self.overlapping(*range)).collect();
    }

    pub(super) fn occupy(&mut self, parts: RangeInclusive<usize>) {
        parts.for_each(|part| *self.used.entry(part).or_default() += 1);
    }

    pub(super) fn release(&mut self, parts: RangeInclusive<usize>) {
        for part in parts {
            if let Some(count) = self.used.get_mut(&part) {
                *count -= 1;
                if *count == 0 {
                    self.used.remove(&part);
                }
            }
        }
    }

    /// Allocates the next free subnet, round-robin; none if all are in use.
    pub(super) fn allocate(&mut self) -> Option<Cidr> {
        let all = self.len();
        let is_free = |part: &usize| {
            !self.used.contains_key(part) && !self.reserved.iter().any(|reserved| reserved.contains(part))
        };
        let part = (0..all).map(|offset| (self.next + offset) % all).find(is_free)?;
        self.next = (part + 1) % all;
        self.occupy(part..=part);
        let offset =
            u128::try_from(part).expect("a usize fits").checked_shl(128 - u32::from(self.node_mask_size));
        Some(Cidr {
            first: self.cluster_cidr.first | offset.unwrap_or_default(),
            prefix: self.node_mask_size,
            ..self.cluster_cidr
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn set(range: &str, part: u8) -> CidrSet {
        CidrSet::new(Cidr::parse(range).unwrap(), part).unwrap()
    }

    fn cidr(text: &str) -> Cidr {
        Cidr::parse(text).unwrap()
    }

    #[test]
    fn subnets_are_allocated_in_order_and_once() {
        let mut parts = set("10.244.0.0/22", 24);
        let mut next = || parts.allocate().map(|cidr| cidr.to_string());
        assert_eq!(next().as_deref(), Some("10.244.0.0/24"));
        assert_eq!(next().as_deref(), Some("10.244.1.0/24"));
        let first = parts.overlapping(cidr("10.244.0.0/24")).unwrap();
        parts.release(first.clone());
        parts.occupy(parts.overlapping(cidr("10.244.3.0/24")).unwrap());
        let given: Vec<_> = std::iter::from_fn(|| parts.allocate()).map(|cidr| cidr.to_string()).collect();
        assert_eq!(given, ["10.244.2.0/24", "10.244.0.0/24"]);
        parts.occupy(first.clone());
        parts.release(first);
        assert_eq!(parts.allocate(), None, "two have it, and one of them still does");
    }

    #[test]
    fn what_shares_addresses_is_reserved() {
        let check = |reserved: &str, expected: &[&str]| {
            let mut parts = set("10.0.0.0/14", 16);
            parts.reserve(&[cidr(reserved)]);
            let given: Vec<_> =
                std::iter::from_fn(|| parts.allocate()).map(|cidr| cidr.to_string()).collect();
            assert_eq!(given, expected, "{reserved}");
        };
        let all = ["10.0.0.0/16", "10.1.0.0/16", "10.2.0.0/16", "10.3.0.0/16"];
        check("10.4.0.0/16", &all);
        check("fd00::/8", &all);
        check("10.1.2.0/24", &["10.0.0.0/16", "10.2.0.0/16", "10.3.0.0/16"]);
        check("10.2.0.0/15", &all[..2]);
        check("10.0.0.0/8", &[]);
    }

    #[test]
    fn a_range_of_ipv6_is_divided_across_the_middle() {
        let mut parts = set("fd00:1:2::/56", 68);
        for _ in 0..16 {
            parts.allocate();
        }
        assert_eq!(parts.allocate().unwrap().to_string(), "fd00:1:2:1::/68");
        assert_eq!(parts.allocate().unwrap().to_string(), "fd00:1:2:1:1000::/68");
        assert_eq!(parts.overlapping(cidr("fd00:1:2:1:1000::/68")), Some(17..=17));
        assert!(
            CidrSet::new(cidr("fd00::/48"), 80).is_err() && CidrSet::new(cidr("10.0.0.0/24"), 16).is_err()
        );
        assert_eq!(
            (Cidr::parse("10.0.0.0/33"), Cidr::parse("10.0.0.0"), Cidr::parse("x/1")),
            (None, None, None)
        );
        assert_eq!(cidr("10.1.2.3/16").to_string(), "10.1.0.0/16");
    }
}
