//! The record of changes that carry no mark of ours: kernel settings, and addresses on `lo`.
//!
//! # Invariants
//! - A change is recorded before it is made, and only if the machine was not so already.
//! - The record of an earlier boot is void.

use std::fs;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};

use super::sysctl;
use crate::error::{Context, Error};
use crate::files;
use crate::ip::Family;
use crate::netlink::route::{LOOPBACK, Routing};

const FILE: &str = "changes.json";
/// Timeouts of conntrack in seconds: the setting, the kernel's default, and kube-proxy's.
const TIMEOUTS: [[&str; 3]; 2] = [
    ["netfilter/nf_conntrack_tcp_timeout_established", "432000", "86400"],
    ["netfilter/nf_conntrack_tcp_timeout_close_wait", "60", "3600"],
];

pub(crate) struct Changes {
    path: PathBuf,
    record: Record,
}

#[derive(Default, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Record {
    boot_id: String,
    /// Settings with their earlier values, in the order of restoring.
    sysctls: Vec<(String, String)>,
    /// The bridges that existed before we turned forwarding on.
    bridges: Vec<String>,
    addresses: Vec<IpAddr>,
    /// The settings of [`TIMEOUTS`] that we have changed.
    #[serde(default)]
    timeouts: Vec<String>,
}

impl Changes {
    /// Reads the record, or begins one.
    pub(crate) fn open(state_dir: &Path) -> Result<Changes, Error> {
        files::create_dir(state_dir)?;
        let path = state_dir.join(FILE);
        let boot_id = boot_id();
        let record = files::read(&path)?.filter(|record: &Record| record.boot_id == boot_id);
        let changes = Changes { path, record: record.unwrap_or(Record { boot_id, ..Record::default() }) };
        changes.save().map(|()| changes)
    }

    /// Whether a folder was ever used.
    pub(crate) fn exist(state_dir: &Path) -> bool {
        fs::exists(state_dir.join(FILE)).unwrap_or(true)
    }

    /// Whether the machine has booted since a folder was used.
    pub(crate) fn are_void(state_dir: &Path) -> Result<bool, Error> {
        let record: Option<Record> = files::read(&state_dir.join(FILE))?;
        // Only a power cut leaves a malformed one.
        Ok(record.map_or(Changes::exist(state_dir), |record| record.boot_id != boot_id()))
    }

    pub(crate) fn enable_forwarding(&mut self, family: Family, routing: &Routing) -> Result<(), Error> {
        let (switch, folder) =
            family.choose(("ipv4/ip_forward", "ipv4"), ("ipv6/conf/all/forwarding", "ipv6"));
        if sysctl::read(switch).is_some_and(|value| value != "0") {
            return Ok(());
        }
        // A router ignores router advertisements unless this is 2, and the machine would lose its default route.
        let advertised = family.choose(Vec::new(), sysctl::per_interface(folder, "accept_ra", "1"));
        if self.record.sysctls.iter().all(|(name, _)| name != switch) {
            // The switch overwrites each interface's `forwarding`, and that of IPv4 also `accept_redirects`.
            let enabled =
                sysctl::per_interface(folder, "forwarding", "1").into_iter().chain(advertised.clone());
            let redirects = format!("{folder}/conf/all/accept_redirects");
            self.record.sysctls.push((switch.to_owned(), "0".to_owned()));
            self.record.sysctls.extend(enabled.map(|name| (name, "1".to_owned())));
            self.record.sysctls.extend(sysctl::read(&redirects).map(|value| (redirects, value)));
            self.record.bridges = bridges(routing)?;
            self.save()?;
        }
        advertised.iter().try_for_each(|name| sysctl::write(name, "2"))?;
        sysctl::write(switch, "1")
    }

    /// Sets kube-proxy's timeouts once, where the operator has left the kernel's. A half-closed connection then outlasts a minute.
    pub(crate) fn set_conntrack_timeouts(&mut self) -> Result<(), Error> {
        for [name, default, wanted] in TIMEOUTS {
            if !self.record.timeouts.iter().any(|known| known == name)
                && sysctl::read(name).as_deref() == Some(default)
            {
                self.record.timeouts.push(name.to_owned());
                self.save()?;
                if let Err(error) = sysctl::write(name, wanted) {
                    tracing::info!(%error, "keeping the kernel's timeout of tracked connections");
                }
            }
        }
        Ok(())
    }

    /// Restores the timeouts that still have our value.
    pub(crate) fn restore_conntrack_timeouts(&mut self) -> Result<(), Error> {
        for [name, default, wanted] in TIMEOUTS {
            if self.record.timeouts.iter().any(|known| known == name)
                && sysctl::read(name).as_deref() == Some(wanted)
            {
                sysctl::write(name, default)?;
            }
        }
        self.record.timeouts.clear();
        self.save()
    }

    /// Makes `wanted` the only addresses that we have added to `lo`.
    pub(crate) fn set_addresses(&mut self, wanted: &[IpAddr], routing: &Routing) -> Result<(), Error> {
        for &address in self.record.addresses.iter().filter(|address| !wanted.contains(address)) {
            routing.delete_address(LOOPBACK, address).context(format!("remove {address} from lo"))?;
        }
        self.record.addresses.retain(|address| wanted.contains(address));
        let present = routing.addresses().context("list addresses")?;
        for &address in wanted.iter().filter(|address| present.iter().all(|(own, _)| own != *address)) {
            if !self.record.addresses.contains(&address) {
                self.record.addresses.push(address);
                self.save()?;
            }
            routing.add_address(LOOPBACK, address).context(format!("add {address} to lo"))?;
        }
        self.save()
    }

    /// Restores the kernel settings, unless a container engine or hypervisor has begun to rely on forwarding meanwhile.
    pub(crate) fn restore_forwarding(&mut self, routing: &Routing) -> Result<(), Error> {
        let sysctls = std::mem::take(&mut self.record.sysctls);
        if sysctls.is_empty() {
            return Ok(());
        }
        if let Some(bridge) = bridges(routing)?.iter().find(|bridge| !self.record.bridges.contains(bridge)) {
            tracing::info!(bridge, "leaving IP forwarding on for a bridge that was created meanwhile");
        } else {
            let existing = sysctls.iter().filter(|(name, _)| sysctl::read(name).is_some());
            for (name, value) in existing {
                sysctl::write(name, value)?;
            }
        }
        self.save()
    }

    pub(crate) fn remove_file(state_dir: &Path) -> Result<(), Error> {
        files::remove(&state_dir.join(FILE))
    }

    fn save(&self) -> Result<(), Error> {
        files::replace(&self.path, &serde_json::to_vec(&self.record).expect("it has only text keys"))
    }
}

fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default().trim().to_owned()
}

fn bridges(routing: &Routing) -> Result<Vec<String>, Error> {
    let links = routing.links().context("list links")?;
    Ok(links.into_iter().filter(|link| link.is_bridge).map(|link| link.name).collect())
}
