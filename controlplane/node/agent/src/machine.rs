//! The facts of this machine that its Node shows.
//!
//! # Invariants
//! - A fact that cannot be read is empty; only processors and memory are required.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/nodestatus/setters.go`, `pkg/kubelet/cm/node_container_manager_linux.go`.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use keelson_node::core::eviction::{Signal, Thresholds, binary};
use keelson_schema::special::quantity;
use rustix::thread::CapabilitySet;
use serde_json::{Value, json};

use crate::{Error, Reserved};

/// The kubelet's: the kernel kills every container first.
const OOM_SCORE_ADJ: &str = "-999";

/// Amounts of a node's resources.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Resources {
    pub(crate) cpu_milli: u64,
    pub(crate) memory_bytes: u64,
    pub(crate) storage_bytes: u64,
    /// The bytes in huge pages, by page size in bytes.
    pub(crate) huge_pages: BTreeMap<u64, u64>,
    pub(crate) pods: u32,
    /// Processes and threads; 0 if unknown.
    pub(crate) pids: u64,
}

impl Resources {
    /// The machine's capacity; storage is that of the file system of `root_dir`.
    pub(crate) fn capacity(root_dir: &Path, pods: u32) -> Result<Resources, Error> {
        let unreadable = |file: &str| Error::new(format!("cannot read {file}"), "mount /proc and /sys");
        let online = "/sys/devices/system/cpu/online";
        let disk = rustix::fs::statvfs(root_dir).map_err(std::io::Error::from);
        let disk = disk.map_err(Error::io("measure", root_dir))?;
        Ok(Resources {
            cpu_milli: 1000 * count_cpus(&read(online)).ok_or_else(|| unreadable(online))?,
            memory_bytes: memory_bytes().ok_or_else(|| unreadable("/proc/meminfo"))?,
            storage_bytes: disk.f_blocks * disk.f_frsize,
            huge_pages: huge_pages(),
            pods,
            pids: ["pid_max", "threads-max"]
                .iter()
                .filter_map(|name| read(format!("/proc/sys/kernel/{name}")).parse().ok())
                .min()
                .unwrap_or(0),
        })
    }

    /// The rest after reservations: the limits of the cgroup `kubepods`.
    pub(crate) fn without(&self, reservations: [&Reserved; 2]) -> Result<Resources, Error> {
        let rest = |name: &str, capacity: u64| {
            let reserved = reservations[0].get(name).saturating_add(reservations[1].get(name));
            if reserved < capacity || capacity == 0 {
                return Ok(capacity.saturating_sub(reserved));
            }
            let [reserved, capacity] = [reserved, capacity]
                .map(|amount| if name == "cpu" { format!("{amount}m") } else { binary(amount) });
            let problem = format!(
                "--system-reserved and --kube-reserved take {name}={reserved}, and the machine has {capacity}"
            );
            Err(Error::new(problem, "reserve less"))
        };
        Ok(Resources {
            cpu_milli: rest("cpu", self.cpu_milli)?,
            memory_bytes: rest("memory", self.memory_bytes)?,
            storage_bytes: rest("ephemeral-storage", self.storage_bytes)?,
            pids: rest("pid", self.pids)?,
            ..self.clone()
        })
    }

    /// The part of that rest which pods may request: without huge pages, and the hard thresholds on the machine's `capacity`.
    pub(crate) fn allocatable(&self, capacity: &Resources, thresholds: &Thresholds) -> Resources {
        let hard = |signal, capacity| thresholds.hard.get(&signal).map_or(0, |amount| amount.of(capacity));
        let memory_bytes = self.memory_bytes.saturating_sub(self.huge_pages.values().sum());
        Resources {
            memory_bytes: memory_bytes.saturating_sub(hard(Signal::Memory, capacity.memory_bytes)),
            storage_bytes: self.storage_bytes.saturating_sub(hard(Signal::NodeFs, capacity.storage_bytes)),
            ..self.clone()
        }
    }

    pub(crate) fn cpu_shares(&self) -> u64 {
        keelson_podconfig::cpu_shares(self.cpu_milli.cast_signed())
    }

    /// As the quantities of a Node's status.
    pub(crate) fn quantities(&self) -> BTreeMap<String, String> {
        let plain = [
            ("cpu", canonical(format!("{}m", self.cpu_milli))),
            ("memory", binary(self.memory_bytes)),
            ("ephemeral-storage", binary(self.storage_bytes)),
            ("pods", canonical(self.pods.to_string())),
        ];
        let huge =
            self.huge_pages.iter().map(|(page, all)| (format!("hugepages-{}", binary(*page)), binary(*all)));
        plain.into_iter().map(|(name, amount)| (name.to_owned(), amount)).chain(huge).collect()
    }

    /// The sizes of huge pages as cgroups name them: `2MB`, `1GB`.
    pub(crate) fn huge_page_sizes(&self) -> Vec<String> {
        self.huge_pages.keys().map(|page| binary(*page).replace('i', "B")).collect()
    }
}

fn canonical(text: String) -> String {
    quantity::canonical(&text).map_or_else(|_| text.clone(), std::borrow::Cow::into_owned)
}

fn read(path: impl AsRef<Path>) -> String {
    fs::read_to_string(path).unwrap_or_default().trim().to_owned()
}

/// The number of processors in a list such as `0-3,8`.
fn count_cpus(list: &str) -> Option<u64> {
    let count = |range: &str| {
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        last.parse::<u64>().ok()?.checked_sub(first.parse().ok()?).map(|between| between + 1)
    };
    list.split(',').map(count).sum()
}

pub(crate) fn memory_bytes() -> Option<u64> {
    total_memory(&read("/proc/meminfo"))
}

/// The number of the machine's processes and threads.
pub(crate) fn tasks() -> Option<u64> {
    read("/proc/loadavg").split([' ', '/']).nth(4)?.parse().ok()
}

fn total_memory(meminfo: &str) -> Option<u64> {
    let line = meminfo.lines().find_map(|line| line.strip_prefix("MemTotal:"))?;
    line.split_whitespace().next()?.parse::<u64>().ok()?.checked_mul(1024)
}

fn huge_pages() -> BTreeMap<u64, u64> {
    let of = |entry: fs::DirEntry| {
        let name = entry.file_name();
        let size = name.to_str()?.strip_prefix("hugepages-")?.strip_suffix("kB")?.parse::<u64>().ok()? * 1024;
        Some((size, size * read(entry.path().join("nr_hugepages")).parse::<u64>().ok()?))
    };
    fs::read_dir("/sys/kernel/mm/hugepages").into_iter().flatten().flatten().filter_map(of).collect()
}

/// The Node's `status.nodeInfo`, without the versions of agent and runtime.
pub(crate) fn node_info() -> Value {
    let first = |paths: &[&str]| paths.iter().map(read).find(|text| !text.is_empty()).unwrap_or_default();
    let release = first(&["/etc/os-release", "/usr/lib/os-release"]);
    let name = release.lines().find_map(|line| line.strip_prefix("PRETTY_NAME="));
    json!({
        "machineID": first(&["/etc/machine-id", "/var/lib/dbus/machine-id"]),
        "systemUUID": first(&["/sys/class/dmi/id/product_uuid", "/etc/machine-id"]),
        "bootID": read("/proc/sys/kernel/random/boot_id"),
        "kernelVersion": rustix::system::uname().release().to_string_lossy(),
        "osImage": name.unwrap_or("Linux").trim_matches(['"', '\'']),
        "operatingSystem": "linux",
        "architecture": architecture(),
    })
}

/// The architecture, named as in Go.
pub(crate) fn architecture() -> &'static str {
    match std::env::consts::ARCH {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        "powerpc64" => "ppc64le",
        other => other,
    }
}

/// Whether the kernel enforces AppArmor and the runtime can load profiles.
pub(crate) fn has_apparmor() -> bool {
    read("/sys/module/apparmor/parameters/enabled") == "Y"
        && Path::new("/sys/kernel/security/apparmor").exists()
        && Path::new("/sbin/apparmor_parser").exists()
}

/// Whether SELinux is enabled.
pub(crate) fn has_selinux() -> bool {
    Path::new("/sys/fs/selinux/enforce").exists()
}

/// Whether this process may give a process a negative OOM score: it has `CAP_SYS_RESOURCE` in the first user namespace.
pub(crate) fn lowers_oom_score() -> bool {
    let map = read("/proc/self/uid_map");
    let is_first_namespace = map.is_empty() || map.split_whitespace().eq(["0", "0", "4294967295"]);
    let sets = rustix::thread::capabilities(None);
    is_first_namespace && sets.is_ok_and(|sets| sets.effective.contains(CapabilitySet::SYS_RESOURCE))
}

/// Has the kernel kill every container before this process and its children, if the process may ask for that.
///
/// # Errors
/// The kernel refuses all the same.
pub fn lower_oom_score() -> std::io::Result<()> {
    if lowers_oom_score() { fs::write("/proc/self/oom_score_adj", OOM_SCORE_ADJ) } else { Ok(()) }
}

/// The folders of the processors' thermal counters, which are masked in containers.
pub(crate) fn thermal_throttle_paths() -> Vec<String> {
    let paths = (0..).map(|cpu| format!("/sys/devices/system/cpu/cpu{cpu}"));
    let paths = paths.take_while(|cpu| Path::new(cpu).exists()).map(|cpu| format!("{cpu}/thermal_throttle"));
    paths.filter(|path| Path::new(path).exists()).collect()
}

/// Whether the memory controller accounts for swap.
pub(crate) fn has_swap_controller(is_cgroup_v2: bool) -> bool {
    if !is_cgroup_v2 {
        return Path::new("/sys/fs/cgroup/memory/memory.memsw.limit_in_bytes").exists();
    }
    // The root cgroup has no such file.
    let children = fs::read_dir("/sys/fs/cgroup").into_iter().flatten().flatten();
    children.map(|child| child.path().join("memory.swap.max")).any(|file| file.exists())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_kernels_lists_are_read() {
        assert_eq!(["0", "0-3,8,10-11", "", "3-1"].map(count_cpus), [Some(1), Some(7), None, None]);
        assert_eq!(total_memory("MemFree: 1 kB\nMemTotal:       8146712 kB\n"), Some(8_146_712 * 1024));
    }

    #[test]
    fn reservations_thresholds_and_huge_pages_are_not_allocatable() {
        let capacity = Resources {
            cpu_milli: 2000,
            pids: 1000,
            memory_bytes: 4 << 30,
            storage_bytes: 100 << 30,
            huge_pages: BTreeMap::from([(2 << 20, 24 << 20), (1 << 30, 0)]),
            pods: 110,
        };
        let expected = json!({
            "cpu": "1500m", "memory": "3000Mi", "ephemeral-storage": "90Gi", "hugepages-2Mi": "24Mi", "hugepages-1Gi": "0",
            "pods": "110",
        });
        let reserved =
            |text: &str| Reserved(text.split(',').map(|item| Reserved::parse_item(item).unwrap()).collect());
        let (system, kube) = (reserved("cpu=0.5,memory=900Mi,pid=500"), reserved("memory=72Mi"));
        let hard = [(Signal::Memory, "100Mi"), (Signal::NodeFs, "10%")]
            .map(|(signal, text)| (signal, text.parse().unwrap()));
        let thresholds = Thresholds { hard: hard.into(), ..Thresholds::default() };
        assert_eq!(
            json!(
                capacity.without([&system, &kube]).unwrap().allocatable(&capacity, &thresholds).quantities()
            ),
            expected
        );
        assert!(
            capacity
                .without([&system, &system])
                .unwrap_err()
                .to_string()
                .ends_with("pid=1k, and the machine has 1k")
        );
        assert_eq!(capacity.huge_page_sizes(), ["2MB", "1GB"]);
    }
}
