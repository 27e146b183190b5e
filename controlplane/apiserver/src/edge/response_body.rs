//! The body of every response, and the [`RequestGuard`] that holds a request's resources until its last byte is sent.
//!
//! # Invariants
//! - However a request ends, its guard is dropped once, which releases its permits and records its metrics.
//!
//! Source: k8s.io/apiserver `endpoints/metrics` (`MonitorRequest`, `RecordLongRunning`).

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use futures::stream::BoxStream;
use http_body::{Body, Frame, SizeHint};
use keelson_metrics::Gauge;

use super::bodies::BodyPermit;
use super::gzip::Compressor;
use super::max_in_flight::InFlightPermit;
use super::slow_readers::Delivery;
use super::traffic::OpenRequest;
use crate::flowcontrol::{Classification, Seat};
use crate::metrics::Series;
use crate::response::ResponseAborted;
use crate::server::Server;
use crate::streams::ProxiedRequest;

/// Bytes handed to the connection at once; the next chunk waits until the client has read this one.
const CHUNK_BYTES: usize = 256 << 10;

/// The content of a response.
pub(super) enum Source {
    Whole(Bytes),
    Gzip(Compressor),
    Events(BoxStream<'static, Bytes>),
    Parts(BoxStream<'static, Result<Bytes, ResponseAborted>>),
}

/// The body of every response. It is produced chunk by chunk, as the client reads it.
pub struct ResponseBody {
    source: Source,
    guard: RequestGuard,
}

impl ResponseBody {
    pub(super) fn new(source: Source, guard: RequestGuard) -> ResponseBody {
        ResponseBody { source, guard }
    }
}

impl fmt::Debug for ResponseBody {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Sent").field("bytes", &self.guard.bytes).finish_non_exhaustive()
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = ResponseAborted;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, ResponseAborted>>> {
        let ResponseBody { source, guard } = self.get_mut();
        guard.delivery.iter().for_each(Delivery::asked);
        let chunk = match source {
            Source::Whole(rest) if rest.is_empty() => None,
            Source::Whole(rest) => Some(rest.split_to(rest.len().min(CHUNK_BYTES))),
            Source::Gzip(packer) => packer.next_chunk(),
            Source::Events(events) => ready!(events.poll_next_unpin(context)),
            Source::Parts(parts) => match ready!(parts.poll_next_unpin(context)).transpose() {
                Ok(part) => part,
                Err(broken) => return Poll::Ready(Some(Err(broken))),
            },
        };
        let bytes = chunk.as_ref().map_or(0, Bytes::len);
        guard.bytes += bytes as u64;
        guard.delivery.iter().for_each(|delivery| delivery.taken(bytes));
        Poll::Ready(chunk.map(|chunk| Ok(Frame::data(chunk))))
    }

    fn is_end_stream(&self) -> bool {
        matches!(&self.source, Source::Whole(rest) if rest.is_empty())
    }

    fn size_hint(&self) -> SizeHint {
        match &self.source {
            Source::Whole(rest) => SizeHint::with_exact(rest.len() as u64),
            _ => SizeHint::default(),
        }
    }
}

/// Counts a long-running request in its gauge until it is dropped.
pub(super) struct LongRunningGuard(Arc<Gauge>);

impl LongRunningGuard {
    pub(super) fn new(gauge: Arc<Gauge>) -> LongRunningGuard {
        gauge.add(1.0);
        LongRunningGuard(gauge)
    }
}

impl Drop for LongRunningGuard {
    fn drop(&mut self) {
        self.0.add(-1.0);
    }
}

pub(super) struct RequestGuard {
    server: Arc<Server>,
    begun: Duration,
    /// None for a request that came without a connection.
    open_request: Option<OpenRequest>,
    /// The request's metric labels, if it is counted.
    pub(super) series: Option<Series>,
    /// The status code; 0 if the client disconnected first.
    pub(super) code: u16,
    bytes: u64,
    pub(super) in_flight: InFlightPermit,
    pub(super) body_permit: BodyPermit,
    pub(super) running: Option<LongRunningGuard>,
    /// The resources of a proxied request.
    pub(super) proxied: Option<Arc<ProxiedRequest>>,
    pub(super) flow: FlowState,
    /// The holder of a large response's seats.
    pub(super) delivery: Option<Delivery>,
}

/// A request's priority and fairness state.
#[derive(Default)]
pub(super) struct FlowState {
    /// Its FlowSchema and priority level.
    pub(super) class: Option<Classification>,
    /// Its seats; a watch holds them until its initial events are sent.
    pub(super) seat: Option<Seat>,
    /// The key under which a list's size is recorded, to estimate the cost of the next one.
    pub(super) list: Option<String>,
}

impl RequestGuard {
    pub(super) fn new(server: Arc<Server>, open_request: Option<OpenRequest>) -> RequestGuard {
        let begun = server.ambient.uptime();
        RequestGuard {
            server,
            begun,
            open_request,
            series: None,
            code: 0,
            bytes: 0,
            in_flight: None,
            body_permit: None,
            running: None,
            flow: FlowState::default(),
            proxied: None,
            delivery: None,
        }
    }

    /// Takes out all that other requests may wait for.
    pub(super) fn take_seats(&mut self) -> impl Send + use<> {
        (self.in_flight.take(), self.body_permit.take(), self.flow.seat.take())
    }

    /// Removes the response's deadline.
    pub(super) fn mark_long_running(&self) {
        if let Some(open_request) = &self.open_request {
            open_request.mark_long_running();
        }
    }

    /// Stops the connection from accepting more requests.
    pub(super) fn drain_connection(&self) {
        if let Some(open_request) = &self.open_request {
            open_request.drain_connection();
        }
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        let now = self.server.ambient.uptime();
        if let Some(open_request) = &self.open_request {
            open_request.end(now);
        }
        if let Some(series) = self.series.as_ref().filter(|_| self.code != 0) {
            self.server.metrics().count(series, self.code, self.bytes, now.saturating_sub(self.begun));
        }
    }
}
