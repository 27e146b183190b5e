//! The pods that an earlier process has left on this machine.
//!
//! # Invariants
//! - Nothing is changed here.
//! - A container whose end is not known is given as running; its watch finds out. So a status call that hangs delays the other
//!   pods only for a bounded time, and makes up no exit.

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use futures::future::{join, try_join_all};
use keelson_cri::v1::{self, ContainerState};
use keelson_cri::{Status, error_text};
use keelson_node::runtime::{Addresses, ContainerId, FoundContainer, FoundPod, FoundSandbox, Run};

use crate::calls::is_away;
use crate::files::{self, blocking};
use crate::manager::Manager;
use crate::status::{self, Inventory, container_name};

/// The longest wait for the status of one sandbox or container.
const STATUS_TIMEOUT: Duration = Duration::from_secs(20);
/// The runs of a container that its status shows: the current and the last.
const RUNS: usize = 2;

impl Manager {
    pub(crate) async fn find_pods(&self) -> Result<Vec<FoundPod>, String> {
        let failed = |error: Status| error_text(&error);
        let mut pods = self.inventory(None).await.map_err(failed)?.by_pod();
        let (cgroups, logs) = (Arc::clone(&self.cgroups), self.options.node.pod_logs_dir.clone());
        let uids = blocking(move || {
            let logs = files::pod_log_directories(&logs)?.into_iter().map(|(uid, _)| uid);
            Ok(logs.chain(cgroups.uids()?).collect::<Vec<_>>())
        });
        let uids =
            uids.await.map_err(|error| format!("cannot list the logs and cgroups of pods: {error}"))?;
        let folders = self.volumes.pods_on_disk().await;
        let folders = folders.map_err(|error| format!("cannot list the directories of pods: {error}"))?;
        for uid in uids.into_iter().chain(folders).filter(|uid| status::is_uid(uid)) {
            pods.entry(uid).or_default();
        }
        pods.retain(|_, inventory| !inventory.is_static());
        try_join_all(pods.iter().map(|(uid, inventory)| self.find_pod(uid, inventory))).await.map_err(failed)
    }

    async fn find_pod(&self, uid: &str, inventory: &Inventory) -> Result<FoundPod, Status> {
        let current = inventory.current_sandbox();
        let mut counts: HashMap<&str, usize> = HashMap::new();
        let mut runs = Vec::new();
        for container in &inventory.containers {
            if container.state() == ContainerState::ContainerCreated {
                continue;
            }
            let newer = counts.entry(container_name(container)).or_default();
            // One more, since the newest may turn out to be no run.
            if *newer <= RUNS || container.state() != ContainerState::ContainerExited {
                let is_in_sandbox =
                    current.is_some_and(|(sandbox, _)| sandbox.id == container.pod_sandbox_id);
                runs.push(self.find_container(container, *newer == 0, is_in_sandbox));
            }
            *newer += 1;
        }
        let (sandbox, containers) = join(self.find_sandbox(current), try_join_all(runs)).await;
        Ok(FoundPod {
            uid: uid.to_owned(),
            sandbox: sandbox?,
            containers: containers?.into_iter().flatten().collect(),
        })
    }

    async fn find_sandbox(
        &self,
        current: Option<(&v1::PodSandbox, bool)>,
    ) -> Result<Option<FoundSandbox>, Status> {
        let Some((sandbox, is_usable)) = current else { return Ok(None) };
        let addresses = match is_usable {
            true => match self.bounded(&sandbox.id, self.sandbox_status(&sandbox.id)).await? {
                Some(status) => status.as_ref().and_then(status::addresses),
                None => Some(Addresses::new()),
            },
            false => None,
        };
        Ok(Some(FoundSandbox { is_ready: addresses.is_some(), addresses: addresses.unwrap_or_default() }))
    }

    async fn find_container(
        &self,
        container: &v1::Container,
        is_newest: bool,
        is_in_sandbox: bool,
    ) -> Result<Option<FoundContainer>, Status> {
        let Some(id) = ContainerId::from_hex(&container.id) else { return Ok(None) };
        let (run, end) = match self.bounded(&container.id, self.container_status(&container.id)).await? {
            Some(Some(status)) if status::is_aborted(&status) => return Ok(None),
            Some(Some(status)) if status.state() == ContainerState::ContainerExited => {
                (status::run(id, &status), Some(self.end(&status).await))
            }
            Some(Some(status)) => (status::run(id, &status), None),
            None if is_newest => {
                let attempt = status::restart_count(&container.annotations);
                (
                    Run {
                        id,
                        attempt,
                        started_at: Some(status::time(container.created_at)),
                        ..Run::default()
                    },
                    None,
                )
            }
            Some(None) | None => return Ok(None),
        };
        Ok(Some(FoundContainer { name: container_name(container).to_owned(), run, end, is_in_sandbox }))
    }

    /// The answer to a status call; none if the runtime has none for this ID, though it is there.
    async fn bounded<T>(
        &self,
        id: &str,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<Option<T>, Status> {
        match self.within(STATUS_TIMEOUT, call).await {
            Ok(status) => Ok(Some(status)),
            Err(error) if is_away(&error) => Err(error),
            Err(error) => {
                tracing::warn!(id, %error, "the runtime does not give the status of a sandbox or container");
                Ok(None)
            }
        }
    }
}
