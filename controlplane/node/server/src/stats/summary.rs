//! The document of `/stats/summary`. Building it blocks.
//!
//! Source: k8s.io/kubelet `pkg/apis/stats/v1alpha1/types.go`; k8s.io/kubernetes `pkg/kubelet/stats/helper.go`.

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;

use keelson_client::{Clock, Timestamp};
use keelson_cri::v1;
use serde_json::{Value, json};

use super::disk::{Directories, FsStats};
use super::machine::Interface;
use super::rates::{ALL_PODS, NODE, Rates};
use super::snapshot::{Container, Pod, Sample, Snapshot};
use crate::pods::{self, text};
use crate::server::Options;

/// The interface whose counters also stand for the whole network.
const DEFAULT_INTERFACE: &str = "eth0";

/// The sources of the numbers about disks.
pub(super) struct Storage<'a> {
    options: &'a Options,
    directories: &'a Directories,
    clock: &'a dyn Clock,
    images: v1::ImageFsInfoResponse,
}

impl<'a> Storage<'a> {
    pub(super) fn new(
        options: &'a Options,
        directories: &'a Directories,
        clock: &'a dyn Clock,
        images: Option<v1::ImageFsInfoResponse>,
    ) -> Storage<'a> {
        Storage { options, directories, clock, images: images.unwrap_or_default() }
    }

    /// The file system that the runtime names, with the usage that it reports.
    fn of_runtime(&self, usage: Option<&v1::FilesystemUsage>) -> Option<FsStats> {
        let usage = usage?;
        let mut stats = FsStats::of(Path::new(&usage.fs_id.as_ref()?.mountpoint), self.clock.now())?;
        (stats.used_bytes, stats.inodes_used) = (usage.used_bytes?.value, usage.inodes_used?.value);
        Some(stats)
    }

    fn logs(&self, pod: &Pod, container: &Container) -> Option<FsStats> {
        let directory = format!("{}_{}_{}/{}", pod.namespace, pod.name, pod.uid, container.name);
        self.directories.usage(&self.options.pod_logs_dir.join(directory), self.clock)
    }

    /// The volumes in the pod's directory: name, usage, and whether they take room on the node's disk.
    fn volumes(&self, uid: &str, spec: &Value) -> Vec<(String, FsStats, bool)> {
        let entries = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten();
        let device = |path: &Path| fs::symlink_metadata(path).map(|file| file.dev()).ok();
        let all = self.options.root_dir.join("pods").join(uid).join("volumes");
        let volume = |entry: fs::DirEntry| {
            let name = entry.file_name().into_string().ok()?;
            pods::named(spec, &["volumes"], &name)?;
            Some((
                name,
                self.directories.usage(&entry.path(), self.clock)?,
                device(&entry.path()) == device(&all),
            ))
        };
        let mut volumes: Vec<_> =
            entries(&all).flat_map(|plugin| entries(&plugin.path())).filter_map(volume).collect();
        volumes.sort_by(|one, other| one.0.cmp(&other.0));
        volumes
    }
}

/// The summary; without `storage` only that of CPU and memory.
pub(super) fn summary(
    node_name: &str,
    snapshot: &Snapshot,
    rates: &Rates,
    bound: &[Arc<Value>],
    storage: Option<&Storage<'_>>,
) -> Value {
    let Snapshot { time, machine, .. } = snapshot;
    let mut node = usage(snapshot.node.as_ref(), rates.get(NODE), machine.memory_bytes);
    (node["nodeName"], node["startTime"]) = (json!(node_name), json!(machine.boot_time));
    if let Some(sample) = &snapshot.all_pods {
        let mut all = usage(Some(sample), rates.get(ALL_PODS), None);
        (all["name"], all["startTime"]) = (json!("pods"), json!(machine.boot_time));
        node["systemContainers"] = json!([all]);
    }
    if let Some(storage) = storage {
        let images = storage.images.image_filesystems.first();
        let containers = storage.images.container_filesystems.first().or(images);
        node["network"] = network(&snapshot.interfaces, *time);
        node["fs"] = json!(FsStats::of(&storage.options.root_dir, *time));
        node["runtime"] =
            json!({ "imageFs": storage.of_runtime(images), "containerFs": storage.of_runtime(containers) });
        node["rlimit"] = json!({ "time": time, "maxpid": machine.pid_max, "curproc": machine.tasks });
    }
    let of_pod = |pod: &Pod| {
        let object = bound.iter().find(|object| text(&object["metadata"]["uid"]) == pod.uid);
        pod_stats(pod, object.map_or(&Value::Null, |object| object), *time, rates, storage)
    };
    let mut summary = json!({});
    (summary["node"], summary["pods"]) = (node, snapshot.pods.iter().map(of_pod).collect());
    remove_nulls(&mut summary);
    summary
}

fn pod_stats(
    pod: &Pod,
    object: &Value,
    time: Timestamp,
    rates: &Rates,
    storage: Option<&Storage<'_>>,
) -> Value {
    let mut stats = usage(pod.sample.as_ref(), rates.get(&pod.uid), None);
    stats["podRef"] = json!({ "name": pod.name, "namespace": pod.namespace, "uid": pod.uid });
    stats["startTime"] =
        json!(Timestamp::parse(text(&object["status"]["startTime"])).unwrap_or(pod.sandbox.created));
    let mut ephemeral = Vec::new();
    let of_container = |container: &Container| {
        let mut stats = usage(container.sample.as_ref(), rates.get(&container.id), None);
        (stats["name"], stats["startTime"]) = (json!(container.name), json!(container.created));
        if let Some(storage) = storage {
            let (rootfs, logs) =
                (storage.of_runtime(container.writable_layer.as_ref()), storage.logs(pod, container));
            (stats["rootfs"], stats["logs"]) = (json!(rootfs), json!(logs));
            ephemeral.extend(rootfs.into_iter().chain(logs));
        }
        stats
    };
    stats["containers"] = pod.containers.iter().map(of_container).collect();
    let Some(storage) = storage else { return stats };
    let mut volumes = Vec::new();
    for (name, usage, is_on_disk) in storage.volumes(&pod.uid, &object["spec"]) {
        ephemeral.extend(is_on_disk.then_some(usage));
        let mut volume = json!(usage);
        volume["name"] = json!(name);
        volumes.push(volume);
    }
    stats["volume"] = json!((!volumes.is_empty()).then_some(volumes));
    stats["ephemeral-storage"] = json!(FsStats::of(&storage.options.root_dir, time).map(|mut total| {
        total.used_bytes = ephemeral.iter().map(|part| part.used_bytes).sum();
        total.inodes_used = ephemeral.iter().map(|part| part.inodes_used).sum();
        total
    }));
    stats["network"] = network(&pod.interfaces, time);
    stats["process_stats"] = json!(pod.processes.map(|count| json!({ "process_count": count })));
    stats
}

/// An object with `cpu`, `memory` and `swap`. `capacity` stands in for the memory limit of the cgroup.
fn usage(sample: Option<&Sample>, nano_cores: Option<&u64>, capacity: Option<u64>) -> Value {
    let Some(Sample { cgroup, time, usage }) = sample else { return json!({}) };
    let limit = capacity.or(usage.limits.memory.and_then(|limit| limit.try_into().ok()));
    let of_cgroup = |number: u64| cgroup.as_ref().map(|_| number);
    json!({
        "cpu": { "time": time, "usageNanoCores": nano_cores, "usageCoreNanoSeconds": usage.cpu_nanoseconds },
        "memory": {
            "time": time,
            "availableBytes": limit.map(|limit| limit.saturating_sub(usage.working_set_bytes)),
            "usageBytes": of_cgroup(usage.memory_bytes),
            "workingSetBytes": usage.working_set_bytes,
            "rssBytes": of_cgroup(usage.rss_bytes),
            "pageFaults": of_cgroup(usage.page_faults),
            "majorPageFaults": of_cgroup(usage.major_page_faults),
        },
        "swap": of_cgroup(usage.swap_bytes).map(|bytes| json!({ "time": time, "swapUsageBytes": bytes })),
    })
}

fn network(interfaces: &[Interface], time: Timestamp) -> Value {
    if interfaces.is_empty() {
        return Value::Null;
    }
    let stats = |Interface { name, received, transmitted }: &Interface| {
        json!({
            "name": name,
            "rxBytes": received.bytes, "rxErrors": received.errors,
            "txBytes": transmitted.bytes, "txErrors": transmitted.errors,
        })
    };
    let default = interfaces.iter().find(|interface| interface.name == DEFAULT_INTERFACE);
    let mut network = default.map_or_else(|| json!({ "name": "" }), stats);
    (network["time"], network["interfaces"]) = (json!(time), interfaces.iter().map(stats).collect());
    network
}

/// Leaves out the fields without a value, as Go's `omitempty` does.
fn remove_nulls(value: &mut Value) {
    match value {
        Value::Object(fields) => {
            fields.retain(|_, field| !field.is_null());
            fields.values_mut().for_each(remove_nulls);
        }
        Value::Array(items) => items.iter_mut().for_each(remove_nulls),
        _ => {}
    }
}
