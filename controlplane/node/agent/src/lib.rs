//! The node agent as a process, and the commands around it.
//!
//! - [`run`] is `keelson agent`: it joins the pod machines, the CRI runtime, the port 10250, the network and DNS.
//! - Without a runtime endpoint the agent has a containerd of its own, with folders, programs and a pod network to match.
//! - [`supervise`] is the root half of `keelson up`, [`load_images`] is `keelson image load`, [`down`] is `keelson down`.
//!
//! # Invariants
//! - Only [`down`] and a shutdown of the machine stop all containers: containerd and containers outlive every other end.
//! - Programs, folders, sockets and cgroups of another container runtime or kubelet on the machine are never touched.

mod account;
mod agent;
mod balancer;
mod claim;
mod configz;
mod containerd;
mod credentials;
mod error;
mod files;
mod images;
mod installation;
mod lock;
mod machine;
mod meter;
mod options;
mod process;
mod reserved;
mod supervisor;
mod systemd;
mod teardown;
mod upstreams;

use installation::Installation;

pub use account::Account;
pub use agent::{run, run_until};
pub use claim::{Claim, claim, has_own_runtime};
pub use containerd::shelter_running;
pub use error::Error;
pub use images::commands::{ListedImage, list_images, load_images, remove_image};
pub use keelson_cgroups::Driver as CgroupDriver;
pub use keelson_network::{Switch, cni, overlaps};
pub use keelson_node::core::eviction::{Amount, Signal, Thresholds};
pub use machine::lower_oom_score;
pub use options::{
    DEFAULT_CGROUP_ROOT, DEFAULT_ROOT_DIR, DEFAULT_STATE_DIR, Options, OwnRuntime, RuntimeOptions, parse,
};
pub use reserved::Reserved;
pub use supervisor::{NodeCredentials, PREPARED, supervise};
pub use teardown::{Removed, down, unit_of, volumes_in};
