//! What runs containers, as the agent sees it.
//!
//! Owns [`Runtime`], a port, with what it is asked to do ([`Action`]) and what it tells ([`Report`]).
//!
//! # Invariants
//! - Asking never waits.
//! - What comes of it is reported, in the order in which it happens for one pod. Containers are named by their places in
//!   [`Manifest::containers`].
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

/// Takes what is told of one pod.
pub trait Reports: Send + Sync {
    /// Takes a report of something that happens after a time.
    fn send(&self, after: Duration, report: Report);
}

/// What is to be done for a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// Make its sandbox, with addresses.
    RunPodSandbox,
    /// Fetch the image of a container and start it.
    StartContainer {
        /// Which.
        at: usize,
        /// How often it has been started before.
        attempt: u32,
    },
    /// Tell what becomes of a container that an earlier process has started.
    WatchContainer {
        /// Which.
        at: usize,
        /// Its run.
        id: ContainerId,
        /// When that began.
        started_at: Timestamp,
        /// How often it has been started before.
        attempt: u32,
    },
    /// End a container: ask it to, and kill it after the grace period.
    StopContainer {
        /// Which.
        at: usize,
        /// Its run.
        id: ContainerId,
        /// How long it has.
        grace_period: Duration,
    },
    /// Take the sandbox and its addresses away.
    StopPodSandbox,
}

/// What has happened to a pod.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Report {
    /// Its sandbox is there.
    SandboxRunning(Addresses),
    /// It is gone.
    SandboxStopped,
    /// A volume of the pod cannot be mounted, so it has no sandbox yet.
    NotMounted {
        /// Why.
        message: String,
        /// When it is worth another attempt.
        again: Duration,
    },
    /// Something is missing of what a container is to be told.
    NotConfigured {
        /// Which.
        at: usize,
        /// What.
        message: String,
        /// When it is worth another attempt.
        again: Duration,
    },
    /// The image of a container is being fetched.
    Pulling {
        /// Of which.
        at: usize,
    },
    /// The image is there.
    Pulled {
        /// Of which container.
        at: usize,
        /// How long it took, and its size in bytes; none if it was there before.
        pull: Option<(Duration, u64)>,
    },
    /// The image cannot be had.
    PullFailed {
        /// Of which container.
        at: usize,
        /// Why.
        message: String,
    },
    /// A container runs.
    Started {
        /// Which.
        at: usize,
        /// This run.
        id: ContainerId,
        /// What runs.
        image: Arc<Image>,
    },
    /// A probe has another result than before.
    Probed {
        /// Of which container.
        at: usize,
        /// Of which run.
        id: ContainerId,
        /// Whether it is the startup probe; else it is the readiness probe.
        is_startup: bool,
        /// Whether it succeeds.
        is_ok: bool,
    },
    /// A container has ended.
    Exited {
        /// Which.
        at: usize,
        /// Which run.
        id: ContainerId,
        /// Its exit code.
        code: i32,
        /// `Completed`, `Error`, `OOMKilled`, ...
        reason: &'static str,
    },
}
