//! A service CIDR, and the order in which its addresses are allocated.
//!
//! # Invariants
//! - No IO; randomness is passed in.
//! - The lowest addresses (the static band) are allocated last, so that users can pick from them.
//! - The network address and the IPv4 broadcast address are never allocated.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/service/ipallocator` (`calculateRangeOffset`, `ipIterator`).

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

/// An inclusive range of IP addresses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    is_ipv6: bool,
    prefix: u32,
    network: u128,
    first: u128,
    last: u128,
    /// The first address after the static band.
    first_dynamic: u128,
}

impl Range {
    /// Parses a CIDR such as `10.96.0.0/12`; none if it is malformed or has no usable address.
    pub fn parse(text: &str) -> Option<Range> {
        let (address, prefix) = text.split_once('/')?;
        let (address, prefix): (IpAddr, u32) = (address.parse().ok()?, prefix.parse().ok()?);
        let is_ipv6 = address.is_ipv6();
        let host_bits = if is_ipv6 { 128u32 } else { 32 }.checked_sub(prefix)?;
        let hosts = u128::MAX.checked_shr(128 - host_bits).unwrap_or(0);
        let network = number(address) & !hosts;
        let last = if is_ipv6 { network + hosts } else { (network + hosts).checked_sub(1)? };
        let first = network + 1;
        let first_dynamic = first + reserved(hosts.saturating_add(1));
        (first <= last).then_some(Range { is_ipv6, prefix, network, first, last, first_dynamic })
    }

    pub(super) fn family(&self) -> &'static str {
        if self.is_ipv6 { "IPv6" } else { "IPv4" }
    }

    /// Whether a service can have the address.
    pub fn contains(&self, address: IpAddr) -> bool {
        address.is_ipv6() == self.is_ipv6 && (self.first..=self.last).contains(&number(address))
    }

    /// Whether all addresses of another range are of this one.
    pub fn covers(&self, other: &Range) -> bool {
        let begins_inside = (self.network..=self.last).contains(&other.network);
        self.is_ipv6 == other.is_ipv6 && self.prefix <= other.prefix && begins_inside
    }

    /// The network address.
    pub(super) fn network(&self) -> IpAddr {
        self.address(self.network)
    }

    /// Each address once: the dynamic band, from an offset that `random` picks, then the static band.
    pub(super) fn candidates(&self, random: u64) -> impl Iterator<Item = IpAddr> + use<> {
        let range = *self;
        let around = move |first: u128, end: u128| {
            let size = end - first;
            let start = u128::from(random) % size.max(1);
            (0..size).map(move |step| range.address(first + (start + step) % size))
        };
        around(self.first_dynamic, self.last + 1).chain(around(self.first, self.first_dynamic))
    }

    fn address(&self, number: u128) -> IpAddr {
        match u32::try_from(number) {
            Ok(number) if !self.is_ipv6 => Ipv4Addr::from(number).into(),
            _ => Ipv6Addr::from(number).into(),
        }
    }
}

impl fmt::Display for Range {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.network(), self.prefix)
    }
}

fn number(address: IpAddr) -> u128 {
    match address {
        IpAddr::V4(address) => u32::from(address).into(),
        IpAddr::V6(address) => address.into(),
    }
}

/// Size of the static band: a sixteenth of the range, from 16 to 256; empty for ranges of up to 16.
fn reserved(size: u128) -> u128 {
    if size <= 16 { 0 } else { (size / 16).clamp(16, 256) }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    /// Checks the first dynamic address, the last candidate and their number.
    fn check(text: &str, first_dynamic: &str, last: &str, count: usize) {
        let range = Range::parse(text).unwrap();
        let all: Vec<_> = range.candidates(0).take(count + 1).collect();
        assert_eq!((all[0].to_string().as_str(), all.len()), (first_dynamic, count), "{text}");
        assert!(range.contains(last.parse().unwrap()), "{text}");
        assert_eq!(all.iter().collect::<HashSet<_>>().len(), count, "{text}");
        assert!(all.iter().all(|address| range.contains(*address)), "{text}");
    }

    #[test]
    fn the_lowest_addresses_are_given_last() {
        check("10.96.0.0/28", "10.96.0.1", "10.96.0.14", 14);
        check("10.96.0.0/24", "10.96.0.17", "10.96.0.254", 254);
        check("10.96.0.0/16", "10.96.1.1", "10.96.255.254", 65_534);
        check("fd00::/120", "fd00::11", "fd00::ff", 255);
        let first: Vec<_> = Range::parse("10.0.0.0/27").unwrap().candidates(7).collect();
        assert_eq!((first[0].to_string(), first[14].to_string()), ("10.0.0.24".into(), "10.0.0.8".into()));
    }

    #[test]
    fn a_range_without_room_is_none() {
        for text in ["10.0.0.0", "10.0.0.0/33", "10.0.0.1/32", "10.0.0.0/31", "x/8", "fd00::1/128"] {
            assert_eq!(Range::parse(text), None, "{text}");
        }
        let range = Range::parse("10.0.0.0/30").unwrap();
        assert!(!range.contains("10.0.0.0".parse().unwrap()) && !range.contains("10.0.0.3".parse().unwrap()));
        assert!(!range.contains("::a00:1".parse().unwrap()), "of the other family");
        let wide = Range::parse("fd00::/64").unwrap();
        assert!(wide.candidates(u64::MAX).take(3).all(|address| wide.contains(address)));
        assert_eq!(wide.to_string(), "fd00::/64");
        let covers = |one, other| Range::parse(one).unwrap().covers(&Range::parse(other).unwrap());
        assert!(covers("10.0.0.0/8", "10.255.255.0/24") && covers("10.0.0.0/8", "10.0.0.0/8"));
        assert!(!covers("10.0.0.0/16", "10.0.0.0/8") && !covers("10.0.0.0/16", "10.1.0.0/24"));
    }
}
