//! The order in which streams send, and the credit that the peer gets back.
//!
//! # Invariants
//! - A stream that fills the output goes on behind the others that wait.
//! - A window is refilled when as much was released as is left of it, so bodies that nobody reads stop no others.

use std::panic::{AssertUnwindSafe, catch_unwind};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use tower::Service;

use super::Session;
use super::stream::{Outlet, Stop};
use crate::body::RequestBody;
use crate::frame::Code;

/// Queues may name so many streams that have ended, beyond one for each stream that has not.
const STALE_MAX: usize = 64;

impl<S, B> Session<S, B>
where
    S: Service<Request<RequestBody>, Response = Response<B>>,
    B: Body<Data = Bytes>,
{
    /// Polls the streams that were woken or have waited, and adds their frames to the output.
    pub fn advance(&mut self) {
        while self.output.has_room() {
            let next = if self.send_window_bytes > 0 { self.for_window.pop_front() } else { None };
            let Some(id) = next.or_else(|| self.for_room.pop_front()) else { break };
            self.advance_stream(id, true);
        }
        for id in self.wakes.take_woken() {
            self.advance_stream(id, false);
        }
        for queue in [&mut self.for_room, &mut self.for_window] {
            if queue.len() > 2 * self.streams.len() + STALE_MAX {
                queue.retain(|id| self.streams.contains_key(id));
            }
        }
        self.return_credit();
        if !self.output().is_empty() {
            self.acknowledge_ping();
        }
    }

    fn advance_stream(&mut self, id: u32, is_from_queue: bool) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if stream.is_queued && !is_from_queue {
            return;
        }
        let mut outlet = Outlet {
            output: &mut self.output,
            window_bytes: &mut self.send_window_bytes,
            pings: &mut self.pings,
            date: self.settings.date,
        };
        // The service runs only between whole frames, so the output stays valid.
        let stop = catch_unwind(AssertUnwindSafe(|| stream.advance(id, &mut outlet))).unwrap_or(Stop::Failed);
        stream.is_queued = matches!(stop, Stop::NoRoom | Stop::NoWindow);
        match stop {
            Stop::Pending => {}
            Stop::NoRoom => self.for_room.push_back(id),
            Stop::NoWindow => self.for_window.push_back(id),
            Stop::Ended if stream.inbox.is_complete() => drop(self.streams.remove(&id)),
            // The rest of the request is not needed.
            Stop::Ended => self.reset(id, Code::NoError),
            Stop::Failed => self.reset(id, Code::Internal),
        }
    }

    fn return_credit(&mut self) {
        let (released_bytes, window_updates) = self.wakes.take_credit();
        for (id, increment) in window_updates {
            if self.streams.contains_key(&id) {
                self.output.window_update(id, increment);
            }
        }
        self.released_bytes += released_bytes;
        if self.released_bytes >= self.receive_window_bytes.max(1) {
            self.output.window_update(0, self.released_bytes);
            self.receive_window_bytes += std::mem::take(&mut self.released_bytes);
        }
    }
}
