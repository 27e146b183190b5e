//! The runtime of the node agent on the Container Runtime Interface: it carries out the pod machine's actions.
//!
//! # Invariants
//! - A call that hangs holds only its pod: each pod has its own queue, each container its own task.
//! - An action first looks what exists, and adopts the result of an earlier call whose answer was lost.
//! - While the container runtime is away, calls are repeated and nothing is reported.
//! - All state about pods is rebuilt from the runtime's labels and annotations.
//!
//! Cost: an idle pod has no timer. The node lists containers every 10 s, or every second if the runtime has no events.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kuberuntime`, `pkg/kubelet/images`, `pkg/kubelet/pleg`.

mod calls;
mod cgroups;
mod cleanup;
mod container;
mod container_config;
mod endpoints;
mod files;
mod image_gc;
mod images;
mod instance;
mod manager;
mod pleg;
mod pod;
mod pull_records;
mod recovery;
mod sandbox;
mod shutdown;
mod status;
mod task_exits;
#[cfg(test)]
mod tests;
mod unsynced;

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use keelson_client::{Client, Clock, Informers};
use keelson_node::runtime::{
    Action, FoundPod, NodeImage, PodRef, RealRuntime, Reports, Runtime, RuntimeStatus,
};
use keelson_volumes::Volumes;

pub use cgroups::PodCgroups;
pub use endpoints::Endpoints;
pub use image_gc::ImageGc;
pub use images::LocalImages;
use manager::Manager;
use pleg::Source;
pub use unsynced::Unsynced;

/// The settings of a [`KubeRuntime`].
pub struct Options {
    /// Facts and directories of the node.
    pub node: keelson_podconfig::Node,
    /// The directory of the links to container logs, which log collectors read.
    pub container_logs_dir: PathBuf,
    /// The node's resolver file; none if pods inherit nothing from it.
    pub resolv_conf: Option<PathBuf>,
    /// The home directory, for the node's registry credentials.
    pub home: Option<PathBuf>,
    /// The most processes of a pod.
    pub pod_pids_limit: Option<i64>,
    /// The thresholds of image garbage collection.
    pub image_gc: ImageGc,
    /// The folder of the marks of [`Unsynced`]; none if the runtime's files are not the agent's to sync.
    pub unsynced_dir: Option<PathBuf>,
}

/// The surroundings of a [`KubeRuntime`].
pub struct Ports {
    /// The container runtime.
    pub cri: keelson_cri::Client,
    /// The API as the node's user, for RuntimeClasses.
    pub client: Client,
    /// The source of the Services that containers get variables for.
    pub informers: Arc<Informers>,
    /// Time and randomness.
    pub clock: Arc<dyn Clock>,
    /// The cgroups of pods.
    pub cgroups: Arc<dyn PodCgroups>,
    /// The volumes, Secrets and ConfigMaps of pods.
    pub volumes: Volumes,
    /// Images of other container engines on this machine.
    pub local_images: Option<Arc<dyn LocalImages>>,
    /// The built-in service proxies; without them a deleted pod gets its stop signal at once.
    pub endpoints: Option<Arc<dyn Endpoints>>,
}

/// A [`RealRuntime`] on a CRI socket. Dropping it ends its tasks and touches no container.
pub struct KubeRuntime {
    manager: Arc<Manager>,
}

impl KubeRuntime {
    /// Starts watching the container runtime and collecting its garbage.
    ///
    /// # Panics
    /// Outside a tokio runtime.
    pub fn new(options: Options, ports: Ports) -> Arc<KubeRuntime> {
        let informers = Arc::clone(&ports.informers);
        let manager = Arc::new(Manager::new(options, ports));
        manager.spawn(async move { informers.run().await });
        manager.spawn(Arc::clone(&manager).follow_events(Source::Cri));
        manager.spawn(Arc::clone(&manager).follow_events(Source::TaskExits));
        manager.spawn(Arc::clone(&manager).poll());
        manager.spawn(Arc::clone(&manager).collect_containers());
        manager.spawn(Arc::clone(&manager).collect_images());
        Arc::new(KubeRuntime { manager })
    }

    /// Removes the containers of a pod that has terminated, with their logs.
    ///
    /// # Errors
    /// The container runtime's; likewise below.
    pub async fn remove_containers(&self, uid: &str) -> Result<(), keelson_cri::Status> {
        for container in self.manager.containers(Some(uid)).await? {
            self.manager.remove_container(&container.id).await?;
        }
        Ok(())
    }

    /// Removes all images that nothing uses, unless their collection is off.
    pub async fn remove_images(&self) -> Result<(), keelson_cri::Status> {
        match self.manager.options.image_gc.high_percent {
            100 => Ok(()),
            _ => self.manager.remove_images(u64::MAX).await.map(drop),
        }
    }

    /// Stops all pods for a shutdown of the machine, each within its grace period and `grace_max`. No action may follow.
    pub async fn shut_down(&self, grace_max: Duration) -> Result<(), keelson_cri::Status> {
        self.manager.shut_down(grace_max).await
    }
}

impl Drop for KubeRuntime {
    fn drop(&mut self) {
        self.manager.close();
    }
}

impl Runtime for KubeRuntime {
    fn begin(&self, pod: PodRef<'_>, action: Action, reports: &Arc<dyn Reports>) {
        self.manager.begin(pod, action, reports);
    }
}

impl RealRuntime for KubeRuntime {
    fn list(&self) -> BoxFuture<'_, Result<Vec<FoundPod>, String>> {
        Box::pin(self.manager.find_pods())
    }

    fn release_pod<'a>(&'a self, uid: &'a str) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(self.manager.release_pod(uid))
    }

    fn remove_pod<'a>(&'a self, uid: &'a str) -> BoxFuture<'a, Result<(), String>> {
        Box::pin(self.manager.remove_pod(uid))
    }

    fn status(&self) -> BoxFuture<'_, Result<RuntimeStatus, String>> {
        Box::pin(self.manager.runtime_status())
    }

    fn images(&self) -> BoxFuture<'_, Result<Vec<NodeImage>, String>> {
        Box::pin(self.manager.node_images())
    }
}
