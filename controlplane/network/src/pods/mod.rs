//! The attachment of sandboxes: a veth pair each, with a host route per address and no bridge.
//!
//! The pod's default route leads to a link-local gateway that no interface has: a permanent neighbour entry maps it to the host end.
//!
//! # Invariants
//! - A link is ours if it is in the group [`LINK_GROUP`], which it is from its creation.
//! - A process may be killed between any two steps: a repeated ADD or a DEL completes or undoes its work.

mod allocations;
pub(crate) mod conflist;
mod rules;

use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::fd::AsFd;
use std::path::PathBuf;

pub(crate) use allocations::{Allocations, Attachment, HostPort};
use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use crate::error::{Context, Error};
use crate::host::sysctl;
use crate::ip::{Family, Protocol, cidrs};
use crate::netlink::conntrack;
use crate::netlink::route::{Link, Mac, Route, Routing, Veth};
use crate::nftables::{Nftables, TableId, digest};

/// The table of masquerading and host ports.
pub(crate) const TABLE: &str = "keelson-pods";
/// The beginning of the name of each host end.
pub(crate) const LINK_PREFIX: &str = "kl";
/// The prefix as a number.
pub(crate) const LINK_GROUP: u32 = 0x6b6c;
/// A metric of our own, so that we never replace a foreign route.
pub(crate) const ROUTE_METRIC: u32 = LINK_GROUP;
pub(crate) const HOST_MAC: Mac = [0xee; 6];
const LINK_DIGITS: usize = 11;
/// Two packets of segmentation offload.
const BURST_BYTES_MIN: u32 = 128 * 1024;

/// The plug-in's part of the CNI configuration.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Settings {
    pub(crate) state_dir: PathBuf,
    /// A pod gets an address from each, in this order.
    #[serde(rename = "podCIDRs", with = "cidrs")]
    pub(crate) pod_cidrs: Vec<IpNet>,
    /// Destinations that see the addresses of pods.
    #[serde(rename = "nonMasqueradeCIDRs", with = "cidrs", default)]
    pub(crate) non_masquerade_cidrs: Vec<IpNet>,
    /// The source addresses of the node's traffic to pods.
    #[serde(rename = "nodeIPs", default)]
    pub(crate) node_ips: Vec<IpAddr>,
    pub(crate) mtu: u32,
}

/// The identity of an attachment.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sandbox {
    #[serde(rename = "containerID")]
    pub(crate) id: String,
    /// The name of the interface inside.
    #[serde(rename = "ifname")]
    pub(crate) interface: String,
}

/// The annotations `kubernetes.io/ingress-bandwidth` and `egress-bandwidth` in bits per second, 0 for no limit.
#[derive(Clone, Copy, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(crate) struct Bandwidth {
    #[serde(alias = "IngressRate")]
    ingress_rate: u64,
    #[serde(alias = "EgressRate")]
    egress_rate: u64,
}

/// The result of an attachment.
#[derive(Debug)]
pub(crate) struct Attached {
    pub(crate) host_link: String,
    pub(crate) mac: Mac,
    pub(crate) addresses: Vec<IpAddr>,
}

impl Sandbox {
    /// The name of the host end: it shows the beginning of the ID wherever that is unambiguous.
    pub(crate) fn host_link(&self) -> String {
        let hash = digest([self.id.as_bytes(), self.interface.as_bytes()]);
        let is_usual = self.interface == "eth0" && self.id.len() == 64 && self.id.is_ascii();
        format!("{LINK_PREFIX}{}", &if is_usual { &self.id } else { &hash }[..LINK_DIGITS])
    }
}

pub(crate) fn gateway(family: Family) -> IpAddr {
    family.choose(Ipv4Addr::new(169, 254, 1, 1).into(), Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 1).into())
}

/// The pod network of the calling thread's network namespace.
pub(crate) struct Pods<'a> {
    pub(crate) settings: &'a Settings,
    pub(crate) routing: &'a Routing,
    pub(crate) nftables: &'a Nftables,
}

impl Pods<'_> {
    /// Gives a sandbox its interface, addresses and host ports. A failure leaves nothing behind.
    pub(crate) fn attach(
        &self,
        sandbox: &Sandbox,
        namespace: &File,
        ports: Vec<HostPort>,
        bandwidth: Bandwidth,
    ) -> Result<Attached, Error> {
        let inside = Routing::open_in(namespace.as_fd()).context("enter the sandbox's network namespace")?;
        let name = sandbox.host_link();
        let mut allocations = self.allocations()?;
        if let Some(earlier) = allocations.find(&name) {
            if !earlier.may_be(sandbox) {
                let other = &earlier.sandbox.id;
                return Err(Error::Attachment(format!("the link {name} belongs to the sandbox {other}")));
            }
            self.delete_link(&name)?;
            allocations.reclaim(self.routing)?;
        }
        let attachment = allocations.allocate(sandbox, &self.settings.pod_cidrs, ports)?;
        // The record comes first: with a link and no record, the address could be given twice.
        allocations.save()?;
        let result = self.wire(&attachment, namespace, &inside, bandwidth).and_then(|mac| {
            if !attachment.ports.is_empty() {
                self.sync_rules(&allocations)?;
                self.forget_flows(&attachment)?;
            }
            Ok(Attached { host_link: name.clone(), mac, addresses: attachment.addresses })
        });
        if result.is_err() {
            drop(allocations);
            // The first error is the one to report, and the runtime sends a DEL anyway.
            drop(self.detach(sandbox));
        }
        result
    }

    /// Removes whatever exists of an attachment.
    pub(crate) fn detach(&self, sandbox: &Sandbox) -> Result<(), Error> {
        let name = sandbox.host_link();
        // Without the lock, since the kernel takes tens of milliseconds to delete a link.
        if Allocations::peek(&self.settings.state_dir, &name)?.is_none_or(|known| known.may_be(sandbox)) {
            self.delete_link(&name)?;
        }
        self.allocations().map(drop)
    }

    /// Detaches all sandboxes but `valid`. It goes on after an error, and returns the first.
    pub(crate) fn collect_garbage(&self, valid: &[Sandbox]) -> Result<(), Error> {
        let valid: Vec<String> = valid.iter().map(Sandbox::host_link).collect();
        let mut result = Ok(());
        for attachment in self.allocations()?.iter().filter(|attachment| !valid.contains(&attachment.link)) {
            result = result.and(self.delete_link(&attachment.link));
        }
        result.and(self.allocations().map(drop))
    }

    /// Verifies that a sandbox is attached, with the addresses that the runtime knows.
    pub(crate) fn check(
        &self,
        sandbox: &Sandbox,
        namespace: &File,
        expected: &[IpAddr],
    ) -> Result<(), Error> {
        let (name, interface) = (sandbox.host_link(), &sandbox.interface);
        let fail = |problem: String| Err(Error::Attachment(format!("{problem}; recreate the sandbox")));
        let allocations = self.allocations()?;
        let Some(attachment) = allocations.find(&name) else {
            return fail(format!("the link {name} does not exist"));
        };
        let inside = Routing::open_in(namespace.as_fd()).context("enter the sandbox's network namespace")?;
        let pod_end = inside.link(interface).context(format!("find {interface} in the sandbox"))?;
        let addresses = inside.addresses().context("list the sandbox's addresses")?;
        let pod_routes = inside.routes().context("list the sandbox's routes")?;
        let host_routes = self.routing.routes().context("list routes")?;
        for &address in expected.iter().chain(&attachment.addresses) {
            let has = |routes: &[Route], to: IpNet| routes.iter().any(|route| route.destination == to);
            if !attachment.addresses.contains(&address) || !addresses.contains(&(address, pod_end.index)) {
                return fail(format!("{interface} does not have the address {address}"));
            } else if !has(&pod_routes, Family::of(address).everything()) {
                return fail(format!("the sandbox has no default route for {address}"));
            } else if !has(&host_routes, address.into()) {
                return fail(format!("the node has no route to {address}"));
            }
        }
        Ok(())
    }

    /// Locks the allocations, and releases the addresses and host ports of sandboxes whose link is gone.
    pub(crate) fn allocations(&self) -> Result<Allocations, Error> {
        let mut allocations = Allocations::lock(&self.settings.state_dir)?;
        let gone = allocations.reclaim(self.routing)?;
        if gone.iter().any(|attachment| !attachment.ports.is_empty()) {
            self.sync_rules(&allocations)?;
            gone.iter().try_for_each(|attachment| self.forget_flows(attachment))?;
        }
        allocations.save()?;
        Ok(allocations)
    }

    /// Writes the tables of the pod network; true if they were not as wanted.
    pub(crate) fn sync_rules(&self, allocations: &Allocations) -> Result<bool, Error> {
        let mut is_written = false;
        for family in Family::ALL {
            let mut table = rules::table(family, self.settings, allocations.iter());
            let id = TableId { family, name: TABLE };
            is_written |=
                self.nftables.sync(id, &mut table).context(format!("write the nftables table {TABLE}"))?;
        }
        Ok(is_written)
    }

    /// The node's route to a pod.
    pub(crate) fn route(&self, address: IpAddr, link: u32) -> Route {
        let source = Family::of(address).first(&self.settings.node_ips);
        Route { source, metric: ROUTE_METRIC, ..Route::new(address.into(), link) }
    }

    /// Gives the pod end's MAC address.
    fn wire(
        &self,
        attachment: &Attachment,
        namespace: &File,
        inside: &Routing,
        bandwidth: Bandwidth,
    ) -> Result<Mac, Error> {
        let (name, interface) = (&attachment.link, &attachment.sandbox.interface);
        let veth = Veth {
            name,
            mac: HOST_MAC,
            group: LINK_GROUP,
            mtu: self.settings.mtu,
            peer_name: interface,
            peer_namespace: namespace.as_fd(),
        };
        self.routing.add_veth(&veth).context(format!("create the veth pair {name} and {interface}"))?;
        let host_end = self.routing.link(name).context(format!("find {name}"))?;
        let pod_end = inside.link(interface).context(format!("find {interface} in the sandbox"))?;
        configure_host_end(attachment)?;
        limit_rate(self.routing, &host_end, bandwidth.ingress_rate)?;
        // Inside, it needs no `ifb` device, which would outlive the namespace. A pod with CAP_NET_ADMIN can lift it.
        limit_rate(inside, &pod_end, bandwidth.egress_rate)?;
        self.routing.set_up(host_end.index).context(format!("set {name} up"))?;
        inside.set_up(pod_end.index).context(format!("set {interface} up"))?;
        for &address in &attachment.addresses {
            configure_pod_end(inside, &pod_end, address)
                .context(format!("give {interface} the address {address}"))?;
            if address.is_ipv6() {
                // Neighbour discovery would wait a second for the host end's link-local address.
                let added = self.routing.add_neighbour(host_end.index, address, pod_end.mac);
                added.context(format!("add the neighbour {address}"))?;
            }
            let route = self.route(address, host_end.index);
            // The machine may have lost the address since the configuration was written.
            let added = self.routing.add_route(&route);
            let added = added.or_else(|_| self.routing.add_route(&Route { source: None, ..route }));
            added.context(format!("add the route to {address}"))?;
        }
        // Reading a link makes the kernel act on its new carrier now, and not up to a second later.
        drop((self.routing.link(name), inside.link(interface)));
        Ok(pod_end.mac)
    }

    fn delete_link(&self, name: &str) -> Result<(), Error> {
        match self.routing.link(name) {
            Ok(link) if link.group == LINK_GROUP => self.routing.delete_link(link.index),
            Err(error) if error.raw_os_error() != Some(libc::ENODEV) => Err(error),
            _ => Ok(()),
        }
        .context(format!("delete the link {name}"))
    }

    /// Makes the clients of UDP host ports pass the rules again.
    fn forget_flows(&self, attachment: &Attachment) -> Result<(), Error> {
        let udp = attachment.ports.iter().filter(|port| port.protocol == Protocol::Udp);
        let ports: Vec<u16> = udp.map(|port| port.host_port).collect();
        if ports.is_empty() {
            return Ok(());
        }
        let local = self.routing.addresses().context("list addresses")?;
        let is_stale = |flow: &conntrack::Flow| {
            ports.contains(&flow.destination.port())
                && local.iter().any(|(own, _)| *own == flow.destination.ip())
        };
        attachment.addresses.iter().try_for_each(|address| {
            conntrack::delete_udp(self.nftables.socket(), Family::of(*address), is_stale)
                .context("delete the conntrack entries of host ports")
        })
    }
}

/// The burst is a tenth of a second. containerd asks for 512 MB, which would leave most transfers unlimited.
fn limit_rate(routing: &Routing, link: &Link, bits_per_second: u64) -> Result<(), Error> {
    if bits_per_second == 0 {
        return Ok(());
    }
    let rate = bits_per_second.div_ceil(8);
    let burst = u32::try_from(rate / 10).unwrap_or(u32::MAX).max(BURST_BYTES_MIN);
    routing.limit_rate(link.index, rate, burst).context(format!("limit the bandwidth of {}", link.name))
}

fn configure_host_end(attachment: &Attachment) -> Result<(), Error> {
    let set =
        |family, name, value| sysctl::write(&format!("{family}/conf/{}/{name}", attachment.link), value);
    set("ipv4", "rp_filter", "1")?;
    if !attachment.ports.is_empty() {
        // For host ports on 127.0.0.1. A rule drops what the pod itself sends to that range.
        set("ipv4", "route_localnet", "1")?;
    }
    // A pod must not become the node's IPv6 router.
    if attachment.addresses.iter().any(IpAddr::is_ipv6) {
        set("ipv6", "accept_ra", "0")?;
        set("ipv6", "disable_ipv6", "0")
    } else if sysctl::read(&format!("ipv6/conf/{}/disable_ipv6", attachment.link)).is_some() {
        set("ipv6", "disable_ipv6", "1")
    } else {
        Ok(())
    }
}

fn configure_pod_end(inside: &Routing, link: &Link, address: IpAddr) -> std::io::Result<()> {
    let family = Family::of(address);
    let route = |destination, gateway| Route { gateway, ..Route::new(destination, link.index) };
    inside.add_address(link.index, address)?;
    inside.add_neighbour(link.index, gateway(family), HOST_MAC)?;
    if family == Family::V4 {
        inside.add_route(&route(gateway(family).into(), None))?;
    }
    inside.add_route(&route(family.everything(), Some(gateway(family))))
}
