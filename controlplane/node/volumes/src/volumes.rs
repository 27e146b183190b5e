//! The volumes of all pods of a node.

use std::collections::HashMap;
use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Duration;

use keelson_client::{ApiError, Client, Clock};
use parking_lot::Mutex;
use serde::Deserialize;
use serde_json::Value;
use tokio::task::{AbortHandle, spawn_blocking};

use crate::container_mounts::{self, Mount};
use crate::errors::{Context, SetUpError, if_exists};
use crate::local_path::Folders;
use crate::manifest::{Container, Manifest, is_name};
use crate::objects::{Api, Kind, Object, Objects};
use crate::pod::{Pod, Wanted};
use crate::projection::Downward;
use crate::subpath;

/// The time between two comparisons of the clocks.
const CLOCK_CHECK: Duration = Duration::from_secs(30);

/// The settings of [`Volumes`].
#[derive(Clone, Debug)]
pub struct Options {
    /// The agent's root directory, such as `/var/lib/kubelet`.
    pub root: PathBuf,
    /// The name of the Node, for the node affinity of PersistentVolumes.
    pub node_name: String,
}

/// The values of a pod that depend on the node or on its resources.
pub struct PodFacts {
    /// The text of an item of a downward API volume, from the item's JSON.
    #[expect(clippy::type_complexity, reason = "an alias would be one more public name")]
    pub downward: Box<dyn Fn(&Value) -> Result<String, String> + Send + Sync>,
    /// The most bytes that a volume in memory may hold: the pod's memory limit, or else the node's allocatable memory.
    pub memory_limit: u64,
}

/// The volumes of a node's pods. Cheap to clone. Dropping the last clone ends the updates and leaves all files and mounts.
#[derive(Clone)]
pub struct Volumes(Arc<Inner>);

struct Inner {
    pods_directory: PathBuf,
    node: Arc<Node>,
    /// By uid.
    pods: Mutex<HashMap<String, Arc<Pod>>>,
    /// The task of the watches and of [`watch_clock`].
    background: AbortHandle,
}

/// The parts that pods share.
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) api: Api,
    pub(crate) objects: Objects,
    pub(crate) folders: Folders,
    /// Locked while a pod takes a ReadWriteOncePod volume.
    pub(crate) exclusive_claims: Mutex<()>,
}

impl Volumes {
    /// `client` acts as the node.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn new(client: Client, clock: Arc<dyn Clock>, options: Options) -> Volumes {
        let api = Api { client, clock: Arc::clone(&clock) };
        let objects = Objects::new(api.clone());
        let informers = Arc::clone(&objects.informers);
        let folders = Folders::new(&options.root);
        let node = Arc::new(Node {
            name: options.node_name,
            api,
            objects,
            folders,
            exclusive_claims: Mutex::default(),
        });
        Volumes(Arc::new_cyclic(|inner: &Weak<Inner>| {
            let inner = inner.clone();
            let background =
                tokio::spawn(async move { tokio::join!(informers.run(), watch_clock(clock, inner)) });
            Inner {
                pods_directory: options.root.join("pods"),
                node,
                pods: Mutex::default(),
                background: background.abort_handle(),
            }
        }))
    }

    /// Creates a pod's directory and the volumes that its containers use, and caches the Secrets and ConfigMaps that it names.
    /// From then on the volumes follow those objects, and tokens are renewed.
    ///
    /// Call it before the pod's sandbox is made, for each running pod after a restart, and when the pod has changed.
    ///
    /// # Errors
    /// Some volumes are not ready; there is one attempt per call. A volume that has been set up, also by an earlier process,
    /// needs no API server.
    pub async fn set_up(&self, pod: &Value, facts: &PodFacts) -> Result<(), SetUpError> {
        let manifest = Manifest::deserialize(pod)
            .map_err(|error| format!("cannot decode the pod's volumes: {error}"))?;
        let own = self.pod_or_new(&manifest.metadata.uid).map_err(|error| error.to_string())?;
        let downward = Downward::of(&manifest, &facts.downward);
        own.set_up(&self.0.node, Wanted { manifest, downward, memory_limit: facts.memory_limit }).await
    }

    /// Completes when a Secret or ConfigMap of a pod has changed, appeared or gone since the last call; never for a pod that
    /// [`Self::set_up`] has not seen.
    pub async fn changed(&self, uid: &str) {
        match self.pod(uid).map(|pod| Arc::clone(&pod.listener)) {
            Some(listener) => listener.changed.notified().await,
            None => std::future::pending().await,
        }
    }

    /// The mounts of a container, in the order of its `volumeMounts`. It binds their subPaths to the files that these name now,
    /// so call it before each instance is created. `env` is the container's final environment.
    ///
    /// # Errors
    /// The message of `CreateContainerConfigError`.
    pub async fn mounts(
        &self,
        pod: &Value,
        container: &Value,
        env: &[(String, String)],
    ) -> Result<Vec<Mount>, String> {
        let container = Container::deserialize(container)
            .map_err(|error| format!("cannot decode the container: {error}"))?;
        if container.volume_mounts.is_empty() {
            return Ok(Vec::new());
        }
        let uid = pod["metadata"]["uid"].as_str().unwrap_or_default();
        let own = self.pod(uid).ok_or("the pod's volumes are not set up")?;
        let (volumes, env) = (own.mounted.lock().clone(), env.to_vec());
        let mounts = own
            .on_files(move |directory| Ok(container_mounts::prepare(directory, &volumes, &container, &env)));
        mounts.await.map_err(|error| error.to_string())?
    }

    /// The path of a volume that is set up; an image volume has none.
    pub fn volume_path(&self, uid: &str, volume: &str) -> Option<PathBuf> {
        let pod = self.pod(uid)?;
        let mounted = pod.mounted.lock();
        mounted.get(volume).filter(|volume| volume.image.is_none()).map(|volume| volume.path.clone())
    }

    /// Reads a file of a volume, for `fileKeyRef`.
    ///
    /// # Errors
    /// It is absent, no regular file, larger than 1 MiB, or behind a link that leaves the volume.
    pub async fn read_file(&self, uid: &str, volume: &str, path: &str) -> io::Result<Vec<u8>> {
        let volume = self
            .volume_path(uid, volume)
            .ok_or_else(|| io::Error::other(format!("cannot find volume {volume:?}")))?;
        let path = PathBuf::from(path);
        spawn_blocking(move || subpath::read(&volume, &path)).await?
    }

    /// The groups that a pod's PersistentVolumes name in the annotation `pv.beta.kubernetes.io/gid`, in ascending order.
    pub fn supplemental_groups(&self, uid: &str) -> Vec<i64> {
        let Some(pod) = self.pod(uid) else { return Vec::new() };
        let mut groups: Vec<i64> = pod.mounted.lock().values().filter_map(|volume| volume.group).collect();
        groups.sort_unstable();
        groups.dedup();
        groups
    }

    /// A Secret; `None` if it does not exist. It is cached if a pod that is set up names it.
    ///
    /// # Errors
    /// The request failed, and no earlier state is cached.
    pub async fn secret(&self, namespace: &str, name: &str) -> Result<Option<Arc<Object>>, ApiError> {
        self.0.node.objects.last_known(Kind::Secret, namespace, name).await
    }

    /// Like [`Self::secret`], for a ConfigMap.
    pub async fn config_map(&self, namespace: &str, name: &str) -> Result<Option<Arc<Object>>, ApiError> {
        self.0.node.objects.last_known(Kind::ConfigMap, namespace, name).await
    }

    /// Unmounts and removes the volumes of a pod whose containers have stopped for good. The rest of its directory stays.
    ///
    /// # Errors
    /// Something could not be unmounted or removed; call it again.
    pub async fn tear_down(&self, uid: &str) -> io::Result<()> {
        self.remove(uid, false).await
    }

    /// Like [`Self::tear_down`], for the pod's whole directory. The pod may be an orphan of an earlier process.
    pub async fn remove_pod(&self, uid: &str) -> io::Result<()> {
        self.remove(uid, true).await
    }

    /// The uids of the pods that have a directory.
    pub async fn pods_on_disk(&self) -> io::Result<Vec<String>> {
        let directory = self.0.pods_directory.clone();
        spawn_blocking(move || list_pods(&directory)).await?
    }

    /// `<root>/pods/<uid>`.
    pub fn pod_directory(&self, uid: &str) -> PathBuf {
        self.0.pods_directory.join(uid)
    }

    async fn remove(&self, uid: &str, is_whole: bool) -> io::Result<()> {
        let (pod, inner, uid) = (self.pod_or_new(uid)?, Arc::clone(&self.0), uid.to_owned());
        pod.stop_following();
        let remove = move || {
            pod.tear_down(is_whole)?;
            // Only now, so that no new set-up can overlap the removal.
            inner.pods.lock().retain(|own, known| *own != uid || !Arc::ptr_eq(known, &pod));
            Ok(())
        };
        spawn_blocking(remove).await?
    }

    fn pod(&self, uid: &str) -> Option<Arc<Pod>> {
        self.0.pods.lock().get(uid).cloned()
    }

    fn pod_or_new(&self, uid: &str) -> io::Result<Arc<Pod>> {
        if !is_name(uid) {
            let message = format!("invalid pod uid {uid:?}: letters, digits and dashes are allowed");
            return Err(io::Error::new(ErrorKind::InvalidInput, message));
        }
        Ok(Arc::clone(
            self.0.pods.lock().entry(uid.to_owned()).or_insert_with(|| Pod::new(self.pod_directory(uid))),
        ))
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.background.abort();
        self.pods.get_mut().values().for_each(|pod| pod.stop_following());
    }
}

/// Has all pods check their tokens when the time of day jumps ahead. Timers stand still while a machine is suspended, and tokens
/// age.
async fn watch_clock(clock: Arc<dyn Clock>, inner: Weak<Inner>) {
    loop {
        let (time, uptime) = (clock.now(), clock.uptime());
        clock.sleep(CLOCK_CHECK).await;
        let jump = clock.now().since(time).saturating_sub(clock.uptime().saturating_sub(uptime));
        if jump > Duration::from_secs(1)
            && let Some(inner) = inner.upgrade()
        {
            inner.pods.lock().values().for_each(|pod| pod.listener.refresh.notify_one());
        }
    }
}

fn list_pods(directory: &Path) -> io::Result<Vec<String>> {
    let mut uids = Vec::new();
    for entry in if_exists(fs::read_dir(directory).context("list", directory))?.into_iter().flatten() {
        let entry = entry?;
        if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
            uids.extend(entry.file_name().into_string().ok().filter(|name| is_name(name)));
        }
    }
    uids.sort();
    Ok(uids)
}
