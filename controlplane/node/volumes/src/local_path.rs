//! The folders of local-path volumes: the node's half of the provisioner.
//!
//! # Invariants
//! - A folder is made at its first mount, and appears with its final mode.
//! - Only entries of the storage directory are made or removed. A deletion names a volume, never a path.
//! - A deletion is confirmed by a live read first, and acknowledged once it is durable.

use std::fs::{self, File, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use keelson_client::views::{Node, Object, View};
use keelson_client::volume::local_path::{DELETED, DELETION_PREFIX, DIRECTORY, FAILED_PREFIX};
use keelson_client::{ApiError, Client, Clock, Informers, Selection, WorkQueue};
use parking_lot::Mutex;
use serde_json::json;
use tokio::task::spawn_blocking;

use crate::Options;
use crate::errors::{Context, if_exists};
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
    pub(crate) fn create(&self, volume: &str, folder: &Path) -> io::Result<()> {
        let _creation = self.creation.lock();
        if !self.is_folder_of(volume, folder) || if_exists(folder.symlink_metadata())?.is_some() {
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
    fn remove(&self, volume: &str) -> io::Result<()> {
        let Some(entries) = if_exists(fs::read_dir(&self.directory).context("read", &self.directory))? else {
            return Ok(());
        };
        for entry in entries {
            let path = entry.context("read", &self.directory)?.path();
            if self.is_folder_of(volume, &path) {
                remove_unmounted(&path)?;
            }
        }
        self.sync()
    }

    /// Whether a path is `VOLUME_NAMESPACE_CLAIM` in the directory. No name of an object has an underscore.
    fn is_folder_of(&self, volume: &str, path: &Path) -> bool {
        let owner = path.file_name().and_then(|name| Some(name.to_str()?.split_once('_')?.0));
        path.parent() == Some(&*self.directory) && owner == Some(volume) && !volume.is_empty()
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
    let path = Node::path("", &options.node_name);
    tokio::join!(informers.run(), queue.run(1, |()| sync(&client, &path, &folders)));
}

async fn sync(client: &Client, path: &str, folders: &Arc<Folders>) -> Result<(), ApiError> {
    let Some(node) = client.find::<Node>(path).await? else { return Ok(()) };
    let annotate =
        |key: String, value: String| client.patch_metadata(path, json!({ "annotations": { key: value } }));
    if !is_announced(&node, folders) {
        annotate(DIRECTORY.to_owned(), folders.directory.to_string_lossy().into_owned()).await?;
    }
    let mut result = Ok(());
    for (volume, state) in deletions(&node).collect::<Vec<_>>() {
        let (folders, name) = (Arc::clone(folders), volume.to_owned());
        let removed = spawn_blocking(move || folders.remove(&name)).await;
        let outcome = match removed.unwrap_or_else(|error| Err(io::Error::other(error))) {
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
        folders.remove("pvc-1").unwrap();
        for name in ["pvc-1_n_c", "pvc-10_n_c", "_other"] {
            fs::create_dir_all(storage.join(name).join("data")).unwrap();
        }
        symlink(storage.join("pvc-10_n_c"), storage.join("pvc-1_n_c/link")).unwrap();
        for volume in ["pvc-1", "", "..", "pvc"] {
            folders.remove(volume).unwrap();
        }
        assert!(!storage.join("pvc-1_n_c").exists());
        assert!(storage.join("pvc-10_n_c/data").exists() && storage.join("_other/data").exists());
    }

    #[test]
    fn the_node_announces_its_directory_and_reports_each_deletion() {
        let Some(root) = in_mount_namespace() else { return };
        let (free, busy) = (root.join("storage/pvc-1_n_c"), root.join("storage/pvc-2_n_c/disk"));
        fs::create_dir_all(&free).unwrap();
        mount_tmpfs(&busy);
        let clock = TestClock::new();
        let server = Server::new(&clock);
        let key = |volume: &str| format!("{DELETION_PREFIX}{volume}");
        let annotations = json!({ key("pvc-1"): REQUESTED, key("pvc-2"): REQUESTED });
        server.put("nodes/one", json!({ "metadata": { "annotations": annotations } }));
        let client = Client::new(server.clone(), User::new("system:node:one", []), "test");
        let informers = Informers::new(client.clone(), clock.clone());
        let options = Options { root: root.clone(), node_name: "one".to_owned() };
        let written = |key: &str| {
            let patches = server.requests("nodes/one");
            patches.iter().find_map(|patch| patch["metadata"]["annotations"][key].as_str().map(str::to_owned))
        };
        tokio::runtime::Builder::new_current_thread().enable_time().build().unwrap().block_on(async {
            tokio::spawn(serve_local_path(client, informers, clock, options));
            until("both requests are answered", || written(&key("pvc-2")).is_some()).await;
        });
        assert_eq!(written(DIRECTORY).map(PathBuf::from), Some(root.join(STORAGE)));
        assert_eq!((written(&key("pvc-1")).as_deref(), free.exists()), (Some(DELETED), false));
        let failure = written(&key("pvc-2")).unwrap();
        assert!(failure.starts_with(FAILED_PREFIX) && failure.contains("is a mount point"), "{failure}");
    }
}
