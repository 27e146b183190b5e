//! The volumes and directories of a node's pods, at the kubelet's paths, and the Secrets and ConfigMaps that they use.
//!
//! # Invariants
//! - Setting up is idempotent: the agent may die at any point, and a restart changes no file that a container sees.
//! - A volume keeps its files while its sources cannot be read.
//! - Nothing is removed across a mount, and no path that a container controls is followed out of its volume.
//! - An idle pod costs one timer, for its service account token.
//!
//! Source: k8s.io/kubernetes `pkg/volume`, `pkg/kubelet/volumemanager`.

mod atomic_writer;
mod claim;
mod container_mounts;
mod empty_dir;
mod errors;
mod host_path;
mod local_path;
mod manifest;
mod mount_table;
mod objects;
mod ownership;
mod pod;
mod projection;
mod removal;
mod subpath;
#[cfg(test)]
mod testing;
mod token;
mod volumes;
#[cfg(test)]
mod volumes_test;
mod walk;

pub use container_mounts::{ImageVolume, Mount, Propagation, RecursiveReadOnly};
pub use errors::SetUpError;
pub use local_path::{STORAGE, serve_local_path};
pub use mount_table::{MountInfo, make_shared, mount_table};
pub use objects::Object;
pub use removal::{remove_all, unmount_all};
pub use volumes::{Options, PodFacts, Volumes};
