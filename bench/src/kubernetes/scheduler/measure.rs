//! The figures of a run, from what was observed.

use std::collections::{BTreeMap, HashMap};
use std::time::Duration;

use super::observer::Observed;
use super::plan::Plan;
use crate::figures::{Figures, Metric};

/// The measured part of a run.
#[derive(Default)]
pub(super) struct Span {
    pub(super) began: Duration,
    /// The time at which the limit ended it.
    pub(super) cut_off_at: Option<Duration>,
    /// The scheduler's CPU time within it.
    pub(super) cpu: Duration,
    /// The scheduler's highest resident memory since its start.
    pub(super) peak_bytes: u64,
    /// The bindings within it, also of pods that are not measured: they cost CPU time too.
    pub(super) bindings: usize,
    /// The `Scheduled` events within it.
    pub(super) events: usize,
}

/// All figures; `created` has the time at which each pod of the plan was sent.
pub(super) fn figures(
    plan: &Plan,
    observed: &Observed,
    created: &[Option<Duration>],
    span: &Span,
) -> Figures {
    let mut latencies = Vec::new();
    let mut last = span.began;
    let mut zones: BTreeMap<&str, usize> =
        observed.nodes.values().filter_map(|node| Some((node.zone.as_deref()?, 0))).collect();
    for &position in &plan.measured {
        let planned = &plan.pods[position];
        let bound = observed.pod(&planned.namespace, &planned.name).and_then(|pod| pod.bound.as_ref());
        let (Some((node, bound_at)), Some(created_at)) = (bound, created[position]) else { continue };
        latencies.push(bound_at.saturating_sub(created_at.max(span.began)));
        last = last.max(*bound_at);
        if let Some(zone) = observed.nodes.get(node).and_then(|node| node.zone.as_deref()) {
            *zones.entry(zone).or_default() += 1;
        }
    }
    latencies.sort_unstable();
    let seconds = (span.cut_off_at.unwrap_or(last) - span.began).as_secs_f64();

    let mut figures = Figures::default();
    figures.set(Metric::Nodes, plan.nodes as f64);
    figures.set(Metric::PodsMeasured, plan.measured.len() as f64);
    figures.set(Metric::PodsPerS, latencies.len() as f64 / seconds);
    figures.set(Metric::PodsPerCpuS, span.bindings as f64 / span.cpu.as_secs_f64());
    figures.set(Metric::LatencyP50, percentile(&latencies, 50));
    figures.set(Metric::LatencyP99, percentile(&latencies, 99));
    figures.set(Metric::SchedulerPeak, span.peak_bytes as f64);
    figures.set(Metric::EventsWritten, 100.0 * span.events as f64 / span.bindings as f64);
    figures.set(Metric::PodsPending, (plan.measured.len() - latencies.len()) as f64);
    figures.set(Metric::Victims, observed.pods().filter(|pod| pod.is_victim).count() as f64);
    if let (2.., Some(most), Some(least)) = (zones.len(), zones.values().max(), zones.values().min()) {
        figures.set(Metric::ZoneSkew, (most - least) as f64);
    }
    let uses = node_uses(observed);
    figures.set(Metric::NodeUseDeviation, deviation(&uses));
    figures.set(Metric::NodesUsed, uses.iter().filter(|&&used| used > 0.0).count() as f64);
    figures
}

/// For each node that takes pods, the percentage of its CPU or of its pod slots that is taken, whichever is higher.
fn node_uses(observed: &Observed) -> Vec<f64> {
    let mut taken: HashMap<&str, (f64, f64)> = HashMap::new();
    for pod in observed.pods().filter(|pod| !pod.is_deleted) {
        if let Some((node, _)) = &pod.bound {
            let (cpu, pods) = taken.entry(node).or_default();
            *cpu += pod.cpu;
            *pods += 1.0;
        }
    }
    let nodes = observed.nodes.iter().filter(|(_, node)| node.pods > 0.0 && node.cpu > 0.0);
    nodes
        .map(|(name, node)| {
            let (cpu, pods) = taken.get(name.as_str()).copied().unwrap_or_default();
            100.0 * (cpu / node.cpu).max(pods / node.pods)
        })
        .collect()
}

/// The standard deviation, to thousandths: the rest depends on the order of the sum.
fn deviation(values: &[f64]) -> f64 {
    let count = values.len() as f64;
    let mean = values.iter().sum::<f64>() / count;
    let variance = values.iter().map(|value| (value - mean).powi(2)).sum::<f64>() / count;
    (variance.sqrt() * 1e3).round() / 1e3
}

/// The percentile by nearest rank, in microseconds; not a number without values.
fn percentile(sorted: &[Duration], percent: usize) -> f64 {
    let rank = (sorted.len() * percent).div_ceil(100);
    sorted.get(rank.saturating_sub(1)).map_or(f64::NAN, |latency| latency.as_micros() as f64)
}

#[cfg(test)]
mod tests {
    use super::super::observer::Node;
    use super::super::plan::Pod;
    use super::*;

    const fn seconds(count: u64) -> Duration {
        Duration::from_secs(count)
    }

    /// Two nodes in two zones. Four measured pods of one CPU are sent at second 10: three reach `a`, one stays pending.
    /// A fifth pod was preempted from `b`.
    fn figures_with(cut_off_at: Option<Duration>) -> Figures {
        let mut observed = Observed::default();
        for name in ["a", "b"] {
            observed.nodes.insert(name.into(), Node { zone: Some(name.into()), cpu: 4.0, pods: 110.0 });
        }
        let mut plan = Plan { measured: vec![0, 1, 2, 3], nodes: 2, ..Plan::default() };
        let bindings = [Some(("a", 11)), Some(("a", 12)), Some(("a", 16)), None, Some(("b", 1))];
        for (index, bound) in bindings.into_iter().enumerate() {
            plan.pods.push(Pod { namespace: "n".into(), name: index.to_string(), labels: BTreeMap::new() });
            let pod = observed.entry("n".into(), index.to_string());
            pod.bound = bound.map(|(node, at)| (node.to_owned(), seconds(at)));
            (pod.cpu, pod.is_victim, pod.is_deleted) = (1.0, index == 4, index == 4);
        }
        let span = Span {
            began: seconds(10),
            cut_off_at,
            cpu: seconds(2),
            bindings: 4,
            events: 3,
            ..Span::default()
        };
        figures(&plan, &observed, &[Some(seconds(10)); 5], &span)
    }

    #[test]
    fn rates_latencies_and_placement_follow_from_the_bindings() {
        let figures = figures_with(None);
        for (metric, expected) in [
            (Metric::PodsPerS, 0.5),
            (Metric::PodsPerCpuS, 2.0),
            (Metric::LatencyP50, 2e6),
            (Metric::LatencyP99, 6e6),
            (Metric::EventsWritten, 75.0),
            (Metric::PodsPending, 1.0),
            (Metric::Victims, 1.0),
            (Metric::ZoneSkew, 3.0),
            (Metric::NodeUseDeviation, 37.5),
            (Metric::NodesUsed, 1.0),
        ] {
            assert_eq!(figures.get(metric), Some(expected), "{metric:?}");
        }
    }

    #[test]
    fn the_rate_of_a_run_that_is_cut_off_counts_the_time_until_the_limit() {
        assert_eq!(figures_with(Some(seconds(22))).get(Metric::PodsPerS), Some(0.25));
    }
}
