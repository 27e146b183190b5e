//! The part of the runtime interface that only a real machine has: state that outlives the agent, and health.
//!
//! # Invariants
//! - [`RealRuntime::list`] completes before the first action.
//! - No action follows [`RealRuntime::release_pod`] or [`RealRuntime::remove_pod`] for the same UID.

use futures::future::BoxFuture;

use super::{Addresses, End, Run, Runtime};

/// A runtime with real containers. Each error is a message; the caller logs it and tries again.
pub trait RealRuntime: Runtime {
    /// Every pod that has a sandbox, a container, a folder or a cgroup on this machine.
    fn list(&self) -> BoxFuture<'_, Result<Vec<FoundPod>, String>>;

    /// Frees what a terminated pod holds: sandboxes that are still ready, volumes, cgroup. Its exited containers and their logs
    /// stay. The pod may be unknown. A deletion in the API waits for this.
    fn release_pod<'a>(&'a self, uid: &'a str) -> BoxFuture<'a, Result<(), String>>;

    /// Removes all of a pod that the API no longer has. Containers that still run are stopped first, with the hook and grace
    /// period in their annotations. The pod may be unknown.
    fn remove_pod<'a>(&'a self, uid: &'a str) -> BoxFuture<'a, Result<(), String>>;

    /// The runtime's conditions. An error if it does not answer or is not `RuntimeReady`; the node stays Ready for 30 s then.
    fn status(&self) -> BoxFuture<'_, Result<RuntimeStatus, String>>;

    /// The images on the machine, in any order.
    fn images(&self) -> BoxFuture<'_, Result<Vec<NodeImage>, String>>;
}

/// The remains of a pod from an earlier process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundPod {
    pub uid: String,
    /// Its newest sandbox.
    pub sandbox: Option<FoundSandbox>,
    /// Its running and exited containers, in any order. One that was created and never started is the runtime's to remove or use;
    /// one in an unknown state is the runtime's to stop.
    pub containers: Vec<FoundContainer>,
}

/// A sandbox from an earlier process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundSandbox {
    /// It is ready, the only ready one, and has an address unless it is in the node's network.
    pub is_ready: bool,
    /// None in the node's network.
    pub addresses: Addresses,
}

/// A run of a container from an earlier process.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FoundContainer {
    /// Its name in the pod.
    pub name: String,
    pub run: Run,
    /// None while it runs.
    pub end: Option<End>,
    /// Whether it belongs to the newest sandbox.
    pub is_in_sandbox: bool,
}

/// The state of a runtime that is ready.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuntimeStatus {
    /// Name and version, such as `containerd://2.2.0`.
    pub version: String,
    /// Reason and message of the condition `NetworkReady`, while it is false.
    pub network_error: Option<(String, String)>,
    /// `status.runtimeHandlers` of the Node.
    pub handlers: Vec<RuntimeHandler>,
    /// `status.features.supplementalGroupsPolicy` of the Node; none if the runtime names no features.
    pub supplemental_groups_policy: Option<bool>,
}

/// A runtime handler and its features.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RuntimeHandler {
    /// Empty for the default one.
    pub name: String,
    pub recursive_read_only_mounts: bool,
    pub user_namespaces: bool,
}

/// An image in the status of a Node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeImage {
    /// Its digests, then its tags.
    pub names: Vec<String>,
    /// Its size in bytes.
    pub size: u64,
}
