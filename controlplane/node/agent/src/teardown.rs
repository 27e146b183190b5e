//! `keelson down`: removes the containers of an agent's own containerd, and all that was made for them.
//!
//! # Invariants
//! - Only a root directory that an agent has claimed is touched, and the places that its [`Installation`] names.
//! - Every step works without the earlier ones, so a second run finishes an interrupted one.
//! - The folders of persistent volumes are never removed: only the deletion of their claims does that.
//! - Mounts are removed before folders, and no removal crosses a mount.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use futures::future;
use keelson_client::Clock;
use keelson_cri::{Client, Status, v1};

use crate::containerd::{self, Containerd};
use crate::error::{chain, need_root};
use crate::images::pause::sha256;
use crate::lock::{self, Lock};
use crate::process::{self, Process};
use crate::{Error, Installation, files, systemd};

/// The time of the supervisor and the agent to end, and of containers after their stop signal.
const PROCESS_GRACE: Duration = Duration::from_secs(10);
const CONTAINER_GRACE_SECONDS: i64 = 5;
/// After this time containers are removed without containerd.
const RUNTIME_TIME: Duration = Duration::from_secs(60);
/// Killed processes leave their cgroups within this time.
const CGROUP_TIME: Duration = Duration::from_secs(20);
/// The entries of the root directory that belong to pods or to one cluster.
const OF_PODS: [&str; 6] = ["reserve", "pods", "logs", "pki", "network", "cni"];

/// The outcome of [`down`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Removed {
    /// The root directory holds no node.
    Nothing,
    /// The node is gone, with this number of pods.
    Node {
        /// The pods that containerd knew.
        pods: usize,
    },
}

/// Stops the agent of a root directory and removes its pods, containerd, mounts, cgroups, interfaces and rules. With `purge` the
/// images and programs go too.
///
/// # Errors
/// The first step that failed; the later ones were still tried.
pub async fn down(root_dir: &Path, purge: bool, clock: Arc<dyn Clock>) -> Result<Removed, Error> {
    need_root("keelson down")?;
    if !root_dir.join(files::MARK).exists() {
        if !root_dir.join(lock::AGENT).exists() {
            return Ok(Removed::Nothing);
        }
        return Err(Error::new(
            format!("the agent of {} has no containerd of its own", root_dir.display()),
            "its containers are those of --container-runtime-endpoint: remove them with kubectl drain",
        ));
    }
    files::claim(root_dir, "--root-dir")?;
    if let Some(unit) = unit_of(root_dir).await {
        return Err(Error::new(
            format!("the node is run by {unit}, which would start it again"),
            format!("run systemctl disable --now {unit}, then this command again"),
        ));
    }
    let mut locks = Vec::new();
    for name in [lock::SUPERVISOR, lock::AGENT] {
        if let Some(holder) = lock::holder(root_dir, name).and_then(Process::open) {
            holder.stop(&*clock, PROCESS_GRACE).await;
        }
        locks.push(Lock::acquire(root_dir, name, &*clock).await?);
    }
    let Some(installation) = Installation::read(root_dir)? else {
        // A first start has failed before it ran containerd.
        if purge {
            remove_claimed(root_dir)?;
        }
        return Ok(Removed::Nothing);
    };
    // A reboot has emptied it. An agent with another root directory may have taken it since.
    files::claim(&installation.state_dir, "--state-dir")?;
    locks.push(Lock::acquire(&installation.state_dir, lock::AGENT, &*clock).await?);

    let pods = process::within(&*clock, RUNTIME_TIME, remove_pods(&installation, &clock)).await;
    let pods = pods.unwrap_or_else(|| Err("it does not answer".to_owned())).unwrap_or_else(|error| {
        tracing::warn!(error, "containerd cannot remove the pods; killing their processes");
        0
    });
    containerd::stop(&installation, &*clock).await;
    let cgroups = remove_cgroups(&installation, &*clock).await;
    let shims = installation.shims();
    future::join_all(shims.iter().map(|shim| shim.stop(&*clock, Duration::ZERO))).await;
    installation.cgroups().iter().for_each(keelson_cgroups::Cgroups::remove_shelter);
    let sockets = shim_sockets(&installation).iter().try_for_each(|socket| files::remove(socket));
    let network = keelson_network::teardown(&installation.network_paths()).map_err(|error| {
        Error::new(format!("cannot remove the pod network: {}", chain(&error)), "run keelson down again")
    });
    let state = sockets.and_then(|()| remove_claimed(&installation.state_dir));
    // The network's record and the installation's are needed for another attempt.
    cgroups.and(network).and(state)?;
    OF_PODS.iter().try_for_each(|name| files::remove(&root_dir.join(name)))?;
    if purge {
        remove_claimed(root_dir)?;
    }
    Ok(Removed::Node { pods })
}

/// The unit of systemd that runs the agent of a root directory, and restarts it.
pub async fn unit_of(root_dir: &Path) -> Option<String> {
    systemd::restarting_unit(
        [lock::SUPERVISOR, lock::AGENT].iter().find_map(|name| lock::holder(root_dir, name))?,
    )
    .await
}

/// Stops and removes all sandboxes with their containers; the number of pods.
async fn remove_pods(installation: &Installation, clock: &Arc<dyn Clock>) -> Result<usize, String> {
    Containerd::start(installation, Arc::clone(clock)).await.map_err(|error| error.to_string())?;
    let client = &Client::new(installation.socket());
    let text = |status: Status| keelson_cri::error_text(&status);
    let containers =
        client.list_containers(v1::ListContainersRequest::default()).await.map_err(text)?.containers;
    let stop = |container: v1::Container| {
        client.stop_container(v1::StopContainerRequest {
            container_id: container.id,
            timeout: CONTAINER_GRACE_SECONDS,
        })
    };
    // Stopping its sandbox kills a container that could not be stopped here.
    drop(future::join_all(containers.into_iter().map(stop)).await);
    let sandboxes = client.list_pod_sandbox(v1::ListPodSandboxRequest::default()).await.map_err(text)?.items;
    let remove = async |sandbox: &v1::PodSandbox| {
        client.stop_pod_sandbox(v1::StopPodSandboxRequest { pod_sandbox_id: sandbox.id.clone() }).await?;
        client.remove_pod_sandbox(v1::RemovePodSandboxRequest { pod_sandbox_id: sandbox.id.clone() }).await
    };
    let removed = future::join_all(sandboxes.iter().map(remove)).await;
    removed.into_iter().try_for_each(|result| result.map(drop)).map_err(text)?;
    let uids = sandboxes.iter().filter_map(|sandbox| sandbox.metadata.as_ref()).map(|metadata| &metadata.uid);
    Ok(uids.collect::<std::collections::BTreeSet<_>>().len())
}

async fn remove_cgroups(installation: &Installation, clock: &dyn Clock) -> Result<(), Error> {
    let root = &installation.cgroup_root;
    let failed =
        |error| Error::new(format!("cannot remove the cgroup {root}: {error}"), "run keelson down again");
    let cgroups = installation.cgroups().map_err(failed)?;
    process::wait_until(clock, CGROUP_TIME, || cgroups.remove_all().is_ok()).await;
    cgroups.remove_all().map_err(failed)
}

/// The sockets that killed shims leave in the folder of all containerds. Each is named by a hash of its containerd and its task.
fn shim_sockets(installation: &Installation) -> Vec<PathBuf> {
    let tasks = fs::read_dir(installation.tasks_dir());
    let socket = |task: fs::DirEntry| {
        let name = installation.socket().join("k8s.io").join(task.file_name());
        Path::new("/run/containerd/s").join(sha256(name.as_os_str().as_encoded_bytes()))
    };
    tasks.into_iter().flatten().flatten().map(socket).collect()
}

/// The directory of a root directory's persistent volumes, unless it is absent or empty.
pub fn volumes_in(root_dir: &Path) -> Option<PathBuf> {
    let storage = root_dir.join(keelson_volumes::STORAGE);
    let is_needed = fs::read_dir(&storage)
        .map_or_else(|error| error.kind() != ErrorKind::NotFound, |mut entries| entries.next().is_some());
    is_needed.then_some(storage)
}

/// Removes a claimed folder, but for persistent volumes. If it is itself a mount point or a link, it was the operator's
/// and stays, empty.
fn remove_claimed(folder: &Path) -> Result<(), Error> {
    let entries = fs::read_dir(folder).map_err(Error::io("read", folder))?;
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.retain(|path| !path.ends_with("lost+found"));
    if let Some(volumes) = volumes_in(folder) {
        // With the mark the next agent accepts the folder.
        paths.retain(|path| *path != volumes && !path.ends_with(files::MARK));
    }
    // The folders first: the record and the mark locate them for another attempt.
    paths.sort_by_key(|path| (!path.is_dir(), path.ends_with(files::MARK)));
    paths.iter().try_for_each(|path| files::remove(path))?;
    drop(fs::remove_dir(folder));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_purge_keeps_the_folders_of_volumes_and_nothing_else() {
        for has_volume in [true, false] {
            let parent = tempfile::tempdir().unwrap();
            let root = parent.path().join("root");
            let volume = if has_volume { "storage/pvc-1_n_c" } else { "storage" };
            ["containerd", volume].iter().for_each(|name| fs::create_dir_all(root.join(name)).unwrap());
            fs::write(root.join(files::MARK), "").unwrap();
            remove_claimed(&root).unwrap();
            let left = ["", volume, files::MARK, "containerd"].map(|name| root.join(name).exists());
            assert_eq!(left, [has_volume, has_volume, has_volume, false]);
        }
    }
}
