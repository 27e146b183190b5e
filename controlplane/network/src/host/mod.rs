//! The parts of the machine's network that we share with others: kernel settings, addresses on `lo`, firewalls, ports.

mod changes;
pub(crate) mod firewall;
mod legacy;
mod monitor;
pub(crate) mod sysctl;

use std::io;
use std::net::SocketAddr;

pub(crate) use changes::Changes;
pub(crate) use monitor::Monitor;
use socket2::{Domain, Socket, Type};

use crate::ip::Protocol;

/// Whether a process of the node listens on a local address, or on the wildcard address with its port.
pub(crate) fn is_listening(address: SocketAddr, protocol: Protocol) -> bool {
    let kind = match protocol {
        Protocol::Tcp => Type::STREAM,
        Protocol::Udp => Type::DGRAM,
        // Opening such a socket would load the kernel's module.
        Protocol::Sctp => return false,
    };
    let bound = Socket::new(Domain::for_address(address), kind, None).and_then(|socket| {
        // With it a TCP socket conflicts with listeners, and not with their past connections.
        socket.set_reuse_address(kind == Type::STREAM)?;
        socket.bind(&address.into())
    });
    bound.is_err_and(|error| error.kind() == io::ErrorKind::AddrInUse)
}
