//! Address families and transport protocols.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Family {
    V4,
    V6,
}

impl Family {
    pub(crate) const ALL: [Family; 2] = [Family::V4, Family::V6];

    pub(crate) fn of(address: IpAddr) -> Family {
        if address.is_ipv4() { Family::V4 } else { Family::V6 }
    }

    /// `AF_INET` or `AF_INET6`; netfilter uses the same numbers.
    pub(crate) fn number(self) -> u8 {
        self.choose(2, 10)
    }

    /// The length of an address in bytes.
    pub(crate) fn width(self) -> u32 {
        self.choose(4, 16)
    }

    pub(crate) fn choose<T>(self, v4: T, v6: T) -> T {
        if self == Family::V4 { v4 } else { v6 }
    }

    /// The ranges of this family.
    pub(crate) fn ranges(self, all: &[IpNet]) -> impl Iterator<Item = IpNet> {
        all.iter().copied().filter(move |range| Family::of(range.addr()) == self)
    }

    /// The first address of this family.
    pub(crate) fn first(self, all: &[IpAddr]) -> Option<IpAddr> {
        all.iter().copied().find(|address| Family::of(*address) == self)
    }

    pub(crate) fn everything(self) -> IpNet {
        IpNet::new_assert(self.choose(Ipv4Addr::UNSPECIFIED.into(), Ipv6Addr::UNSPECIFIED.into()), 0)
    }

    pub(crate) fn loopback(self) -> IpNet {
        self.choose("127.0.0.0/8", "::1/128").parse().expect("a CIDR")
    }

    pub(crate) fn multicast(self) -> IpNet {
        self.choose("224.0.0.0/4", "ff00::/8").parse().expect("a CIDR")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Protocol {
    Tcp = 6,
    Udp = 17,
    Sctp = 132,
}

impl Protocol {
    pub(crate) const ALL: [Protocol; 3] = [Protocol::Tcp, Protocol::Udp, Protocol::Sctp];

    /// Reads a name in either case; the empty one is TCP.
    pub(crate) fn parse(name: &str) -> Option<Protocol> {
        let name = if name.is_empty() { "TCP" } else { name };
        Protocol::ALL.into_iter().find(|protocol| protocol.name().eq_ignore_ascii_case(name))
    }

    pub(crate) fn name(self) -> &'static str {
        match self {
            Protocol::Tcp => "TCP",
            Protocol::Udp => "UDP",
            Protocol::Sctp => "SCTP",
        }
    }
}

/// An address in network byte order.
pub(crate) fn octets(address: IpAddr) -> Vec<u8> {
    match address {
        IpAddr::V4(address) => address.octets().to_vec(),
        IpAddr::V6(address) => address.octets().to_vec(),
    }
}

/// The inverse of [`octets`].
pub(crate) fn from_octets(bytes: &[u8]) -> Option<IpAddr> {
    <[u8; 4]>::try_from(bytes).map(IpAddr::from).or(<[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()
}

/// Reads CIDRs, with blanks around them; malformed ones are left out.
pub(crate) fn parse_ranges<T: AsRef<str>>(texts: &[T]) -> Vec<IpNet> {
    texts
        .iter()
        .filter_map(|text| text.as_ref().trim().parse().ok())
        .map(|range: IpNet| range.trunc())
        .collect()
}

/// Lists of CIDRs in JSON.
pub(crate) mod cidrs {
    use ipnet::IpNet;
    use serde::de::Error;
    use serde::{Deserialize, Deserializer, Serializer};

    pub(crate) fn serialize<S: Serializer>(ranges: &[IpNet], to: S) -> Result<S::Ok, S::Error> {
        to.collect_seq(ranges.iter().map(IpNet::to_string))
    }

    pub(crate) fn deserialize<'de, D: Deserializer<'de>>(from: D) -> Result<Vec<IpNet>, D::Error> {
        let invalid = |text| D::Error::custom(format!("{text:?} must be a CIDR such as 10.244.0.0/24"));
        let parse = |text: String| text.parse().map(|range: IpNet| range.trunc()).map_err(|_| invalid(text));
        Vec::<String>::deserialize(from)?.into_iter().map(parse).collect()
    }
}
