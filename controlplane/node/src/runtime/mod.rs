//! The container runtime interface: a [`Runtime`] takes [`Action`]s and sends [`Report`]s. A [`RealRuntime`] also has state that
//! outlives the agent.
//!
//! # Invariants
//! - Starting an action never blocks. The runtime does all that waits; the core decides.
//! - The reports about a pod are in the order of the events.
//! - Containers are identified by their index (`at`) in [`Manifest::containers`], pods by their UID.
//! - Each action gets the answer that it names, also if the container runtime is away meanwhile.
//! - A report about a run that is not the current one is ignored, so an exit may be reported twice.
//!
//! Source: k8s.io/cri-api `runtime/v1`.

mod behavior;
mod real;
mod simulated;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Timestamp;
use serde_json::Value;
use smallvec::SmallVec;

pub use behavior::{Behavior, DOMAIN};
pub use real::{
    FoundContainer, FoundPod, FoundSandbox, NodeImage, RealRuntime, RuntimeHandler, RuntimeStatus,
};
pub use simulated::Simulated;

pub use crate::core::container::{ContainerId, ContainerUser, Image};
pub use crate::core::manifest::Manifest;
pub use crate::core::pod::PodEvent;

/// Addresses of a pod, one of each family; mostly there is one.
pub type Addresses = SmallVec<[IpAddr; 1]>;

/// The executor of the pod machine's actions.
pub trait Runtime: Send + Sync {
    /// Begins an action for a pod. Its results go to `reports`, at once or later. On a real node `reports` is the same for the
    /// whole life of the pod, and may be kept.
    fn begin(&self, pod: PodRef<'_>, action: Action, reports: &Arc<dyn Reports>);
}

/// The pod of an action.
#[derive(Clone, Copy, Debug)]
pub struct PodRef<'a> {
    /// The name of its node.
    pub node: &'a str,
    /// The whole object. Its `status` may be older than the reports.
    pub object: &'a Arc<Value>,
    /// The decoded fields of `object`.
    pub manifest: &'a Manifest,
    /// `status.podIPs`: those of the sandbox, of the node with `hostNetwork`, none without a sandbox.
    pub pod_ips: &'a [IpAddr],
    /// `status.hostIPs`.
    pub host_ips: &'a [IpAddr],
}

/// The receiver of one pod's reports.
pub trait Reports: Send + Sync {
    /// Takes a report of something that happens after a time; a real runtime gives zero. Never blocks.
    fn send(&self, after: Duration, report: Report);
}

/// A step for a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Set up cgroup, folders and volumes, stop older sandboxes of the pod, and create a sandbox with the next attempt number.
    /// Answer: [`Report::SandboxRunning`] or [`Report::SandboxFailed`].
    RunPodSandbox,
    /// Take over the ready sandbox of [`RealRuntime::list`]: keep its volumes up to date and watch it. No answer.
    WatchPodSandbox,
    /// The labels, annotations, spec or deletion fields of the pod have changed. No answer.
    UpdatePod,
    /// Fetch the image of a container, create and start it, run its postStart hook, then its probes. The starts of one pod run
    /// one after the other, in the order of the actions, each with its hook.
    /// Answer: [`Report::Started`], [`Report::PullFailed`] or [`Report::StartFailed`].
    StartContainer {
        at: usize,
        /// How often it has been started before.
        attempt: u32,
    },
    /// Watch and probe a container that an earlier process started. If it has ended since, report that.
    WatchContainer {
        at: usize,
        id: ContainerId,
        started_at: Timestamp,
        /// How often it has been started before.
        attempt: u32,
        /// The last result of its startup probe.
        is_started: bool,
        /// The last result of its readiness probe.
        is_ready: bool,
    },
    /// Give up the sandbox and the starts that are queued or wait for a volume, the network, an image or a postStart hook; these
    /// need no answer. A call that creates or starts something is awaited and reported first.
    /// Answer: [`Report::StartsCancelled`].
    CancelStarts,
    /// Begin the preStop hook of a sidecar, whose [`Action::StopContainer`] comes after the other containers have ended. No answer.
    RunPreStopHook { at: usize, id: ContainerId, grace_period: Duration },
    /// End a container: its preStop hook (once for each run), the stop signal, and a kill after the grace period. Stops run
    /// concurrently. It comes again if the grace period is shortened. Answer: [`Report::Exited`] or [`Report::Vanished`].
    StopContainer { at: usize, id: ContainerId, grace_period: Duration },
    /// Stop the pod's sandboxes for good. Answer: [`Report::SandboxStopped`].
    StopPodSandbox,
}

/// A change of a pod. The core records the Events that are named here; all others come as [`Report::Event`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// The sandbox is ready. It has no addresses with `hostNetwork`.
    SandboxRunning(Addresses),
    /// There is no sandbox yet. Event: a warning with this reason and message.
    SandboxFailed {
        /// `FailedMount`, `FailedCreatePodSandBox`, `NetworkNotReady`, ...
        reason: &'static str,
        message: String,
        /// The retry delay.
        again: Duration,
    },
    /// The sandbox is no longer ready, or is gone, and nobody stopped it. Event: `SandboxChanged`.
    SandboxDied,
    /// The answer to [`Action::StopPodSandbox`].
    SandboxStopped,
    /// The answer to [`Action::CancelStarts`].
    StartsCancelled,
    /// The image of a container is being fetched. Event: `Pulling`.
    Pulling { at: usize },
    /// The image is there. Event: `Pulled`.
    Pulled {
        at: usize,
        /// None if it was there before.
        pull: Option<Pull>,
    },
    /// There is no image. Events: `Failed`, `InspectFailed`, `ErrImageNeverPull`, `BackOff`.
    PullFailed {
        at: usize,
        reason: PullError,
        /// The message of the waiting state.
        message: String,
    },
    /// The container is created. Event: `Created`.
    Created { at: usize },
    /// The container does not run. Event: `Failed`.
    StartFailed {
        at: usize,
        reason: StartError,
        /// The message of the waiting state.
        message: String,
        /// The retry delay, if there is no `exited`.
        again: Duration,
        /// The run, if the runtime has it as exited (`StartError`, 128). It counts as a crash.
        exited: Option<Box<(Run, End)>>,
    },
    /// The container runs, or has run: an exit follows this report, however short the run was. Event: `Started`.
    Started {
        at: usize,
        run: Run,
        /// Whether a [`Report::PostStartEnded`] follows.
        has_hook: bool,
    },
    /// The postStart hook has ended. After a failure the core stops the container. Events: `FailedPostStartHook`, `Killing`.
    PostStartEnded {
        at: usize,
        id: ContainerId,
        /// The message of the waiting state.
        failure: Option<String>,
    },
    /// A startup probe has succeeded, or a readiness probe has another result than before.
    Probed {
        at: usize,
        id: ContainerId,
        /// Whether it is the startup probe; else it is the readiness probe.
        is_startup: bool,
        /// Whether it succeeds.
        is_ok: bool,
    },
    /// A startup or liveness probe has reached its failure threshold; the core stops the container. Event: `Killing`.
    ProbeFailed {
        at: usize,
        id: ContainerId,
        /// Whether it is the startup probe; else it is the liveness probe.
        is_startup: bool,
    },
    /// A container of [`Action::WatchContainer`] was made from another image than the spec's: its hash differs. Event: `Killing`.
    Outdated { at: usize, id: ContainerId },
    /// A container has ended.
    Exited { at: usize, id: ContainerId, end: End },
    /// The runtime no longer knows a container that was running.
    Vanished { at: usize, id: ContainerId },
    /// An Event to record: `Unhealthy`, `FailedPreStopHook`, `DNSConfigForming`, `FailedMount`, ...
    Event(Box<PodEvent>),
}

/// A successful pull.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Pull {
    /// The time of the pull itself.
    pub time: Duration,
    /// The same with the wait for other pulls.
    pub time_with_waiting: Duration,
    /// The size of the image in bytes.
    pub size: u64,
}

/// The waiting reasons of a container without an image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PullError {
    /// The pull has failed.
    ErrImagePull,
    /// The registry does not answer.
    RegistryUnavailable,
    /// The runtime refuses the signature.
    SignatureValidationFailed,
    /// The image is absent, and the policy is `Never`.
    ErrImageNeverPull,
    /// The name cannot be parsed.
    InvalidImageName,
    /// `ImageStatus` has failed.
    ImageInspectError,
}

/// The waiting reasons of a container that has its image.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StartError {
    /// A missing Secret, ConfigMap or key, a bad `subPath`, `runAsNonRoot`.
    CreateContainerConfigError,
    /// `CreateContainer` has failed.
    CreateContainerError,
    /// `StartContainer` has failed.
    RunContainerError,
}

/// One run of a container.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Run {
    pub id: ContainerId,
    /// `image` and `imageID` of its status.
    pub image: Arc<Image>,
    /// Its restart count: the action's `attempt`, or a higher one if that was taken.
    pub attempt: u32,
    /// None for the time of the report.
    pub started_at: Option<Timestamp>,
    /// None if the runtime does not say.
    pub user: Option<Arc<ContainerUser>>,
}

/// The end of a run.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct End {
    /// 0 for success.
    pub code: i32,
    /// `Completed`, `Error`, `OOMKilled`, `StartError`, ...
    pub reason: Box<str>,
    /// The runtime's message and the termination message.
    pub message: Box<str>,
    /// None for the time of the report.
    pub finished_at: Option<Timestamp>,
}
