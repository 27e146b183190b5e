//! The loopback balancer: one fixed address on each machine that leads to an API server that is ready.
//!
//! - [`Balancer`] accepts connections and passes their bytes on. `pool` chooses the server, from the results of a [`Probe`].
//! - [`follow_endpoints`] feeds it the endpoints of the Service `kubernetes`.
//!
//! # Invariants
//! - TLS is end to end: the balancer reads no request and adds no credentials.
//! - A connection is closed by the balancer only when another server has just been found ready.
//!
//! Source: the idea of k3s's agent load balancer and of Talos's KubePrism.

mod balancer;
mod endpoints;
mod pool;
mod probe;

pub use balancer::Balancer;
pub use endpoints::follow_endpoints;
pub use probe::{Probe, Readyz};
