//! The machine's side of eviction: readings from cgroups, file systems and the runtime, and the freeing of disk space.
//!
//! # Invariants
//! - A signal that cannot be read is left out, and so evicts nothing.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::future::{BoxFuture, FutureExt as _};
use keelson_cgroups::Cgroups;
use keelson_client::Clock;
use keelson_client::views::Pod;
use keelson_cri::{Status, labels, v1};
use keelson_kuberuntime::KubeRuntime;
use keelson_node::Meter;
use keelson_node::core::eviction::{Files, PodUsage, Signal, Supplies, Supply};
use keelson_reserve::{Reserve, SLICE_BYTES};

use crate::machine::{self, Resources};
use crate::process;

/// The longest wait for a figure of the runtime, which a shortage may have stalled.
const CALL_TIME: Duration = Duration::from_secs(5);
const REMOVAL_TIME: Duration = Duration::from_secs(30);

/// The [`Meter`] of this machine.
pub(crate) struct MachineMeter {
    pub(crate) sources: Arc<Sources>,
    pub(crate) cri: keelson_cri::Client,
    pub(crate) pods: Arc<KubeRuntime>,
    pub(crate) clock: Arc<dyn Clock>,
}

/// The blocking half of a [`MachineMeter`].
pub(crate) struct Sources {
    pub(crate) cgroups: Arc<Cgroups>,
    pub(crate) root_dir: PathBuf,
    pub(crate) pod_logs_dir: PathBuf,
    /// The runtime's folder of images, once it has named it.
    pub(crate) image_dir: OnceLock<PathBuf>,
    pub(crate) capacity: Resources,
    /// The memory of the cgroup `kubepods`.
    pub(crate) pods_memory_bytes: u64,
}

impl Meter for MachineMeter {
    fn supplies(&self) -> BoxFuture<'_, Supplies> {
        Box::pin(async {
            if self.sources.image_dir.get().is_none()
                && let Ok(info) =
                    self.cri.with_timeout(CALL_TIME).image_fs_info(v1::ImageFsInfoRequest {}).await
            {
                let named = info.image_filesystems.into_iter().find_map(|usage| usage.fs_id);
                self.sources.image_dir.get_or_init(|| named.unwrap_or_default().mountpoint.into());
            }
            self.blocking(|sources| {
                Reserve::of(&sources.root_dir).fill();
                sources.supplies()
            })
            .await
        })
    }

    fn usage(&self, pods: Vec<Arc<Pod>>, files: bool) -> BoxFuture<'_, Vec<PodUsage>> {
        Box::pin(async move {
            if pods.is_empty() {
                return Vec::new();
            }
            let listed = self
                .cri
                .with_timeout(CALL_TIME)
                .list_container_stats(v1::ListContainerStatsRequest::default())
                .await;
            let mut of_runtime = by_pod(listed.map(|listed| listed.stats).unwrap_or_default());
            self.blocking(move |sources| {
                let measure = |pod: &Arc<Pod>| {
                    let mut usage = of_runtime.remove(&pod.metadata.uid.to_string()).unwrap_or_default();
                    sources.measure(pod, files, &mut usage);
                    usage
                };
                pods.iter().map(measure).collect()
            })
            .await
        })
    }

    fn remove_containers<'a>(&'a self, uid: &'a str) -> BoxFuture<'a, ()> {
        self.remove("containers", self.pods.remove_containers(uid)).boxed()
    }

    fn remove_images(&self) -> BoxFuture<'_, ()> {
        self.remove("images", self.pods.remove_images()).boxed()
    }

    fn make_room(&self) -> BoxFuture<'_, ()> {
        self.blocking(|sources| make_room(&sources.root_dir)).boxed()
    }
}

impl MachineMeter {
    async fn blocking<T: Default + Send + 'static>(
        &self,
        work: impl FnOnce(&Sources) -> T + Send + 'static,
    ) -> T {
        let sources = Arc::clone(&self.sources);
        tokio::task::spawn_blocking(move || work(&sources)).await.unwrap_or_default()
    }

    async fn remove(&self, what: &str, removal: impl Future<Output = Result<(), Status>>) {
        if let Some(Err(error)) = process::within(&*self.clock, REMOVAL_TIME, removal).await {
            tracing::warn!(error = keelson_cri::error_text(&error), "cannot remove unused {what}");
        }
    }
}

/// Gives a slice of the reserve in a root directory back, if its disk is full.
pub(crate) fn make_room(root_dir: &Path) {
    let reserve = Reserve::of(root_dir);
    if !reserve.has_room(SLICE_BYTES / 4) {
        reserve.release(0);
    }
}

/// The runtime's figures by pod UID. Of a container's runs the largest counts.
fn by_pod(stats: Vec<v1::ContainerStats>) -> HashMap<String, PodUsage> {
    let mut pods: HashMap<String, PodUsage> = HashMap::new();
    for v1::ContainerStats { attributes, memory, writable_layer, .. } in stats {
        let mut all = attributes.unwrap_or_default().labels;
        let Some((uid, name)) = all.remove(labels::POD_UID).zip(all.remove(labels::CONTAINER_NAME)) else {
            continue;
        };
        let (usage, layer) = (
            pods.entry(uid).or_default().containers.entry(name).or_default(),
            writable_layer.unwrap_or_default(),
        );
        let raise =
            |held: &mut u64, read: Option<v1::UInt64Value>| *held = read.unwrap_or_default().value.max(*held);
        raise(&mut usage.memory_bytes, memory.and_then(|memory| memory.working_set_bytes));
        raise(&mut usage.layer.bytes, layer.used_bytes);
        raise(&mut usage.layer.inodes, layer.inodes_used);
    }
    pods
}

impl Sources {
    fn supplies(&self) -> Supplies {
        let left = |capacity: u64, used: u64| Supply { available: capacity.saturating_sub(used), capacity };
        let mut supplies = Supplies::new();
        for (signal, capacity, usage) in [
            (Signal::Memory, self.capacity.memory_bytes, self.cgroups.node_usage()),
            (Signal::AllocatableMemory, self.pods_memory_bytes, self.cgroups.pods_usage()),
        ] {
            supplies.extend(usage.ok().map(|usage| (signal, left(capacity, usage.working_set_bytes))));
        }
        supplies.extend(machine::tasks().map(|tasks| (Signal::Pids, left(self.capacity.pids, tasks))));
        for (bytes, inodes, folder) in [
            (Signal::NodeFs, Signal::NodeFsInodes, Some(&self.root_dir)),
            (Signal::ImageFs, Signal::ImageFsInodes, self.image_dir.get()),
        ] {
            let Some(disk) = folder.and_then(|folder| rustix::fs::statvfs(folder).ok()) else { continue };
            supplies.insert(
                bytes,
                Supply { available: disk.f_bavail * disk.f_frsize, capacity: disk.f_blocks * disk.f_frsize },
            );
            supplies.insert(inodes, Supply { available: disk.f_ffree, capacity: disk.f_files });
        }
        // btrfs, for one, counts no inodes.
        supplies.retain(|_, supply| supply.capacity > 0);
        supplies
    }

    fn measure(&self, pod: &Pod, with_files: bool, usage: &mut PodUsage) {
        let uid = pod.metadata.uid.to_string();
        let counters = self.cgroups.pod_usage(&uid).unwrap_or_default();
        (usage.memory_bytes, usage.tasks) = (counters.working_set_bytes, counters.tasks);
        if !with_files {
            return;
        }
        usage.has_layers_apart =
            self.image_dir.get().is_some_and(|images| device(images) != device(&self.root_dir));
        let plugins = fs::read_dir(self.root_dir.join("pods").join(&uid).join("volumes"))
            .into_iter()
            .flatten()
            .flatten();
        // A local persistent volume is mounted here too, and is not the pod's to lose.
        let own = plugins.filter(|plugin| {
            ["kubernetes.io~empty-dir", "kubernetes.io~configmap"]
                .iter()
                .any(|name| plugin.file_name() == *name)
        });
        usage.volumes = own.flat_map(|plugin| folders_in(&plugin.path())).collect();
        for (name, logs) in folders_in(
            &self.pod_logs_dir.join(format!("{}_{}_{uid}", pod.metadata.namespace, pod.metadata.name)),
        ) {
            usage.containers.entry(name).or_default().logs = logs;
        }
    }
}

/// The names and sizes of the folders in a folder that are on its file system.
fn folders_in(parent: &Path) -> Vec<(String, Files)> {
    let entries = fs::read_dir(parent)
        .into_iter()
        .flatten()
        .flatten()
        .filter(|entry| device(&entry.path()) == device(parent));
    let measure = |entry: fs::DirEntry| {
        let (bytes, inodes) = keelson_node_server::disk_usage(&entry.path())?;
        Some((entry.file_name().into_string().ok()?, Files { bytes, inodes }))
    };
    entries.filter_map(measure).collect()
}

fn device(path: &Path) -> Option<u64> {
    fs::metadata(path).ok().map(|found| found.dev())
}
