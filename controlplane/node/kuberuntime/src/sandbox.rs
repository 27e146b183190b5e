//! The sandbox of a pod, with its cgroup and volumes.
//!
//! # Invariants
//! - Before a sandbox is made, all older ones are stopped; that releases their addresses, also after a reboot.
//! - A ready sandbox without containers is the result of a call whose answer was lost, and is adopted.
//! - A name that is reserved is not tried again: the next attempt has another.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/kubelet.go` (`SyncPod`), `pkg/kubelet/kuberuntime/kuberuntime_sandbox.go`.

use std::sync::Arc;
use std::time::Duration;

use keelson_cri::{Status, error_text, v1};
use keelson_node::runtime::{Addresses, Report};
use keelson_podconfig::{self as podconfig, SandboxInput, Warning};
use keelson_volumes::PodFacts;
use serde_json::Value;
use tokio::sync::oneshot;

use crate::calls::{RETRY, is_away, is_reserved, is_unanswered};
use crate::cgroups;
use crate::files::{self, blocking};
use crate::manager::Manager;
use crate::pod::{Halt, Job, Pod, Sandbox, VolumeState};
use crate::status::{Inventory, addresses, sandbox_attempt};

/// The longest delay between attempts to mount a volume, as the kubelet's.
const MOUNT_DELAY_MAX: Duration = Duration::from_secs(122);
/// The longest delay between attempts to stop or read a sandbox.
const DELAY_MAX: Duration = Duration::from_secs(10);
/// The longest wait for a runtime that has already failed to stop the pod's containers.
const KILLED_TIMEOUT: Duration = Duration::from_secs(5);
/// The attempts of one action before a reserved name is reported.
const RESERVED_MAX: u32 = 3;

impl Job<'_> {
    pub(crate) async fn run_sandbox(&self) -> Result<(), Halt> {
        self.go_on()?;
        self.pod.state.lock().sandbox = None;
        let spec = podconfig::Pod::decode(&self.pod.object()).map_err(|error| self.not_created(&error))?;
        podconfig::admit(&spec, &self.manager.options.node)
            .map_err(|refusal| self.not_created(&refusal.message))?;
        if !spec.host_network() {
            self.await_network().await?;
        }
        self.ensure_cgroup(&spec).await?;
        self.await_volumes().await?;
        let handler = self.runtime_handler(&spec).await?;
        let (sandbox, addresses) = self.create_sandbox(&spec, handler).await?;
        self.pod.report(Report::SandboxRunning(addresses));
        self.pod.state.lock().sandbox = Some(Arc::new(sandbox));
        Ok(())
    }

    async fn create_sandbox(
        &self,
        spec: &podconfig::Pod,
        handler: String,
    ) -> Result<(Sandbox, Addresses), Halt> {
        let (manager, pod) = (self.manager, self.pod);
        let failed = |error: Status| self.not_created(&error_text(&error));
        let mut failure = None;
        let mut reserved = 0;
        loop {
            let inventory = self.inventory().await?.map_err(failed)?;
            if let Some((sandbox, true)) = inventory.current_sandbox()
                && !inventory.is_used(sandbox)
                && let Some(addresses) = self.addresses(&sandbox.id).await?
            {
                return Ok((Sandbox::of(sandbox), addresses));
            }
            if let Some(error) = failure.take() {
                return Err(failed(error));
            }
            self.wait(manager.patiently(|| manager.stop_all(pod, &inventory.sandboxes)))
                .await?
                .map_err(failed)?;

            let next =
                inventory.sandboxes.first().map_or(0, |newest| sandbox_attempt(newest).saturating_add(1));
            let attempt = next.max(pod.state.lock().sandbox_attempt_min);
            let (config, warnings) =
                self.sandbox_config(spec, attempt).await.map_err(|error| self.not_created(&error))?;
            for Warning { reason, message } in warnings {
                pod.warn(None, reason, message);
            }
            let directory = config.log_directory.clone();
            let created = blocking(move || files::create_directory(directory.as_ref(), 0o755)).await;
            created.map_err(|error| self.not_created(&error))?;

            self.go_on()?;
            let request = v1::RunPodSandboxRequest { config: Some(config), runtime_handler: handler.clone() };
            match manager.cri.run_pod_sandbox(request).await {
                Ok(v1::RunPodSandboxResponse { pod_sandbox_id: id }) => {
                    let addresses = self.addresses(&id).await?;
                    let lacking =
                        || self.not_created(&format!("sandbox {id} is not ready or has no IP address"));
                    let addresses = addresses.ok_or_else(lacking)?;
                    return Ok((Sandbox { id, attempt, handler }, addresses));
                }
                Err(error) if is_away(&error) => self.pause(RETRY).await?,
                Err(error) if is_reserved(&error) => {
                    pod.state.lock().sandbox_attempt_min = attempt.saturating_add(1);
                    reserved += 1;
                    failure = (reserved == RESERVED_MAX).then_some(error);
                    // The call that holds the name may be about to succeed.
                    self.pause(RETRY).await?;
                }
                Err(error) if is_unanswered(&error) => failure = Some(error),
                Err(error) => return Err(failed(error)),
            }
        }
    }

    /// Takes over the sandbox of an earlier process.
    pub(crate) async fn adopt_sandbox(&self) -> Result<(), Halt> {
        let inventory = loop {
            match self.inventory().await? {
                Ok(inventory) => break inventory,
                Err(error) => tracing::warn!(pod = self.pod.full_name(), %error, "cannot list sandboxes"),
            }
            self.pause(DELAY_MAX).await?;
        };
        let Some((sandbox, true)) = inventory.current_sandbox() else {
            return Err(Report::SandboxDied.into());
        };
        // The runtime did not answer in time when the pod was found.
        if self.pod.ip().is_empty()
            && let Ok(Some(addresses)) = self.addresses(&sandbox.id).await
        {
            self.pod.report(Report::SandboxRunning(addresses));
        }
        self.pod.state.lock().sandbox = Some(Arc::new(Sandbox::of(sandbox)));
        // The shares of the burstable class are the sum over the pods that the cgroups know.
        if let Ok(spec) = podconfig::Pod::decode(&self.pod.object())
            && let Err(Halt::Failed(report)) = self.ensure_cgroup(&spec).await
        {
            tracing::warn!(pod = self.pod.full_name(), ?report, "cannot update the pod's cgroup");
        }
        self.set_up_volumes().await.map(drop)
    }

    pub(crate) async fn stop_sandboxes(&self) -> Result<(), Halt> {
        let (manager, pod) = (self.manager, self.pod);
        pod.state.lock().sandbox = None;
        let mut delay = RETRY;
        while let Err(error) = manager.stop_pod(pod).await {
            if pod.state.lock().is_removed {
                return Err(Halt::Cancelled);
            }
            if !is_away(&error) {
                let (uid, error) = (&pod.uid, error_text(&error));
                let failure =
                    format!("failed to \"KillPodSandbox\" for {uid:?} with KillPodSandboxError: {error:?}");
                pod.warn(None, "FailedKillPod", format!("error killing pod: {failure}"));
                delay = (delay * 2).min(DELAY_MAX);
            }
            manager.clock.sleep(delay).await;
        }
        pod.report(Report::SandboxStopped);
        Ok(())
    }

    /// The sandbox's configuration, which `PullImage` and `CreateContainer` repeat.
    pub(crate) async fn sandbox_config(
        &self,
        spec: &podconfig::Pod,
        attempt: u32,
    ) -> Result<(v1::PodSandboxConfig, Vec<Warning>), String> {
        let Manager { options, cgroups, volumes, .. } = &**self.manager;
        let resolv_conf = match options.resolv_conf.clone() {
            Some(path) => {
                Some(blocking(move || files::resolv_conf(&path)).await.map_err(|error| error.to_string())?)
            }
            None => None,
        };
        let input = SandboxInput {
            attempt,
            cgroup_parent: &cgroups.parent(&self.pod.uid, cgroups::qos(podconfig::qos_class(spec))),
            resolv_conf: resolv_conf.as_ref(),
            volume_gids: &volumes.supplemental_groups(&self.pod.uid),
        };
        podconfig::sandbox_config(spec, &options.node, &input).map_err(|error| error.to_string())
    }

    /// One attempt to set up the volumes, unless they are up to date. Returns whether they are now.
    pub(crate) async fn set_up_volumes(&self) -> Result<bool, Halt> {
        // In a task of its own, which a cancellation does not break off halfway.
        let (sender, done) = oneshot::channel();
        let (manager, pod) = (Arc::clone(self.manager), Arc::clone(self.pod));
        self.manager.spawn(async move {
            sender.send(manager.set_up_volumes(&pod).await).ok();
        });
        self.wait(done).await?.map_err(|_| Halt::Cancelled)
    }

    async fn await_volumes(&self) -> Result<(), Halt> {
        let mut delay = RETRY;
        while !self.set_up_volumes().await? {
            tokio::select! {
                paused = self.pause(delay) => paused?,
                () = self.manager.volumes.changed(&self.pod.uid) => {}
            }
            delay = (delay * 2).min(MOUNT_DELAY_MAX);
        }
        Ok(())
    }

    async fn await_network(&self) -> Result<(), Halt> {
        let mut status = self.manager.status.subscribe();
        loop {
            let error = status.borrow_and_update().as_ref().map(|status| status.network_error.clone());
            match error {
                Some(None) => return Ok(()),
                Some(Some((reason, message))) => {
                    let condition = format!("NetworkReady=false reason:{reason} message:{message}");
                    let message =
                        format!("network is not ready: container runtime network not ready: {condition}");
                    self.pod.warn(None, "NetworkNotReady", message);
                }
                None => {}
            }
            // The node's heartbeat asks the runtime.
            self.wait(status.changed()).await?.ok();
        }
    }

    async fn ensure_cgroup(&self, spec: &podconfig::Pod) -> Result<(), Halt> {
        let options = &self.manager.options;
        let cgroup = podconfig::pod_cgroup(spec, options.node.cpu_cfs_quota);
        let limits = cgroups::limits(&cgroup, options.pod_pids_limit);
        let (all, uid, qos) =
            (Arc::clone(&self.manager.cgroups), self.pod.uid.clone(), cgroups::qos(cgroup.qos));
        blocking(move || all.ensure(&uid, qos, &limits)).await.map_err(|error| {
            self.sandbox_failed(
                "FailedToCreatePodContainer",
                format!("unable to ensure pod container exists: {error}"),
            )
        })
    }

    async fn runtime_handler(&self, spec: &podconfig::Pod) -> Result<String, Halt> {
        let Some(name) = spec.runtime_class_name() else { return Ok(String::new()) };
        let path = format!("/apis/node.k8s.io/v1/runtimeclasses/{name}");
        let class = self.wait(self.manager.client.find::<Value>(&path)).await?;
        let class = class.map_err(|error| self.not_created(&error))?;
        podconfig::runtime_handler(name, class.as_ref()).map_err(|error| self.not_created(&error))
    }

    async fn inventory(&self) -> Result<Result<Inventory, Status>, Halt> {
        self.wait(self.manager.patiently(|| self.manager.inventory(Some(&self.pod.uid)))).await
    }

    /// The addresses of a sandbox that containers can run in.
    async fn addresses(&self, id: &str) -> Result<Option<Addresses>, Halt> {
        match self.wait(self.manager.patiently(|| self.manager.sandbox_status(id))).await? {
            Ok(status) => Ok(status.as_ref().and_then(addresses)),
            Err(error) => {
                let message = format!("Unable to get pod sandbox status: {}", error_text(&error));
                Err(self.sandbox_failed("FailedPodSandBoxStatus", message))
            }
        }
    }

    fn not_created(&self, error: &dyn std::fmt::Display) -> Halt {
        self.sandbox_failed("FailedCreatePodSandBox", format!("Failed to create pod sandbox: {error}"))
    }

    fn sandbox_failed(&self, reason: &'static str, message: String) -> Halt {
        Report::SandboxFailed { reason, message, again: self.retry_delay() }.into()
    }
}

impl Sandbox {
    fn of(listed: &v1::PodSandbox) -> Sandbox {
        Sandbox {
            id: listed.id.clone(),
            attempt: sandbox_attempt(listed),
            handler: listed.runtime_handler.clone(),
        }
    }
}

impl Manager {
    /// Stops all sandboxes of a pod. Those of a pod without processes are left to garbage collection if the runtime fails.
    pub(crate) async fn stop_pod(&self, pod: &Pod) -> Result<(), Status> {
        let stop = async { self.stop_all(pod, &self.sandboxes(Some(&pod.uid)).await?).await };
        if !*pod.is_killed.borrow() {
            return stop.await;
        }
        if let Err(error) = self.within(KILLED_TIMEOUT, stop).await {
            tracing::warn!(pod = pod.full_name(), %error, "cannot stop the sandbox of a killed pod");
        }
        Ok(())
    }

    async fn stop_all(&self, pod: &Pod, sandboxes: &[v1::PodSandbox]) -> Result<(), Status> {
        for sandbox in sandboxes {
            if !pod.state.lock().stopped.contains(&sandbox.id) {
                self.stop_sandbox(&sandbox.id).await?;
                pod.state.lock().stopped.push(sandbox.id.clone());
            }
        }
        pod.state.lock().stopped.retain(|id| sandboxes.iter().any(|sandbox| sandbox.id == *id));
        Ok(())
    }

    /// Reports the pod's sandbox if it has died. Returns whether the pod has none now.
    pub(crate) async fn check_sandbox(&self, pod: &Pod) -> bool {
        let Some(sandbox) = pod.sandbox() else { return true };
        let Ok(status) = self.sandbox_status(&sandbox.id).await else { return false };
        if status.is_some_and(|status| status.state() == v1::PodSandboxState::SandboxReady) {
            return false;
        }
        let died = pod.state.lock().sandbox.take_if(|current| Arc::ptr_eq(current, &sandbox));
        if died.is_some() {
            pod.report(Report::SandboxDied);
        }
        true
    }

    /// Brings the volumes up to date with a changed pod, if it has any yet.
    pub(crate) fn update_volumes(self: &Arc<Self>, pod: &Arc<Pod>) {
        let mut state = pod.state.lock();
        if matches!(state.volumes, VolumeState::Current | VolumeState::Stale) {
            state.volumes = VolumeState::Stale;
            let (manager, pod) = (Arc::clone(self), Arc::clone(pod));
            self.spawn(async move {
                manager.set_up_volumes(&pod).await;
            });
        }
    }

    async fn set_up_volumes(&self, pod: &Pod) -> bool {
        let _turn = pod.volumes_turn.lock().await;
        let object = {
            let mut state = pod.state.lock();
            if matches!(state.volumes, VolumeState::Current | VolumeState::Released) {
                return state.volumes == VolumeState::Current;
            }
            // Set before the work, so that a change of the pod meanwhile makes it stale again.
            state.volumes = VolumeState::Current;
            Arc::clone(&state.object)
        };
        let result = match podconfig::Pod::decode(&object) {
            Ok(spec) => {
                self.volumes.set_up(&object, &self.pod_facts(spec)).await.map_err(|error| error.messages)
            }
            Err(error) => Err(vec![error.to_string()]),
        };
        let Err(messages) = result else { return true };
        pod.state.lock().volumes = VolumeState::Stale;
        for message in messages {
            pod.warn(None, "FailedMount", message);
        }
        false
    }

    fn pod_facts(&self, spec: podconfig::Pod) -> PodFacts {
        let allocatable = self.options.node.allocatable.clone();
        let limit = podconfig::pod_cgroup(&spec, false).memory_limit_bytes.filter(|limit| *limit > 0);
        PodFacts {
            memory_limit: limit.unwrap_or(allocatable.memory_bytes).unsigned_abs(),
            downward: Box::new(move |item| {
                podconfig::downward_item(&spec, item, &allocatable).map_err(|error| error.to_string())
            }),
        }
    }
}
