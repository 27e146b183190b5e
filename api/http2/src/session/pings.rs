//! Acknowledgements of PING.
//!
//! grpc-go answers DATA with a PING, to estimate the bandwidth. With one call at a time on a connection, an acknowledgement of its
//! own would double the packets. So that of a PING which follows DATA goes with the next bytes that are sent anyway.
//!
//! Source: grpc-go `internal/transport/bdp_estimator.go`.

use crate::frame::{flag, kind};
use crate::output::Output;

/// Payloads of our own pings.
pub(super) const KEEPALIVE: [u8; 8] = *b"liveness";
pub(super) const SHUTDOWN: [u8; 8] = *b"shutdown";

#[derive(Debug, Default)]
pub(super) struct Pings {
    /// Whether DATA was sent since the last PING.
    pub(super) follows_data: bool,
    received: u64,
    held: Option<[u8; 8]>,
}

impl Pings {
    pub(super) fn receive(&mut self, payload: [u8; 8], output: &mut Output) {
        self.release(output);
        self.received += 1;
        self.held = Some(payload);
        if !std::mem::take(&mut self.follows_data) {
            self.release(output);
        }
    }

    pub(super) fn held(&self) -> Option<u64> {
        self.held.map(|_| self.received)
    }

    pub(super) fn release(&mut self, output: &mut Output) {
        if let Some(payload) = self.held.take() {
            output.frame(kind::PING, flag::ACK, 0, &payload);
        }
    }
}
