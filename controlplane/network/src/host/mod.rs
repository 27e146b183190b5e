//! The parts of the machine's network that we share with others: kernel settings, addresses on `lo`, firewalls, ports.

mod changes;
pub(crate) mod firewall;
mod legacy;
mod monitor;
mod overlaps;
pub(crate) mod sysctl;

use std::io;
use std::net::SocketAddr;

pub(crate) use changes::Changes;
pub(crate) use monitor::Monitor;
pub(crate) use overlaps::overlaps_in;
pub use overlaps::{Overlap, overlaps};
use socket2::{Domain, Socket, Type};

use crate::ip::Protocol;

/// Whether this process is root only in a user namespace, as in an unprivileged system container.
pub(crate) fn is_user_namespace() -> bool {
    std::fs::read_to_string("/proc/self/uid_map")
        .is_ok_and(|map| map.split_whitespace().ne(["0", "0", "4294967295"]))
}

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

/// A warning if the conntrack table is nearly full. Its size is the whole machine's, so we do not change it.
pub(crate) fn conntrack_pressure(read_sysctl: impl Fn(&str) -> Option<String>) -> Option<String> {
    let number = |name| read_sysctl(&format!("netfilter/nf_conntrack_{name}"))?.parse::<u64>().ok();
    let (count, max) = (number("count")?, number("max")?);
    (max > 0 && count * 5 >= max * 4).then(|| {
        format!(
            "80 % of the {max} conntrack entries are in use, and a full table drops new connections: \
             raise net.netfilter.nf_conntrack_max"
        )
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn network_trap_16_a_conntrack_table_is_reported_before_it_is_full() {
        let warns = |count: u32, max: u32| {
            conntrack_pressure(|name| Some(if name.ends_with("max") { max } else { count }.to_string()))
                .is_some()
        };
        assert_eq!([warns(790, 1000), warns(890, 1000), warns(890, 0)], [false, true, false]);
    }
}
