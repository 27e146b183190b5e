//! Calls of the container runtime that several parts share, and the meaning of its errors.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Clock;
use keelson_cri::{Code, Status, error_text, labels, v1};
use keelson_prober::{Exec, ExecError, ExecOutput};

use crate::manager::Manager;
use crate::status::{Inventory, is_unsettled, name_attempt, sandbox_attempt, settled, time};

/// The delay before a call is repeated.
pub(crate) const RETRY: Duration = Duration::from_millis(500);
/// The longest wait for the runtime to say why a container has ended without a start.
const SETTLE_TIME_MAX: Duration = Duration::from_secs(10);

/// Whether the runtime is down or starting. The call may have taken effect before it went down.
pub(crate) fn is_away(error: &Status) -> bool {
    // The words of our client, and of containerd while it loads its state. The code `Unavailable` alone may be about a registry
    // or a shim, and such an error has to reach the user.
    error.message().starts_with("connection error: ") || error.message().contains("not initialized yet")
}

/// Whether a call may have taken effect although it failed.
pub(crate) fn is_unanswered(error: &Status) -> bool {
    is_away(error) || matches!(error.code(), Code::DeadlineExceeded | Code::Cancelled | Code::Unavailable)
}

/// Whether the name of a sandbox or container is taken by an earlier call.
pub(crate) fn is_reserved(error: &Status) -> bool {
    // The words of containerd and CRI-O; the code differs by version.
    ["is reserved", "already in use"].iter().any(|words| error.message().contains(words))
        && error.message().contains("name")
}

/// The answer, or none if the sandbox or container does not exist.
pub(crate) fn found<T>(result: Result<T, Status>) -> Result<Option<T>, Status> {
    match result {
        Err(error) if error.code() == Code::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// The selector of one pod's sandboxes or containers, or of all.
fn selector(uid: Option<&str>) -> BTreeMap<String, String> {
    uid.map(|uid| (labels::POD_UID.to_owned(), uid.to_owned())).into_iter().collect()
}

impl Manager {
    /// Gives up a call after `time`.
    pub(crate) async fn within<T>(
        &self,
        time: Duration,
        call: impl Future<Output = Result<T, Status>>,
    ) -> Result<T, Status> {
        tokio::select! {
            biased;
            result = call => result,
            () = self.clock.sleep(time) => Err(Status::deadline_exceeded("context deadline exceeded")),
        }
    }

    /// Repeats an idempotent call while the runtime is away.
    pub(crate) async fn patiently<T, F>(&self, call: impl Fn() -> F) -> Result<T, Status>
    where
        F: Future<Output = Result<T, Status>>,
    {
        loop {
            match call().await {
                Err(error) if is_away(&error) => {}
                result => return result,
            }
            self.clock.sleep(RETRY).await;
        }
    }

    /// The sandboxes of one pod or of all, the newest first.
    pub(crate) async fn sandboxes(&self, uid: Option<&str>) -> Result<Vec<v1::PodSandbox>, Status> {
        let filter = Some(v1::PodSandboxFilter { label_selector: selector(uid), ..Default::default() });
        let mut all = self.cri.list_pod_sandbox(v1::ListPodSandboxRequest { filter }).await?.items;
        // By attempt first, since the clock may have been set back.
        all.sort_by_key(|sandbox| std::cmp::Reverse((sandbox_attempt(sandbox), sandbox.created_at)));
        Ok(all)
    }

    /// The containers of one pod or of all, the newest of each name first.
    pub(crate) async fn containers(&self, uid: Option<&str>) -> Result<Vec<v1::Container>, Status> {
        let filter = Some(v1::ContainerFilter { label_selector: selector(uid), ..Default::default() });
        let mut all = self.cri.list_containers(v1::ListContainersRequest { filter }).await?.containers;
        all.sort_by_key(|container| std::cmp::Reverse((name_attempt(container), container.created_at)));
        Ok(all)
    }

    /// The sandboxes and containers of one pod or of all.
    pub(crate) async fn inventory(&self, uid: Option<&str>) -> Result<Inventory, Status> {
        let (sandboxes, containers) =
            futures::future::try_join(self.sandboxes(uid), self.containers(uid)).await?;
        Ok(Inventory { sandboxes, containers })
    }

    pub(crate) async fn sandbox_status(&self, id: &str) -> Result<Option<v1::PodSandboxStatus>, Status> {
        let request = v1::PodSandboxStatusRequest { pod_sandbox_id: id.to_owned(), verbose: false };
        Ok(found(self.cri.pod_sandbox_status(request).await)?.and_then(|answer| answer.status))
    }

    /// The status of a container, once it has settled.
    pub(crate) async fn container_status(&self, id: &str) -> Result<Option<v1::ContainerStatus>, Status> {
        let end = self.after(SETTLE_TIME_MAX);
        loop {
            let request = v1::ContainerStatusRequest { container_id: id.to_owned(), verbose: false };
            let status = found(self.cri.container_status(request).await)?.and_then(|answer| answer.status);
            let Some(unsettled) = status.as_ref().filter(|status| is_unsettled(status)) else {
                return Ok(status);
            };
            let age = self.clock.now().since(time(unsettled.finished_at));
            if age >= SETTLE_TIME_MAX || self.until(end).is_zero() {
                return Ok(status.map(settled));
            }
            self.clock.sleep(RETRY).await;
        }
    }

    pub(crate) async fn image_status(&self, image: &v1::ImageSpec) -> Result<Option<v1::Image>, Status> {
        let request = v1::ImageStatusRequest { image: Some(image.clone()), verbose: false };
        Ok(self.cri.image_status(request).await?.image)
    }

    pub(crate) async fn stop_sandbox(&self, id: &str) -> Result<(), Status> {
        let request = v1::StopPodSandboxRequest { pod_sandbox_id: id.to_owned() };
        found(self.cri.stop_pod_sandbox(request).await).map(drop)
    }
}

/// Commands of probes and hooks, by `ExecSync`.
pub(crate) struct ExecSync {
    pub(crate) cri: keelson_cri::Client,
    pub(crate) clock: Arc<dyn Clock>,
}

#[async_trait::async_trait]
impl Exec for ExecSync {
    async fn exec_sync(
        &self,
        container_id: &str,
        command: &[String],
        timeout: Duration,
    ) -> Result<ExecOutput, ExecError> {
        let request = v1::ExecSyncRequest {
            container_id: container_id.to_owned(),
            cmd: command.to_vec(),
            timeout: i64::try_from(timeout.as_secs()).unwrap_or(i64::MAX),
        };
        let mut result = self.cri.exec_sync(request.clone()).await;
        // Only hooks have no timeout. They run at least once, and a postStart hook that failed would restart its container.
        while timeout.is_zero() && result.as_ref().is_err_and(is_away) {
            self.clock.sleep(RETRY).await;
            result = self.cri.exec_sync(request.clone()).await;
        }
        match result {
            Ok(v1::ExecSyncResponse { stdout, stderr, exit_code }) => {
                Ok(ExecOutput { exit_code, stdout, stderr })
            }
            Err(error) if error.code() == Code::DeadlineExceeded => Err(ExecError::TimedOut),
            Err(error) => Err(ExecError::Failed(error_text(&error))),
        }
    }
}
