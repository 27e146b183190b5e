//! Brings the tunnel device, the routes to other nodes and their rules in line with a plan.
//!
//! # Invariants
//! - Only differences are written, so a restart of the agent loses no packet.
//! - The tunnel's port is filtered before the device listens on it.
//! - Our routes with a gateway are those to other nodes.

use std::collections::BTreeSet;
use std::io;

use ipnet::IpNet;

use super::peer::Peer;
use super::plan::{Mode, Path};
use super::{TABLE, TUNNEL, TUNNEL_GROUP, TUNNEL_ID, TUNNEL_PORT, rules};
use crate::error::{Context, Error};
use crate::host::sysctl;
use crate::ip::Family;
use crate::netlink::route::{Link, Route, Routing};
use crate::netlink::tunnel::{Entry, Vxlan};
use crate::nftables::{Nftables, TableId};

/// The connections to the kernel.
pub(crate) struct Kernel<'a> {
    pub(crate) routing: &'a Routing,
    pub(crate) nftables: &'a Nftables,
}

impl Kernel<'_> {
    /// Gives a message for each path that the kernel refuses. Without paths everything is removed.
    pub(super) fn apply(&self, own: &Peer, paths: &[Path<'_>], offloads: bool) -> Result<Vec<String>, Error> {
        for family in Family::ALL {
            let written =
                self.nftables.sync(TableId { family, name: TABLE }, &mut rules::table(family, own, paths));
            written.context(format!("write the nftables table {TABLE}"))?;
        }
        let mut problems = Vec::new();
        let tunnel = if paths.is_empty() {
            self.remove_tunnel().map(|()| None)?
        } else {
            let remedy = format!(
                "pods need it to reach other subnets: check that the kernel has VXLAN and that UDP port {TUNNEL_PORT} is free"
            );
            let made = self.sync_tunnel(own, paths, offloads);
            made.map_err(|error| problems.push(format!("{error}; {remedy}"))).ok()
        };

        let mut wanted: BTreeSet<Route> = paths.iter().flat_map(|path| path.routes(own, tunnel)).collect();
        let places: BTreeSet<_> = wanted.iter().map(|route| (route.table, route.destination)).collect();
        for route in
            self.routing.routes().context("list routes")?.iter().filter(|route| route.gateway.is_some())
        {
            if !wanted.remove(route) && !places.contains(&(route.table, route.destination)) {
                self.routing
                    .delete_route(route)
                    .context(format!("delete the route to {}", route.destination))?;
            }
        }
        for route in wanted {
            let added =
                self.routing.add_route(&route).context(format!("add the route to {}", route.destination));
            problems.extend(added.err().map(|error| error.to_string()));
        }

        let is_tunnelled = paths.iter().any(|path| path.mode == Mode::Vxlan);
        let synced = self.sync_rules(if is_tunnelled { &own.pod_cidrs } else { &[] });
        problems
            .extend(synced.context("change the routing rules of pods").err().map(|error| error.to_string()));
        Ok(problems)
    }

    /// Gives the device's index. It exists beside host routes too: it has the node's address in its pod range.
    fn sync_tunnel(&self, own: &Peer, paths: &[Path<'_>], offloads: bool) -> Result<u32, Error> {
        let routing = self.routing;
        let source = own.underlay().expect("a path begins at an address");
        let is_current = |link: &Link| link.mac == own.mac() && link.tunnel_source == Some(source);
        let link = match self.tunnel()?.filter(is_current) {
            Some(link) => link,
            None => {
                self.remove_tunnel()?;
                let vxlan = Vxlan {
                    name: TUNNEL,
                    mac: own.mac(),
                    group: TUNNEL_GROUP,
                    id: TUNNEL_ID,
                    port: TUNNEL_PORT,
                    source,
                };
                routing
                    .add_vxlan(&vxlan)
                    .and_then(|()| routing.link(TUNNEL))
                    .context(format!("create the link {TUNNEL}"))?
            }
        };
        // Each route has the MTU of its own path.
        let mtu = paths.iter().filter(|path| path.mode == Mode::Vxlan).map(|path| path.own_mtu).max();
        if let Some(mtu) = mtu.filter(|mtu| *mtu != link.mtu) {
            routing.set_mtu(link.index, mtu).context(format!("set the MTU of {TUNNEL} to {mtu}"))?;
        }
        if !offloads {
            routing
                .disable_checksum_offload(TUNNEL)
                .context(format!("turn off checksum offload on {TUNNEL}"))?;
        }
        let has_v6 = own.pod_address(Family::V6).is_some();
        for (name, value) in [("accept_ra", "0"), ("disable_ipv6", if has_v6 { "0" } else { "1" })] {
            let name = format!("ipv6/conf/{TUNNEL}/{name}");
            if sysctl::read(&name).is_some_and(|old| old != value) {
                sysctl::write(&name, value)?;
            }
        }
        if !link.is_up {
            routing.set_up(link.index).context(format!("set {TUNNEL} up"))?;
        }
        let present = routing.addresses().context("list addresses")?;
        for address in Family::ALL.into_iter().filter_map(|family| own.pod_address(family)) {
            if !present.contains(&(address, link.index)) {
                routing.add_address(link.index, address).context(format!("add {address} to {TUNNEL}"))?;
            }
        }
        let wanted = paths.iter().flat_map(Path::entries).collect();
        self.sync_entries(link.index, wanted).context(format!("write the entries of {TUNNEL}"))?;
        Ok(link.index)
    }

    fn sync_entries(&self, link: u32, mut wanted: BTreeSet<Entry>) -> io::Result<()> {
        for entry in self.routing.entries(link)? {
            if !wanted.remove(&entry) {
                self.routing.delete_entry(link, entry)?;
            }
        }
        wanted.into_iter().try_for_each(|entry| self.routing.add_entry(link, entry))
    }

    fn sync_rules(&self, wanted: &[IpNet]) -> io::Result<()> {
        let present = self.routing.rules()?;
        for sources in present.iter().filter(|sources| !wanted.contains(sources)) {
            self.routing.delete_rule(*sources)?;
        }
        wanted
            .iter()
            .filter(|sources| !present.contains(sources))
            .try_for_each(|sources| self.routing.add_rule(*sources))
    }

    /// The device, if it exists and is ours.
    fn tunnel(&self) -> Result<Option<Link>, Error> {
        match self.routing.link(TUNNEL) {
            Err(error) if error.raw_os_error() == Some(libc::ENODEV) => Ok(None),
            found => {
                Ok(Some(found.context(format!("find {TUNNEL}"))?).filter(|link| link.group == TUNNEL_GROUP))
            }
        }
    }

    fn remove_tunnel(&self) -> Result<(), Error> {
        let Some(link) = self.tunnel()? else { return Ok(()) };
        self.routing.delete_link(link.index).context(format!("delete the link {TUNNEL}"))
    }
}
