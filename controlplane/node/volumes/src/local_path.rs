//! The folders of local-path volumes: the node's half of the provisioner.
//!
//! # Invariants
//! - A folder is made at its first mount, and appears with its final mode.
//! - Only an entry of the storage directory that bears the volume's name is made or removed.
//! - A request on the Node proves nothing: a folder is removed only if a live read shows its volume released, with the policy
//!   `Delete`. The removal is acknowledged once it is durable.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use keelson_client::views::{Node, Object, PersistentVolume, View};
use keelson_client::volume::local_path::{DELETED, DELETION_PREFIX, DIRECTORY, FAILED_PREFIX, NODE};
use keelson_client::{ApiError, Client, Clock, Informers, Selection, WorkQueue};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::task::spawn_blocking;

use crate::Options;
use crate::errors::{Context, if_exists};
use crate::manifest::is_name;
use crate::mount_table::create_directories;
use crate::removal::remove_unmounted;

/// The directory of the folders, in the agent's root directory.
pub const STORAGE: &str = "storage";
/// A folder that is being made.
const UNFINISHED: &str = ".new";

/// The storage directory of a node.
pub(crate) struct Folders {
    directory: PathBuf,
    /// Locked while a folder is made.
    creation: Mutex<()>,
}

impl Folders {
    pub(crate) fn new(root: &Path) -> Folders {
        Folders { directory: root.join(STORAGE), creation: Mutex::default() }
    }

    /// Makes the folder of a volume, if it is missing and belongs in this directory. Blocks.
    pub(crate) fn create(&self, volume: &str, path: &Path) -> io::Result<()> {
        let _creation = self.creation.lock();
        let Some(folder) = &self.folder(volume, path) else { return Ok(()) };
        if if_exists(folder.symlink_metadata())?.is_some() {
            return Ok(());
        }
        // Any user of a container may write to a folder, so no user of the machine may reach it.
        create_directories(&self.directory, 0o700)?;
        let unfinished = self.directory.join(UNFINISHED);
        create_directories(&unfinished, 0o700)?;
        fs::set_permissions(&unfinished, Permissions::from_mode(0o777)).context("set the mode of", folder)?;
        fs::rename(&unfinished, folder).context("create directory", folder)?;
        self.sync()
    }

    /// Removes the folder of a volume, which may be absent. Blocks.
    fn remove(&self, volume: &str, path: &Path) -> io::Result<()> {
        let Some(folder) = self.folder(volume, path) else {
            let own = self.directory.join(format!("{volume}_NAMESPACE_CLAIM"));
            return Err(io::Error::other(format!(
                "the volume's path {path:?} is not {own:?}: remove it by hand, set persistentVolumeReclaimPolicy to \
                 Retain, and delete the volume"
            )));
        };
        remove_unmounted(&folder)?;
        if_exists(self.sync()).map(drop)
    }

    /// The entry that a path names, if that is `VOLUME_NAMESPACE_CLAIM` in the directory; no name of an object has an underscore.
    /// It is built anew, since a final slash would follow a link.
    fn folder(&self, volume: &str, path: &Path) -> Option<PathBuf> {
        let name = path.file_name()?.to_str()?;
        let is_its = !volume.is_empty() && name.split_once('_')?.0 == volume;
        (is_its && path.parent() == Some(&*self.directory)).then(|| self.directory.join(name))
    }

    fn sync(&self) -> io::Result<()> {
        File::open(&self.directory)
            .and_then(|directory| directory.sync_all())
            .context("sync", &self.directory)
    }
}

/// Announces the storage directory on the Node, and removes the folders of deleted volumes; never returns. `client` and
/// `informers` act as the node.
pub async fn serve_local_path(
    client: Client,
    informers: Arc<Informers>,
    clock: Arc<dyn Clock>,
    options: Options,
) {
    let (folders, queue) = (Arc::new(Folders::new(&options.root)), Arc::new(WorkQueue::new(clock)));
    let (own_folders, own_queue) = (Arc::clone(&folders), Arc::clone(&queue));
    let node = informers.cache_of::<Node>(Selection::one("", &options.node_name));
    let _subscription = node.subscribe(move |event| {
        if let Some(Object::Node(node)) = event.object()
            && (!is_announced(node, &own_folders) || deletions(node).next().is_some())
        {
            own_queue.add(());
        }
    });
    tokio::join!(informers.run(), queue.run(1, |()| sync(&client, &options.node_name, &folders)));
}

async fn sync(client: &Client, node_name: &str, folders: &Arc<Folders>) -> Result<(), ApiError> {
    let path = &Node::path("", node_name);
    let Some(node) = client.find::<Node>(path).await? else { return Ok(()) };
    let annotate =
        |key: String, value: String| client.patch_metadata(path, json!({ "annotations": { key: value } }));
    if !is_announced(&node, folders) {
        annotate(DIRECTORY.to_owned(), folders.directory.to_string_lossy().into_owned()).await?;
    }
    let mut result = Ok(());
    for (volume, state) in deletions(&node).collect::<Vec<_>>() {
        let outcome = match delete(client, node_name, folders, volume).await {
            Ok(()) => {
                tracing::info!(volume, "removed the folder of a deleted volume");
                DELETED.to_owned()
            }
            Err(error) => {
                result = Err(ApiError::new(error.to_string()));
                format!("{FAILED_PREFIX}{error}")
            }
        };
        if outcome != state {
            annotate(format!("{DELETION_PREFIX}{volume}"), outcome).await?;
        }
    }
    result
}

/// Removes the folder of a volume, if the volume itself calls for that.
async fn delete(client: &Client, node: &str, folders: &Arc<Folders>, name: &str) -> io::Result<()> {
    if !is_name(name) {
        return Err(io::Error::other(format!("{name:?} is not the name of a volume")));
    }
    let volume: Value = client.get(&PersistentVolume::path("", name)).await.map_err(io::Error::other)?;
    let spec = &volume["spec"];
    let is_to_delete = volume["metadata"]["annotations"][NODE] == node
        && volume["status"]["phase"] == "Released"
        && spec["persistentVolumeReclaimPolicy"] == "Delete"
        && spec["claimRef"]["uid"].as_str().is_some_and(|uid| !uid.is_empty());
    if !is_to_delete {
        return Err(io::Error::other("it is not a released volume of this node with the policy Delete"));
    }
    let path = spec["local"]["path"].as_str().or(spec["hostPath"]["path"].as_str());
    let (folders, name, path) =
        (Arc::clone(folders), name.to_owned(), PathBuf::from(path.unwrap_or_default()));
    spawn_blocking(move || folders.remove(&name, &path)).await.map_err(io::Error::other)?
}

fn is_announced(node: &Node, folders: &Folders) -> bool {
    node.metadata.annotations.get(DIRECTORY) == Some(&*folders.directory.to_string_lossy())
}

/// The volumes whose folders are to be removed, with the states of their requests.
fn deletions(node: &Node) -> impl Iterator<Item = (&str, &str)> {
    let open = node.metadata.annotations.iter().filter(|(_, state)| *state != DELETED);
    open.filter_map(|(key, state)| Some((key.strip_prefix(DELETION_PREFIX)?, state)))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use keelson_client::User;
    use keelson_client::volume::local_path::REQUESTED;

    use super::*;
    use crate::testing::{Server, TestClock, in_mount_namespace, mount_tmpfs, until};

    fn mode(path: &Path) -> u32 {
        path.metadata().unwrap().permissions().mode() & 0o777
    }

    #[test]
    fn a_folder_is_made_once_and_only_in_the_storage_directory() {
        let root = tempfile::tempdir().unwrap();
        let (folders, storage) = (Folders::new(root.path()), root.path().join(STORAGE));
        for foreign in ["pvc-1_n_c", "storage/pvc-2_n_c", "storage/../pvc-1_n_c", "storage/a/pvc-1_n_c"] {
            folders.create("pvc-1", &root.path().join(foreign)).unwrap();
        }
        assert_eq!(fs::read_dir(root.path()).unwrap().count(), 0);
        let folder = storage.join("pvc-1_n_c");
        folders.create("pvc-1", &folder).unwrap();
        assert_eq!((mode(&storage), mode(&folder)), (0o700, 0o777));
        fs::set_permissions(&folder, Permissions::from_mode(0o750)).unwrap();
        folders.create("pvc-1", &folder).unwrap();
        assert_eq!(mode(&folder), 0o750, "the mode that a database has set stays");
    }

    #[test]
    fn a_removal_takes_one_folder_and_follows_no_link() {
        let root = tempfile::tempdir().unwrap();
        let (folders, storage) = (Folders::new(root.path()), root.path().join(STORAGE));
        folders.remove("pvc-1", &storage.join("pvc-1_n_c")).unwrap();
        let kept = ["pvc-10_n_c", "pvc-1_copy", "_other", "../pvc-1_n_c", "pvc-10_n_c/pvc-1_n_c"];
        for name in kept.iter().chain(&["pvc-1_n_c"]) {
            fs::create_dir_all(storage.join(name).join("data")).unwrap();
        }
        for link in ["pvc-1_n_c/link", "pvc-2_n_c", "pvc-3_n_c"] {
            symlink(storage.join("pvc-10_n_c"), storage.join(link)).unwrap();
        }
        for (volume, path) in [
            ("pvc-1", "pvc-10_n_c"),
            ("pvc", "pvc-10_n_c"),
            ("", "_other"),
            ("pvc-1", ""),
            ("pvc-1", "../pvc-1_n_c"),
            ("pvc-1", "pvc-1_n_c/.."),
            ("pvc-1", "pvc-2_n_c/pvc-1_n_c"),
        ] {
            folders.remove(volume, &storage.join(path)).expect_err(path);
        }
        for (volume, path) in [("pvc-1", "pvc-1_n_c"), ("pvc-2", "pvc-2_n_c/"), ("pvc-3", "pvc-3_n_c/.")] {
            folders.remove(volume, &storage.join(path)).unwrap();
            storage.join(format!("{volume}_n_c")).symlink_metadata().expect_err(path);
        }
        for name in kept {
            assert!(storage.join(name).join("data").exists(), "{name}");
        }
    }

    /// Runs the node `one` with a request for each volume; returns the Node's annotations as it first wrote them. A volume is
    /// released with the policy `Delete`, but for the value at a JSON pointer; null at the empty one leaves it out.
    fn answers(root: &Path, volumes: &[(&str, &str, Value)]) -> impl Fn(&str) -> String + use<> {
        let clock = TestClock::new();
        let server = Server::new(&clock);
        let mut annotations = json!({});
        for (name, pointer, value) in volumes {
            let folder = root.join(format!("storage/{name}_n_c"));
            fs::create_dir_all(&folder).unwrap();
            annotations[format!("{DELETION_PREFIX}{name}")] = REQUESTED.into();
            let mut volume = json!({
                "metadata": { "annotations": { NODE: "one" } },
                "spec": { "persistentVolumeReclaimPolicy": "Delete", "claimRef": { "uid": "u" }, "local": { "path": folder } },
                "status": { "phase": "Released" },
            });
            *volume.pointer_mut(pointer).unwrap() = value.clone();
            if !volume.is_null() {
                server.put(&format!("persistentvolumes/{name}"), volume);
            }
        }
        server.put("nodes/one", json!({ "metadata": { "annotations": annotations } }));
        let client = Client::new(server.clone(), User::new("system:node:one", []), "test");
        let informers = Informers::new(client.clone(), clock.clone());
        let options = Options { root: root.to_owned(), node_name: "one".to_owned() };
        let written = move |key: &str| {
            let patches = server.requests("nodes/one");
            patches.iter().find_map(|patch| patch["metadata"]["annotations"][key].as_str().map(str::to_owned))
        };
        tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(async {
            tokio::spawn(serve_local_path(client, informers, clock, options));
            let keys = annotations.as_object().unwrap();
            until("all requests are answered", || keys.keys().all(|key| written(key).is_some())).await;
        });
        assert_eq!(written(DIRECTORY).map(PathBuf::from), Some(root.join(STORAGE)));
        move |volume: &str| written(&format!("{DELETION_PREFIX}{volume}")).unwrap()
    }

    #[test]
    fn a_request_removes_only_the_folder_of_a_released_volume_with_the_policy_delete() {
        let root = tempfile::tempdir().unwrap();
        let volumes = [
            ("released", "/status/phase", json!("Released")),
            ("retained", "/spec/persistentVolumeReclaimPolicy", json!("Retain")),
            ("bound", "/status/phase", json!("Bound")),
            ("rescued", "/spec/claimRef", Value::Null),
            ("foreign", "/metadata/annotations", json!({ NODE: "two" })),
            ("borrowed", "/spec/local/path", json!(root.path().join("storage/retained_n_c"))),
            ("missing", "", Value::Null),
        ];
        let answer = answers(root.path(), &volumes);
        for (name, ..) in volumes {
            let (answer, is_kept) = (answer(name), root.path().join(format!("storage/{name}_n_c")).exists());
            assert_eq!(is_kept, name != "released", "{name}: {answer}");
            assert!(answer.starts_with(if is_kept { FAILED_PREFIX } else { DELETED }), "{name}: {answer}");
        }
    }

    #[test]
    #[ignore = "stage unit"]
    fn a_mount_in_a_folder_stops_its_removal_and_is_reported() {
        let Some(root) = in_mount_namespace() else { return };
        let disk = root.join("storage/busy_n_c/disk");
        mount_tmpfs(&disk);
        fs::write(disk.join("file"), "").unwrap();
        let failure = answers(&root, &[("busy", "/status/phase", json!("Released"))])("busy");
        assert!(failure.starts_with(FAILED_PREFIX) && failure.contains("is a mount point"), "{failure}");
        assert!(disk.join("file").exists());
    }
}
