//! The addresses and host ports of the node's sandboxes, in one file that plug-in processes and the agent share.
//!
//! # Invariants
//! - An address is in use as long as its sandbox's link exists. The kernel deletes the link with the network namespace, so no crash
//!   and no missing DEL leaks an address.
//! - Links are created only under the lock, after their record is saved. A link without a record, whose file was lost, is adopted
//!   with the addresses of its routes.
//! - Addresses are given round robin, so that stale conntrack entries and DNS answers expire before an address is used again.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use ipnet::IpNet;
use serde::{Deserialize, Serialize};

use super::{LINK_GROUP, Sandbox};
use crate::error::{Context, Error};
use crate::files;
use crate::ip::Protocol;
use crate::netlink::route::Routing;

const FILE: &str = "allocations.json";
const LOCK: &str = "allocations.lock";

/// The locked content of the file.
pub(crate) struct Allocations {
    path: PathBuf,
    content: Content,
    /// The index of each link of ours, as of the last [`Allocations::reclaim`].
    links: BTreeMap<String, u32>,
    _lock: File,
}

#[derive(Default, Serialize, Deserialize)]
struct Content {
    /// The addresses that were given last.
    last: Vec<IpAddr>,
    /// Oldest first.
    attachments: Vec<Attachment>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Attachment {
    /// The name of the host end.
    pub(crate) link: String,
    /// Empty if the link was adopted.
    pub(crate) sandbox: Sandbox,
    pub(crate) addresses: Vec<IpAddr>,
    pub(crate) ports: Vec<HostPort>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct HostPort {
    /// None for all addresses; the unspecified address for all of its family.
    #[serde(rename = "hostIP")]
    pub(crate) host_ip: Option<IpAddr>,
    pub(crate) protocol: Protocol,
    pub(crate) host_port: u16,
    pub(crate) container_port: u16,
}

impl Attachment {
    /// False if the link is known to be another sandbox's.
    pub(crate) fn may_be(&self, sandbox: &Sandbox) -> bool {
        self.sandbox == *sandbox || self.sandbox.id.is_empty()
    }
}

impl Allocations {
    /// Waits for the lock, which ends with the value or the process.
    pub(crate) fn lock(state_dir: &Path) -> Result<Allocations, Error> {
        files::create_dir(state_dir)?;
        let (path, lock_path) = (state_dir.join(FILE), state_dir.join(LOCK));
        // Any user who could open the file could hold the lock.
        let lock = File::options().create(true).append(true).mode(0o600).open(&lock_path);
        let lock = lock
            .and_then(|lock| lock.lock().map(|()| lock))
            .context(format!("lock {}", lock_path.display()))?;
        let content = files::read(&path)?.unwrap_or_default();
        Ok(Allocations { path, content, links: BTreeMap::new(), _lock: lock })
    }

    /// A link's record, without the lock.
    pub(crate) fn peek(state_dir: &Path, link: &str) -> Result<Option<Attachment>, Error> {
        let content: Content = files::read(&state_dir.join(FILE))?.unwrap_or_default();
        Ok(content.attachments.into_iter().find(|attachment| attachment.link == link))
    }

    pub(crate) fn remove_files(state_dir: &Path) -> Result<(), Error> {
        [FILE, LOCK].iter().try_for_each(|name| files::remove(&state_dir.join(name)))
    }

    pub(crate) fn save(&self) -> Result<(), Error> {
        files::replace(&self.path, &serde_json::to_vec(&self.content).expect("it has only text keys"))
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &Attachment> + Clone {
        self.content.attachments.iter()
    }

    pub(crate) fn find(&self, link: &str) -> Option<&Attachment> {
        self.iter().find(|attachment| attachment.link == link)
    }

    /// Each address, with the index of its link.
    pub(crate) fn addresses(&self) -> impl Iterator<Item = (IpAddr, u32)> {
        let linked =
            self.iter().filter_map(|attachment| Some((attachment, *self.links.get(&attachment.link)?)));
        linked.flat_map(|(attachment, link)| attachment.addresses.iter().map(move |address| (*address, link)))
    }

    /// Makes the records agree with the kernel's links, and gives those that are gone.
    pub(crate) fn reclaim(&mut self, routing: &Routing) -> Result<Vec<Attachment>, Error> {
        let links = routing.links().context("list links")?.into_iter();
        self.links =
            links.filter(|link| link.group == LINK_GROUP).map(|link| (link.name, link.index)).collect();
        let attachments = &mut self.content.attachments;
        let gone =
            attachments.extract_if(.., |attachment| !self.links.contains_key(&attachment.link)).collect();
        if attachments.len() < self.links.len() {
            let routes = routing.routes().context("list routes")?;
            for (name, index) in &self.links {
                if attachments.iter().all(|attachment| attachment.link != *name) {
                    let own = routes.iter().filter(|route| route.link == *index);
                    let addresses = own.map(|route| route.destination.addr()).collect();
                    attachments.push(Attachment { link: name.clone(), addresses, ..Attachment::default() });
                }
            }
        }
        Ok(gone)
    }

    /// The addresses that the next sandbox gets.
    pub(crate) fn next(&self, ranges: &[IpNet]) -> Result<Vec<IpAddr>, Error> {
        let used = self.iter().flat_map(|attachment| attachment.addresses.iter().copied()).collect();
        let next = |range: &IpNet| {
            let last = self.content.last.iter().copied().find(|last| range.contains(last));
            next_free(*range, last, &used).ok_or(Error::Exhausted(*range))
        };
        ranges.iter().map(next).collect()
    }

    /// Adds a record with an address from each range.
    pub(crate) fn allocate(
        &mut self,
        sandbox: &Sandbox,
        ranges: &[IpNet],
        ports: Vec<HostPort>,
    ) -> Result<Attachment, Error> {
        let addresses = self.next(ranges)?;
        self.content.last.clone_from(&addresses);
        let attachment = Attachment { link: sandbox.host_link(), sandbox: sandbox.clone(), addresses, ports };
        self.content.attachments.push(attachment.clone());
        Ok(attachment)
    }
}

/// The first unused address after `last`. The first and the last address of the range are never given.
fn next_free(range: IpNet, last: Option<IpAddr>, used: &BTreeSet<IpAddr>) -> Option<IpAddr> {
    let number = |address| match address {
        IpAddr::V4(address) => u128::from(address.to_bits()),
        IpAddr::V6(address) => address.to_bits(),
    };
    let address = |number: u128| match range {
        IpNet::V4(_) => IpAddr::from(Ipv4Addr::from_bits(number as u32)),
        IpNet::V6(_) => IpAddr::from(Ipv6Addr::from_bits(number)),
    };
    let (first, end) = (number(range.network()).checked_add(1)?, number(range.broadcast()));
    let start = last.map_or(first, |last| number(last).saturating_add(1)).min(end).max(first);
    (start..end).chain(first..start.min(end)).map(address).find(|address| !used.contains(address))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_go_round_and_spare_both_ends_of_the_range() {
        let next = |range: &str, last: &str, used: &[&str]| {
            let used = used.iter().map(|address| address.parse().unwrap()).collect();
            next_free(range.parse().unwrap(), last.parse().ok(), &used)
                .map_or(String::new(), |next| next.to_string())
        };
        assert_eq!(next("10.0.0.0/24", "", &[]), "10.0.0.1");
        assert_eq!(next("10.0.0.0/24", "10.0.0.7", &["10.0.0.8"]), "10.0.0.9");
        assert_eq!(next("10.0.0.0/24", "10.0.0.254", &["10.0.0.1"]), "10.0.0.2");
        assert_eq!(next("10.0.0.0/30", "10.0.0.2", &["10.0.0.1"]), "10.0.0.2");
        assert_eq!(next("10.0.0.0/30", "", &["10.0.0.1", "10.0.0.2"]), "");
        assert_eq!(next("10.0.0.0/31", "", &[]), "");
        assert_eq!(next("10.0.0.0/32", "", &[]), "");
        assert_eq!(next("fd00::/64", "fd00::ffff", &[]), "fd00::1:0");
    }
}
