//! The address of the cluster DNS, which is local on every node: its sockets and its rules.
//!
//! # Invariants
//! - Questions to port 53 are not tracked, so they neither race in conntrack nor fill its table.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};

use socket2::{Domain, Socket, Type};

use crate::ip::{Family, Protocol};
use crate::nftables::Side::{Destination, Source};
use crate::nftables::{Item, Point, Rule, priority};

pub(crate) const PORT: u16 = 53;
/// Tried in order, so that a restarted agent gets the port that the rules name.
const FALLBACK_PORTS: std::ops::Range<u16> = 10_053..10_063;

/// The bound, non-blocking sockets of the cluster DNS.
#[derive(Debug)]
pub struct DnsSockets {
    /// The UDP socket.
    pub udp: UdpSocket,
    /// The TCP listener.
    pub tcp: TcpListener,
    /// Their address, for [`Options::dns`](crate::Options::dns).
    pub address: SocketAddr,
}

/// Binds port 53 of an address that the machine need not have yet. Beside a resolver on the wildcard address it binds a high port,
/// to which [`Network`](crate::Network) then redirects the questions.
///
/// # Errors
/// All ports are in use, or the process may not bind port 53.
pub fn bind_dns(address: IpAddr) -> io::Result<DnsSockets> {
    let mut result = bind(SocketAddr::new(address, PORT));
    for port in FALLBACK_PORTS {
        if result.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse) {
            result = bind(SocketAddr::new(address, port));
        }
    }
    result
}

/// Binds the port of the node's own address to which the service proxies of other nodes send questions for the Service `kube-dns`.
///
/// # Errors
/// The port is in use.
pub fn bind_dns_endpoint(node_ip: IpAddr) -> io::Result<DnsSockets> {
    bind(SocketAddr::new(node_ip, FALLBACK_PORTS.start))
}

fn bind(address: SocketAddr) -> io::Result<DnsSockets> {
    let bound = |kind: Type| {
        let socket = Socket::new(Domain::for_address(address), kind.nonblocking(), None)?;
        if address.is_ipv4() { socket.set_freebind_v4(true) } else { socket.set_freebind_v6(true) }?;
        // For connections of the last agent in TIME_WAIT. With UDP it would let two servers share the port.
        socket.set_reuse_address(kind == Type::STREAM)?;
        socket.bind(&address.into())?;
        io::Result::Ok(socket)
    };
    let (udp, tcp) = (bound(Type::DGRAM)?, bound(Type::STREAM)?);
    tcp.listen(1024)?;
    Ok(DnsSockets { udp: udp.into(), tcp: tcp.into(), address })
}

/// The chains that take questions to a local server.
pub(crate) fn chains(server: SocketAddr) -> [Item; 2] {
    let rules = |side, finish: &dyn Fn(Rule) -> Rule| {
        let to_server = Rule::new(Family::of(server.ip())).within(side, server.ip().into());
        [Protocol::Udp, Protocol::Tcp]
            .map(|protocol| finish(to_server.clone().protocol(protocol).port(side, PORT)))
    };
    if server.port() == PORT {
        let (questions, answers) = (rules(Destination, &Rule::notrack), rules(Source, &Rule::notrack));
        [
            Item::filter("dns-prerouting", Point::Prerouting, priority::RAW, questions.to_vec()),
            Item::filter("dns-output", Point::Output, priority::RAW, [questions, answers].concat()),
        ]
    } else {
        let (redirect, first) = (rules(Destination, &|rule| rule.dnat(server)), priority::DSTNAT - 5);
        [
            Item::nat("dns-nat-prerouting", Point::Prerouting, first, redirect.to_vec()),
            Item::nat("dns-nat-output", Point::Output, first, redirect.to_vec()),
        ]
    }
}
