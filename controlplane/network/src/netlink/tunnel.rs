//! A VXLAN device, its static entries, and the routing rules that lead to it.
//!
//! Source: Linux `include/uapi/linux/if_link.h`, `neighbour.h`, `fib_rules.h`, `ethtool.h`.

use std::io;
use std::net::IpAddr;
use std::os::fd::AsRawFd;

use ipnet::IpNet;
use libc::{
    IFLA_ADDRESS, IFLA_GROUP, IFLA_IFNAME, IFLA_INFO_DATA, IFLA_INFO_KIND, IFLA_LINKINFO, IFLA_MTU, NDA_DST,
    NDA_LLADDR, NTF_SELF, NUD_PERMANENT, RTM_DELNEIGH, RTM_DELRULE, RTM_GETNEIGH, RTM_GETRULE, RTM_NEWLINK,
    RTM_NEWNEIGH, RTM_NEWRULE,
};

use super::route::{Mac, PROTOCOL, Routing, TABLE, link_header, word};
use super::{ACK, Attributes, CREATE, DUMP, EXCLUSIVE, REPLACE, Writer};
use crate::error::unless_gone;
use crate::ip::{Family, from_octets, octets};

const VXLAN_ID: u16 = 1;
const VXLAN_LOCAL: u16 = 4;
const VXLAN_LEARNING: u16 = 7;
const VXLAN_PORT: u16 = 15;
const VXLAN_LOCAL6: u16 = 17;
const BRIDGE_FAMILY: u8 = libc::AF_BRIDGE as u8;
const RULE_SOURCE: u16 = 2;
const RULE_PRIORITY: u16 = 6;
const RULE_TABLE: u16 = 15;
const RULE_PROTOCOL: u16 = 21;
const TO_TABLE: u8 = 1;
const ETHTOOL: libc::Ioctl = 0x8946;
const SET_TX_CHECKSUM: u32 = 0x17;

/// A device that learns no addresses.
pub(crate) struct Vxlan<'a> {
    pub(crate) name: &'a str,
    pub(crate) mac: Mac,
    pub(crate) group: u32,
    pub(crate) id: u32,
    pub(crate) port: u16,
    /// The source of the outer packets.
    pub(crate) source: IpAddr,
}

/// A permanent entry of a link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Entry {
    /// The outer destination of frames to a MAC address.
    Forwarding(Mac, IpAddr),
    /// The MAC address of a gateway.
    Neighbour(Mac, IpAddr),
}

impl Routing {
    /// Creates the device, down.
    pub(crate) fn add_vxlan(&self, vxlan: &Vxlan<'_>) -> io::Result<()> {
        let local = Family::of(vxlan.source).choose(VXLAN_LOCAL, VXLAN_LOCAL6);
        let flags = ACK | CREATE | EXCLUSIVE;
        self.0.execute(&Writer::request(RTM_NEWLINK, flags, &link_header(0, 0), |message| {
            message.text(IFLA_IFNAME, vxlan.name).put(IFLA_ADDRESS, &vxlan.mac);
            message.native(IFLA_GROUP, vxlan.group).nest(IFLA_LINKINFO, |info| {
                info.text(IFLA_INFO_KIND, "vxlan").nest(IFLA_INFO_DATA, |data| {
                    data.native(VXLAN_ID, vxlan.id).put(local, &octets(vxlan.source));
                    data.put(VXLAN_LEARNING, &[0]).put(VXLAN_PORT, &vxlan.port.to_be_bytes())
                })
            });
        }))
    }

    pub(crate) fn set_mtu(&self, link: u32, mtu: u32) -> io::Result<()> {
        self.0.execute(&Writer::request(RTM_NEWLINK, ACK, &link_header(link, 0), |message| {
            message.native(IFLA_MTU, mtu);
        }))
    }

    /// Makes the kernel compute the checksums of a link's packets itself.
    pub(crate) fn disable_checksum_offload(&self, name: &str) -> io::Result<()> {
        // `struct ethtool_value`
        let mut value = [SET_TX_CHECKSUM, 0];
        // SAFETY: zero is a valid value of each field.
        let mut request: libc::ifreq = unsafe { std::mem::zeroed() };
        for (to, byte) in request.ifr_name[..libc::IFNAMSIZ - 1].iter_mut().zip(name.bytes()) {
            *to = libc::c_char::from_ne_bytes([byte]);
        }
        request.ifr_ifru.ifru_data = value.as_mut_ptr().cast();
        // SAFETY: the socket is open, the name ends with a zero, and `request` and `value` outlive the call.
        match unsafe { libc::ioctl(self.0.as_raw_fd(), ETHTOOL, &raw mut request) } {
            0 => Ok(()),
            _ => Err(io::Error::last_os_error()),
        }
    }

    /// The permanent entries of a link.
    pub(crate) fn entries(&self, link: u32) -> io::Result<Vec<Entry>> {
        let read = |payload: &[u8]| {
            let [family, _, _, _, _, _, _, _, low, high] = *payload.first_chunk()?;
            if word(payload, 4)? != link || u16::from_ne_bytes([low, high]) & NUD_PERMANENT == 0 {
                return None;
            }
            let attributes = Attributes::after(12, payload);
            let entry = if family == BRIDGE_FAMILY { Entry::Forwarding } else { Entry::Neighbour };
            Some(entry(attributes.get(NDA_LLADDR)?.try_into().ok()?, from_octets(attributes.get(NDA_DST)?)?))
        };
        let mut entries = Vec::new();
        // A dump of all families leaves out the bridge's.
        for family in [0, BRIDGE_FAMILY] {
            let header = [[family, 0, 0, 0], [0; 4], [0; 4]].concat();
            entries.extend(self.0.dump(&Writer::request(RTM_GETNEIGH, DUMP, &header, |_| ()), read)?);
        }
        Ok(entries)
    }

    pub(crate) fn add_entry(&self, link: u32, entry: Entry) -> io::Result<()> {
        self.0.execute(&entry_request(RTM_NEWNEIGH, ACK | CREATE | REPLACE, link, entry))
    }

    pub(crate) fn delete_entry(&self, link: u32, entry: Entry) -> io::Result<()> {
        unless_gone(self.0.execute(&entry_request(RTM_DELNEIGH, ACK, link, entry)))
    }

    /// The source ranges that our rules send to [`TABLE`].
    pub(crate) fn rules(&self) -> io::Result<Vec<IpNet>> {
        self.0.dump(&Writer::request(RTM_GETRULE, DUMP, &[0; 12], |_| ()), |payload| {
            let attributes = Attributes::after(12, payload);
            if attributes.native(RULE_TABLE)? != TABLE || attributes.get(RULE_PROTOCOL)? != [PROTOCOL] {
                return None;
            }
            IpNet::new(from_octets(attributes.get(RULE_SOURCE)?)?, *payload.get(2)?).ok()
        })
    }

    /// `from SOURCES lookup TABLE`, before the main table.
    pub(crate) fn add_rule(&self, sources: IpNet) -> io::Result<()> {
        self.0.execute(&rule_request(RTM_NEWRULE, ACK | CREATE | EXCLUSIVE, sources))
    }

    pub(crate) fn delete_rule(&self, sources: IpNet) -> io::Result<()> {
        unless_gone(self.0.execute(&rule_request(RTM_DELRULE, ACK, sources)))
    }
}

/// The source address in the data of a VXLAN device.
pub(super) fn read_source(data: Attributes<'_>) -> Option<IpAddr> {
    from_octets(data.get(VXLAN_LOCAL).or(data.get(VXLAN_LOCAL6))?)
}

fn entry_request(kind: u16, flags: u16, link: u32, entry: Entry) -> Writer {
    let (family, owner, mac, address) = match entry {
        Entry::Forwarding(mac, address) => (BRIDGE_FAMILY, NTF_SELF, mac, address),
        Entry::Neighbour(mac, address) => (Family::of(address).number(), 0, mac, address),
    };
    // `struct ndmsg`
    let header =
        [&[family, 0, 0, 0][..], &link.to_ne_bytes(), &NUD_PERMANENT.to_ne_bytes(), &[owner, 0]].concat();
    Writer::request(kind, flags, &header, |message| {
        message.put(NDA_DST, &octets(address)).put(NDA_LLADDR, &mac);
    })
}

fn rule_request(kind: u16, flags: u16, sources: IpNet) -> Writer {
    // `struct fib_rule_hdr`
    let header =
        [Family::of(sources.addr()).number(), 0, sources.prefix_len(), 0, 0, 0, 0, TO_TABLE, 0, 0, 0, 0];
    Writer::request(kind, flags, &header, |message| {
        message.put(RULE_SOURCE, &octets(sources.addr())).put(RULE_PROTOCOL, &[PROTOCOL]);
        message.native(RULE_TABLE, TABLE).native(RULE_PRIORITY, TABLE);
    })
}
