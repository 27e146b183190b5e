//! The HTTP layer of the API server, with the limits that protect it.
//!
//! [`Edge`] serves listening sockets ([`Edge::listen`]), or single requests ([`RequestService`]).
//!
//! ```text
//! connection ──> filters (timeout, authentication, flow control, authorization, body) ──> server ──> gzip ──> response_body
//! ```
//!
//! # Invariants
//! - Sockets, TLS and the framing of HTTP are left to `keelson_edge`.
//! - Everything a client can make the server hold or wait for has a limit in [`Limits`].
//! - A failure in one request affects no other.
//!
//! Source: k8s.io/apiserver `server/config.go` (`DefaultBuildHandlerChain`), `server/secure_serving.go`.

mod bodies;
mod connection;
mod filters;
mod gzip;
mod limits;
mod max_in_flight;
mod policy;
mod response_body;
mod service;
mod slow_readers;
mod traffic;
mod watch_stream;
pub(crate) mod websocket;

pub use connection::Identify;
pub use limits::Limits;
pub use policy::{OriginPattern, Policy};
pub use response_body::ResponseBody;
pub use service::RequestService;

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use crate::flowcontrol::FlowControl;
use crate::server::Server;
use bodies::BodyReader;
use max_in_flight::MaxInFlight;
use slow_readers::SlowReaders;

/// The pause between two looks at the requests that a shutdown waits for.
const DRAIN_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// A callback in a request's extensions that receives the authenticated user's name, so that a listener can share its threads
/// fairly among users.
#[derive(Clone)]
pub struct UserReporter(pub Arc<dyn Fn(&str) + Send + Sync>);

pub struct Edge {
    server: Arc<Server>,
    limits: Limits,
    in_flight: MaxInFlight,
    flows: Option<FlowControl>,
    bodies: BodyReader,
    slow_readers: Arc<SlowReaders>,
    policy: Policy,
    /// Whether new requests are refused, because the server shuts down.
    is_refusing: AtomicBool,
}

impl Edge {
    /// An edge around a server.
    pub fn new(server: Arc<Server>, limits: Limits) -> Arc<Edge> {
        Edge::with_policy(server, limits, Policy::default())
    }

    /// The same with other settings of the optional filters.
    pub fn with_policy(server: Arc<Server>, limits: Limits, policy: Policy) -> Arc<Edge> {
        let places = MaxInFlight::new(&limits, server.metrics());
        let seats = limits.reads_max.saturating_add(limits.writes_max);
        let flows = limits.fair.then(|| {
            FlowControl::new(seats, Arc::clone(&server.ambient), server.metrics().flow_control.clone())
        });
        let bodies = BodyReader::new(limits.body_bytes_max, limits.bodies_bytes_max);
        Arc::new(Edge {
            server,
            limits,
            in_flight: places,
            flows,
            bodies,
            slow_readers: Arc::default(),
            policy,
            is_refusing: AtomicBool::new(false),
        })
    }

    /// The part of a shutdown during which the port stays open, if the policy asks for one: new requests are refused until those
    /// in flight are answered and the watches have ended, or their time is over.
    pub async fn drain(&self) {
        let (Server { shutdown, ambient, .. }, policy) = (&*self.server, &self.policy);
        if !policy.sends_retry_after && policy.watch_grace.is_zero() {
            return;
        }
        self.is_refusing.store(true, Ordering::Relaxed);
        shutdown.begin(policy.watch_grace);
        let begun = ambient.uptime();
        loop {
            let passed = ambient.uptime() - begun;
            let has_requests = passed < self.limits.request_time && self.in_flight.has_requests();
            let has_watches = passed < policy.watch_grace && shutdown.watches.load(Ordering::Relaxed) > 0;
            if !has_requests && !has_watches {
                return;
            }
            ambient.sleep(DRAIN_CHECK_INTERVAL).await;
        }
    }

    /// Keeps the priority and fairness configuration in sync with the cluster's objects, until it is dropped.
    pub async fn sync_flow_control(self: Arc<Edge>) {
        if let Some(flows) = &self.flows {
            flows.run(&self.server).await;
        }
    }
}

impl fmt::Debug for Edge {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Edge").field("limits", &self.limits).finish_non_exhaustive()
    }
}
