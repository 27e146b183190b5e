//! Deletion of stale UDP flows. A flow keeps its translation while its client keeps sending, even to a pod that is gone.
//!
//! Source: Linux `include/uapi/linux/netfilter/nfnetlink_conntrack.h`; Kubernetes `pkg/proxy/conntrack`.

use std::io;
use std::net::SocketAddr;

use super::{ACK, Attributes, DUMP, Socket, Writer};
use crate::error::unless_gone;
use crate::ip::{Family, Protocol, from_octets};

const GET: u16 = 0x101;
const DELETE: u16 = 0x102;
const TUPLE_ORIGINAL: u16 = 1;
const TUPLE_REPLY: u16 = 2;
const ZONE: u16 = 18;
const TUPLE_ADDRESSES: u16 = 1;
const TUPLE_PROTOCOL: u16 = 2;
const PROTOCOL_NUMBER: u16 = 1;

/// A tracked UDP flow.
pub(crate) struct Flow {
    /// The address that the client sends to.
    pub(crate) destination: SocketAddr,
    /// The address that its packets are delivered to.
    pub(crate) server: SocketAddr,
}

/// Deletes the UDP flows that `is_stale` accepts.
pub(crate) fn delete_udp(
    socket: &Socket,
    family: Family,
    is_stale: impl Fn(&Flow) -> bool,
) -> io::Result<()> {
    let header = [family.number(), 0, 0, 0];
    let deletions = socket.dump(&Writer::request(GET, DUMP, &header, |_| ()), |payload| {
        let entry = Attributes::after(4, payload);
        let original = entry.nested(TUPLE_ORIGINAL)?;
        let ([_, destination], [server, _]) = (udp_ends(original)?, udp_ends(entry.nested(TUPLE_REPLY)?)?);
        is_stale(&Flow { destination, server }).then(|| {
            Writer::request(DELETE, ACK, &header, |message| {
                message.nest(TUPLE_ORIGINAL, |tuple| tuple.raw(original.0));
                if let Some(zone) = entry.get(ZONE) {
                    message.put(ZONE, zone);
                }
            })
        })
    })?;
    deletions.iter().try_for_each(|deletion| unless_gone(socket.execute(deletion)))
}

/// Source and destination of a UDP tuple.
fn udp_ends(tuple: Attributes<'_>) -> Option<[SocketAddr; 2]> {
    let (addresses, ports) = (tuple.nested(TUPLE_ADDRESSES)?, tuple.nested(TUPLE_PROTOCOL)?);
    if ports.get(PROTOCOL_NUMBER)? != [Protocol::Udp as u8] {
        return None;
    }
    let end = |v4, v6, port| {
        let address = from_octets(addresses.get(v4).or(addresses.get(v6))?)?;
        Some(SocketAddr::new(address, u16::from_be_bytes(*ports.get(port)?.first_chunk()?)))
    };
    Some([end(1, 3, 2)?, end(2, 4, 3)?])
}
