//! A session on a socket.
//!
//! # Invariants
//! - A turn reads and writes a bounded number of bytes; a connection with more to do goes on after the thread has looked
//!   at its other sockets.
//! - All connections of a thread read into one buffer; each keeps only the frame that has not arrived whole.

use std::cell::Cell;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::{Request, Response};
use http_body::Body;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tower::Service;

use crate::body::RequestBody;
use crate::frame::{HEAD_BYTES, PAYLOAD_BYTES_MAX};
use crate::session::Session;

/// The bytes read in one turn.
const TURN_BYTES: usize = 32 << 10;

thread_local! {
    static READ_BUFFER: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

/// An HTTP/2 connection of a server.
pub struct Connection<T, S: Service<Request<RequestBody>>, B> {
    socket: T,
    session: Session<S, B>,
    /// The start of the next frame.
    partial: Vec<u8>,
    reads: u64,
    is_flushed: bool,
    /// The socket's shutdown has begun, so nothing can be answered any more.
    is_closing: bool,
}

impl<T, S, B> Connection<T, S, B>
where
    T: AsyncRead + AsyncWrite + Unpin,
    S: Service<Request<RequestBody>, Response = Response<B>>,
    B: Body<Data = Bytes>,
{
    /// `socket` stands before the client's preface.
    pub fn new(socket: T, session: Session<S, B>) -> Self {
        Connection { socket, session, partial: Vec::new(), reads: 0, is_flushed: true, is_closing: false }
    }

    /// The session. Frames that it is told to send leave with the next [`Connection::poll`].
    pub fn session(&mut self) -> &mut Session<S, B> {
        &mut self.session
    }

    /// A count that grows whenever the peer has sent something.
    pub fn reads(&self) -> u64 {
        self.reads
    }

    /// Takes a turn. Ready when the peer has closed the connection, or a shutdown is complete.
    ///
    /// # Errors
    /// Those of the socket, and `InvalidData` with a [`crate::ProtocolError`].
    pub fn poll(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        if self.is_closing {
            return Pin::new(&mut self.socket).poll_shutdown(context);
        }
        self.session.rise();
        let is_reading = self.session.wants_input();
        if is_reading {
            let mut buffer = READ_BUFFER.take();
            buffer.resize(HEAD_BYTES + PAYLOAD_BYTES_MAX + TURN_BYTES, 0);
            let end = self.poll_receive(context, &mut buffer);
            READ_BUFFER.set(buffer);
            if end.is_ready() {
                // One attempt to tell the reason: a peer that does not read must not keep the connection.
                drop(self.poll_send(context));
                return end;
            }
        }
        self.session.advance();
        let is_sent = self.poll_send(context)?.is_ready();
        if is_sent && self.session.is_finished() {
            self.is_closing = true;
            return Pin::new(&mut self.socket).poll_shutdown(context);
        }
        if self.session.has_backlog() || (!is_reading && self.session.wants_input()) {
            go_on_later(context);
        }
        self.session.sleep(context.waker());
        Poll::Pending
    }

    /// Reads the bytes of a turn; ready at the end of the input.
    fn poll_receive(&mut self, context: &mut Context<'_>, buffer: &mut [u8]) -> Poll<io::Result<()>> {
        let mut left = TURN_BYTES;
        while left > 0 {
            let kept = self.partial.len();
            let mut read = ReadBuf::new(&mut buffer[kept..kept + left]);
            ready!(Pin::new(&mut self.socket).poll_read(context, &mut read))?;
            let read = read.filled().len();
            if read == 0 {
                return Poll::Ready(Ok(()));
            }
            (self.reads, left) = (self.reads + 1, left - read);
            buffer[..kept].copy_from_slice(&self.partial);
            let bytes = &buffer[..kept + read];
            let used = self
                .session
                .receive(bytes)
                .map_err(|error| io::Error::new(io::ErrorKind::InvalidData, error))?;
            self.partial = bytes[used..].to_vec();
        }
        go_on_later(context);
        Poll::Pending
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while !self.session.output().is_empty() {
            self.is_flushed = false;
            match ready!(Pin::new(&mut self.socket).poll_write(context, self.session.output()))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                written => self.session.sent(written),
            }
        }
        if !self.is_flushed {
            ready!(Pin::new(&mut self.socket).poll_flush(context))?;
            self.is_flushed = true;
        }
        Poll::Ready(Ok(()))
    }
}

/// Has the task woken after the runtime has polled its sockets, so that a small request does not wait for a large transfer.
fn go_on_later(context: &mut Context<'_>) {
    let poll = pin!(tokio::task::yield_now()).poll(context);
    debug_assert!(poll.is_pending(), "the first poll only asks for the wake");
}
