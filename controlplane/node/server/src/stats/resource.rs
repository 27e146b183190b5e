//! `/metrics/resource`.
//!
//! # Invariants
//! - Labels stand in the order `container`, `namespace`, `pod`; metrics-server finds them by position.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/metrics/collectors/resource_metrics.go`.

use keelson_metrics::text::{Label, to_f64};

use super::snapshot::{Sample, Snapshot};
use super::text::{Family, seconds, unix_seconds};

/// The families of one number for the node, pods and containers, their help, and the number.
type Series = ([&'static str; 3], &'static str, fn(&Sample) -> Option<f64>);

const SERIES: [Series; 3] = [
    (
        ["node_cpu_usage_seconds_total", "pod_cpu_usage_seconds_total", "container_cpu_usage_seconds_total"],
        "Cumulative CPU time in core-seconds.",
        |sample| Some(seconds(sample.usage.cpu_nanoseconds)),
    ),
    (
        [
            "node_memory_working_set_bytes",
            "pod_memory_working_set_bytes",
            "container_memory_working_set_bytes",
        ],
        "Memory in use, without inactive file pages.",
        |sample| Some(to_f64(sample.usage.working_set_bytes)),
    ),
    (
        ["node_swap_usage_bytes", "pod_swap_usage_bytes", "container_swap_usage_bytes"],
        "Swap in use.",
        |sample| sample.cgroup.as_ref().map(|_| to_f64(sample.usage.swap_bytes)),
    ),
];

/// The text for a snapshot, or for the failure to take one.
pub(super) fn text(snapshot: Option<&Snapshot>) -> String {
    let mut out = String::new();
    if let Some(snapshot) = snapshot {
        write_usage(snapshot, &mut out);
    }
    let failed = snapshot.is_none_or(|snapshot| snapshot.node.is_none());
    let family =
        Family { name: "resource_scrape_error", help: "1 if the node's usage could not be read, or else 0." };
    family.write(&mut out, |sample| sample(&[], f64::from(u8::from(failed)), None));
    out
}

fn write_usage(snapshot: &Snapshot, out: &mut String) {
    type Row<'a> = (Vec<Label<'a>>, &'a Option<Sample>);
    let (mut pods, mut containers): (Vec<Row<'_>>, Vec<Row<'_>>) = (Vec::new(), Vec::new());
    let mut starts = Vec::new();
    for pod in &snapshot.pods {
        let labels = [("namespace", pod.namespace.as_str()), ("pod", &pod.name)];
        pods.push((labels.to_vec(), &pod.sample));
        for container in &pod.containers {
            let labels = vec![("container", container.name.as_str()), labels[0], labels[1]];
            containers.push((labels, &container.sample));
            starts.push(unix_seconds(container.created));
        }
    }
    let node = vec![(Vec::new(), &snapshot.node)];
    for (names, help, value) in SERIES {
        for (name, rows) in names.into_iter().zip([&node, &pods, &containers]) {
            Family { name, help }.write(out, |write| {
                for (labels, sample) in rows {
                    if let Some((value, time)) =
                        sample.as_ref().and_then(|sample| Some((value(sample)?, sample.time)))
                    {
                        write(labels, value, Some(time));
                    }
                }
            });
        }
    }
    let family = Family {
        name: "container_start_time_seconds",
        help: "Start of the container, in seconds since 1970.",
    };
    family.write(out, |write| {
        containers.iter().zip(starts).for_each(|((labels, _), start)| write(labels, start, None))
    });
}
