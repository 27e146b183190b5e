//! Joining and leaving a cluster, through the Kubernetes API alone.
//!
//! ```text
//! new machine                                   any server
//!   reads cluster-info, without credentials  ->
//!   keeps the CA that its Token pins
//!   sends a CSR, as the bootstrap token      ->  Approver: counts the use, adds a server as a learner
//!                                            <-  the certificate; for a server also the CAs, sealed to the CSR's key
//! ```
//!
//! - The new machine: [`Token`], [`discover`], then [`server::request_admission`] or [`Worker`].
//! - The servers: [`ClusterInfo`], [`tokens`], [`Approver`].
//! - Leaving: [`nodes`].
//!
//! # Invariants
//! - A token's secret is sent only to a server with a certificate of the pinned CA.
//! - A machine is known by its key, which it stores first. Any step can be repeated with that key, and uses the token once.
//! - Tokens encrypt nothing that is kept, so a lost one costs nothing.
//! - A node's name belongs to one machine at a time. The certificates of its predecessors are refused.
//!
//! Source: kubeadm's token discovery and the kubelet's TLS bootstrap (k8s.io/kubernetes `cmd/kubeadm/app/discovery/token`,
//! `pkg/kubelet/certificate`).

mod approver;
mod cluster_info;
mod csr;
mod discovery;
mod error;
pub mod files;
mod node_keys;
pub mod nodes;
mod seal;
pub mod server;
mod serving_names;
mod token;
pub mod tokens;
mod transport;
mod worker;
mod x509;

pub use approver::{Approver, Candidate, Refusal, Servers};
pub use cluster_info::ClusterInfo;
pub use discovery::{Found, discover};
pub use error::Error;
pub use node_keys::admit_server_node;
pub use serving_names::publish_server_names;
pub use token::{Role, Token, check_address};
pub use transport::{addresses, connect};
pub use worker::{Standing, Worker, WorkerRecord};
pub use x509::{Key, Pin};

#[cfg(test)]
mod join_test;
