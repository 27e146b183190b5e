//! The node agent as a process, and the commands around it.
//!
//! - [`run`] is `keelson agent`: it joins the pod machines, the CRI runtime, the port 10250, the network and DNS.
//! - Without a runtime endpoint the agent has a containerd of its own, with folders, programs and a pod network to match.
//! - [`supervise`] is the root half of `keelson up`, [`load_images`] is `keelson image load`, [`down`] is `keelson down`.
//!
//! # Invariants
//! - Only [`down`] stops a container for the sake of the agent: containerd and containers outlive every other end.
//! - Programs, folders, sockets and cgroups of another container runtime or kubelet on the machine are never touched.

mod account;
mod agent;
mod balancer;
mod claim;
mod containerd;
mod credentials;
mod error;
mod files;
mod images;
mod installation;
mod lock;
mod machine;
mod options;
mod process;
mod supervisor;
mod teardown;

use installation::Installation;

pub use account::Account;
pub use agent::run;
pub use claim::{Claim, claim, has_own_runtime};
pub use error::Error;
pub use images::load_images;
pub use keelson_cgroups::Driver as CgroupDriver;
pub use keelson_network::{Switch, cni};
pub use options::{DEFAULT_ROOT_DIR, DEFAULT_STATE_DIR, Options, OwnRuntime, RuntimeOptions, parse};
pub use supervisor::{NodeCredentials, PREPARED, supervise};
pub use teardown::{Removed, down, volumes_in};
