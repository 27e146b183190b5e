//! Links, addresses, routes and neighbours of one network namespace.
//!
//! # Invariants
//! - Our routes carry [`PROTOCOL`]; no other route is deleted.
//!
//! Source: Linux `include/uapi/linux/rtnetlink.h`, `if_link.h`, `if_addr.h`, `neighbour.h`, `pkt_sched.h`.

use std::io;
use std::net::IpAddr;
use std::os::fd::{AsRawFd, BorrowedFd};

use ipnet::IpNet;
use libc::{
    IFA_ADDRESS, IFA_LOCAL, IFLA_ADDRESS, IFLA_EXT_MASK, IFLA_GROUP, IFLA_IFNAME, IFLA_INFO_DATA,
    IFLA_INFO_KIND, IFLA_LINKINFO, IFLA_MTU, IFLA_NET_NS_FD, IFLA_NUM_RX_QUEUES, IFLA_NUM_TX_QUEUES,
    RT_SCOPE_HOST, RT_SCOPE_LINK, RT_SCOPE_NOWHERE, RT_SCOPE_UNIVERSE, RT_TABLE_MAIN, RTA_DST, RTA_GATEWAY,
    RTA_METRICS, RTA_OIF, RTA_PREFSRC, RTA_PRIORITY, RTA_TABLE, RTM_DELADDR, RTM_DELLINK, RTM_DELROUTE,
    RTM_GETADDR, RTM_GETLINK, RTM_GETROUTE, RTM_NEWADDR, RTM_NEWLINK, RTM_NEWROUTE, RTN_UNICAST,
};
use rustix::thread::{LinkNameSpaceType, move_into_link_name_space};

use super::tunnel::{self, Entry};
use super::{ACK, Attributes, CREATE, DUMP, EXCLUSIVE, REPLACE, Reply, Socket, Writer};
use crate::error::unless_gone;
use crate::ip::{Family, from_octets, octets};

/// The index of `lo` in every network namespace.
pub(crate) const LOOPBACK: u32 = 1;
/// The multicast groups of changes to addresses, routes and routing rules, each for IPv4 and IPv6.
pub(crate) const CHANGE_GROUPS: u32 = (0x10 | 0x100) | (0x40 | 0x400) | (0x80 | 0x4_0000);
/// The origin of our routes: `k`, which no routing daemon has registered.
pub(super) const PROTOCOL: u8 = 107;
/// Our routing table for packets from pods, and the priority of the rules that lead to it.
pub(crate) const TABLE: u32 = 0x6b6c;
const MAIN_TABLE: u32 = RT_TABLE_MAIN as u32;
const ON_LINK: u32 = 0x4;
/// The flag of a route that the kernel has derived from another, as for a path MTU.
const CLONED: u32 = 0x200;
const METRIC_MTU: u16 = 2;
const UP: u32 = libc::IFF_UP as u32;
const VETH_INFO_PEER: u16 = 1;
const SKIP_STATISTICS: u32 = 1 << 3;
const NO_DUPLICATE_DETECTION: u8 = 0x2;
const ROOT_QDISC: u32 = u32::MAX;
const TBF_PARAMETERS: u16 = 1;
const TBF_RATE: u16 = 4;
const TBF_BURST: u16 = 6;

pub(crate) type Mac = [u8; 6];

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Link {
    pub(crate) index: u32,
    pub(crate) name: String,
    /// Zero for a link without one.
    pub(crate) mac: Mac,
    pub(crate) mtu: u32,
    pub(crate) group: u32,
    pub(crate) is_up: bool,
    pub(crate) is_bridge: bool,
    /// The outer source address of a VXLAN device.
    pub(crate) tunnel_source: Option<IpAddr>,
}

/// The machine's way to an address.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Uplink {
    pub(crate) link: u32,
    /// That of the link, or the route's if that is lower.
    pub(crate) mtu: u32,
}

/// A veth pair whose second end is in another namespace.
pub(crate) struct Veth<'a> {
    pub(crate) name: &'a str,
    pub(crate) mac: Mac,
    pub(crate) group: u32,
    pub(crate) mtu: u32,
    pub(crate) peer_name: &'a str,
    pub(crate) peer_namespace: BorrowedFd<'a>,
}

/// A route of the main table or of [`TABLE`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Route {
    pub(crate) destination: IpNet,
    pub(crate) link: u32,
    pub(crate) gateway: Option<IpAddr>,
    pub(crate) source: Option<IpAddr>,
    pub(crate) metric: u32,
    pub(crate) mtu: Option<u32>,
    /// Whether the gateway counts as a neighbour without a route to it.
    pub(crate) is_on_link: bool,
    pub(crate) table: u32,
}

impl Route {
    /// A route of the main table without a gateway.
    pub(crate) fn new(destination: IpNet, link: u32) -> Route {
        let (gateway, source, metric, mtu, is_on_link) = Default::default();
        Route { destination, link, gateway, source, metric, mtu, is_on_link, table: MAIN_TABLE }
    }
}

/// An rtnetlink connection.
pub(crate) struct Routing(pub(super) Socket);

impl Routing {
    /// Connects to the calling thread's network namespace.
    pub(crate) fn open() -> io::Result<Routing> {
        Socket::route(0).map(Routing)
    }

    /// Connects to another namespace. A socket stays in the namespace of the thread that made it.
    pub(crate) fn open_in(namespace: BorrowedFd<'_>) -> io::Result<Routing> {
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().spawn_scoped(scope, || {
                move_into_link_name_space(namespace, Some(LinkNameSpaceType::Network))?;
                Routing::open()
            })?;
            thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    pub(crate) fn port(&self) -> u32 {
        self.0.port()
    }

    pub(crate) fn links(&self) -> io::Result<Vec<Link>> {
        let request = Writer::request(RTM_GETLINK, DUMP, &link_header(0, 0), |message| {
            message.native(IFLA_EXT_MASK, SKIP_STATISTICS);
        });
        self.0.dump(&request, read_link)
    }

    pub(crate) fn link(&self, name: &str) -> io::Result<Link> {
        let request = Writer::request(RTM_GETLINK, 0, &link_header(0, 0), |message| {
            message.text(IFLA_IFNAME, name);
        });
        self.0.dump(&request, read_link)?.pop().ok_or(io::Error::from_raw_os_error(libc::ENODEV))
    }

    /// Creates both ends, down.
    pub(crate) fn add_veth(&self, veth: &Veth<'_>) -> io::Result<()> {
        // The default is a pair of queues per CPU.
        fn common(link: &mut Writer, mtu: u32) -> &mut Writer {
            link.native(IFLA_MTU, mtu).native(IFLA_NUM_TX_QUEUES, 1).native(IFLA_NUM_RX_QUEUES, 1)
        }
        let mut peer = Writer::default();
        common(peer.raw(&link_header(0, 0)), veth.mtu)
            .text(IFLA_IFNAME, veth.peer_name)
            .native(IFLA_NET_NS_FD, veth.peer_namespace.as_raw_fd().cast_unsigned());
        self.0.execute(&Writer::request(
            RTM_NEWLINK,
            ACK | CREATE | EXCLUSIVE,
            &link_header(0, 0),
            |message| {
                common(message, veth.mtu)
                    .text(IFLA_IFNAME, veth.name)
                    .put(IFLA_ADDRESS, &veth.mac)
                    .native(IFLA_GROUP, veth.group)
                    .nest(IFLA_LINKINFO, |info| {
                        info.text(IFLA_INFO_KIND, "veth")
                            .nest(IFLA_INFO_DATA, |data| data.put(VETH_INFO_PEER, peer.bytes()))
                    });
            },
        ))
    }

    pub(crate) fn set_up(&self, link: u32) -> io::Result<()> {
        self.0.execute(&Writer::request(RTM_NEWLINK, ACK, &link_header(link, UP), |_| ()))
    }

    /// Deletes a link, if it exists, with its peer, addresses and routes.
    pub(crate) fn delete_link(&self, link: u32) -> io::Result<()> {
        unless_gone(self.0.execute(&Writer::request(RTM_DELLINK, ACK, &link_header(link, 0), |_| ())))
    }

    /// All addresses, each with the index of its link.
    pub(crate) fn addresses(&self) -> io::Result<Vec<(IpAddr, u32)>> {
        Ok(self.subnets()?.into_iter().map(|(subnet, link)| (subnet.addr(), link)).collect())
    }

    /// The same with the length of each one's subnet.
    pub(crate) fn subnets(&self) -> io::Result<Vec<(IpNet, u32)>> {
        self.0.dump(&Writer::request(RTM_GETADDR, DUMP, &[0; 8], |_| ()), |payload| {
            let attributes = Attributes::after(8, payload);
            let address = from_octets(attributes.get(IFA_LOCAL).or(attributes.get(IFA_ADDRESS))?)?;
            Some((IpNet::new(address, *payload.get(1)?).ok()?, word(payload, 4)?))
        })
    }

    /// Adds a single address. On `lo` it has host scope, or it would become the source of the node's traffic to pods.
    pub(crate) fn add_address(&self, link: u32, address: IpAddr) -> io::Result<()> {
        self.0.execute(&address_request(RTM_NEWADDR, ACK | CREATE | REPLACE, link, address))
    }

    pub(crate) fn delete_address(&self, link: u32, address: IpAddr) -> io::Result<()> {
        unless_gone(self.0.execute(&address_request(RTM_DELADDR, ACK, link, address)))
    }

    /// Our routes.
    pub(crate) fn routes(&self) -> io::Result<Vec<Route>> {
        self.0.dump(&Writer::request(RTM_GETROUTE, DUMP, &[0; 12], |_| ()), |payload| {
            let [family, prefix, _, _, _, protocol] = *payload.first_chunk()?;
            let family = Family::ALL.into_iter().find(|known| known.number() == family)?;
            let attributes = Attributes::after(12, payload);
            let (table, flags) = (attributes.native(RTA_TABLE)?, word(payload, 8)?);
            if protocol != PROTOCOL || ![MAIN_TABLE, TABLE].contains(&table) || flags & CLONED != 0 {
                return None;
            }
            let address = |kind| attributes.get(kind).and_then(from_octets);
            Some(Route {
                destination: IpNet::new(address(RTA_DST).unwrap_or(family.everything().addr()), prefix)
                    .ok()?,
                link: attributes.native(RTA_OIF)?,
                gateway: address(RTA_GATEWAY),
                source: address(RTA_PREFSRC),
                metric: attributes.native(RTA_PRIORITY).unwrap_or(0),
                mtu: route_mtu(attributes),
                is_on_link: flags & ON_LINK != 0,
                table,
            })
        })
    }

    /// The destinations of other programs' routes in all tables, each with the index of its link.
    pub(crate) fn foreign_routes(&self) -> io::Result<Vec<(IpNet, u32)>> {
        self.0.dump(&Writer::request(RTM_GETROUTE, DUMP, &[0; 12], |_| ()), |payload| {
            let [_, prefix, _, _, _, protocol, _, kind] = *payload.first_chunk()?;
            let attributes = Attributes::after(12, payload);
            let destination = IpNet::new(from_octets(attributes.get(RTA_DST)?)?, prefix).ok()?;
            let is_foreign = protocol != PROTOCOL && kind == RTN_UNICAST && word(payload, 8)? & CLONED == 0;
            is_foreign.then_some((destination, attributes.native(RTA_OIF)?))
        })
    }

    /// None if the machine has no route to the address.
    pub(crate) fn uplink(&self, address: IpAddr, links: &[Link]) -> Option<Uplink> {
        let family = Family::of(address);
        let header = [[family.number(), family.choose(32, 128), 0, 0], [0; 4], [0; 4]].concat();
        let request = Writer::request(RTM_GETROUTE, 0, &header, |message| {
            message.put(RTA_DST, &octets(address));
        });
        let found = self.0.dump(&request, |payload| {
            let attributes = Attributes::after(12, payload);
            let index = attributes.native(RTA_OIF)?;
            let link = links.iter().find(|link| link.index == index)?;
            Some(Uplink { link: index, mtu: link.mtu.min(route_mtu(attributes).unwrap_or(u32::MAX)) })
        });
        found.ok()?.pop()
    }

    /// Adds a route, in place of one with the same destination and metric.
    pub(crate) fn add_route(&self, route: &Route) -> io::Result<()> {
        let scope = if route.gateway.is_some() { RT_SCOPE_UNIVERSE } else { RT_SCOPE_LINK };
        self.0.execute(&route_request(RTM_NEWROUTE, ACK | CREATE | REPLACE, scope, route))
    }

    pub(crate) fn delete_route(&self, route: &Route) -> io::Result<()> {
        unless_gone(self.0.execute(&route_request(RTM_DELROUTE, ACK, RT_SCOPE_NOWHERE, route)))
    }

    /// Limits what a link sends, by a token bucket filter.
    pub(crate) fn limit_rate(&self, link: u32, bytes_per_second: u64, burst_bytes: u32) -> io::Result<()> {
        let rate = u32::try_from(bytes_per_second).unwrap_or(u32::MAX);
        // `struct tc_tbf_qopt`: the rate on an Ethernet link, no peak rate, and a queue as long as a burst.
        let parameters = [u32::from_ne_bytes([0, 1, 0, 0]), 0, rate, 0, 0, 0, burst_bytes, 0, 0];
        let header = [0, link, 0, ROOT_QDISC, 0].map(u32::to_ne_bytes).concat();
        self.0.execute(&Writer::request(libc::RTM_NEWQDISC, ACK | CREATE | REPLACE, &header, |message| {
            message.text(libc::TCA_KIND, "tbf").nest(libc::TCA_OPTIONS, |options| {
                options.put(TBF_PARAMETERS, &parameters.map(u32::to_ne_bytes).concat());
                options.put(TBF_RATE, &bytes_per_second.to_ne_bytes()).native(TBF_BURST, burst_bytes)
            });
        }))
    }

    /// Adds a permanent neighbour entry.
    pub(crate) fn add_neighbour(&self, link: u32, address: IpAddr, mac: Mac) -> io::Result<()> {
        self.add_entry(link, Entry::Neighbour(mac, address))
    }
}

/// Whether a notification of [`CHANGE_GROUPS`] needs a sync. A routing daemon's own changes need none.
pub(crate) fn concerns_us(notification: &Reply<'_>, own_port: u32) -> bool {
    let Some(&[family, _, _, _, _, protocol]) = notification.payload.first_chunk() else { return false };
    match notification.kind {
        RTM_NEWADDR | RTM_DELADDR => true,
        RTM_DELROUTE => protocol == PROTOCOL && notification.port != own_port,
        libc::RTM_DELRULE => notification.port != own_port,
        // A link is up again. Its IPv4 routes went without a notification.
        RTM_NEWROUTE => family == Family::V4.number() && protocol == libc::RTPROT_KERNEL,
        _ => false,
    }
}

/// `struct ifinfomsg`, which turns `flags` on.
pub(super) fn link_header(index: u32, flags: u32) -> Vec<u8> {
    [0, index, flags, flags].map(u32::to_ne_bytes).concat()
}

fn read_link(payload: &[u8]) -> Option<Link> {
    let attributes = Attributes::after(16, payload);
    let info = attributes.nested(IFLA_LINKINFO).unwrap_or(Attributes(&[]));
    let kind = info.text(IFLA_INFO_KIND);
    Some(Link {
        index: word(payload, 4)?,
        name: attributes.text(IFLA_IFNAME)?.to_owned(),
        mac: attributes.get(IFLA_ADDRESS).and_then(|mac| mac.try_into().ok()).unwrap_or_default(),
        mtu: attributes.native(IFLA_MTU)?,
        group: attributes.native(IFLA_GROUP)?,
        is_up: word(payload, 8)? & UP != 0,
        is_bridge: kind == Some("bridge"),
        tunnel_source: info
            .nested(IFLA_INFO_DATA)
            .filter(|_| kind == Some("vxlan"))
            .and_then(tunnel::read_source),
    })
}

fn route_mtu(route: Attributes<'_>) -> Option<u32> {
    route.nested(RTA_METRICS)?.native(METRIC_MTU)
}

pub(super) fn word(payload: &[u8], at: usize) -> Option<u32> {
    Some(u32::from_ne_bytes(*payload.get(at..)?.first_chunk()?))
}

fn address_request(kind: u16, flags: u16, link: u32, address: IpAddr) -> Writer {
    let family = Family::of(address);
    let scope = if link == LOOPBACK { RT_SCOPE_HOST } else { RT_SCOPE_UNIVERSE };
    let header = [family.number(), family.choose(32, 128), family.choose(0, NO_DUPLICATE_DETECTION), scope];
    Writer::request(kind, flags, &[header, link.to_ne_bytes()].concat(), |message| {
        message.put(IFA_LOCAL, &octets(address)).put(IFA_ADDRESS, &octets(address));
    })
}

fn route_request(kind: u16, flags: u16, scope: u8, route: &Route) -> Writer {
    let (family, prefix) = (Family::of(route.destination.addr()).number(), route.destination.prefix_len());
    let hop_flags = if route.is_on_link { ON_LINK } else { 0 };
    let header =
        [[family, prefix, 0, 0], [0, PROTOCOL, scope, RTN_UNICAST], hop_flags.to_ne_bytes()].concat();
    Writer::request(kind, flags, &header, |message| {
        message.put(RTA_DST, &octets(route.destination.addr()));
        message.native(RTA_OIF, route.link).native(RTA_PRIORITY, route.metric).native(RTA_TABLE, route.table);
        if let Some(mtu) = route.mtu {
            message.nest(RTA_METRICS, |metrics| metrics.native(METRIC_MTU, mtu));
        }
        for (kind, address) in [(RTA_GATEWAY, route.gateway), (RTA_PREFSRC, route.source)] {
            if let Some(address) = address {
                message.put(kind, &octets(address));
            }
        }
    })
}
