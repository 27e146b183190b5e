//! One reading of all counters.
//!
//! # Invariants
//! - The runtime lists pods and containers, and their counters come from cgroups, which cannot hang as a shim can. The runtime
//!   is asked for counters only for a container without a cgroup, as in a virtual machine, and for writable layers.
//! - A pod or container that ends meanwhile is left out, or has no counters.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::time::Duration;

use keelson_cgroups::{Cgroups, Usage};
use keelson_client::{Clock, Timestamp};
use keelson_cri::{Status, labels, v1};

use super::machine::{self, Interface, Machine};
use crate::blocking;
use crate::pods::{self, label};
use crate::server::Ports;

/// The time for a call to the runtime; less than the 10 seconds that scrapers wait.
const CALL_TIMEOUT: Duration = Duration::from_secs(8);

/// The extent of a reading; each includes the one before.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Depth {
    CpuAndMemory,
    Network,
    Storage,
}

/// The counters of a cgroup at one time.
#[derive(Debug)]
pub(super) struct Sample {
    /// The cgroup; none if the runtime gave the numbers, which are then CPU time and working set alone.
    pub(super) cgroup: Option<String>,
    pub(super) time: Timestamp,
    pub(super) usage: Usage,
}

/// A container or a sandbox.
#[derive(Debug)]
pub(super) struct Container {
    pub(super) id: String,
    /// Empty for a sandbox.
    pub(super) name: String,
    pub(super) image: String,
    pub(super) created: Timestamp,
    pub(super) sample: Option<Sample>,
    pub(super) writable_layer: Option<v1::FilesystemUsage>,
}

#[derive(Debug)]
pub(super) struct Pod {
    pub(super) namespace: String,
    pub(super) name: String,
    pub(super) uid: String,
    pub(super) sample: Option<Sample>,
    pub(super) sandbox: Container,
    pub(super) containers: Vec<Container>,
    pub(super) interfaces: Vec<Interface>,
    /// The number of its processes.
    pub(super) processes: Option<usize>,
}

#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) time: Timestamp,
    pub(super) uptime: Duration,
    pub(super) machine: Machine,
    pub(super) node: Option<Sample>,
    /// The parent of all pods.
    pub(super) all_pods: Option<Sample>,
    pub(super) interfaces: Vec<Interface>,
    /// Ordered by namespace and name.
    pub(super) pods: Vec<Pod>,
}

impl Snapshot {
    pub(super) async fn take(ports: &Ports, depth: Depth) -> Result<Snapshot, Status> {
        let runtime = ports.runtime.with_timeout(CALL_TIMEOUT);
        let (sandboxes, containers) = futures::try_join!(
            pods::ready_sandboxes(&runtime, &[]),
            pods::running_containers(&runtime, &[])
        )?;
        let (cgroups, clock) = (Arc::clone(&ports.cgroups), Arc::clone(&ports.clock));
        let mut snapshot = blocking(move || {
            Sampler { cgroups: &cgroups, clock: &*clock, depth }.read(&sandboxes, &containers)
        })
        .await;
        let has_gaps =
            snapshot.pods.iter().flat_map(|pod| &pod.containers).any(|container| container.sample.is_none());
        if has_gaps || depth == Depth::Storage {
            match runtime.list_container_stats(v1::ListContainerStatsRequest::default()).await {
                Ok(listed) => snapshot.complete(listed.stats),
                Err(status) => {
                    tracing::debug!(error = keelson_cri::error_text(&status), "cannot list container stats")
                }
            }
        }
        Ok(snapshot)
    }

    /// Adds the runtime's numbers.
    fn complete(&mut self, stats: Vec<v1::ContainerStats>) {
        let by_id = |mut stats: v1::ContainerStats| Some((stats.attributes.take()?.id, stats));
        let mut stats: HashMap<_, _> = stats.into_iter().filter_map(by_id).collect();
        for container in self.pods.iter_mut().flat_map(|pod| &mut pod.containers) {
            let Some(stats) = stats.remove(&container.id) else { continue };
            container.sample = container.sample.take().or_else(|| runtime_sample(&stats));
            container.writable_layer = stats.writable_layer;
        }
    }
}

fn runtime_sample(stats: &v1::ContainerStats) -> Option<Sample> {
    let (cpu, memory) = (stats.cpu.as_ref()?, stats.memory.as_ref()?);
    let value = |number: Option<v1::UInt64Value>| number.map(|number| number.value);
    let usage = Usage {
        cpu_nanoseconds: value(cpu.usage_core_nano_seconds)?,
        working_set_bytes: value(memory.working_set_bytes)?,
        ..Usage::default()
    };
    Some(Sample { cgroup: None, time: time_of(cpu.timestamp), usage })
}

/// A time of CRI, in nanoseconds since 1970.
pub(super) fn time_of(nanoseconds: i64) -> Timestamp {
    Timestamp::from_seconds(0) + Duration::from_nanos(nanoseconds.try_into().unwrap_or(0))
}

/// The blocking part of a reading.
struct Sampler<'a> {
    cgroups: &'a Cgroups,
    clock: &'a dyn Clock,
    depth: Depth,
}

impl Sampler<'_> {
    /// Both lists have the newest first.
    fn read(&self, sandboxes: &[v1::PodSandbox], containers: &[v1::Container]) -> Snapshot {
        // Two pods of one name, the old one terminating, would give a series twice.
        let mut pods = BTreeMap::new();
        for sandbox in sandboxes {
            let name =
                (label(&sandbox.labels, labels::POD_NAMESPACE), label(&sandbox.labels, labels::POD_NAME));
            pods.entry(name).or_insert_with(|| self.pod(sandbox, containers));
        }
        let whole = |cgroup: &str, usage: std::io::Result<Usage>| {
            let usage = usage.inspect_err(|error| tracing::debug!(%error, "cannot read a cgroup")).ok()?;
            Some(Sample { cgroup: Some(cgroup.to_owned()), time: self.clock.now(), usage })
        };
        Snapshot {
            time: self.clock.now(),
            uptime: self.clock.uptime(),
            machine: Machine::read(),
            node: whole("/", self.cgroups.node_usage()),
            all_pods: whole(&self.all_pods_cgroup(), self.cgroups.pods_usage()),
            interfaces: if self.depth >= Depth::Network { machine::interfaces("self") } else { Vec::new() },
            pods: pods.into_values().collect(),
        }
    }

    /// The parent of any guaranteed pod's cgroup.
    fn all_pods_cgroup(&self) -> String {
        let any = self.cgroups.parent("any", keelson_cgroups::Qos::Guaranteed);
        any.rsplit_once('/').map_or("", |(parent, _)| parent).to_owned()
    }

    fn pod(&self, sandbox: &v1::PodSandbox, containers: &[v1::Container]) -> Pod {
        let uid = label(&sandbox.labels, labels::POD_UID);
        let member = |id: &str, name: &str, image: &str, created| Container {
            id: id.to_owned(),
            name: name.to_owned(),
            image: image.to_owned(),
            created: time_of(created),
            sample: self.sample(self.cgroups.container_cgroup(uid, id)),
            writable_layer: None,
        };
        let mut own = BTreeMap::new();
        for container in containers.iter().filter(|container| container.pod_sandbox_id == sandbox.id) {
            let names = container.image.iter().flat_map(|image| [&image.user_specified_image, &image.image]);
            let image = names.map(String::as_str).find(|name| !name.is_empty()).unwrap_or_default();
            let name = label(&container.labels, labels::CONTAINER_NAME);
            own.entry(name).or_insert_with(|| member(&container.id, name, image, container.created_at));
        }
        let cgroup = self.cgroups.pod_cgroup(uid);
        let processes = |cgroup: Option<&String>| {
            self.cgroups.processes(cgroup.filter(|_| self.depth >= Depth::Network)?).ok()
        };
        let (sandbox_row, containers) =
            (member(&sandbox.id, "", "", sandbox.created_at), own.into_values().collect::<Vec<_>>());
        // A runtime may do without a process in the sandbox. Shims, which some put into the pod's cgroup, have the node's network.
        let mut cgroups = std::iter::once(&sandbox_row)
            .chain(&containers)
            .filter_map(|one| one.sample.as_ref()?.cgroup.as_ref());
        let process = cgroups.find_map(|cgroup| processes(Some(cgroup))?.first().copied());
        Pod {
            namespace: label(&sandbox.labels, labels::POD_NAMESPACE).to_owned(),
            name: label(&sandbox.labels, labels::POD_NAME).to_owned(),
            uid: uid.to_owned(),
            interfaces: process.map(|process| machine::interfaces(&process.to_string())).unwrap_or_default(),
            processes: processes(cgroup.as_ref()).map(|processes| processes.len()),
            sample: self.sample(cgroup),
            sandbox: sandbox_row,
            containers,
        }
    }

    fn sample(&self, cgroup: Option<String>) -> Option<Sample> {
        let usage = self.cgroups.usage(cgroup.as_ref()?).ok()?;
        Some(Sample { cgroup, time: self.clock.now(), usage })
    }
}
