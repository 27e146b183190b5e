//! Resource requests of pending pods ([`PodRequests`]) and assigned ones ([`Usage`]).
//!
//! # Invariants
//! - Pure functions of the pod.
//! - Amounts saturate and never overflow.
//!
//! Source: k8s.io/component-helpers `resource` (`PodRequests`), k8s.io/kubernetes `pkg/scheduler/framework`
//! (`PodInfo.CalculateResource`).

use std::sync::Arc;

use keelson_client::views::{Container, ContainerResources, Pod, PodSpec, ResourceList};

use crate::plugins::node_ports::{HostPort, host_ports};

const CPU: &str = "cpu";
const MEMORY: &str = "memory";
const EPHEMERAL_STORAGE: &str = "ephemeral-storage";
const HUGE_PAGES: &str = "hugepages-";
const ATTACHABLE_VOLUMES: &str = "attachable-volumes-";

/// Requests that scores assume for a container without any: a tenth of a core, 200 MiB.
const NON_ZERO: [(&str, i64); 2] = [(CPU, 100), (MEMORY, 200 << 20)];

/// Amounts of compute resources. Source: `framework.Resource`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Resource {
    /// Thousandths of a core.
    pub(crate) cpu: i64,
    /// Bytes.
    pub(crate) memory: i64,
    /// Bytes.
    pub(crate) ephemeral_storage: i64,
    /// Extended resources, huge pages and the like, sorted by name.
    pub(crate) scalars: Box<[(Arc<str>, i64)]>,
}

impl Resource {
    /// The amounts of a list that the scheduler knows.
    pub(crate) fn of<'a>(amounts: impl Iterator<Item = (&'a Arc<str>, i64)>) -> Resource {
        let mut found = Resource::default();
        let mut scalars = Vec::new();
        for (name, amount) in amounts {
            match &**name {
                CPU => found.cpu = amount,
                MEMORY => found.memory = amount,
                EPHEMERAL_STORAGE => found.ephemeral_storage = amount,
                other if is_scalar(other) => scalars.push((Arc::clone(name), amount)),
                _ => {}
            }
        }
        scalars.sort();
        found.scalars = scalars.into();
        found
    }

    /// The amount of one resource.
    pub(crate) fn get(&self, name: &ResourceName) -> i64 {
        match name {
            ResourceName::Cpu => self.cpu,
            ResourceName::Memory => self.memory,
            ResourceName::EphemeralStorage => self.ephemeral_storage,
            ResourceName::Scalar(name) => self.scalar(name),
        }
    }

    /// All amounts, in the order of upstream's checks.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (ResourceName, i64)> {
        let named = [ResourceName::Cpu, ResourceName::Memory, ResourceName::EphemeralStorage];
        let scalars =
            self.scalars.iter().map(|(name, amount)| (ResourceName::Scalar(Arc::clone(name)), *amount));
        named.into_iter().zip([self.cpu, self.memory, self.ephemeral_storage]).chain(scalars)
    }

    /// The amount of a scalar resource.
    pub(crate) fn scalar(&self, name: &str) -> i64 {
        let at = self.scalars.binary_search_by(|(held, _)| (**held).cmp(name));
        at.map_or(0, |at| self.scalars[at].1)
    }
}

/// A resource, which finds its column without a comparison of names if it is a usual one.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum ResourceName {
    Cpu,
    Memory,
    EphemeralStorage,
    Scalar(Arc<str>),
}

impl ResourceName {
    pub(crate) fn new(name: &Arc<str>) -> ResourceName {
        match &**name {
            CPU => ResourceName::Cpu,
            MEMORY => ResourceName::Memory,
            EPHEMERAL_STORAGE => ResourceName::EphemeralStorage,
            _ => ResourceName::Scalar(Arc::clone(name)),
        }
    }

    pub(crate) fn as_str(&self) -> &str {
        match self {
            ResourceName::Cpu => CPU,
            ResourceName::Memory => MEMORY,
            ResourceName::EphemeralStorage => EPHEMERAL_STORAGE,
            ResourceName::Scalar(name) => name,
        }
    }

    /// Whether it bears on the scores of a pod that requests this amount: a scalar one only if there is any.
    pub(crate) fn is_scored(&self, amount: i64) -> bool {
        amount != 0 || !matches!(self, ResourceName::Scalar(_))
    }
}

/// Whether a resource is an extended one, huge pages, or volumes. Source: `pkg/scheduler/util` (`IsScalarResourceName`).
fn is_scalar(name: &str) -> bool {
    match name.contains('/') {
        true => name.contains("kubernetes.io/") || !name.starts_with("requests."),
        false => name.starts_with(HUGE_PAGES) || name.starts_with(ATTACHABLE_VOLUMES),
    }
}

/// Requests of a pending pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct PodRequests {
    /// Requested amounts.
    pub(crate) resource: Resource,
    /// Cores and memory for scores, with defaults where requests are missing.
    pub(crate) non_zero: [i64; 2],
    /// Host ports.
    pub(crate) ports: Box<[HostPort]>,
}

impl PodRequests {
    /// Requests of a pod with this spec.
    pub(crate) fn of(spec: &PodSpec) -> PodRequests {
        // Upstream's scorer is made without the feature gate of pod-level requests.
        let non_zero = sum(spec, None, &NON_ZERO, false);
        PodRequests {
            resource: sum(spec, None, &[], true).resource(),
            non_zero: [non_zero.get(CPU), non_zero.get(MEMORY)],
            ports: host_ports(spec),
        }
    }
}

/// Share of its node that an assigned pod takes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub(crate) struct Usage {
    /// Reserved amounts.
    pub(crate) resource: Resource,
    /// Cores and memory for scores, with defaults where requests are missing.
    pub(crate) non_zero: [i64; 2],
    /// Host ports.
    pub(crate) ports: Box<[HostPort]>,
    /// Priority of the pod.
    pub(crate) priority: i32,
}

impl Usage {
    /// Whether two states of a pod agree in all that [`Self::of`] reads.
    pub(crate) fn has_same_inputs(one: &Pod, other: &Pod) -> bool {
        Arc::ptr_eq(&one.spec, &other.spec)
            && one.status.container_resources == other.status.container_resources
            && one.status.pod_resources == other.status.pod_resources
            && one.condition("PodResizePending") == other.condition("PodResizePending")
    }

    /// Usage of a pod. During a resize it is the maximum of desired, allocated and actual resources.
    pub(crate) fn of(pod: &Pod) -> Usage {
        let status = Status {
            given: &pod.status.container_resources,
            whole: pod.status.pod_resources.as_deref(),
            is_infeasible: pod
                .condition("PodResizePending")
                .is_some_and(|pending| pending.reason() == "Infeasible"),
        };
        let requests = sum(&pod.spec, Some(status), &[], true);
        let defaults: &[_] = match has_pod_level_requests(&pod.spec) {
            false => &NON_ZERO,
            true => &NON_ZERO.into_iter().filter(|(name, _)| !requests.has(name)).collect::<Vec<_>>(),
        };
        let non_zero = sum(&pod.spec, Some(status), defaults, true);
        Usage {
            non_zero: [non_zero.get(CPU), non_zero.get(MEMORY)],
            resource: requests.resource(),
            ports: host_ports(&pod.spec),
            priority: pod.spec.priority,
        }
    }
}

/// Resources in the status of a pod.
#[derive(Clone, Copy)]
struct Status<'a> {
    given: &'a [ContainerResources],
    /// Those of the pod as a whole.
    whole: Option<&'a ContainerResources>,
    /// The node can never grant the pending resize.
    is_infeasible: bool,
}

/// Amounts by name. A missing request differs from one of zero: only the missing one has a default.
#[derive(Clone, Debug, Default)]
struct Amounts(Vec<(Arc<str>, i64)>);

impl Amounts {
    fn of(list: &ResourceList) -> Amounts {
        Amounts(list.iter().map(|(name, amount)| (Arc::clone(name), amount)).collect())
    }

    fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(held, _)| **held == *name)
    }

    fn get(&self, name: &str) -> i64 {
        self.0.iter().find(|(held, _)| **held == *name).map_or(0, |(_, amount)| *amount)
    }

    fn merge(&mut self, name: &Arc<str>, amount: i64, merge: impl FnOnce(i64, i64) -> i64) {
        match self.0.iter_mut().find(|(held, _)| held == name) {
            Some((_, held)) => *held = merge(*held, amount),
            None => self.0.push((Arc::clone(name), amount)),
        }
    }

    fn add(&mut self, others: &Amounts) {
        others.0.iter().for_each(|(name, amount)| self.merge(name, *amount, i64::saturating_add));
    }

    fn max(&mut self, others: &Amounts) {
        others.0.iter().for_each(|(name, amount)| self.merge(name, *amount, i64::max));
    }

    fn resource(&self) -> Resource {
        Resource::of(self.0.iter().map(|(name, amount)| (name, *amount)))
    }
}

/// Whether a resource can be requested for a pod as a whole.
fn is_pod_level(name: &str) -> bool {
    name == CPU || name == MEMORY || name.starts_with(HUGE_PAGES)
}

fn has_pod_level_requests(spec: &PodSpec) -> bool {
    spec.resources.requests.iter().any(|(name, _)| is_pod_level(name))
}

/// The pod-level requests; during a resize the maximum of desired, allocated and actual ones.
fn pod_level(spec: &PodSpec, status: Option<Status<'_>>) -> Amounts {
    let mut amounts = Amounts::of(&spec.resources.requests);
    if let Some(Status { whole: Some(whole), is_infeasible, .. }) = status
        && let Some(actual) = &whole.resources
    {
        if is_infeasible {
            amounts = Amounts::default();
        }
        amounts.max(&Amounts::of(&actual.requests));
        whole.allocated_resources.iter().for_each(|allocated| amounts.max(&Amounts::of(allocated)));
    }
    amounts.0.retain(|(name, _)| is_pod_level(name));
    amounts
}

/// Total requests of a pod. `defaults` replace missing requests of containers; `has_pod_level` lets pod-level requests replace
/// both.
fn sum(spec: &PodSpec, status: Option<Status<'_>>, defaults: &[(&str, i64)], has_pod_level: bool) -> Amounts {
    let desired = |container: &Container| Some(container.resources.requests.clone());
    let mut total = aggregate(spec, defaults, desired);
    if let Some(Status { whole: Some(whole), is_infeasible, .. }) = status
        && let (Some(allocated), Some(actual)) = (&whole.allocated_resources, &whole.resources)
        && actual.requests.iter().len() > 0
    {
        if is_infeasible {
            total = Amounts::default();
        }
        total.max(&Amounts::of(allocated));
        total.max(&Amounts::of(&actual.requests));
    } else if let Some(Status { given, is_infeasible, .. }) = status.filter(|status| !status.given.is_empty())
    {
        let of = |container: &Container| given.iter().find(|given| given.name == container.name);
        let wanted = |container: &Container| desired(container).filter(|_| !is_infeasible);
        let allocated = |container: &Container| of(container)?.allocated_resources.clone();
        let actual = |container: &Container| {
            let resources = of(container)?.resources.as_ref()?;
            Some(resources.requests.clone()).filter(|requests| requests.iter().len() > 0)
        };
        if is_infeasible {
            total = Amounts::default();
        }
        total.max(&aggregate(spec, defaults, |one| allocated(one).or_else(|| wanted(one))));
        total.max(&aggregate(spec, defaults, |one| {
            actual(one).or_else(|| allocated(one)).or_else(|| wanted(one))
        }));
    }
    if has_pod_level && has_pod_level_requests(spec) {
        pod_level(spec, status).0.iter().for_each(|(name, amount)| total.merge(name, *amount, |_, pod| pod));
    }
    for (name, amount) in spec.overhead.iter() {
        total.merge(name, amount, i64::saturating_add);
    }
    total
}

/// Peak of the containers' requests: the sum of containers and sidecars, or an init container with the sidecars before it.
fn aggregate(
    spec: &PodSpec,
    defaults: &[(&str, i64)],
    requests: impl Fn(&Container) -> Option<ResourceList>,
) -> Amounts {
    let of = |container: &Container| {
        let requests = requests(container).unwrap_or_default();
        let mut amounts = Amounts::of(&requests);
        let missing = defaults.iter().filter(|(name, _)| requests.get(name).is_none());
        amounts.0.extend(missing.map(|(name, amount)| (Arc::from(*name), *amount)));
        amounts
    };
    let mut total = Amounts::default();
    spec.containers.iter().for_each(|container| total.add(&of(container)));
    let (mut sidecars, mut first) = (Amounts::default(), Amounts::default());
    for container in &spec.init_containers {
        let own = of(container);
        if &*container.restart_policy == "Always" {
            total.add(&own);
            sidecars.add(&own);
            first.max(&sidecars);
        } else {
            let mut together = own;
            together.add(&sidecars);
            first.max(&together);
        }
    }
    total.max(&first);
    total
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn pod(spec: &Value, status: &Value) -> Pod {
        serde_json::from_value(json!({ "spec": spec, "status": status })).expect("a pod")
    }

    fn container(name: &str, requests: &Value) -> Value {
        json!({ "name": name, "resources": { "requests": requests } })
    }

    #[test]
    fn requests_are_the_peak_of_init_containers_and_containers() {
        let sidecar =
            json!({ "name": "s", "restartPolicy": "Always", "resources": { "requests": { "cpu": "1" } } });
        let spec = json!({
            "containers": [container("a", &json!({ "cpu": "1", "example.com/gpu": "2" })), container("b", &json!({ "cpu": "500m" }))],
            "initContainers": [container("i", &json!({ "cpu": "2", "memory": "1Gi" })), sidecar, container("j", &json!({ "cpu": "2" }))],
            "overhead": { "cpu": "10m" },
        });
        let PodRequests { resource, non_zero, .. } = PodRequests::of(&pod(&spec, &json!({})).spec);
        // The second init container and the sidecar need more than all containers.
        assert_eq!((resource.cpu, resource.memory, resource.scalar("example.com/gpu")), (3010, 1 << 30, 2));
        assert_eq!(non_zero, [3010, 1 << 30]);
    }

    #[test]
    fn missing_requests_have_defaults_in_scores() {
        let spec =
            json!({ "containers": [container("a", &json!({})), container("b", &json!({ "cpu": "0" }))] });
        let PodRequests { resource, non_zero, .. } = PodRequests::of(&pod(&spec, &json!({})).spec);
        assert!(resource.cpu == 0 && resource.memory == 0);
        assert_eq!(non_zero, [100, 400 << 20]);
    }

    #[test]
    fn pod_level_requests_replace_those_of_containers() {
        let spec = json!({ "containers": [container("a", &json!({ "cpu": "1" }))], "resources": { "requests": { "cpu": "3" } } });
        let pod = pod(&spec, &json!({}));
        let (requests, usage) = (PodRequests::of(&pod.spec), Usage::of(&pod));
        assert_eq!((usage.resource.cpu, usage.non_zero), (3000, [3000, 200 << 20]));
        // Except in the score of a pending pod.
        assert_eq!((requests.resource.cpu, requests.non_zero), (3000, [1000, 200 << 20]));
    }

    #[test]
    fn usage_during_a_resize_is_the_maximum() {
        let spec = json!({ "containers": [container("a", &json!({ "cpu": "1" }))] });
        let has = json!({ "name": "a", "allocatedResources": { "cpu": "2" }, "resources": { "requests": { "cpu": "3" } } });
        let status = json!({ "containerStatuses": [has] });
        assert_eq!(Usage::of(&pod(&spec, &status)).resource.cpu, 3000);
        let wants = json!({ "containers": [container("a", &json!({ "cpu": "9" }))] });
        assert_eq!(Usage::of(&pod(&wants, &status)).resource.cpu, 9000);
        let mut never = status.clone();
        never["conditions"] =
            json!([{ "type": "PodResizePending", "status": "True", "reason": "Infeasible" }]);
        assert_eq!(Usage::of(&pod(&wants, &never)).resource.cpu, 3000);
    }
}
