//! Pod network and service proxy of a node.
//!
//! - [`cni`] is the plug-in that the container runtime executes for each sandbox: a routed veth pair, an address, host ports.
//! - [`Network`] watches the API and keeps the node's rules, routes and CNI configuration as the objects demand.
//!   That includes the routes to the pods of other nodes. Its [`Cluster`] tells when an endpoint has left every node's rules.
//! - [`bind_dns`] gives the sockets of the cluster DNS, and [`teardown`] removes everything.
//!
//! # Invariants
//! - Wanted rules are a pure function of the objects; only the difference to the kernel's is written, in one transaction.
//! - The kernel is reached by netlink and `/proc/sys`. No other program is executed.
//! - Everything stays in place when the agent stops, and the plug-in works without the agent.
//!
//! Source: the CNI specification 1.1.0; Kubernetes `pkg/proxy`.

mod cluster;
pub mod cni;
mod dataplane;
mod dns;
mod error;
mod files;
mod host;
mod ip;
mod netlink;
mod network;
mod nftables;
mod nodes;
mod options;
mod pods;
mod proxy;
mod teardown;

#[cfg(test)]
mod lab;

pub use cluster::Cluster;
pub use dns::{DnsSockets, bind_dns, bind_dns_endpoint};
pub use error::Error;
pub use host::{Overlap, overlaps};
pub use ipnet::IpNet;
pub use network::Network;
pub use options::{Options, Paths, Switch};
pub use teardown::teardown;
