//! The Service CIDRs of `--service-cluster-ip-range`.
//!
//! # Invariants
//! - A range has at least eight addresses; the first usable one is the `kubernetes` Service's.
//!
//! Source: k8s.io/kubernetes `pkg/controlplane/apiserver/options` (`ServiceIPRange`).

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::str::FromStr;

/// Eight addresses, of which the first is the network's.
const HOST_BITS_MIN: u8 = 3;

/// Addresses of services: a range such as `10.96.0.0/12`, or one of each family.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceRange {
    first: Cidr,
    second: Option<Cidr>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Cidr {
    network: IpAddr,
    prefix: u8,
}

impl ServiceRange {
    /// The address of the service `kubernetes`: the first that is not the network's own.
    pub fn first(&self) -> IpAddr {
        match self.first.network {
            IpAddr::V4(network) => IpAddr::V4(Ipv4Addr::from(u32::from(network) + 1)),
            IpAddr::V6(network) => IpAddr::V6(Ipv6Addr::from(u128::from(network) + 1)),
        }
    }

    /// The address of the cluster's DNS: the tenth, as with kubeadm, or the last but one of a range of eight.
    pub fn dns(&self) -> IpAddr {
        let bits = if self.first.network.is_ipv4() { 32 } else { 128 };
        let offset: u8 = if bits - self.first.prefix > HOST_BITS_MIN { 10 } else { 6 };
        match self.first.network {
            IpAddr::V4(network) => IpAddr::V4(Ipv4Addr::from(u32::from(network) + u32::from(offset))),
            IpAddr::V6(network) => IpAddr::V6(Ipv6Addr::from(u128::from(network) + u128::from(offset))),
        }
    }

    /// The CIDRs as strings, the primary one first.
    pub fn cidrs(&self) -> Vec<String> {
        [Some(self.first), self.second].into_iter().flatten().map(|block| block.to_string()).collect()
    }
}

impl Default for ServiceRange {
    /// That of kubeadm, which is what most clusters have.
    fn default() -> Self {
        let first = Cidr { network: IpAddr::V4(Ipv4Addr::new(10, 96, 0, 0)), prefix: 12 };
        ServiceRange { first, second: None }
    }
}

impl fmt::Display for ServiceRange {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.cidrs().join(","))
    }
}

impl fmt::Display for Cidr {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}/{}", self.network, self.prefix)
    }
}

impl FromStr for ServiceRange {
    type Err = String;

    /// The error describes the expected form.
    fn from_str(text: &str) -> Result<ServiceRange, String> {
        let Some((first, second)) = text.split_once(',') else {
            return Ok(ServiceRange { first: text.parse()?, second: None });
        };
        let (first, second): (Cidr, Cidr) = (first.parse()?, second.parse()?);
        if first.network.is_ipv4() == second.network.is_ipv4() {
            return Err("one range of IPv4 and one of IPv6".to_owned());
        }
        Ok(ServiceRange { first, second: Some(second) })
    }
}

impl FromStr for Cidr {
    type Err = String;

    fn from_str(text: &str) -> Result<Cidr, String> {
        let form = || "a range of addresses such as 10.96.0.0/12".to_owned();
        let (address, prefix) = text.split_once('/').ok_or_else(form)?;
        let address: IpAddr = address.parse().map_err(|_| form())?;
        let prefix: u8 = prefix.parse().map_err(|_| form())?;
        let bits: u8 = if address.is_ipv4() { 32 } else { 128 };
        let host_bits = bits.checked_sub(prefix).ok_or_else(form)?;
        if host_bits < HOST_BITS_MIN {
            return Err(format!("a range with room for services: /{} or larger", bits - HOST_BITS_MIN));
        }
        let network = match address {
            IpAddr::V4(address) => {
                let mask = u32::MAX.checked_shl(host_bits.into()).unwrap_or(0);
                IpAddr::V4(Ipv4Addr::from(u32::from(address) & mask))
            }
            IpAddr::V6(address) => {
                let mask = u128::MAX.checked_shl(host_bits.into()).unwrap_or(0);
                IpAddr::V6(Ipv6Addr::from(u128::from(address) & mask))
            }
        };
        Ok(Cidr { network, prefix })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_have_room_and_a_first_address() {
        let first = |text: &str| {
            text.parse::<ServiceRange>().map(|range| (range.to_string(), range.first().to_string()))
        };
        let found = |range: &str, first: &str| Ok((range.to_owned(), first.to_owned()));
        assert_eq!(first("10.96.0.0/12"), found("10.96.0.0/12", "10.96.0.1"));
        assert_eq!(first("10.0.0.77/24"), found("10.0.0.0/24", "10.0.0.1"));
        assert_eq!(first("fd00::/112"), found("fd00::/112", "fd00::1"));
        assert_eq!(first("fd00::/112,10.0.0.0/16"), found("fd00::/112,10.0.0.0/16", "fd00::1"));
        for wrong in [
            "10.96.0.0/12,10.0.0.0/16",
            "10.96.0.0/12,",
            "10.96.0.0",
            "10.96.0.0/30",
            "fd00::/126",
            "x/12",
            "10.0.0.0/33",
            "10.0.0.0/-1",
        ] {
            assert!(first(wrong).is_err(), "{wrong}");
        }
        assert_eq!(ServiceRange::default(), "10.96.0.0/12".parse().unwrap());
    }
}
