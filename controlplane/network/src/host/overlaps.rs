//! The machine's networks that lie in the cluster's ranges.

use ipnet::IpNet;

use crate::error::{Context, Error};
use crate::netlink::route::{LOOPBACK, Routing};
use crate::{nodes, pods};

/// A shorter route is a part of a default route, as VPNs write it.
const PREFIX_MIN: u8 = 8;

/// A range of the cluster that hides hosts of another network.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Overlap {
    /// The two ranges, and the harm.
    pub problem: String,
    /// The advice to the user.
    pub remedy: String,
}

/// The first overlap of each range with a route of this machine. Hosts behind a default route are unknown.
///
/// # Errors
/// The routes cannot be listed.
pub fn overlaps(services: &[IpNet], pods: &[IpNet]) -> Result<Vec<Overlap>, Error> {
    overlaps_in(&Routing::open().context("open an rtnetlink socket")?, services, pods)
}

pub(crate) fn overlaps_in(
    routing: &Routing,
    services: &[IpNet],
    pods: &[IpNet],
) -> Result<Vec<Overlap>, Error> {
    let mut links = routing.links().context("list links")?;
    links.retain(|link| {
        link.index != LOOPBACK && ![pods::LINK_GROUP, nodes::TUNNEL_GROUP].contains(&link.group)
    });
    let mut routes = routing.foreign_routes().context("list routes")?;
    routes.retain(|(network, _)| network.prefix_len() >= PREFIX_MIN);
    let mut found = Vec::new();
    for (ranges, flag, taker) in
        [(services, "service-cluster-ip-range", "a Service"), (pods, "cluster-cidr", "a node")]
    {
        for range in ranges {
            let mut shared =
                routes.iter().filter(|(network, _)| range.contains(network) || network.contains(range));
            let first = shared.find_map(|(network, index)| {
                Some((network, links.iter().find(|link| link.index == *index)?))
            });
            found.extend(first.map(|(network, link)| Overlap {
                problem: format!(
                    "--{flag} {range} overlaps this machine's route to {network} on {}: a host there is out of reach once {taker} \
                     gets its address",
                    link.name
                ),
                remedy: format!("give a new cluster another --{flag}"),
            }));
        }
    }
    Ok(found)
}
