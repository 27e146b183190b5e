//! The wait for a peer to close its side of a connection.
//!
//! An HTTP/2 client sends window updates while it reads. At a closed socket they cause a reset, which drops the bytes that the kernel
//! has not sent yet.
//!
//! Source: RFC 9112 section 9.6.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::{AsyncRead, ReadBuf};

use super::supervisor::Signal;
use crate::clock;

/// The grace of a server's stop.
const TIME_MAX: Duration = Duration::from_secs(5);
/// Far more than the acknowledgements of a full send buffer.
const BYTES_MAX: usize = 256 << 10;

pub(super) struct Linger {
    timer: Signal<'static>,
    bytes_left: usize,
}

impl Linger {
    pub(super) fn new() -> Linger {
        Linger { timer: Box::pin(clock::sleep(TIME_MAX)), bytes_left: BYTES_MAX }
    }

    /// Discards the input until its end, or a limit.
    pub(super) fn poll(
        &mut self,
        stream: &mut (impl AsyncRead + Unpin),
        context: &mut Context<'_>,
    ) -> Poll<()> {
        let mut buffer = [0; 4096];
        while self.bytes_left > 0 && self.timer.as_mut().poll(context).is_pending() {
            let mut read = ReadBuf::new(&mut buffer);
            if ready!(Pin::new(&mut *stream).poll_read(context, &mut read)).is_err()
                || read.filled().is_empty()
            {
                break;
            }
            self.bytes_left = self.bytes_left.saturating_sub(read.filled().len());
        }
        self.bytes_left = 0;
        Poll::Ready(())
    }
}
