//! Requests and limits as the numbers of cgroups, for a container, a sandbox and the pod's own cgroup.
//!
//! # Invariants
//! - Numbers are in the units of cgroup v1; the writer of a v2 file converts them.
//! - No container may swap.
//!
//! Source: kubernetes `pkg/kubelet/cm/helpers_linux.go`, `pkg/kubelet/kuberuntime/kuberuntime_container_linux.go`;
//! k8s.io/component-helpers `resource`.

use std::collections::BTreeMap;

use keelson_cri::v1;
use keelson_schema::resource::Quantity;

use crate::pod::{ContainerSpec, ResourceList, Resources, saturated};
use crate::qos::oom_score_adj;
use crate::{Node, Pod, QosClass, qos_class};

const CPU_PERIOD_MICROS: i64 = 100_000;
/// The kernel's least quota.
const CPU_QUOTA_MICROS_MIN: i64 = 1_000;
/// The kernel's range of `cpu.shares`.
const CPU_SHARES_MIN: i64 = 2;
const CPU_SHARES_MAX: i64 = 1 << 18;

/// The values of a pod's cgroup, overhead included.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PodCgroup {
    /// The class, which decides the parent cgroup.
    pub qos: QosClass,
    /// The CPU request, in thousandths of a core.
    pub cpu_request_milli: i64,
    /// `cpu.shares`.
    pub cpu_shares: u64,
    /// `cpu.cfs_quota_us`; `None` unless the pod, or each of its containers, has a limit.
    pub cpu_quota_micros: Option<i64>,
    /// `cpu.cfs_period_us`.
    pub cpu_period_micros: u64,
    /// `memory.limit_in_bytes`; `None` unless the pod, or each of its containers, has a limit.
    pub memory_limit_bytes: Option<i64>,
    /// Bytes of huge pages, by the size of a page in bytes.
    pub hugepage_limits: BTreeMap<i64, i64>,
}

/// The values of a pod's cgroup. Without `cpu_cfs_quota` there is no quota.
pub fn pod_cgroup(pod: &Pod, cpu_cfs_quota: bool) -> PodCgroup {
    let qos = qos_class(pod);
    let mut requests = pod_total(pod, |resources| &resources.requests);
    let mut limits = pod_total(pod, |resources| &resources.limits);
    add(&mut requests, &pod.spec.overhead);
    add(&mut limits, &pod.spec.overhead);
    let is_limited = |name: &str| {
        let has_limit = |resources: &Resources| resources.limits.get(name) != Quantity::ZERO;
        has_limit(&pod.spec.resources)
            || pod.planned_containers().all(|container| has_limit(&container.resources))
    };
    PodCgroup {
        qos,
        cpu_request_milli: requests.cpu_milli(),
        cpu_shares: cpu_shares(if qos == QosClass::BestEffort { 0 } else { requests.cpu_milli() }),
        cpu_quota_micros: (cpu_cfs_quota && is_limited("cpu")).then(|| cpu_quota(limits.cpu_milli())),
        cpu_period_micros: CPU_PERIOD_MICROS as u64,
        memory_limit_bytes: is_limited("memory").then(|| limits.memory_bytes()),
        hugepage_limits: hugepages(&requests).collect(),
    }
}

/// `cpu.shares` for a request in thousandths of a core.
pub fn cpu_shares(milli: i64) -> u64 {
    (milli.saturating_mul(1024) / 1000).clamp(CPU_SHARES_MIN, CPU_SHARES_MAX) as u64
}

/// The quota for a limit; zero for none.
fn cpu_quota(milli: i64) -> i64 {
    if milli == 0 { 0 } else { milli.saturating_mul(CPU_PERIOD_MICROS / 1000).max(CPU_QUOTA_MICROS_MIN) }
}

/// The sum of the pod's containers, without overhead.
pub(crate) fn of_sandbox(pod: &Pod, node: &Node) -> v1::LinuxContainerResources {
    let requests = pod_total(pod, |resources| &resources.requests);
    linux_resources(node, &requests, &pod_total(pod, |resources| &resources.limits))
}

pub(crate) fn of_overhead(pod: &Pod, node: &Node) -> v1::LinuxContainerResources {
    let overhead = &pod.spec.overhead;
    if overhead.0.is_empty() { Default::default() } else { linux_resources(node, overhead, overhead) }
}

pub(crate) fn of_container(pod: &Pod, node: &Node, container: &ContainerSpec) -> v1::LinuxContainerResources {
    let limits = effective_limits(pod, container);
    let mut resources = linux_resources(node, &container.resources.requests, &limits);
    resources.oom_score_adj = oom_score_adj(pod, node, container);
    let pages: BTreeMap<String, i64> =
        hugepages(&limits).map(|(size, bytes)| (page_name(size), bytes)).collect();
    let limit = |size: &String| v1::HugepageLimit {
        page_size: size.clone(),
        limit: pages.get(size).map_or(0, |bytes| bytes.unsigned_abs()),
    };
    resources.hugepage_limits = node.hugepage_sizes.iter().map(limit).collect();
    if node.cgroup_v2 {
        let swap = node.swap_controller.then_some("memory.swap.max");
        let zero = ["memory.min", "memory.low"].into_iter().chain(swap);
        resources.unified.extend(zero.map(|file| (file.to_owned(), "0".to_owned())));
    } else if node.swap_controller {
        resources.memory_swap_limit_in_bytes = resources.memory_limit_in_bytes;
    }
    resources
}

/// The container's limits, and the pod's where it has none.
pub(crate) fn effective_limits(pod: &Pod, container: &ContainerSpec) -> ResourceList {
    let mut limits = pod.spec.resources.limits.clone();
    for (name, amount) in &container.resources.limits.0 {
        // Zero means "no limit" for all but huge pages.
        if *amount != Quantity::ZERO || name.starts_with("hugepages-") {
            limits.0.insert(name.clone(), *amount);
        }
    }
    limits
}

fn linux_resources(
    node: &Node,
    requests: &ResourceList,
    limits: &ResourceList,
) -> v1::LinuxContainerResources {
    let weighed = if requests.0.contains_key("cpu") { requests } else { limits };
    let mut resources = v1::LinuxContainerResources {
        cpu_shares: cpu_shares(weighed.cpu_milli()) as i64,
        memory_limit_in_bytes: limits.memory_bytes(),
        ..Default::default()
    };
    if node.cpu_cfs_quota {
        resources.cpu_period = CPU_PERIOD_MICROS;
        resources.cpu_quota = cpu_quota(limits.cpu_milli());
    }
    if node.cgroup_v2 && !node.single_process_oom_kill {
        resources.unified.insert("memory.oom.group".to_owned(), "1".to_owned());
    }
    resources
}

pub(crate) fn has_pod_level_resources(pod: &Pod) -> bool {
    !pod.spec.resources.requests.0.is_empty() || !pod.spec.resources.limits.0.is_empty()
}

/// The pod's own amounts, and its containers' where it has none.
fn pod_total(pod: &Pod, list: fn(&Resources) -> &ResourceList) -> ResourceList {
    let mut total = containers_total(pod, list);
    total.0.extend(list(&pod.spec.resources).0.clone());
    total
}

/// The most that the containers need at one time: an init container runs beside the sidecars before it.
pub(crate) fn containers_total(pod: &Pod, list: fn(&Resources) -> &ResourceList) -> ResourceList {
    let (mut running, mut peak) = (ResourceList::default(), ResourceList::default());
    for container in &pod.spec.init_containers {
        let mut step = running.clone();
        add(&mut step, list(&container.resources));
        raise(&mut peak, &step);
        if pod.is_sidecar(container) {
            running = step;
        }
    }
    for container in &pod.spec.containers {
        add(&mut running, list(&container.resources));
    }
    raise(&mut peak, &running);
    peak
}

fn add(total: &mut ResourceList, more: &ResourceList) {
    for (name, amount) in &more.0 {
        total.0.insert(name.clone(), total.get(name).plus(*amount));
    }
}

fn raise(peak: &mut ResourceList, other: &ResourceList) {
    for (name, amount) in &other.0 {
        peak.0.insert(name.clone(), peak.get(name).max(*amount));
    }
}

/// Page size and amount, both in bytes.
fn hugepages(list: &ResourceList) -> impl Iterator<Item = (i64, i64)> {
    list.0.iter().filter_map(|(name, amount)| {
        let size = Quantity::parse(name.strip_prefix("hugepages-")?)?;
        Some((saturated(size.value()), saturated(amount.value())))
    })
}

/// A page size as the hugetlb controller writes it, such as `2MB`.
fn page_name(bytes: i64) -> String {
    const UNITS: [&str; 6] = ["B", "KB", "MB", "GB", "TB", "PB"];
    let power = (bytes.trailing_zeros() as usize / 10).min(UNITS.len() - 1);
    format!("{}{}", bytes >> (10 * power), UNITS[power])
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::testing::{node, pod};

    fn limited(cpu: &str, memory: &str) -> Value {
        let amounts = json!({"cpu": cpu, "memory": memory});
        json!({"name": "c", "resources": {"requests": amounts, "limits": amounts}})
    }

    fn first(spec: Value, node: &Node) -> v1::LinuxContainerResources {
        let pod = pod(spec);
        of_container(&pod, node, &pod.spec.containers[0])
    }

    #[test]
    fn shares_and_quota_stay_in_the_range_of_the_kernel() {
        assert_eq!([0, 1, 100, 1000, 1 << 40, i64::MAX].map(cpu_shares), [2, 2, 102, 1024, 262_144, 262_144]);
        assert_eq!([0, 1, 500].map(cpu_quota), [0, 1000, 50_000]);
    }

    #[test]
    fn the_pod_cgroup_holds_the_peak_and_the_overhead() {
        let mut sidecar = limited("100m", "10Mi");
        sidecar["name"] = json!("s");
        sidecar["restartPolicy"] = json!("Always");
        let spec = json!({
            "overhead": {"cpu": "50m", "memory": "1Mi"},
            "initContainers": [sidecar, limited("1", "1Mi")],
            "containers": [limited("200m", "20Mi"), limited("200m", "20Mi")],
        });
        let cgroup = pod_cgroup(&pod(spec.clone()), true);
        assert_eq!((cgroup.qos, cgroup.cpu_request_milli), (QosClass::Guaranteed, 1150));
        assert_eq!((cgroup.cpu_quota_micros, cgroup.memory_limit_bytes), (Some(115_000), Some(51 << 20)));
        assert_eq!(pod_cgroup(&pod(spec), false).cpu_quota_micros, None);
    }

    #[test]
    fn one_container_without_a_limit_leaves_the_pod_without() {
        let mut spec = json!({"overhead": {"memory": "1Mi"}, "containers": [limited("1", "1Mi"), {}]});
        let cgroup = pod_cgroup(&pod(spec.clone()), true);
        assert_eq!(
            (cgroup.cpu_shares, cgroup.cpu_quota_micros, cgroup.memory_limit_bytes),
            (1024, None, None)
        );
        spec["resources"] = json!({"limits": {"memory": "8Mi"}});
        assert_eq!(pod_cgroup(&pod(spec), true).memory_limit_bytes, Some(9 << 20));
    }

    #[test]
    fn a_container_without_a_limit_gets_that_of_the_pod() {
        let spec = json!({"resources": {"limits": {"cpu": "2", "memory": "8Mi"}}, "containers": [{}]});
        let resources = first(spec, &node());
        assert_eq!((resources.cpu_shares, resources.cpu_quota), (2048, 200_000));
        assert_eq!(resources.memory_limit_in_bytes, 8 << 20);
    }

    #[test]
    fn every_page_size_is_limited() {
        let node = Node { hugepage_sizes: vec!["2MB".into(), "1GB".into()], ..node() };
        let spec = json!({"containers": [{"resources": {"limits": {"hugepages-2Mi": "4Mi"}}}]});
        let limits = first(spec, &node).hugepage_limits;
        let limits: Vec<_> = limits.iter().map(|limit| (limit.page_size.as_str(), limit.limit)).collect();
        assert_eq!(limits, [("2MB", 4 << 20), ("1GB", 0)]);
    }

    #[test]
    fn trap_19_cgroup_v2_kills_the_whole_container_unless_told_otherwise() {
        let spec = json!({"containers": [limited("1", "64Mi")]});
        let on = |cgroup_v2, single_process_oom_kill| {
            first(spec.clone(), &Node { cgroup_v2, single_process_oom_kill, swap_controller: true, ..node() })
        };
        assert_eq!(on(true, false).unified["memory.oom.group"], "1");
        assert_eq!(
            Vec::from_iter(on(true, true).unified.keys()),
            ["memory.low", "memory.min", "memory.swap.max"]
        );
        assert!(on(false, false).unified.is_empty());
        assert_eq!(on(false, false).memory_swap_limit_in_bytes, 64 << 20);
        assert_eq!(on(true, false).memory_swap_limit_in_bytes, 0);
    }
}
