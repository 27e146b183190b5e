//! The counters of a cgroup, with cAdvisor's meanings.
//!
//! # Invariants
//! - CPU time and memory must be readable; any other counter that a kernel lacks is zero.
//!
//! Source: github.com/google/cadvisor `container/libcontainer/handler.go`.

use std::collections::BTreeMap;
use std::fs;
use std::io;

use crate::hierarchies::{Hierarchies, Version, failed};
use crate::limits::Limits;

/// `cpuacct.stat` counts in `USER_HZ`, which is 100 on all architectures that we run on.
const TICK_NANOSECONDS: u64 = 10_000_000;

/// The counters of a cgroup, its descendants included.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Usage {
    /// CPU time on all cores.
    pub cpu_nanoseconds: u64,
    /// The part in user mode.
    pub cpu_user_nanoseconds: u64,
    /// The part in the kernel.
    pub cpu_system_nanoseconds: u64,
    /// CFS periods in which it ran under a quota.
    pub periods: u64,
    /// Those in which it used up the quota.
    pub throttled_periods: u64,
    /// Time spent throttled.
    pub throttled_nanoseconds: u64,
    /// All memory, the page cache included.
    pub memory_bytes: u64,
    /// Memory without inactive file pages.
    pub working_set_bytes: u64,
    /// Anonymous memory.
    pub rss_bytes: u64,
    /// The page cache.
    pub cache_bytes: u64,
    /// Swapped memory.
    pub swap_bytes: u64,
    /// All page faults.
    pub page_faults: u64,
    /// Page faults that read from a disk.
    pub major_page_faults: u64,
    /// Processes and threads.
    pub tasks: u64,
    /// Block IO, ordered by device.
    pub io: Vec<DeviceIo>,
    /// Its limits, without those of huge pages.
    pub limits: Limits,
    /// The CFS period in microseconds.
    pub cpu_period: u64,
}

/// The IO of a cgroup on one block device.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct DeviceIo {
    /// The device's major number.
    pub major: u32,
    /// The device's minor number.
    pub minor: u32,
    /// Bytes read.
    pub read_bytes: u64,
    /// Bytes written.
    pub written_bytes: u64,
    /// Read operations.
    pub reads: u64,
    /// Write operations.
    pub writes: u64,
}

type Devices = BTreeMap<(u32, u32), DeviceIo>;

impl Usage {
    pub(crate) fn read(hierarchies: &Hierarchies, cgroup: &str) -> io::Result<Usage> {
        let read = |file: &str| {
            let path = hierarchies.directory(file.split('.').next().unwrap_or_default(), cgroup).join(file);
            fs::read_to_string(&path).map_err(|error| failed("read", &path, &error))
        };
        let usage = match hierarchies.version {
            Version::V1 => read_v1(&read)?,
            Version::V2 => read_v2(&read, cgroup.trim_matches('/').is_empty())?,
        };
        let (limits, cpu_period) = Limits::read(hierarchies, cgroup);
        Ok(Usage { tasks: number(&read("pids.current").unwrap_or_default()), limits, cpu_period, ..usage })
    }
}

fn read_v1(read: &dyn Fn(&str) -> io::Result<String>) -> io::Result<Usage> {
    let (memory, memory_bytes) = (read("memory.stat")?, number(&read("memory.usage_in_bytes")?));
    let (cpu, modes) = (read("cpu.stat").unwrap_or_default(), read("cpuacct.stat").unwrap_or_default());
    let mut devices = Devices::new();
    for (file, is_bytes) in
        [("blkio.throttle.io_service_bytes_recursive", true), ("blkio.throttle.io_serviced_recursive", false)]
    {
        for line in read(file).unwrap_or_default().lines() {
            let words: Vec<&str> = line.split(' ').collect();
            let [name, operation, count] = words[..] else { continue };
            let Some(device) = device(&mut devices, name) else { continue };
            match (operation, is_bytes) {
                ("Read", true) => device.read_bytes = number(count),
                ("Write", true) => device.written_bytes = number(count),
                ("Read", false) => device.reads = number(count),
                ("Write", false) => device.writes = number(count),
                _ => {}
            }
        }
    }
    Ok(Usage {
        cpu_nanoseconds: number(&read("cpuacct.usage")?),
        cpu_user_nanoseconds: keyed(&modes, "user").saturating_mul(TICK_NANOSECONDS),
        cpu_system_nanoseconds: keyed(&modes, "system").saturating_mul(TICK_NANOSECONDS),
        periods: keyed(&cpu, "nr_periods"),
        throttled_periods: keyed(&cpu, "nr_throttled"),
        throttled_nanoseconds: keyed(&cpu, "throttled_time"),
        memory_bytes,
        working_set_bytes: memory_bytes.saturating_sub(keyed(&memory, "total_inactive_file")),
        rss_bytes: keyed(&memory, "total_rss"),
        cache_bytes: keyed(&memory, "total_cache"),
        swap_bytes: keyed(&memory, "total_swap"),
        page_faults: keyed(&memory, "total_pgfault"),
        major_page_faults: keyed(&memory, "total_pgmajfault"),
        io: devices.into_values().collect(),
        ..Usage::default()
    })
}

fn read_v2(read: &dyn Fn(&str) -> io::Result<String>, is_root: bool) -> io::Result<Usage> {
    let (cpu, memory) = (read("cpu.stat")?, read("memory.stat")?);
    let (rss_bytes, cache_bytes) = (keyed(&memory, "anon"), keyed(&memory, "file"));
    let memory_bytes = match read("memory.current") {
        Ok(current) => number(&current),
        // The machine's root has no such file. The sum is the number that v1 shows there.
        Err(_) if is_root => rss_bytes.saturating_add(cache_bytes),
        Err(error) => return Err(error),
    };
    let mut devices = Devices::new();
    for line in read("io.stat").unwrap_or_default().lines() {
        let mut words = line.split(' ');
        let Some(device) = device(&mut devices, words.next().unwrap_or_default()) else { continue };
        for (key, count) in words.filter_map(|word| word.split_once('=')) {
            match key {
                "rbytes" => device.read_bytes = number(count),
                "wbytes" => device.written_bytes = number(count),
                "rios" => device.reads = number(count),
                "wios" => device.writes = number(count),
                _ => {}
            }
        }
    }
    let nanoseconds = |key| keyed(&cpu, key).saturating_mul(1000);
    Ok(Usage {
        cpu_nanoseconds: nanoseconds("usage_usec"),
        cpu_user_nanoseconds: nanoseconds("user_usec"),
        cpu_system_nanoseconds: nanoseconds("system_usec"),
        periods: keyed(&cpu, "nr_periods"),
        throttled_periods: keyed(&cpu, "nr_throttled"),
        throttled_nanoseconds: nanoseconds("throttled_usec"),
        memory_bytes,
        working_set_bytes: memory_bytes.saturating_sub(keyed(&memory, "inactive_file")),
        rss_bytes,
        cache_bytes,
        swap_bytes: number(&read("memory.swap.current").unwrap_or_default()),
        page_faults: keyed(&memory, "pgfault"),
        major_page_faults: keyed(&memory, "pgmajfault"),
        io: devices.into_values().collect(),
        ..Usage::default()
    })
}

/// The counters of the device `major:minor`.
fn device<'a>(devices: &'a mut Devices, name: &str) -> Option<&'a mut DeviceIo> {
    let (major, minor) = name.split_once(':')?;
    let (major, minor) = (major.parse().ok()?, minor.parse().ok()?);
    Some(devices.entry((major, minor)).or_insert(DeviceIo { major, minor, ..DeviceIo::default() }))
}

/// The value in the line `key value`.
fn keyed(lines: &str, key: &str) -> u64 {
    lines.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix(' ')).map_or(0, number)
}

fn number(text: &str) -> u64 {
    text.trim().parse().unwrap_or(0)
}
