//! Unroutable IP addresses for simulated nodes and pods.
//!
//! # Invariants
//! - Nodes have those of 198.18.0.0/15, which are set aside for measuring networks (RFC 2544).
//! - Pods those of their node's podCIDR, or of 100.64.0.0/10 (RFC 6598) as long as it has none.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

const NODES: u32 = u32::from_be_bytes([198, 18, 0, 0]);
const NODES_LEN: u32 = 1 << 17;
const PODS: u32 = u32::from_be_bytes([100, 64, 0, 0]);
const PODS_LEN: u32 = 1 << 22;

/// The address of the node with a number.
pub fn node_address(number: u32) -> IpAddr {
    // The network and broadcast addresses are skipped.
    Ipv4Addr::from_bits(NODES + 1 + number % (NODES_LEN - 2)).into()
}

/// The addresses of pods on the node with a number, as long as it has no podCIDR.
pub fn pod_range(number: u32) -> Range {
    let first = PODS + (number << 8) % PODS_LEN;
    Range { first: Ipv4Addr::from_bits(first).into(), bits: 8 }
}

/// A CIDR.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Range {
    first: IpAddr,
    /// The number of host bits.
    bits: u32,
}

impl Range {
    /// Reads a CIDR.
    pub fn parse(text: &str) -> Option<Range> {
        let (first, length) = text.split_once('/')?;
        let (first, length): (IpAddr, u32) = (first.parse().ok()?, length.parse().ok()?);
        let whole: u32 = if first.is_ipv4() { 32 } else { 128 };
        Some(Range { first, bits: whole.checked_sub(length).filter(|bits| *bits > 1)? })
    }

    /// The next address after the `cursor`-th that is free; moves the cursor there. The first is the gateway's.
    pub fn next(self, cursor: &mut u32, is_used: impl Fn(IpAddr) -> bool) -> Option<IpAddr> {
        let len = 1_u32.checked_shl(self.bits).unwrap_or(u32::MAX) - 1;
        for _ in 2..len {
            *cursor = if *cursor < 2 || *cursor + 1 >= len { 2 } else { *cursor + 1 };
            let address = match self.first {
                IpAddr::V4(first) => IpAddr::from(Ipv4Addr::from_bits(first.to_bits() + *cursor)),
                IpAddr::V6(first) => Ipv6Addr::from_bits(first.to_bits() + u128::from(*cursor)).into(),
            };
            if !is_used(address) {
                return Some(address);
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_given_in_turn_and_never_twice() {
        let range = Range::parse("10.1.2.0/29").unwrap();
        let (mut cursor, mut given) = (0, Vec::new());
        while let Some(address) = range.next(&mut cursor, |address| given.contains(&address)) {
            given.push(address);
        }
        let texts: Vec<String> = given.iter().map(IpAddr::to_string).collect();
        assert_eq!(texts, ["10.1.2.2", "10.1.2.3", "10.1.2.4", "10.1.2.5", "10.1.2.6"]);
        given.remove(1);
        assert_eq!(range.next(&mut cursor, |address| given.contains(&address)), "10.1.2.3".parse().ok());
        let six = Range::parse("fd00:1::/64").unwrap().next(&mut 0, |_| false);
        assert_eq!(six, "fd00:1::2".parse().ok());
        assert_eq!([Range::parse("10.0.0.0/33"), Range::parse("x/8"), Range::parse("10.0.0.1")], [None; 3]);
    }

    #[test]
    fn nodes_and_their_pods_have_ranges_of_their_own() {
        assert_eq!(node_address(0).to_string(), "198.18.0.1");
        assert_eq!(node_address(300).to_string(), "198.18.1.45");
        assert_eq!(node_address(100_000), "198.19.134.161".parse::<IpAddr>().unwrap());
        assert_eq!(pod_range(1).next(&mut 0, |_| false).unwrap().to_string(), "100.64.1.2");
    }
}
