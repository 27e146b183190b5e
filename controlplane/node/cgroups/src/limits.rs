//! The limits of a cgroup, and their files in v1 and v2.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/cm/cgroup_manager_linux.go`.

use std::fs;
use std::io;

use crate::hierarchies::{Hierarchies, Version, write};

/// The CFS period in microseconds.
pub(crate) const CPU_PERIOD: u64 = 100_000;
pub(crate) const SHARES_MIN: u64 = 2;
pub(crate) const SHARES_MAX: u64 = 262_144;
const WEIGHT_MAX: u64 = 10_000;
/// Cgroup v1 shows no memory limit as the largest multiple of the page size.
const MEMORY_UNLIMITED: i64 = 1 << 62;

/// The resources of a cgroup. `None` is no limit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits {
    /// CPU shares as in v1: 1024 per core. `None` keeps the present value.
    pub cpu_shares: Option<u64>,
    /// Microseconds of CPU time in each 100,000.
    pub cpu_quota: Option<i64>,
    /// Bytes.
    pub memory: Option<i64>,
    /// Processes and threads.
    pub pids: Option<i64>,
    /// Page size and limit, both in bytes. A pod gets no pages of the other sizes.
    pub huge_pages: Vec<(u64, u64)>,
}

impl Limits {
    /// Writes the limits to a cgroup.
    pub(crate) fn apply(&self, hierarchies: &Hierarchies, cgroup: &str) -> io::Result<()> {
        let set = |file: &str, value: &str| {
            let controller = file.split('.').next().unwrap_or_default();
            hierarchies.require(controller)?;
            write(&hierarchies.directory(controller, cgroup).join(file), value)
        };
        let or = |limit: Option<i64>, none: &str| {
            positive(limit).map_or(none.to_owned(), |limit| limit.to_string())
        };
        let shares = self.cpu_shares.map(|shares| shares.clamp(SHARES_MIN, SHARES_MAX));
        let version = hierarchies.version;
        // Without CONFIG_CFS_BANDWIDTH the files of the quota are absent, which matters only if there is one.
        let sets_quota = |file: &str| {
            positive(self.cpu_quota).is_some() || hierarchies.directory("cpu", cgroup).join(file).exists()
        };
        match version {
            Version::V1 => {
                shares.map(|shares| set("cpu.shares", &shares.to_string())).transpose()?;
                if sets_quota("cpu.cfs_quota_us") {
                    set("cpu.cfs_period_us", &CPU_PERIOD.to_string())?;
                    set("cpu.cfs_quota_us", &or(self.cpu_quota, "-1"))?;
                }
                set("memory.limit_in_bytes", &or(self.memory, "-1"))?;
            }
            Version::V2 => {
                shares.map(|shares| set("cpu.weight", &weight(shares).to_string())).transpose()?;
                if sets_quota("cpu.max") {
                    set("cpu.max", &format!("{} {CPU_PERIOD}", or(self.cpu_quota, "max")))?;
                }
                set("memory.max", &or(self.memory, "max"))?;
            }
        }
        if positive(self.pids).is_some() || hierarchies.has("pids") {
            set("pids.max", &or(self.pids, "max"))?;
        }
        for (size, limit) in &self.huge_pages {
            if *limit > 0 || hierarchies.has("hugetlb") {
                set(&huge_page_file(version, *size), &limit.to_string())?;
            }
        }
        Ok(())
    }

    /// Sets the limit of every huge page size that is not listed to zero.
    pub(crate) fn deny_other_huge_pages(&self, hierarchies: &Hierarchies, cgroup: &str) -> io::Result<()> {
        if !hierarchies.has("hugetlb") {
            return Ok(());
        }
        let version = hierarchies.version;
        for entry in fs::read_dir(hierarchies.directory("hugetlb", cgroup))? {
            let entry = entry?;
            let name = entry.file_name().to_string_lossy().into_owned();
            let parts: Vec<&str> = name.split('.').collect();
            let is_limit = matches!(parts[..], ["hugetlb", _, "max" | "limit_in_bytes"]);
            if is_limit && !self.huge_pages.iter().any(|(size, _)| huge_page_file(version, *size) == name) {
                write(&entry.path(), "0")?;
            }
        }
        Ok(())
    }

    /// The limits of a cgroup without those of huge pages, and its CPU period.
    pub(crate) fn read(hierarchies: &Hierarchies, cgroup: &str) -> (Limits, u64) {
        let field = |file: &str, index: usize| -> Option<i64> {
            let directory = hierarchies.directory(file.split('.').next()?, cgroup);
            positive(
                fs::read_to_string(directory.join(file)).ok()?.split_whitespace().nth(index)?.parse().ok(),
            )
        };
        let (cpu_shares, cpu_quota, period, memory) = match hierarchies.version {
            Version::V1 => (
                field("cpu.shares", 0).map(i64::unsigned_abs),
                field("cpu.cfs_quota_us", 0),
                field("cpu.cfs_period_us", 0),
                field("memory.limit_in_bytes", 0).filter(|bytes| *bytes < MEMORY_UNLIMITED),
            ),
            Version::V2 => (
                field("cpu.weight", 0).map(|weight| shares(weight.unsigned_abs())),
                field("cpu.max", 0),
                field("cpu.max", 1),
                field("memory.max", 0),
            ),
        };
        let limits =
            Limits { cpu_shares, cpu_quota, memory, pids: field("pids.max", 0), huge_pages: Vec::new() };
        (limits, period.map_or(CPU_PERIOD, i64::unsigned_abs))
    }
}

/// Zero and negative limits mean none, as in CRI.
pub(crate) fn positive(limit: Option<i64>) -> Option<i64> {
    limit.filter(|limit| *limit > 0)
}

/// The v2 weight of v1 shares. The kubelet maps them linearly, whatever formula the runtime has for containers.
pub(crate) fn weight(shares: u64) -> u64 {
    1 + (shares.clamp(SHARES_MIN, SHARES_MAX) - SHARES_MIN) * (WEIGHT_MAX - 1) / (SHARES_MAX - SHARES_MIN)
}

/// The fewest shares that have a weight.
fn shares(weight: u64) -> u64 {
    SHARES_MIN + ((weight.clamp(1, WEIGHT_MAX) - 1) * (SHARES_MAX - SHARES_MIN)).div_ceil(WEIGHT_MAX - 1)
}

fn huge_page_file(version: Version, page_bytes: u64) -> String {
    let (shift, unit) =
        [(30, "GB"), (20, "MB")].into_iter().find(|(shift, _)| page_bytes >> shift > 0).unwrap_or((10, "KB"));
    let attribute = if version == Version::V1 { "limit_in_bytes" } else { "max" };
    format!("hugetlb.{}{unit}.{attribute}", page_bytes >> shift)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_are_those_of_the_kubelet_and_survive_reading() {
        assert_eq!([0, 2, 1024, 262_144, u64::MAX].map(weight), [1, 1, 39, 10_000, 10_000]);
        assert!((1..=WEIGHT_MAX).all(|own| weight(shares(own)) == own));
    }
}
