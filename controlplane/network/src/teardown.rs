//! The removal of a node's network.
//!
//! # Invariants
//! - Only objects with a mark of ours, or in the record of changes, are touched.
//! - The record goes last, and only after success, so a failed teardown can be repeated.

use std::fs;

use crate::error::{Context, Error};
use crate::host::{Changes, firewall};
use crate::ip::Family;
use crate::netlink::route::Routing;
use crate::nftables::{Nftables, TableId};
use crate::nodes::confirm::Confirmations;
use crate::options::Paths;
use crate::pods::{self, Allocations, conflist};
use crate::{nodes, proxy};

/// Removes the links, routes, addresses, rules and files of the network that used `paths`, and restores the kernel's settings. It
/// blocks, and the agent must have stopped. Without a record in the state folder it does nothing.
///
/// # Errors
/// The first step that failed; the others were still tried.
pub fn teardown(paths: &Paths) -> Result<(), Error> {
    if !Changes::exist(&paths.state_dir) {
        return Ok(());
    }
    let files = conflist::withdraw(paths).and(conflist::remove_links(paths));
    // After a reboot, whatever has our marks belongs to an agent with other folders.
    let kernel = if Changes::are_void(&paths.state_dir)? { Ok(()) } else { restore_kernel(paths) };
    files.and(kernel)?;
    Allocations::remove_files(&paths.state_dir)?;
    Confirmations::remove_file(&paths.state_dir)?;
    Changes::remove_file(&paths.state_dir)?;
    // It stays if somebody has put other files there.
    drop(fs::remove_dir(&paths.state_dir));
    Ok(())
}

fn restore_kernel(paths: &Paths) -> Result<(), Error> {
    let mut changes = Changes::open(&paths.state_dir)?;
    let routing = Routing::open().context("open an rtnetlink socket")?;
    remove_links_and_routes(&routing)
        .and(remove_rules())
        .and(changes.set_addresses(&[], &routing))
        .and(changes.restore_conntrack_timeouts())
        .and(changes.restore_forwarding(&routing))
}

fn remove_links_and_routes(routing: &Routing) -> Result<(), Error> {
    let groups = [pods::LINK_GROUP, nodes::TUNNEL_GROUP];
    for link in routing.links().context("list links")?.iter().filter(|link| groups.contains(&link.group)) {
        routing.delete_link(link.index).context(format!("delete the link {}", link.name))?;
    }
    for route in routing.routes().context("list routes")? {
        routing.delete_route(&route).context(format!("delete the route to {}", route.destination))?;
    }
    for sources in routing.rules().context("list routing rules")? {
        routing.delete_rule(sources).context(format!("delete the routing rule of {sources}"))?;
    }
    Ok(())
}

fn remove_rules() -> Result<(), Error> {
    let nftables = Nftables::open().context("open a netfilter socket")?;
    for family in Family::ALL {
        for name in [proxy::TABLE, pods::TABLE, nodes::TABLE] {
            nftables
                .delete_table(TableId { family, name })
                .context(format!("delete the nftables table {name}"))?;
        }
    }
    firewall::admit(&nftables, &nftables.chains().context("list nftables chains")?, &[], &[])
}
