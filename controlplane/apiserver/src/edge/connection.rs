//! Puts the server on listening sockets, with its limits on their connections.
//!
//! # Invariants
//! - [`Edge::listen`] is the only way to serve connections, for the program and for tests.
//! - A connection is closed when it is idle, or when its client does not read its responses.
//! - As upstream, the server sends no pings and has no rule for its clients' pings.
//!
//! Source: k8s.io/apiserver `server/secure_serving.go`.

use std::sync::Arc;

use http::Extensions;
use keelson_edge::listener::{
    self, Keepalive, ListenError, Listener, ServerOptions, Signal, Supervision, Supervisor,
};

use super::Edge;
use super::traffic::{Disposition, Traffic};

/// The largest flow control window of HTTP/2.
const WINDOW_BYTES_MAX: u32 = (1 << 31) - 1;

/// Adds the caller's identity to a request's extensions, which have the connection's metadata.
pub type Identify = Arc<dyn Fn(&mut Extensions) + Send + Sync>;

impl Edge {
    /// Serves HTTP/1.1 and HTTP/2 until the returned server is shut down or dropped. Of `options` the limits are replaced.
    ///
    /// # Errors
    /// A thread cannot be started.
    pub fn listen(
        self: &Arc<Edge>,
        listeners: Vec<Listener>,
        options: ServerOptions,
        identify: Identify,
    ) -> Result<listener::Server, ListenError> {
        let (edge, limits) = (Arc::clone(self), &self.limits);
        let supervise = move |is_http2| -> Arc<dyn Supervisor> {
            let traffic = Traffic::new(edge.server.ambient.uptime());
            Arc::new(Connection {
                edge: Arc::clone(&edge),
                traffic,
                identify: Arc::clone(&identify),
                is_http2,
            })
        };
        let options = ServerOptions {
            handshake_timeout: limits.first_request_time,
            first_byte_timeout: limits.first_request_time,
            header_read_timeout: limits.idle_time,
            keepalive: Keepalive::OFF,
            streams_max: Some(limits.streams_max),
            stream_window_bytes: limits.stream_window_bytes,
            connection_window_bytes: limits
                .stream_window_bytes
                .saturating_mul(limits.streams_max)
                .min(WINDOW_BYTES_MAX),
            head_bytes_max: limits.head_bytes_max,
            supervision: Some(Supervision(Arc::new(supervise))),
            ..options
        };
        let requests = self.requests();
        listener::Server::start(listeners, options, move |_| requests.clone())
    }
}

struct Connection {
    edge: Arc<Edge>,
    traffic: Arc<Traffic>,
    identify: Identify,
    is_http2: bool,
}

impl Connection {
    /// Completes when a response is overdue, or the connection has been without a request for too long.
    async fn overdue(&self) {
        let (ambient, limits) = (&self.edge.server.ambient, &self.edge.limits);
        loop {
            let now = ambient.uptime();
            let idle_time =
                if self.awaits_first_head() { limits.first_request_time } else { limits.idle_time };
            let Disposition::KeepUntil(next) = self.traffic.check(now, idle_time) else { return };
            // No request that begins meanwhile is due sooner.
            ambient.sleep((next - now).min(limits.response_time)).await;
        }
    }

    fn awaits_first_head(&self) -> bool {
        !self.is_http2 && !self.traffic.has_begun()
    }
}

impl Supervisor for Connection {
    fn annotate(&self, extensions: &mut Extensions) {
        (self.identify)(extensions);
        extensions.insert(Arc::clone(&self.traffic));
    }

    fn draining(&self) -> Signal<'_> {
        Box::pin(async move {
            tokio::select! {
                biased;
                () = self.traffic.drain.notified() => {}
                () = self.overdue() => {}
            }
        })
    }

    fn closing(&self) -> Signal<'_> {
        Box::pin(async move {
            if !self.awaits_first_head() {
                // The time for the client to take the last bytes and the GOAWAY.
                self.edge.server.ambient.sleep(self.edge.limits.first_request_time).await;
                self.overdue().await;
            }
        })
    }
}
