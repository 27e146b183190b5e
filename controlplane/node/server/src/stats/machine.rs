//! The machine's numbers in `/proc`. Everything here blocks.
//!
//! Source: proc(5); github.com/google/cadvisor `container/libcontainer/handler.go` (`isIgnoredInterface`).

use std::fs;

use keelson_client::Timestamp;

/// The prefixes of interfaces whose traffic is that of another, or never leaves.
const IGNORED_INTERFACES: [&str; 4] = ["lo", "veth", "docker", "nerdctl"];

#[derive(Debug, Default)]
pub(super) struct Machine {
    pub(super) boot_time: Option<Timestamp>,
    pub(super) cores: Option<u64>,
    pub(super) memory_bytes: Option<u64>,
    pub(super) pid_max: Option<u64>,
    /// Processes and threads.
    pub(super) tasks: Option<u64>,
}

impl Machine {
    pub(super) fn read() -> Machine {
        let read = |name: &str| fs::read_to_string(format!("/proc/{name}")).unwrap_or_default();
        let (stat, load) = (read("stat"), read("loadavg"));
        let cores = stat.lines().filter(|line| line.starts_with("cpu") && !line.starts_with("cpu ")).count();
        Machine {
            boot_time: keyed(&stat, "btime").map(Timestamp::from_seconds),
            cores: (cores > 0).then_some(cores as u64),
            memory_bytes: keyed(&read("meminfo"), "MemTotal:").map(|kib: u64| kib << 10),
            pid_max: read("sys/kernel/pid_max").trim().parse().ok(),
            tasks: load.split([' ', '/']).nth(4).and_then(|tasks| tasks.parse().ok()),
        }
    }
}

/// The number in the line that begins with the word `key`.
fn keyed<T: std::str::FromStr>(lines: &str, key: &str) -> Option<T> {
    lines.lines().find_map(|line| line.strip_prefix(key))?.split_whitespace().next()?.parse().ok()
}

/// The counters of one direction of an interface.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Traffic {
    pub(super) bytes: u64,
    pub(super) packets: u64,
    pub(super) errors: u64,
    pub(super) dropped: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Interface {
    pub(super) name: String,
    pub(super) received: Traffic,
    pub(super) transmitted: Traffic,
}

/// The interfaces in the network namespace of a process: a number, or `self`.
pub(super) fn interfaces(process: &str) -> Vec<Interface> {
    let table = fs::read_to_string(format!("/proc/{process}/net/dev")).unwrap_or_default();
    table.lines().filter_map(interface).collect()
}

fn interface(line: &str) -> Option<Interface> {
    let (name, numbers) = line.trim().rsplit_once(':')?;
    let numbers: Vec<u64> = numbers.split_whitespace().map_while(|number| number.parse().ok()).collect();
    let traffic = |at: usize| {
        let &[bytes, packets, errors, dropped] = numbers.get(at..)?.first_chunk()?;
        Some(Traffic { bytes, packets, errors, dropped })
    };
    let found = Interface { name: name.to_owned(), received: traffic(0)?, transmitted: traffic(8)? };
    (!IGNORED_INTERFACES.iter().any(|prefix| name.starts_with(prefix))).then_some(found)
}

/// The path of a block device, or its numbers if the kernel does not tell.
pub(super) fn device_name(major: u32, minor: u32) -> String {
    let events = fs::read_to_string(format!("/sys/dev/block/{major}:{minor}/uevent")).unwrap_or_default();
    let name = events.lines().find_map(|line| line.strip_prefix("DEVNAME="));
    name.map_or_else(|| format!("{major}:{minor}"), |name| format!("/dev/{name}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_interface_has_the_counters_of_both_directions() {
        let found = interface("  eth0:1234567890 2 3 4 0 0 0 0 5 6 7 8 0 0 0 0").unwrap();
        assert_eq!(found.received, Traffic { bytes: 1_234_567_890, packets: 2, errors: 3, dropped: 4 });
        assert_eq!(found.transmitted, Traffic { bytes: 5, packets: 6, errors: 7, dropped: 8 });
        for other in ["    lo: 1 2 3 4 0 0 0 0 5 6 7 8 0 0 0 0", "eth0: 1 2 3", " face |bytes packets"] {
            assert_eq!(interface(other), None);
        }
    }
}
