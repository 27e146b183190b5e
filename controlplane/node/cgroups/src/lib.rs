//! Cgroups of a node, its QoS classes and its pods, on cgroup v1 and v2. The container runtime makes the level below a pod.
//!
//! # Invariants
//! - Nothing outside `<root>/kubepods` is limited or killed.
//! - The cgroup file system is the only state: every operation can be repeated after a crash.
//! - All calls block, briefly unless they remove something.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/cm`.

mod cgroups;
#[cfg(test)]
mod cgroups_test;
mod hierarchies;
mod limits;
mod names;
mod systemd;
mod usage;

pub use cgroups::{Cgroups, Options};
pub use hierarchies::Version;
pub use limits::Limits;
pub use names::{Driver, Qos, choose_driver};
pub use usage::{DeviceIo, Usage};
