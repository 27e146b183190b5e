//! The end of all pods at a shutdown of the machine.
//!
//! # Invariants
//! - Containers get their preStop hook and their pod's grace period, sidecars after the others.
//! - No pod fails for it, and none succeeds: after the boot each goes on by its restart policy.

use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use keelson_cri::v1::{self, ContainerState};
use keelson_cri::{Status, labels};

use crate::instance::{GRACE_MIN, Stage};
use crate::manager::Manager;
use crate::status::{Inventory, container_name, text};

impl Manager {
    /// Stops all pods side by side. No action may follow.
    pub(crate) async fn shut_down(self: &Arc<Self>, grace_max: Duration) -> Result<(), Status> {
        self.all_pods().iter().for_each(|pod| pod.cancel_starts());
        let pods = self.inventory(None).await?.by_pod();
        join_all(pods.iter().map(|(uid, found)| self.shut_down_pod(uid, found, grace_max)))
            .await
            .into_iter()
            .collect()
    }

    async fn shut_down_pod(
        self: &Arc<Self>,
        uid: &str,
        found: &Inventory,
        grace_max: Duration,
    ) -> Result<(), Status> {
        let (pod, began) = (self.pod(uid), self.clock.uptime());
        let object = pod.object();
        let is_init = |container: &&v1::Container| {
            let mut specs = object["spec"]["initContainers"].as_array().into_iter().flatten();
            specs.any(|spec| spec["name"] == container_name(container))
        };
        let stop = async |container: &v1::Container| {
            let Some(instance) = self.watch_orphan(&pod, container) else { return Ok(()) };
            let seconds = text(&container.annotations, labels::TERMINATION_GRACE_PERIOD).parse();
            instance
                .stop(Stage::Signal, began + seconds.map_or(GRACE_MIN, Duration::from_secs).min(grace_max));
            instance.ended().await;
            if object["spec"]["restartPolicy"] == "Always" {
                return Ok(());
            }
            // The exit code 0 of an interrupted job would count as its success. Its log stays.
            self.cri
                .remove_container(v1::RemoveContainerRequest { container_id: container.id.clone() })
                .await
                .map(drop)
        };
        let running =
            found.containers.iter().filter(|container| container.state() == ContainerState::ContainerRunning);
        let (init, main): (Vec<_>, Vec<_>) = running.partition(is_init);
        let mut outcomes = join_all(main.into_iter().map(&stop)).await;
        // The newest is the first.
        for container in init {
            outcomes.push(stop(container).await);
        }
        outcomes.push(self.stop_pod(&pod).await);
        outcomes.into_iter().collect()
    }
}
