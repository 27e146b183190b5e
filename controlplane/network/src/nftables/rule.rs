//! A rule as the kernel's expressions, built in the order in which nft writes a rule.
//!
//! # Invariants
//! - Expressions have the shapes that nft emits, so `nft list ruleset` prints our tables.
//!
//! Source: Linux `include/uapi/linux/netfilter/nf_tables.h`.

use std::net::SocketAddr;

use ipnet::IpNet;

use super::{Verdict, digest};
use crate::ip::{Family, Protocol, octets};
use crate::netlink::Writer;

/// The beginning of the comment of each of our rules.
pub(super) const COMMENT_PREFIX: &str = "keelson ";

const VERDICT_REGISTER: u32 = 0;
/// The first of the 32-bit registers.
const REGISTER: u32 = 8;

const META_MARK: u32 = 3;
const META_OIF: u32 = 5;
const META_IIFNAME: u32 = 6;
const META_OIFNAME: u32 = 7;
const META_L4PROTO: u32 = 16;
const META_IIFGROUP: u32 = 21;
const META_OIFGROUP: u32 = 22;
const CT_STATE: u32 = 0;
const CT_STATUS: u32 = 2;
const STATUS_DNAT: u32 = 1 << 5;
const FIB_RESULT_OIF: u32 = 1;
const FIB_RESULT_ADDRESS_TYPE: u32 = 3;
const FIB_IIF: u32 = 1 << 3;
const FULLY_RANDOM: u32 = 1 << 4;
const ROUTE_TCP_MSS: u32 = 3;
const TCP_SYN: u8 = 0x2;
const TCP_OPTION_MSS: u8 = 2;

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rule {
    family: Family,
    expressions: Writer,
}

/// A part of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Field {
    Address(Side),
    Protocol,
    /// The destination port.
    Port,
    /// A random number below this one.
    Random(u32),
}

/// The origin or the target of a packet: its address, or the interface towards it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Side {
    Source,
    Destination,
}

/// A conntrack state, as its bit.
#[derive(Clone, Copy)]
pub(crate) enum State {
    Invalid = 1,
    New = 8,
}

impl Field {
    /// The bytes that it takes in a key.
    pub(super) fn width(self, family: Family) -> u32 {
        if matches!(self, Field::Address(_)) { family.width() } else { 4 }
    }
}

impl Side {
    fn choose<T>(self, source: T, destination: T) -> T {
        if self == Side::Source { source } else { destination }
    }
}

/// Matches.
impl Rule {
    pub(crate) fn new(family: Family) -> Rule {
        Rule { family, expressions: Writer::default() }
    }

    /// `ip saddr RANGE`
    pub(crate) fn within(self, side: Side, range: IpNet) -> Rule {
        self.range(side, range, true)
    }

    /// `ip saddr != RANGE` for each range.
    pub(crate) fn outside(self, side: Side, ranges: impl IntoIterator<Item = IpNet>) -> Rule {
        ranges.into_iter().fold(self, |rule, range| rule.range(side, range, false))
    }

    /// `meta l4proto PROTOCOL`
    pub(crate) fn protocol(self, protocol: Protocol) -> Rule {
        self.load(&[Field::Protocol]).compare(true, &[protocol as u8])
    }

    /// `th sport PORT`
    pub(crate) fn port(self, side: Side, port: u16) -> Rule {
        self.payload(2, side.choose(0, 2), 2, REGISTER).compare(true, &port.to_be_bytes())
    }

    /// `tcp flags syn`, after the protocol.
    pub(crate) fn syn(self) -> Rule {
        self.payload(2, 13, 1, REGISTER).bitwise(&[TCP_SYN], &[0]).compare(false, &[0])
    }

    /// `iifgroup GROUP`
    pub(crate) fn link_group(self, side: Side, group: u32) -> Rule {
        self.meta(side.choose(META_IIFGROUP, META_OIFGROUP), REGISTER).compare(true, &group.to_ne_bytes())
    }

    /// `iifname "PREFIX*"`
    pub(crate) fn link_prefix(self, side: Side, prefix: &str) -> Rule {
        self.meta(side.choose(META_IIFNAME, META_OIFNAME), REGISTER).compare(true, prefix.as_bytes())
    }

    /// `oif INDEX`, or `oif != INDEX`
    pub(crate) fn leaves_by(self, is_equal: bool, link: u32) -> Rule {
        self.meta(META_OIF, REGISTER).compare(is_equal, &link.to_ne_bytes())
    }

    /// `fib saddr type local`, or `!= local`
    pub(crate) fn local(self, is_local: bool, side: Side) -> Rule {
        let local = u32::from(libc::RTN_LOCAL);
        self.fib(FIB_RESULT_ADDRESS_TYPE, side.choose(1, 2)).compare(is_local, &local.to_ne_bytes())
    }

    /// `fib saddr . iif oif 0`: the route to the source leaves by another interface.
    pub(crate) fn spoofed(self) -> Rule {
        self.fib(FIB_RESULT_OIF, 1 | FIB_IIF).compare(true, &[0; 4])
    }

    /// `ct state STATE`
    pub(crate) fn state(self, state: State) -> Rule {
        self.conntrack(CT_STATE).has_bit(state as u32)
    }

    /// `ct status dnat`
    pub(crate) fn translated(self) -> Rule {
        self.conntrack(CT_STATUS).has_bit(STATUS_DNAT)
    }

    /// `meta mark & BIT != 0`
    pub(crate) fn marked(self, bit: u32) -> Rule {
        self.meta(META_MARK, REGISTER).has_bit(bit)
    }

    /// `numgen random mod COUNT 0`
    pub(crate) fn one_in(self, count: u32) -> Rule {
        self.load(&[Field::Random(count)]).compare(true, &[0; 4])
    }

    /// `KEY @SET`
    pub(crate) fn member(self, key: &[Field], set: &str) -> Rule {
        self.load(key).expression("lookup", |data| data.text(1, set).big(2, REGISTER))
    }

    /// `ip saddr & MASK @SET`, for a set of ranges with one prefix length.
    pub(crate) fn prefix_member(self, side: Side, length: u8, set: &str) -> Rule {
        let range = IpNet::new_assert(self.family.everything().addr(), length);
        self.masked(side, range).expression("lookup", |data| data.text(1, set).big(2, REGISTER))
    }
}

/// Statements.
impl Rule {
    pub(crate) fn then(self, verdict: Verdict) -> Rule {
        self.expression("immediate", |data| {
            data.big(1, VERDICT_REGISTER).nest(2, |value| put_verdict(value, &verdict))
        })
    }

    /// `KEY vmap @MAP`
    pub(crate) fn dispatch(self, key: &[Field], map: &str) -> Rule {
        self.map(key, map, VERDICT_REGISTER)
    }

    /// `meta mark set meta mark | BIT`, or `& ~BIT`
    pub(crate) fn set_mark(self, bit: u32, is_set: bool) -> Rule {
        self.meta(META_MARK, REGISTER)
            .bitwise(&(!bit).to_ne_bytes(), &if is_set { bit } else { 0 }.to_ne_bytes())
            .expression("meta", |data| data.big(2, META_MARK).big(3, REGISTER))
    }

    /// `update @SET { KEY }`
    pub(crate) fn remember(self, key: &[Field], set: &str) -> Rule {
        self.load(key).expression("dynset", |data| data.text(1, set).big(3, 1).big(4, REGISTER))
    }

    /// `dnat to ADDRESS:PORT`
    pub(crate) fn dnat(self, target: SocketAddr) -> Rule {
        let port_register = REGISTER + 4;
        self.immediate(REGISTER, &octets(target.ip()))
            .immediate(port_register, &target.port().to_be_bytes())
            .nat(port_register)
    }

    /// `dnat to KEY map @MAP`
    pub(crate) fn dnat_by(self, key: &[Field], map: &str) -> Rule {
        let port_register = REGISTER + self.family.width() / 4;
        self.map(key, map, REGISTER).nat(port_register)
    }

    /// `masquerade fully-random`
    pub(crate) fn masquerade(self) -> Rule {
        self.expression("masq", |data| data.big(1, FULLY_RANDOM))
    }

    /// `snat to ip saddr`. Unlike an accept, it also ends the NAT chains of other tables.
    pub(crate) fn keep_source(self) -> Rule {
        let family = self.family.number().into();
        self.load(&[Field::Address(Side::Source)])
            .expression("nat", |data| data.big(1, 0).big(2, family).big(3, REGISTER))
    }

    /// `tcp option maxseg size set rt mtu`, which only ever lowers it.
    pub(crate) fn clamp_mss(self) -> Rule {
        self.expression("rt", |data| data.big(1, REGISTER).big(2, ROUTE_TCP_MSS))
            .expression("byteorder", |data| {
                data.big(1, REGISTER).big(2, REGISTER).big(3, 1).big(4, 2).big(5, 2)
            })
            .expression("exthdr", |data| {
                data.big(7, REGISTER).put(2, &[TCP_OPTION_MSS]).big(3, 2).big(4, 2).big(6, 1)
            })
    }

    /// `udp sport set PORT`, after the protocol, which is UDP or TCP.
    pub(crate) fn set_port(self, side: Side, protocol: Protocol, port: u16) -> Rule {
        // The checksum's type, offset and flags. The flag leaves a UDP checksum of zero, which means none, as it is.
        let [kind, offset, flags] = if protocol == Protocol::Udp { [0, 0, 1] } else { [1, 16, 0] };
        self.immediate(REGISTER, &port.to_be_bytes()).expression("payload", |data| {
            data.big(5, REGISTER)
                .big(2, 2)
                .big(3, side.choose(0, 2))
                .big(4, 2)
                .big(6, kind)
                .big(7, offset)
                .big(8, flags)
        })
    }

    /// `notrack`
    pub(crate) fn notrack(self) -> Rule {
        self.expression("notrack", |data| data)
    }

    /// `reject with tcp reset`
    pub(crate) fn reset(self) -> Rule {
        self.expression("reject", |data| data.big(1, 1))
    }

    /// `reject`, with ICMP port unreachable.
    pub(crate) fn reject(self) -> Rule {
        let code = self.family.choose(3, 4);
        self.expression("reject", |data| data.big(1, 0).put(2, &[code]))
    }
}

impl Rule {
    pub(crate) fn bytes(&self) -> &[u8] {
        self.expressions.bytes()
    }

    /// The comment by which the rule is recognised in the kernel, which lists expressions in another form than it is given.
    pub(super) fn comment(&self) -> String {
        format!("{COMMENT_PREFIX}{}", digest([self.bytes()]))
    }

    fn expression(mut self, name: &str, fill: impl FnOnce(&mut Writer) -> &mut Writer) -> Rule {
        self.expressions.nest(1, |expression| expression.text(1, name).nest(2, fill));
        self
    }

    /// Loads a key into consecutive registers.
    fn load(mut self, key: &[Field]) -> Rule {
        let (family, mut register) = (self.family, REGISTER);
        for field in key {
            self = match *field {
                Field::Address(side) => {
                    let offset = family.choose(12, 8) + side.choose(0, family.width());
                    self.payload(1, offset, family.width(), register)
                }
                Field::Protocol => self.meta(META_L4PROTO, register),
                Field::Port => self.payload(2, 2, 2, register),
                Field::Random(count) => {
                    self.expression("numgen", |data| data.big(1, register).big(2, count).big(3, 1))
                }
            };
            register += field.width(family) / 4;
        }
        self
    }

    /// Loads from the network header (`base` 1) or the transport header (2).
    fn payload(self, base: u32, offset: u32, length: u32, register: u32) -> Rule {
        self.expression("payload", |data| data.big(1, register).big(2, base).big(3, offset).big(4, length))
    }

    fn meta(self, key: u32, register: u32) -> Rule {
        self.expression("meta", |data| data.big(1, register).big(2, key))
    }

    fn conntrack(self, key: u32) -> Rule {
        self.expression("ct", |data| data.big(1, REGISTER).big(2, key))
    }

    fn fib(self, result: u32, flags: u32) -> Rule {
        self.expression("fib", |data| data.big(1, REGISTER).big(2, result).big(3, flags))
    }

    fn immediate(self, register: u32, value: &[u8]) -> Rule {
        self.expression("immediate", |data| data.big(1, register).nest(2, |data| data.put(1, value)))
    }

    fn compare(self, is_equal: bool, value: &[u8]) -> Rule {
        self.expression("cmp", |data| {
            data.big(1, REGISTER).big(2, u32::from(!is_equal)).nest(3, |data| data.put(1, value))
        })
    }

    fn bitwise(self, mask: &[u8], xor: &[u8]) -> Rule {
        self.expression("bitwise", |data| {
            data.big(1, REGISTER).big(2, REGISTER).big(3, mask.len() as u32);
            data.nest(4, |data| data.put(1, mask)).nest(5, |data| data.put(1, xor))
        })
    }

    fn has_bit(self, bit: u32) -> Rule {
        self.bitwise(&bit.to_ne_bytes(), &[0; 4]).compare(false, &[0; 4])
    }

    fn range(self, side: Side, range: IpNet, is_inside: bool) -> Rule {
        debug_assert_eq!(Family::of(range.addr()), self.family);
        self.masked(side, range).compare(is_inside, &octets(range.network()))
    }

    /// Loads as many bits of an address as the prefix of `range` has.
    fn masked(self, side: Side, range: IpNet) -> Rule {
        let mut rule = self.load(&[Field::Address(side)]);
        if range.prefix_len() < range.max_prefix_len() {
            let mask = octets(range.netmask());
            rule = rule.bitwise(&mask, &vec![0; mask.len()]);
        }
        rule
    }

    fn map(self, key: &[Field], map: &str, register: u32) -> Rule {
        self.load(key).expression("lookup", |data| data.text(1, map).big(2, REGISTER).big(3, register))
    }

    fn nat(self, port_register: u32) -> Rule {
        let family = self.family.number().into();
        self.expression("nat", |data| data.big(1, 1).big(2, family).big(3, REGISTER).big(5, port_register))
    }
}

/// Writes `NFTA_DATA_VERDICT`.
pub(super) fn put_verdict<'a>(data: &'a mut Writer, verdict: &Verdict) -> &'a mut Writer {
    let (code, chain) = match verdict {
        Verdict::Drop => (libc::NF_DROP, None),
        Verdict::Accept => (libc::NF_ACCEPT, None),
        Verdict::Return => (libc::NFT_RETURN, None),
        Verdict::Jump(chain) => (libc::NFT_JUMP, Some(chain)),
        Verdict::Goto(chain) => (libc::NFT_GOTO, Some(chain)),
    };
    data.nest(2, |verdict| {
        chain.iter().fold(verdict.big(1, code.cast_unsigned()), |verdict, chain| verdict.text(2, chain))
    })
}
