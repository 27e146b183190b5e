//! The HTTP layer of the API server, with the limits that protect it.
//!
//! [`Edge`] serves whole connections, or single requests ([`RequestService`]) for a listener that speaks HTTP itself.
//!
//! ```text
//! connection ──> filters (timeout, authentication, flow control, authorization, body) ──> server ──> gzip ──> response_body
//! ```
//!
//! # Invariants
//! - Nothing is known here of sockets, TLS or certificates.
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
mod response_body;
mod service;
mod traffic;
mod watch_stream;
pub(crate) mod websocket;

pub use limits::Limits;
pub use response_body::ResponseBody;
pub use service::RequestService;

use std::fmt;
use std::sync::Arc;

use hyper_util::rt::{TokioExecutor, TokioTimer};
use hyper_util::server::conn::auto;

use crate::flowcontrol::FlowControl;
use crate::server::Server;
use bodies::BodyReader;
use max_in_flight::MaxInFlight;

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
    http: auto::Builder<TokioExecutor>,
}

impl Edge {
    /// An edge around a server.
    pub fn new(server: Arc<Server>, limits: Limits) -> Arc<Edge> {
        let mut http = auto::Builder::new(TokioExecutor::new());
        http.http1()
            .timer(TokioTimer::new())
            .header_read_timeout(limits.idle_time)
            .max_buf_size(limits.head_bytes_max);
        http.http2()
            .timer(TokioTimer::new())
            .max_concurrent_streams(limits.streams_max)
            .max_header_list_size(u32::try_from(limits.head_bytes_max).unwrap_or(u32::MAX))
            .initial_stream_window_size(limits.stream_window_bytes)
            .initial_connection_window_size(limits.connection_window_bytes)
            .keep_alive_interval(limits.ping_interval)
            .keep_alive_timeout(limits.ping_timeout);
        let places = MaxInFlight::new(&limits, server.metrics());
        let seats = limits.reads_max + limits.writes_max;
        let flows = limits.fair.then(|| {
            FlowControl::new(seats, Arc::clone(&server.ambient), server.metrics().flow_control.clone())
        });
        let bodies = BodyReader::new(limits.body_bytes_max, limits.bodies_bytes_max);
        Arc::new(Edge { server, limits, in_flight: places, flows, bodies, http })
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
