//! A byte stream on which the HTTP/2 library sends all small requests that are ready in one write.
//!
//! On a stream with vectored writes the library gives each body of 256 bytes or more a system call of its own, and on the loopback
//! device that call is the larger part of a put's cost to the load generator. On other streams it gathers bodies of up to 1 KiB.
//!
//! # Invariants
//! - No request waits for another: the library flushes as soon as it has nothing more to send.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll};

use tokio::io::{AsyncRead, AsyncWrite, BufWriter, ReadBuf};

/// Room for a large body with its headers, which the library hands over in two pieces.
const BUFFER_BYTES: usize = 32 << 10;

/// A buffered stream that offers no vectored writes.
pub(crate) struct Gathering<T>(BufWriter<T>);

impl<T: AsyncWrite> Gathering<T> {
    pub(crate) fn new(stream: T) -> Self {
        Gathering(BufWriter::with_capacity(BUFFER_BYTES, stream))
    }
}

impl<T: AsyncRead + AsyncWrite + Unpin> AsyncRead for Gathering<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Gathering<T> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_shutdown(context)
    }
}
