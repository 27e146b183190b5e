//! `/metrics/cadvisor`: the series of common dashboards, with a row for the machine, all pods, each pod, sandbox and container.
//!
//! # Invariants
//! - Only a container's row has the label `container`, so that `container!=""` sums nothing twice.
//! - A pod's traffic stands in its sandbox's row.
//!
//! Source: github.com/google/cadvisor `metrics/prometheus.go`; k8s.io/kubernetes `pkg/kubelet/server/server.go`
//! (`containerPrometheusLabelsFunc`).

use std::collections::HashMap;

use keelson_cgroups::{DeviceIo, Usage};
use keelson_client::Timestamp;
use keelson_metrics::text::{Label, to_f64};

use super::machine::{self, Interface};
use super::snapshot::{Container, Pod, Sample, Snapshot};
use super::text::{Family, seconds, unix_seconds};

/// The name, help and number of a family.
type Series<T, N> = (&'static str, &'static str, fn(&T) -> N);

const COUNTERS: [Series<Usage, Option<f64>>; 11] = [
    ("container_cpu_cfs_periods_total", "Enforcement periods of the CPU quota.", |usage| {
        usage.limits.cpu_quota.map(|_| to_f64(usage.periods))
    }),
    ("container_cpu_cfs_throttled_periods_total", "Periods in which the CPU quota ran out.", |usage| {
        usage.limits.cpu_quota.map(|_| to_f64(usage.throttled_periods))
    }),
    ("container_cpu_cfs_throttled_seconds_total", "Time spent throttled.", |usage| {
        usage.limits.cpu_quota.map(|_| seconds(usage.throttled_nanoseconds))
    }),
    ("container_cpu_system_seconds_total", "CPU time in the kernel.", |usage| {
        Some(seconds(usage.cpu_system_nanoseconds))
    }),
    ("container_cpu_user_seconds_total", "CPU time in user mode.", |usage| {
        Some(seconds(usage.cpu_user_nanoseconds))
    }),
    ("container_memory_cache", "Bytes of page cache.", |usage| Some(to_f64(usage.cache_bytes))),
    ("container_memory_rss", "Bytes of anonymous memory.", |usage| Some(to_f64(usage.rss_bytes))),
    ("container_memory_swap", "Bytes of swap.", |usage| Some(to_f64(usage.swap_bytes))),
    ("container_memory_usage_bytes", "All memory, with the page cache.", |usage| {
        Some(to_f64(usage.memory_bytes))
    }),
    ("container_memory_working_set_bytes", "Memory without inactive file pages.", |usage| {
        Some(to_f64(usage.working_set_bytes))
    }),
    // A cgroup without the pids controller shows none.
    ("container_threads", "Processes and threads.", |usage| (usage.tasks > 0).then(|| to_f64(usage.tasks))),
];

/// Settings, which have no time.
const SPECS: [Series<Usage, Option<f64>>; 4] = [
    ("container_spec_cpu_period", "CPU period in microseconds.", |usage| {
        (usage.cpu_period > 0).then(|| to_f64(usage.cpu_period))
    }),
    ("container_spec_cpu_quota", "CPU quota in microseconds.", |usage| {
        usage.limits.cpu_quota.map(|quota| quota as f64)
    }),
    ("container_spec_cpu_shares", "CPU shares.", |usage| usage.limits.cpu_shares.map(to_f64)),
    ("container_spec_memory_limit_bytes", "Memory limit; 0 for none.", |usage| {
        Some(usage.limits.memory.unwrap_or(0) as f64)
    }),
];

const DEVICES: [Series<DeviceIo, u64>; 4] = [
    ("container_fs_reads_bytes_total", "Bytes read.", |io| io.read_bytes),
    ("container_fs_reads_total", "Completed reads.", |io| io.reads),
    ("container_fs_writes_bytes_total", "Bytes written.", |io| io.written_bytes),
    ("container_fs_writes_total", "Completed writes.", |io| io.writes),
];

const INTERFACES: [Series<Interface, u64>; 8] = [
    ("container_network_receive_bytes_total", "Bytes received.", |of| of.received.bytes),
    ("container_network_receive_errors_total", "Errors in receiving.", |of| of.received.errors),
    ("container_network_receive_packets_dropped_total", "Packets dropped in receiving.", |of| {
        of.received.dropped
    }),
    ("container_network_receive_packets_total", "Packets received.", |of| of.received.packets),
    ("container_network_transmit_bytes_total", "Bytes transmitted.", |of| of.transmitted.bytes),
    ("container_network_transmit_errors_total", "Errors in transmitting.", |of| of.transmitted.errors),
    ("container_network_transmit_packets_dropped_total", "Packets dropped in transmitting.", |of| {
        of.transmitted.dropped
    }),
    ("container_network_transmit_packets_total", "Packets transmitted.", |of| of.transmitted.packets),
];

/// A cgroup with its labels.
struct Row<'a> {
    labels: [Label<'a>; 6],
    usage: &'a Usage,
    time: Option<Timestamp>,
    started: Option<Timestamp>,
    interfaces: &'a [Interface],
}

impl<'a> Row<'a> {
    fn new(
        sample: &'a Option<Sample>,
        pod: Option<&'a Pod>,
        container: Option<&'a Container>,
    ) -> Option<Row<'a>> {
        let Sample { cgroup, time, usage } = sample.as_ref()?;
        let labels = [
            ("container", container.map_or("", |container| &container.name)),
            ("id", cgroup.as_deref()?),
            ("image", container.map_or("", |container| &container.image)),
            ("name", container.map_or("", |container| &container.id)),
            ("namespace", pod.map_or("", |pod| &pod.namespace)),
            ("pod", pod.map_or("", |pod| &pod.name)),
        ];
        Some(Row {
            labels,
            usage,
            time: Some(*time),
            started: container.map(|container| container.created),
            interfaces: &[],
        })
    }

    /// The labels with one more, sorted.
    fn with<'b>(&'b self, label: Label<'b>) -> Vec<Label<'b>> {
        let mut labels = [&self.labels[..], &[label]].concat();
        labels.sort_unstable();
        labels
    }
}

fn rows(snapshot: &Snapshot) -> Vec<Row<'_>> {
    let started = snapshot.machine.boot_time;
    let node = Row::new(&snapshot.node, None, None).map(|row| Row {
        interfaces: &snapshot.interfaces,
        started,
        ..row
    });
    let mut rows: Vec<_> = node.into_iter().chain(Row::new(&snapshot.all_pods, None, None)).collect();
    for pod in &snapshot.pods {
        let own = [
            Row::new(&pod.sample, Some(pod), None),
            Row::new(&pod.sandbox.sample, Some(pod), Some(&pod.sandbox)),
        ];
        let mut own: Vec<_> = own.into_iter().flatten().collect();
        // The pod's own row takes the traffic of a sandbox without a cgroup.
        if let Some(row) = own.last_mut() {
            row.interfaces = &pod.interfaces;
        }
        rows.extend(own);
        rows.extend(
            pod.containers
                .iter()
                .filter_map(|container| Row::new(&container.sample, Some(pod), Some(container))),
        );
    }
    rows
}

/// The whole text. Blocks, for the names of devices.
pub(super) fn text(snapshot: &Snapshot) -> String {
    let (rows, mut out) = (rows(snapshot), String::new());
    Family { name: "container_cpu_usage_seconds_total", help: "CPU time on all cores." }.write(
        &mut out,
        |write| {
            rows.iter().for_each(|row| {
                write(&row.with(("cpu", "total")), seconds(row.usage.cpu_nanoseconds), row.time)
            });
        },
    );
    for (series, is_timed) in [(&COUNTERS[..], true), (&SPECS[..], false)] {
        for &(name, help, value) in series {
            Family { name, help }.write(&mut out, |write| {
                for (row, value) in rows.iter().filter_map(|row| Some((row, value(row.usage)?))) {
                    write(&row.labels, value, row.time.filter(|_| is_timed));
                }
            });
        }
    }
    Family { name: "container_start_time_seconds", help: "Start in seconds since 1970." }.write(
        &mut out,
        |write| {
            for (row, started) in rows.iter().filter_map(|row| Some((row, row.started?))) {
                write(&row.labels, unix_seconds(started).floor(), None);
            }
        },
    );
    write_devices(&rows, &mut out);
    for (name, help, value) in INTERFACES {
        Family { name, help }.write(&mut out, |write| {
            for (row, interface) in
                rows.iter().flat_map(|row| row.interfaces.iter().map(move |one| (row, one)))
            {
                write(&row.with(("interface", &interface.name)), to_f64(value(interface)), row.time);
            }
        });
    }
    let machine = [
        ("machine_cpu_cores", "Logical CPU cores.", snapshot.machine.cores),
        ("machine_memory_bytes", "Installed memory.", snapshot.machine.memory_bytes),
    ];
    for (name, help, value) in machine {
        Family { name, help }
            .write(&mut out, |write| value.into_iter().for_each(|value| write(&[], to_f64(value), None)));
    }
    out
}

fn write_devices(rows: &[Row<'_>], out: &mut String) {
    let all = || rows.iter().flat_map(|row| row.usage.io.iter().map(move |io| (row, io)));
    let mut names = HashMap::new();
    for (_, io) in all() {
        names.entry((io.major, io.minor)).or_insert_with(|| machine::device_name(io.major, io.minor));
    }
    for (name, help, value) in DEVICES {
        Family { name, help }.write(out, |write| {
            for (row, io) in all() {
                write(&row.with(("device", &names[&(io.major, io.minor)])), to_f64(value(io)), row.time);
            }
        });
    }
}
