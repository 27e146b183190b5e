//! The agent of a node: it runs the pods that are bound to the node, and shows in the API what becomes of them.
//!
//! - [`core`] decides: pure machines of a pod and of a node.
//! - [`runtime`] is the port to what runs containers, with one that only plays them ([`runtime::Simulated`]).
//! - [`SimulatedNodes`] are nodes of this process on that one, thousands if need be.
//!
//! # Invariants
//! - What a simulated node shows is what a kubelet shows, as the same core stands before each runtime.
//! - Each node acts as its own user, with the rights of a node.
//! - [`is_simulated`] tells whom nobody can reach.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet`.

mod agent;
pub mod core;
pub mod runtime;
mod simulated_nodes;
mod wanted;

pub use simulated_nodes::{NODES_MAX, Options, SimulatedNodes, is_simulated};
