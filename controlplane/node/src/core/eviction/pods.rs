//! The pods' side of eviction: their order, their limits on local storage, and their admission under pressure.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use keelson_client::views::{Container, Pod, ResourceList};
use serde_json::Value;

use super::thresholds::whole;
use super::{Pressure, Shortage, Signal, binary};
use crate::core::admission::{Rejection, effective, requests};

/// The priority of `system-cluster-critical`.
const CRITICAL_PRIORITY: i32 = 2_000_000_000;
const STORAGE: &str = "ephemeral-storage";

/// The room that files take.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Files {
    pub bytes: u64,
    pub inodes: u64,
}

/// The usage of a container, with the files of its exited runs.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContainerUsage {
    /// Its working set.
    pub memory_bytes: u64,
    /// Its writable layer.
    pub layer: Files,
    pub logs: Files,
}

/// The usage of a pod.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PodUsage {
    /// Its working set.
    pub memory_bytes: u64,
    /// Its processes and threads.
    pub tasks: u64,
    /// By name.
    pub containers: BTreeMap<String, ContainerUsage>,
    /// Its volumes on the node's disk, by name.
    pub volumes: BTreeMap<String, Files>,
    /// Whether the writable layers are on another file system than volumes and logs.
    pub has_layers_apart: bool,
}

impl PodUsage {
    /// Its use of a signal's supply.
    pub fn of(&self, signal: Signal) -> u64 {
        let shared = !self.has_layers_apart;
        match signal {
            Signal::Memory | Signal::AllocatableMemory => self.memory_bytes,
            Signal::Pids => self.tasks,
            Signal::NodeFs => self.files(true, shared).bytes,
            Signal::NodeFsInodes => self.files(true, shared).inodes,
            Signal::ImageFs => self.files(shared, true).bytes,
            Signal::ImageFsInodes => self.files(shared, true).inodes,
        }
    }

    fn files(&self, with_volumes_and_logs: bool, with_layers: bool) -> Files {
        let containers = || self.containers.values();
        let own =
            self.volumes.values().chain(containers().map(|one| &one.logs)).filter(|_| with_volumes_and_logs);
        let all = own.chain(containers().map(|one| &one.layer).filter(|_| with_layers));
        all.fold(Files::default(), |sum, one| Files {
            bytes: sum.bytes + one.bytes,
            inodes: sum.inodes + one.inodes,
        })
    }
}

/// A pod that may be evicted.
#[derive(Clone, Copy, Debug)]
pub struct Candidate<'a> {
    pub pod: &'a Pod,
    pub usage: &'a PodUsage,
}

impl Candidate<'_> {
    /// The key by which the least goes first: a use above the request, then the priority, then the amount above the request.
    pub fn rank(&self, signal: Signal) -> (bool, i32, Reverse<i128>) {
        let request = requests(self.pod).get(signal.resource()).copied().unwrap_or(0);
        let excess = i128::from(self.usage.of(signal)) - i128::from(request);
        (excess <= 0, self.pod.spec.priority, Reverse(excess))
    }

    /// The message of its eviction for a shortage.
    pub fn message(&self, shortage: &Shortage) -> String {
        let resource = shortage.signal.resource();
        let [threshold, available] = [shortage.threshold, shortage.available].map(binary);
        let mut message = format!(
            "The node was low on resource: {resource}. Threshold quantity: {threshold}, available: {available}. "
        );
        let mut blame = |kind: &str, name: &str, used: u64, request: u64| {
            let [used, request] = [used, request].map(binary);
            message += &format!(
                "{kind} {name} was using {used}, request is {request}, has larger consumption of {resource}. "
            );
        };
        if let Some(request) = amount(&self.pod.spec.resources.requests, resource) {
            blame("Pod", &self.pod.metadata.name, self.usage.of(shortage.signal), request);
        }
        for (container, usage) in self.containers() {
            let used = match resource {
                "memory" => usage.memory_bytes,
                STORAGE => usage.layer.bytes + usage.logs.bytes,
                _ => 0,
            };
            let request = amount(&container.resources.requests, resource).unwrap_or(0);
            if used > request {
                blame("Container", &container.name, used, request);
            }
        }
        message
    }

    /// The message of the first limit on local storage that it exceeds. `object` is the whole pod.
    pub fn exceeded_limit(&self, object: &Value) -> Option<String> {
        for (name, limit) in size_limits(object) {
            if self
                .usage
                .volumes
                .get(name)
                .zip(whole(limit))
                .is_some_and(|(used, limit)| limit > 0 && used.bytes > limit)
            {
                return Some(format!("Usage of EmptyDir volume {name:?} exceeds the limit {limit:?}. "));
            }
        }
        if let Some(limit) =
            storage_limit(self.pod).filter(|limit| self.usage.files(true, true).bytes > *limit)
        {
            return Some(format!(
                "Pod ephemeral local storage usage exceeds the total limit of containers {}. ",
                binary(limit)
            ));
        }
        self.containers().find_map(|(container, usage)| {
            let used = usage.logs.bytes + if self.usage.has_layers_apart { 0 } else { usage.layer.bytes };
            let limit =
                amount(&container.resources.limits, STORAGE).filter(|limit| *limit > 0 && used > *limit)?;
            Some(format!(
                "Container {} exceeded its local ephemeral storage limit {:?}. ",
                container.name,
                binary(limit)
            ))
        })
    }

    fn containers(&self) -> impl Iterator<Item = (&Container, &ContainerUsage)> {
        let all = self.pod.spec.containers.iter().chain(&self.pod.spec.init_containers);
        all.filter_map(|container| Some((container, self.usage.containers.get(&*container.name)?)))
    }
}

fn amount(list: &ResourceList, name: &str) -> Option<u64> {
    list.get(name).map(i64::unsigned_abs)
}

fn storage_limit(pod: &Pod) -> Option<u64> {
    effective(pod, |resources| &resources.limits).get(STORAGE).map(|limit| limit.unsigned_abs())
}

/// The names and limits of the emptyDir volumes on disk that have one.
fn size_limits(object: &Value) -> impl Iterator<Item = (&str, &str)> {
    let volumes = object["spec"]["volumes"].as_array().into_iter().flatten();
    let on_disk = volumes.filter(|volume| volume["emptyDir"]["medium"].as_str().is_none_or(str::is_empty));
    on_disk.filter_map(|volume| volume["name"].as_str().zip(volume["emptyDir"]["sizeLimit"].as_str()))
}

/// Whether the files of a pod must be measured without a shortage.
pub fn has_storage_limits(pod: &Pod, object: &Value) -> bool {
    size_limits(object).next().is_some() || storage_limit(pod).is_some()
}

pub fn is_critical(pod: &Pod) -> bool {
    pod.spec.priority >= CRITICAL_PRIORITY
}

/// Admits a pod under the node's conditions. `object` is the whole pod.
///
/// # Errors
/// A condition holds, and it is not memory alone with a pod that requests something or tolerates it.
pub fn admit(pressures: &BTreeSet<Pressure>, pod: &Pod, object: &Value) -> Result<(), Rejection> {
    let tolerates_memory = || {
        object["status"]["qosClass"] != "BestEffort"
            || pod.spec.tolerations.iter().any(|toleration| {
                matches!(&*toleration.key, "" | "node.kubernetes.io/memory-pressure")
                    && matches!(&*toleration.effect, "" | "NoSchedule")
                    && toleration.value.is_empty()
            })
    };
    if is_critical(pod)
        || pressures.iter().all(|pressure| *pressure == Pressure::Memory && tolerates_memory())
    {
        return Ok(());
    }
    let names: Vec<&str> = pressures.iter().map(|pressure| pressure.condition(true)[0]).collect();
    Err(Rejection {
        reason: "Evicted".to_owned(),
        message: format!("The node had condition: [{}]. ", names.join(" ")),
    })
}
