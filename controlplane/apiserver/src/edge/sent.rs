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

use super::bodies::Room;
use super::gzip::Packer;
use super::places::Place;
use super::traffic::Passage;
use crate::answer::BrokenOff;
use crate::flow::{Class, Seat};
use crate::metrics::Series;
use crate::server::Server;
use crate::streams::Guest;

/// Bytes handed to the connection at once; the next chunk waits until the client has read this one.
const PIECE_BYTES: usize = 256 << 10;

/// The content of a response.
pub(super) enum Source {
    Whole(Bytes),
    Packed(Packer),
    Events(BoxStream<'static, Bytes>),
    Parts(BoxStream<'static, Result<Bytes, BrokenOff>>),
}

/// The body of every response. It is produced chunk by chunk, as the client reads it.
pub struct Sent {
    source: Source,
    ticket: Ticket,
}

impl Sent {
    pub(super) fn new(source: Source, mut ticket: Ticket) -> Sent {
        if matches!(&source, Source::Whole(bytes) if bytes.is_empty()) {
            ticket.taken();
        }
        Sent { source, ticket }
    }
}

impl fmt::Debug for Sent {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Sent").field("bytes", &self.ticket.bytes).finish_non_exhaustive()
    }
}

impl Body for Sent {
    type Data = Bytes;
    type Error = BrokenOff;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BrokenOff>>> {
        let Sent { source, ticket } = self.get_mut();
        let piece = match source {
            Source::Whole(rest) if rest.is_empty() => None,
            Source::Whole(rest) => Some(rest.split_to(rest.len().min(PIECE_BYTES))),
            Source::Packed(packer) => packer.piece(),
            Source::Events(events) => ready!(events.poll_next_unpin(context)),
            Source::Parts(parts) => match ready!(parts.poll_next_unpin(context)).transpose() {
                Ok(part) => part,
                Err(broken) => return Poll::Ready(Some(Err(broken))),
            },
        };
        ticket.bytes += piece.as_ref().map_or(0, |piece| piece.len() as u64);
        if piece.is_none() || matches!(source, Source::Whole(rest) if rest.is_empty()) {
            ticket.taken();
        }
        Poll::Ready(piece.map(|piece| Ok(Frame::data(piece))))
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
pub(super) struct Running(Arc<Gauge>);

impl Running {
    pub(super) fn new(gauge: Arc<Gauge>) -> Running {
        gauge.add(1.0);
        Running(gauge)
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        self.0.add(-1.0);
    }
}

pub(super) struct Ticket {
    server: Arc<Server>,
    begun: Duration,
    /// None if an outside listener manages the connection.
    passage: Option<Passage>,
    /// The request's metric labels, if it is counted.
    pub(super) series: Option<Series>,
    /// The status code; 0 if the client disconnected first.
    pub(super) code: u16,
    bytes: u64,
    pub(super) place: Place,
    pub(super) room: Room,
    pub(super) running: Option<Running>,
    /// The resources of a proxied request.
    pub(super) guest: Option<Arc<Guest>>,
    pub(super) turn: Turn,
}

/// A request's priority and fairness state.
#[derive(Default)]
pub(super) struct Turn {
    /// Its FlowSchema and priority level.
    pub(super) class: Option<Class>,
    /// Its seats; a watch holds them until its initial events are sent.
    pub(super) seat: Option<Seat>,
    /// The key under which a list's size is recorded, to estimate the cost of the next one.
    pub(super) list: Option<String>,
}

impl Ticket {
    pub(super) fn new(server: Arc<Server>, passage: Option<Passage>) -> Ticket {
        let begun = server.ambient.uptime();
        Ticket {
            server,
            begun,
            passage,
            series: None,
            code: 0,
            bytes: 0,
            place: None,
            room: None,
            running: None,
            turn: Turn::default(),
            guest: None,
        }
    }

    /// Records that the client has the whole response.
    fn taken(&mut self) {
        if let Some(passage) = &mut self.passage {
            passage.taken();
        }
    }

    /// Removes the response's deadline.
    pub(super) fn goes_on(&self) {
        if let Some(passage) = &self.passage {
            passage.goes_on();
        }
    }

    /// Stops the connection from accepting more requests.
    pub(super) fn is_last(&self) {
        if let Some(passage) = &self.passage {
            passage.is_last();
        }
    }
}

impl Drop for Ticket {
    fn drop(&mut self) {
        let now = self.server.ambient.uptime();
        if let Some(passage) = &self.passage {
            passage.end(now);
        }
        if let Some(series) = self.series.as_ref().filter(|_| self.code != 0) {
            self.server.metrics().count(series, self.code, self.bytes, now.saturating_sub(self.begun));
        }
    }
}
