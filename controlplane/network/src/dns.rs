//! The address of the cluster DNS, which is local on every node: its sockets and its rules.
//!
//! # Invariants
//! - Questions to port 53 are not tracked, so they neither race in conntrack nor fill its table.
//! - No socket has port 53, which a resolver of the machine may want on all addresses at any time. Rules rewrite the port.

use std::io;
use std::net::{IpAddr, SocketAddr, TcpListener, UdpSocket};

use socket2::{Domain, Socket, Type};

use crate::ip::{Family, Protocol};
use crate::nftables::Side::{Destination, Source};
use crate::nftables::{Item, Point, Rule, priority};

pub(crate) const PORT: u16 = 53;
/// Tried in order, so that a restarted agent gets the port that the rules name.
const PORTS: std::ops::Range<u16> = 10_053..10_063;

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

/// Binds a high port of an address that the machine need not have yet. [`Network`](crate::Network) leads port 53 there.
///
/// # Errors
/// All ports are in use.
pub fn bind_dns(address: IpAddr) -> io::Result<DnsSockets> {
    let mut attempts = PORTS.map(|port| bind(SocketAddr::new(address, port)));
    let found =
        attempts.find(|bound| !bound.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse));
    found.unwrap_or_else(|| Err(io::ErrorKind::AddrInUse.into()))
}

/// Binds the port of the node's own address to which the service proxies of other nodes send questions for the Service `kube-dns`.
///
/// # Errors
/// The port is in use.
pub fn bind_dns_endpoint(node_ip: IpAddr) -> io::Result<DnsSockets> {
    bind(SocketAddr::new(node_ip, PORTS.start))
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

/// The chains that take questions to a local server. A kernel may deny a user namespace the rewriting of packets, but not NAT.
pub(crate) fn chains(server: SocketAddr, is_user_namespace: bool) -> [Item; 2] {
    let rules = |side, port, finish: &dyn Fn(Rule, Protocol) -> Rule| {
        let of_server = Rule::new(Family::of(server.ip())).within(side, server.ip().into());
        [Protocol::Udp, Protocol::Tcp]
            .map(|protocol| finish(of_server.clone().protocol(protocol).port(side, port), protocol))
    };
    if !is_user_namespace {
        let rewrite =
            |side, from, to| rules(side, from, &|rule, protocol| rule.notrack().set_port(side, protocol, to));
        let (questions, answers) =
            (rewrite(Destination, PORT, server.port()), rewrite(Source, server.port(), PORT));
        [
            Item::filter("dns-prerouting", Point::Prerouting, priority::RAW, questions.to_vec()),
            Item::filter("dns-output", Point::Output, priority::RAW, [questions, answers].concat()),
        ]
    } else {
        let (redirect, first) =
            (rules(Destination, PORT, &|rule, _| rule.dnat(server)), priority::DSTNAT - 5);
        [
            Item::nat("dns-nat-prerouting", Point::Prerouting, first, redirect.to_vec()),
            Item::nat("dns-nat-output", Point::Output, first, redirect.to_vec()),
        ]
    }
}
