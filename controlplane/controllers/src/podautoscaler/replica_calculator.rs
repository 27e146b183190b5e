//! The replica count at which a metric would meet its target.
//!
//! # Invariants
//! - Pure functions of pods, samples and the time.
//! - Pods that are unready or have no sample dampen a change, and never reverse it.
//! - Integer and floating-point operations are upstream's, in its order, so counts agree at the boundaries. Overflows saturate.
//!
//! Source: k8s.io/kubernetes `pkg/controller/podautoscaler/replica_calculator.go`, `metrics/utilization.go`.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Timestamp;
use keelson_client::views::{Container, Pod, PodPhase, PodSpec, ResourceList};

use super::AutoscalerOptions;
use super::object::{Behavior, Milli};

const NO_PODS: &str = "no pods returned by selector while calculating replica count";

/// A sample of a pod.
#[derive(Clone, Copy, Debug)]
pub(super) struct PodMetric {
    /// In thousandths.
    pub(super) value: i64,
    /// The end of the window.
    pub(super) timestamp: Option<Timestamp>,
    pub(super) window: Duration,
}

/// Samples by pod name.
pub(super) type PodMetrics = HashMap<String, PodMetric>;

/// Values in thousandths, by pod name.
type Values<'a> = HashMap<&'a str, i64>;

/// The deviations of a usage ratio from 1 that cause no scaling.
#[derive(Clone, Copy, Debug)]
pub(super) struct Tolerances {
    down: f64,
    up: f64,
}

impl Tolerances {
    pub(super) fn new(behavior: Option<&Behavior>, options: &AutoscalerOptions) -> Tolerances {
        let default = f64::from(options.tolerance_millionths) / 1e6;
        Tolerances {
            down: behavior.and_then(|behavior| behavior.scale_down.tolerance()).unwrap_or(default),
            up: behavior.and_then(|behavior| behavior.scale_up.tolerance()).unwrap_or(default),
        }
    }

    fn contain(self, ratio: f64) -> bool {
        (1.0 - self.down..=1.0 + self.up).contains(&ratio)
    }
}

/// The target at one sync.
pub(super) struct Calculator<'a> {
    /// The pods that its selector matches.
    pub(super) pods: &'a [Arc<Pod>],
    /// The desired replicas of its scale.
    pub(super) replicas: i32,
    /// The existing ones.
    pub(super) status_replicas: i32,
    pub(super) tolerances: Tolerances,
    pub(super) now: Timestamp,
    pub(super) options: &'a AutoscalerOptions,
}

/// The pods that are neither terminating nor failed.
struct Groups<'a> {
    /// The samples that count, those of pods that the cache lacks included.
    values: Values<'a>,
    ready_count: usize,
    unready: Vec<&'a str>,
    missing: Vec<&'a str>,
}

impl Calculator<'_> {
    /// For a target in percent of the requests: the replicas, the current percentage, and the average usage.
    pub(super) fn by_utilization(
        &self,
        metrics: PodMetrics,
        resource: &str,
        container: &str,
        target: i32,
    ) -> Result<(i32, i32, i64), String> {
        let groups = self.group(&metrics, resource)?;
        let mut requests = Values::new();
        for pod in self.pods {
            requests.insert(&pod.metadata.name, request(pod, resource, container)?);
        }
        let utilization = |values: &Values<'_>| {
            let known = values.iter().filter_map(|(pod, value)| Some((*value, *requests.get(*pod)?)));
            let (used, requested, count) =
                known.fold((0, 0, 0), |sums: (i128, i128, i128), (value, request)| {
                    (sums.0 + i128::from(value), sums.1 + i128::from(request), sums.2 + 1)
                });
            let percent = (used * 100).checked_div(requested)?.clamp(i32::MIN.into(), i32::MAX.into());
            Some((percent as i32, Milli::saturating(used / count).0))
        };
        let (percent, usage) = utilization(&groups.values).ok_or("no metrics returned matched known pods")?;
        let ratio = |values: &Values<'_>| {
            f64::from(utilization(values).map_or(percent, |(percent, _)| percent)) / f64::from(target)
        };
        let assumed = |pod: &str| requests[pod].saturating_mul(target.max(100).into()) / 100;
        Ok((self.replicas_for(groups, ratio, assumed), percent, usage))
    }

    /// For a target of the pods' average: the replicas, and the current average. `resource` is empty for a custom metric.
    pub(super) fn by_average(
        &self,
        metrics: PodMetrics,
        resource: &str,
        target: i64,
    ) -> Result<(i32, i64), String> {
        let groups = self.group(&metrics, resource)?;
        let average = |values: &Values<'_>| {
            let sum: i128 = values.values().copied().map(i128::from).sum();
            Milli::saturating(sum / values.len() as i128).0
        };
        let usage = average(&groups.values);
        Ok((self.replicas_for(groups, |values| average(values) as f64 / target as f64, |_| target), usage))
    }

    /// For a target of one value, which ready pods reduce in proportion.
    pub(super) fn by_value(&self, usage: i64, target: i64) -> Result<i32, String> {
        let ratio = usage as f64 / target as f64;
        if self.replicas == 0 {
            return Ok(scaled(ratio, 1));
        }
        if self.tolerances.contain(ratio) {
            return Ok(self.replicas);
        }
        if self.pods.is_empty() {
            return Err(format!("unable to calculate ready pods: {NO_PODS}"));
        }
        let ready = self.pods.iter().filter(|pod| pod.status.phase == PodPhase::Running && pod.is_ready());
        Ok(scaled(ratio, ready.count()))
    }

    /// For a target of each replica's share of one value: the replicas, and the current share. Without replicas the share is
    /// the whole value; upstream divides by zero there.
    pub(super) fn by_share(&self, usage: i64, target: i64) -> (i32, i64) {
        let (usage, target, existing) = (usage as f64, target as f64, self.status_replicas);
        let is_close = self.tolerances.contain(usage / (target * f64::from(existing)));
        let replicas = if is_close { existing } else { scaled(usage / target, 1) };
        (replicas, (usage / f64::from(existing.max(1))).ceil() as i64)
    }

    /// The replicas for a usage ratio. `assumed` gives the usage of a pod without a sample when scaling down.
    fn replicas_for(
        &self,
        Groups { mut values, ready_count, unready, missing }: Groups<'_>,
        ratio_of: impl Fn(&Values<'_>) -> f64,
        assumed: impl Fn(&str) -> i64,
    ) -> i32 {
        let measured = ratio_of(&values);
        let (is_up, is_down) = (measured > 1.0, measured < 1.0);
        if missing.is_empty() && (unready.is_empty() || !is_up) {
            return if self.tolerances.contain(measured) {
                self.replicas
            } else {
                scaled(measured, ready_count)
            };
        }
        if is_up {
            values.extend(missing.into_iter().chain(unready).map(|pod| (pod, 0)));
        } else if is_down {
            values.extend(missing.into_iter().map(|pod| (pod, assumed(pod))));
        }
        let ratio = ratio_of(&values);
        let replicas = scaled(ratio, values.len());
        let is_reversed = (ratio > 1.0 && (is_down || replicas < self.replicas))
            || (ratio < 1.0 && (is_up || replicas > self.replicas));
        if is_reversed || self.tolerances.contain(ratio) { self.replicas } else { replicas }
    }

    fn group<'a>(&'a self, metrics: &'a PodMetrics, resource: &str) -> Result<Groups<'a>, String> {
        if self.pods.is_empty() {
            return Err(NO_PODS.to_owned());
        }
        let values = metrics.iter().map(|(pod, metric)| (pod.as_str(), metric.value)).collect();
        let mut groups = Groups { values, ready_count: 0, unready: Vec::new(), missing: Vec::new() };
        for pod in self.pods {
            let (name, phase) = (&*pod.metadata.name, pod.status.phase);
            let metric = metrics.get(name);
            let is_starting = |metric: &PodMetric| resource == "cpu" && self.is_starting(pod, metric);
            if pod.metadata.is_deleting() || phase == PodPhase::Failed {
                groups.values.remove(name);
            } else if phase == PodPhase::Pending || metric.is_some_and(is_starting) {
                groups.values.remove(name);
                groups.unready.push(name);
            } else if metric.is_none() {
                groups.missing.push(name);
            } else {
                groups.ready_count += 1;
            }
        }
        if groups.values.is_empty() {
            return Err("did not receive metrics for targeted pods (pods might be unready)".to_owned());
        }
        Ok(groups)
    }

    /// Whether a CPU sample may show the work of starting instead of load.
    fn is_starting(&self, pod: &Pod, metric: &PodMetric) -> bool {
        let (Some(ready), Some(start)) = (pod.condition("Ready"), pod.status.start_time) else { return true };
        let (is_unready, changed) = (ready.status() == "False", ready.last_transition_time);
        if self.now < start + self.options.cpu_initialization_period {
            is_unready || metric.timestamp < changed.map(|changed| changed + metric.window)
        } else {
            is_unready && changed < Some(start + self.options.initial_readiness_delay)
        }
    }
}

fn scaled(ratio: f64, pods: usize) -> i32 {
    (ratio * pods as f64).ceil() as i32
}

/// The request of a pod, or of one of its containers, in thousandths.
fn request(pod: &Pod, resource: &str, container: &str) -> Result<i64, String> {
    let (spec, name) = (&*pod.spec, &pod.metadata.name);
    let is_pod_level = |name: &str| matches!(name, "cpu" | "memory") || name.starts_with("hugepages-");
    if container.is_empty() && spec.resources.requests.iter().any(|(name, _)| is_pod_level(name)) {
        let request = pod_level_request(spec, resource);
        return request.ok_or_else(|| format!("missing pod-level request for {resource} in Pod {name}"));
    }
    let running = spec.containers.iter().chain(spec.init_containers.iter().filter(|one| is_sidecar(one)));
    let mut sum = None;
    for one in running.filter(|one| container.is_empty() || *one.name == *container) {
        let request = amount(&one.resources.requests, resource).ok_or_else(|| {
            format!("missing request for {resource} in container {} of Pod {name}", one.name)
        })?;
        sum = plus(sum, Some(request));
    }
    sum.ok_or_else(|| format!("container {container} not found in Pod {name}"))
}

/// The request by which a pod with pod-level resources is scheduled.
///
/// Source: k8s.io/component-helpers `resource` (`PodRequests`).
fn pod_level_request(spec: &PodSpec, resource: &str) -> Option<i64> {
    let of = |container: &Container| amount(&container.resources.requests, resource);
    let (mut sidecars, mut initializing) = (None, None);
    for container in &spec.init_containers {
        let together = plus(sidecars, of(container));
        initializing = initializing.max(together);
        if is_sidecar(container) {
            sidecars = together;
        }
    }
    let running = spec.containers.iter().map(of).fold(sidecars, plus);
    let request = amount(&spec.resources.requests, resource).or(running.max(initializing));
    plus(request, amount(&spec.overhead, resource))
}

fn is_sidecar(container: &Container) -> bool {
    &*container.restart_policy == "Always"
}

/// An amount in thousandths; a resource list has only CPU in those.
fn amount(list: &ResourceList, resource: &str) -> Option<i64> {
    list.get(resource).map(|amount| if resource == "cpu" { amount } else { amount.saturating_mul(1000) })
}

/// The sum of the amounts that are set.
fn plus(one: Option<i64>, other: Option<i64>) -> Option<i64> {
    one.into_iter().chain(other).reduce(i64::saturating_add)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    const NOW: i64 = 10_000;

    /// A running pod that requests one core; it started, and its readiness changed, so many seconds ago.
    fn pod(number: usize, is_ready: bool, (started, changed): (i64, i64)) -> Arc<Pod> {
        let ago = |seconds| Timestamp::from_seconds(NOW - seconds);
        let status = if is_ready { "True" } else { "False" };
        let ready = json!({ "type": "Ready", "status": status, "lastTransitionTime": ago(changed) });
        let pod = json!({
            "metadata": { "name": number.to_string() },
            "spec": { "containers": [container("main", "1")] },
            "status": { "phase": "Running", "startTime": ago(started), "conditions": [ready] },
        });
        Arc::new(serde_json::from_value(pod).unwrap())
    }

    fn container(name: &str, cpu: &str) -> Value {
        json!({ "name": name, "resources": { "requests": { "cpu": cpu } } })
    }

    fn with<T>(pods: &[Arc<Pod>], replicas: i32, calculate: impl FnOnce(Calculator<'_>) -> T) -> T {
        let options = &AutoscalerOptions::default();
        let (tolerances, now) = (Tolerances::new(None, options), Timestamp::from_seconds(NOW));
        calculate(Calculator { pods, replicas, status_replicas: replicas, tolerances, now, options })
    }

    fn sample(value: i64) -> PodMetric {
        PodMetric { value, timestamp: Some(Timestamp::from_seconds(NOW)), window: Duration::from_secs(15) }
    }

    /// The replicas for a target of 50 %, where the first of `count` ready pods have samples.
    fn replicas(current: i32, count: usize, millicores: &[i64]) -> i32 {
        let pods: Vec<_> = (0..count).map(|number| pod(number, true, (900, 900))).collect();
        let metrics =
            millicores.iter().enumerate().map(|(number, value)| (number.to_string(), sample(*value)));
        with(&pods, current, |calculator| calculator.by_utilization(metrics.collect(), "cpu", "", 50))
            .unwrap()
            .0
    }

    #[test]
    fn the_tolerance_includes_its_bounds() {
        assert_eq!([440, 450, 550, 560].map(|usage| replicas(10, 10, &[usage; 10])), [9, 10, 10, 12]);
    }

    #[test]
    fn pods_without_samples_dampen_a_change_and_never_reverse_it() {
        assert_eq!(replicas(4, 4, &[2000, 2000]), 8, "they count as idle when scaling up");
        assert_eq!(replicas(4, 4, &[0, 0, 0]), 2, "and as their request when scaling down");
        assert_eq!(replicas(4, 4, &[700, 700]), 4);
        assert_eq!(replicas(4, 4, &[300, 300]), 4);
        assert_eq!(replicas(4, 8, &[300; 7]), 4, "the surge of a rollout is no load");
    }

    #[test]
    fn cpu_samples_of_starting_pods_do_not_count() {
        let is_starting =
            |is_ready, times| with(&[], 1, |one| one.is_starting(&pod(0, is_ready, times), &sample(0)));
        assert!(is_starting(true, (60, 14)) && !is_starting(true, (60, 15)), "ready throughout the window");
        assert!(is_starting(false, (299, 1)) && !is_starting(false, (300, 1)), "it has been ready");
        assert!(is_starting(false, (900, 871)) && !is_starting(false, (900, 870)), "it has never been ready");
    }

    #[test]
    fn extreme_samples_saturate() {
        assert!(replicas(2, 2, &[i64::MAX, i64::MAX]) > 1_000_000);
        assert_eq!(with(&[], 0, |calculator| calculator.by_value(i64::MAX, 1)), Ok(i32::MAX));
        assert_eq!(with(&[], 0, |calculator| calculator.by_share(2500, 1000)), (3, 2500));
        assert_eq!(with(&[], 0, |calculator| calculator.by_share(0, 1000)), (0, 0));
    }

    #[test]
    fn requests_cover_sidecars_and_yield_to_the_pod_level() {
        let mut sidecar = container("sidecar", "20m");
        sidecar["restartPolicy"] = "Always".into();
        let init = [sidecar, container("init", "500m")];
        let mut spec = json!({ "containers": [container("main", "100m")], "initContainers": init });
        let of = |spec: &Value, container| {
            let pod = serde_json::from_value(json!({ "metadata": { "name": "p" }, "spec": spec })).unwrap();
            request(&pod, "cpu", container)
        };
        assert_eq!([of(&spec, ""), of(&spec, "sidecar")], [Ok(120), Ok(20)]);
        assert_eq!(of(&spec, "init").unwrap_err(), "container init not found in Pod p");
        spec["resources"] = json!({ "requests": { "memory": "1Gi" } });
        assert_eq!(of(&spec, ""), Ok(520));
        (spec["resources"], spec["overhead"]) =
            (json!({ "requests": { "cpu": "2" } }), json!({ "cpu": "5m" }));
        assert_eq!([of(&spec, ""), of(&spec, "main")], [Ok(2005), Ok(100)]);
    }
}
