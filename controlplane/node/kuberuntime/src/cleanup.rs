//! The release and removal of pods, and the garbage collection of containers, sandboxes and logs.
//!
//! # Invariants
//! - Of each container of a pod the newest exited run stays, with its log, until the pod is removed.
//! - Only the pod machine says that a pod is gone. Collection never touches a running container of any other pod.
//! - A pod's directory and cgroup go only after its sandboxes have stopped.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kuberuntime/kuberuntime_gc.go`, `pkg/kubelet/kubelet_pods.go` (`HandlePodCleanups`).

use std::collections::HashSet;
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use keelson_cri::v1::{self, ContainerState};
use keelson_cri::{Status, error_text, labels};

use crate::calls::found;
use crate::files::{self, blocking};
use crate::instance::{GRACE_MIN, Stage};
use crate::manager::Manager;
use crate::pod::{Pod, VolumeState};
use crate::status::{self, Inventory, container_name, is_ready, text};

/// The period of container garbage collection.
const PERIOD: Duration = Duration::from_secs(60);
/// The time for which a removed pod is remembered; longer than any call that creates something.
const REMOVED_TIME: Duration = Duration::from_secs(600);

/// Sandboxes and containers to remove, by ID.
#[derive(Debug, Default, PartialEq)]
struct Garbage {
    containers: Vec<String>,
    sandboxes: Vec<String>,
}

impl Manager {
    pub(crate) async fn release_pod(&self, uid: &str) -> Result<(), String> {
        let pod = self.checked_pod(uid)?;
        pod.cancel_starts();
        let _turn = pod.turn.lock().await;
        self.release(&pod).await
    }

    pub(crate) async fn remove_pod(self: &Arc<Self>, uid: &str) -> Result<(), String> {
        let failed = |error: Status| error_text(&error);
        let pod = self.checked_pod(uid)?;
        pod.state.lock().is_removed = true;
        pod.cancel_starts();
        let _turn = pod.turn.lock().await;
        self.stop_orphan(&pod).await.map_err(failed)?;
        self.release(&pod).await?;
        let Inventory { sandboxes, containers } = self.inventory(Some(uid)).await.map_err(failed)?;
        let garbage = Garbage {
            containers: containers.into_iter().map(|container| container.id).collect(),
            sandboxes: sandboxes.into_iter().map(|sandbox| sandbox.id).collect(),
        };
        self.remove(&garbage).await.map_err(failed)?;
        self.volumes
            .remove_pod(uid)
            .await
            .map_err(|error| format!("cannot remove the pod's directory: {error}"))?;
        let (logs, owner) = (self.options.node.pod_logs_dir.clone(), uid.to_owned());
        let removed = blocking(move || files::remove_pod_logs(&logs, &owner)).await;
        removed.map_err(|error| format!("cannot remove the pod's logs: {error}"))?;
        self.pods.lock().remove(uid);
        self.removed.lock().insert(uid.to_owned(), self.clock.uptime());
        Ok(())
    }

    fn checked_pod(&self, uid: &str) -> Result<Arc<Pod>, String> {
        match status::is_uid(uid) {
            true => Ok(self.pod(uid)),
            false => Err(format!("pod UID {uid:?} is invalid: it must consist of letters, digits and '-'")),
        }
    }

    async fn release(&self, pod: &Pod) -> Result<(), String> {
        pod.state.lock().sandbox = None;
        self.stop_pod(pod).await.map_err(|error| error_text(&error))?;
        let _turn = pod.volumes_turn.lock().await;
        pod.state.lock().volumes = VolumeState::Released;
        let (cgroups, uid) = (Arc::clone(&self.cgroups), pod.uid.clone());
        // First, as it kills a stray process that may still use a volume.
        let removed = blocking(move || cgroups.remove(&uid)).await;
        removed.map_err(|error| format!("cannot remove the pod's cgroup: {error}"))?;
        self.volumes
            .tear_down(&pod.uid)
            .await
            .map_err(|error| format!("cannot unmount the pod's volumes: {error}"))
    }

    /// Stops the containers of a pod that the API no longer has, and waits for their end.
    async fn stop_orphan(self: &Arc<Self>, pod: &Arc<Pod>) -> Result<(), Status> {
        let inventory = self.inventory(Some(&pod.uid)).await?;
        let is_live = |container: &&v1::Container| {
            matches!(container.state(), ContainerState::ContainerRunning | ContainerState::ContainerUnknown)
        };
        let live: Vec<_> = inventory.containers.iter().filter(is_live).collect();
        // An HTTP hook needs the address.
        if !live.is_empty()
            && pod.ip().is_empty()
            && let Some((sandbox, true)) = inventory.current_sandbox()
            && let Ok(Some(status)) = self.sandbox_status(&sandbox.id).await
            && let Some(addresses) = status::addresses(&status)
        {
            let own = addresses.iter().map(ToString::to_string).collect();
            pod.state.lock().ips = if addresses.is_empty() { self.options.node.ips.clone() } else { own };
        }
        let asked = pod.object()["metadata"]["deletionGracePeriodSeconds"].as_u64();
        for container in live {
            let noted = |key| text(&container.annotations, key).parse().ok();
            let seconds =
                asked.or(noted(labels::DELETION_GRACE_PERIOD)).or(noted(labels::TERMINATION_GRACE_PERIOD));
            if let Some(instance) = self.watch_orphan(pod, container) {
                instance.stop(Stage::Signal, self.after(seconds.map_or(GRACE_MIN, Duration::from_secs)));
            }
        }
        let instances = pod.instances();
        // Those that the list no longer has end here, without waiting for the next poll.
        instances.iter().for_each(|instance| instance.poke());
        join_all(instances.iter().map(|instance| instance.ended())).await;
        Ok(())
    }

    /// Removes a container with its log, the link to it, and its termination log.
    pub(crate) async fn remove_container(&self, id: &str) -> Result<(), Status> {
        // The files go first: without the container nothing would name them. The log of an aborted start is that of the run
        // that took its place.
        if let Ok(Some(status)) = self.container_status(id).await
            && !status::is_aborted(&status)
        {
            self.remove_files(status).await;
        }
        found(self.cri.remove_container(v1::RemoveContainerRequest { container_id: id.to_owned() }).await)
            .map(drop)
    }

    /// Removes a container's log, the link to it, and its termination log.
    pub(crate) async fn remove_files(&self, status: v1::ContainerStatus) {
        let (id, link) = (status.id.clone(), files::log_link(&self.options.container_logs_dir, &status));
        let node = &self.options.node;
        let (root, logs) = (node.root_dir.clone(), node.pod_logs_dir.clone());
        if let Err(error) =
            blocking(move || files::remove_container_files(&status, &link, &root, &logs)).await
        {
            tracing::warn!(id, %error, "cannot remove the log of a container");
        }
    }

    async fn remove(&self, garbage: &Garbage) -> Result<(), Status> {
        for id in &garbage.containers {
            self.remove_container(id).await?;
        }
        for id in &garbage.sandboxes {
            self.stop_sandbox(id).await?;
            found(
                self.cri.remove_pod_sandbox(v1::RemovePodSandboxRequest { pod_sandbox_id: id.clone() }).await,
            )?;
        }
        Ok(())
    }

    /// Collects the garbage of one pod, after the step that is under way.
    pub(crate) fn prune_later(self: &Arc<Self>, pod: &Arc<Pod>) {
        let (manager, pod) = (Arc::clone(self), Arc::clone(pod));
        self.spawn(async move {
            // A deleted pod loses everything soon.
            if !pod.is_deleting()
                && let Err(error) = manager.prune(&pod).await
            {
                tracing::debug!(pod = pod.full_name(), %error, "cannot remove old containers");
            }
        });
    }

    async fn prune(&self, pod: &Pod) -> Result<(), Status> {
        let garbage = {
            // With the turn, no container or sandbox is just being made or adopted.
            let _turn = pod.turn.lock().await;
            let inventory = self.inventory(Some(&pod.uid)).await?;
            let watched: Vec<_> = pod.instances().iter().map(|instance| instance.id.hex()).collect();
            let mut garbage = garbage(&inventory, pod.sandbox().as_ref().map(|sandbox| sandbox.id.as_str()));
            garbage.containers.retain(|id| !watched.contains(id));
            garbage
        };
        self.remove(&garbage).await
    }

    pub(crate) async fn collect_containers(self: Arc<Self>) {
        loop {
            self.clock.sleep(PERIOD).await;
            if let Err(error) = self.sweep().await {
                tracing::debug!(%error, "cannot collect containers");
            }
        }
    }

    async fn sweep(self: &Arc<Self>) -> Result<(), Status> {
        // Before the list, so that each record is of a container that the list can have.
        let exits = self.recorded_exits().await?;
        let inventory = self.inventory(None).await?;
        let ids: HashSet<String> =
            inventory.containers.iter().map(|container| container.id.clone()).collect();
        self.removed.lock().retain(|_, at| !self.until(*at + REMOVED_TIME).is_zero());
        for (uid, inventory) in inventory.by_pod() {
            let known = self.pods.lock().get(&uid).cloned();
            match known {
                Some(pod) => {
                    let current = pod.sandbox().map(|sandbox| sandbox.id.clone());
                    if garbage(&inventory, current.as_deref()) != Garbage::default() {
                        self.prune_later(&pod);
                    }
                }
                None if self.removed.lock().contains_key(&uid) => {
                    let manager = Arc::clone(self);
                    self.spawn(async move {
                        if let Err(error) = manager.remove_pod(&uid).await {
                            tracing::warn!(uid, error, "cannot remove the remains of a pod");
                            // The next sweep finds it unknown, and tries again.
                            manager.pods.lock().remove(&uid);
                        }
                    });
                }
                None => {}
            }
        }
        self.forget_exits(exits.difference(&ids).cloned().collect()).await?;
        let links = self.options.container_logs_dir.clone();
        if let Err(error) = blocking(move || files::remove_dead_links(&links, &ids)).await {
            tracing::warn!(%error, "cannot remove dead links to container logs");
        }
        Ok(())
    }
}

/// The garbage of one pod. `current`: its watched sandbox.
fn garbage(inventory: &Inventory, current: Option<&str>) -> Garbage {
    let (mut has_newer, mut has_exited) = (HashSet::new(), HashSet::new());
    let mut garbage = Garbage::default();
    let mut used = HashSet::new();
    for container in &inventory.containers {
        let name = container_name(container);
        let is_newest = has_newer.insert(name);
        let is_garbage = match container.state() {
            ContainerState::ContainerExited => !has_exited.insert(name),
            ContainerState::ContainerCreated => !is_newest,
            ContainerState::ContainerRunning | ContainerState::ContainerUnknown => false,
        };
        if is_garbage {
            garbage.containers.push(container.id.clone());
        } else {
            used.insert(container.pod_sandbox_id.as_str());
        }
    }
    for (newer, sandbox) in inventory.sandboxes.iter().enumerate() {
        // A ready one beside the current is the late result of a call that timed out.
        let is_spare = match current {
            Some(current) => sandbox.id != current,
            None => newer > 0 && !is_ready(sandbox),
        };
        if is_spare && !used.contains(sandbox.id.as_str()) {
            garbage.sandboxes.push(sandbox.id.clone());
        }
    }
    garbage
}
