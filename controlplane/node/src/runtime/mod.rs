//! The container runtime interface: a [`Runtime`] takes [`Action`]s and sends [`Report`]s.
//!
//! # Invariants
//! - Starting an action never blocks.
//! - The reports about a pod are in the order of the events.
//! - Containers are identified by their index (`at`) in [`Manifest::containers`].
//!
//! Source: k8s.io/cri-api `runtime/v1`.

mod behavior;
mod simulated;

use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Timestamp;
use smallvec::SmallVec;

pub use behavior::{Behavior, DOMAIN};
pub use simulated::Simulated;

use crate::core::container::{ContainerId, Image};
use crate::core::manifest::Manifest;

/// Addresses of a pod, one of each family; mostly there is one.
pub type Addresses = SmallVec<[IpAddr; 1]>;

pub trait Runtime: Send + Sync {
    /// Begins an action for a pod on a node. What comes of it goes to `reports`, at once or later.
    fn begin(&self, node: &str, pod: &Manifest, action: Action, reports: &Arc<dyn Reports>);

    /// The images on a node, with their sizes in bytes, the largest first.
    fn images(&self, node: &str) -> Vec<(Arc<Image>, u64)>;
}

/// The receiver of one pod's reports.
pub trait Reports: Send + Sync {
    /// Takes a report of something that happens after a time.
    fn send(&self, after: Duration, report: Report);
}

/// What is to be done for a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Create the sandbox and allocate its IPs.
    RunPodSandbox,
    /// Fetch the image of a container and start it.
    StartContainer {
        at: usize,
        /// How often it has been started before.
        attempt: u32,
    },
    /// Report on a container that an earlier process started.
    WatchContainer {
        at: usize,
        id: ContainerId,
        started_at: Timestamp,
        /// How often it has been started before.
        attempt: u32,
    },
    /// End a container: ask it to, and kill it after the grace period.
    StopContainer { at: usize, id: ContainerId, grace_period: Duration },
    /// Take the sandbox and its addresses away.
    StopPodSandbox,
}

/// What has happened to a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    SandboxRunning(Addresses),
    SandboxStopped,
    /// A volume of the pod cannot be mounted, so it has no sandbox yet.
    NotMounted {
        message: String,
        /// The retry delay.
        again: Duration,
    },
    /// A Secret, ConfigMap or key of a container's environment is missing.
    NotConfigured {
        at: usize,
        message: String,
        /// The retry delay.
        again: Duration,
    },
    /// The image of a container is being fetched.
    Pulling {
        at: usize,
    },
    /// The image is there.
    Pulled {
        at: usize,
        /// How long it took, and its size in bytes; none if it was there before.
        pull: Option<(Duration, u64)>,
    },
    PullFailed {
        at: usize,
        message: String,
    },
    /// A container runs.
    Started {
        at: usize,
        id: ContainerId,
        image: Arc<Image>,
    },
    /// A probe has another result than before.
    Probed {
        at: usize,
        id: ContainerId,
        /// Whether it is the startup probe; else it is the readiness probe.
        is_startup: bool,
        /// Whether it succeeds.
        is_ok: bool,
    },
    /// A container has ended.
    Exited {
        at: usize,
        id: ContainerId,
        code: i32,
        /// `Completed`, `Error`, `OOMKilled`, ...
        reason: &'static str,
    },
}
