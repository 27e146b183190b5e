//! The node agent (kubelet): runs the pods bound to a node and reports their status.
//!
//! - [`core`] has the pure state machines of a pod and a node.
//! - [`runtime`] is the container runtime interface, with a simulated implementation ([`runtime::Simulated`]).
//! - [`SimulatedNodes`] runs nodes on that runtime in this process, thousands if need be.
//! - [`Kubelet`] runs one node on a runtime with real containers.
//!
//! # Invariants
//! - A simulated node reports what a kubelet reports, since every runtime is behind the same core.
//! - Each node acts as its own user, with the rights of a node.
//! - [`is_simulated`] identifies the nodes that must not be dialled.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet`.

mod agent;
pub mod core;
mod kubelet;
pub mod runtime;
mod settings;
mod simulated_nodes;

pub use kubelet::{Kubelet, Meter};
pub use simulated_nodes::{NODES_MAX, Options, SimulatedNodes, is_simulated};

pub use crate::core::description::NodeDescription;
