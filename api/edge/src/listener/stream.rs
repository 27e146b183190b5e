//! One type for every kind of connection, so that the HTTP code is compiled once.
//!
//! # Invariants
//! - Bytes pass in order and unchanged, but for an `:authority` that is a URL ([`super::authority`]).
//! - A tripped guard ends the connection with GOAWAY where the outgoing stream stands between two frames.

use std::io::{self, IoSlice};
use std::net::IpAddr;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll, ready};

use bytes::{Buf, Bytes, BytesMut};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, ReadBuf};
use tokio::net::{TcpStream, UnixStream};
use tokio_rustls::server::TlsStream;

use super::authority::Repair;
use super::gather::Steps;
use super::guard::{Abuse, Guard};
use super::hangup::Hangup;
use super::linger::Linger;
use super::share::Share;
use super::sniff;
use super::stats::EdgeStats;

/// A socket.
#[derive(Debug)]
pub(crate) enum Transport {
    Tcp(TcpStream),
    Unix(UnixStream),
}

/// A socket whose first bytes were read already.
#[derive(Debug)]
pub(crate) struct Replayed<T> {
    pub(crate) first: Bytes,
    pub(crate) inner: T,
}

/// A connection past its handshake.
#[derive(Debug)]
pub(crate) enum Stream {
    Plain(Transport),
    Tls(Box<TlsStream<Replayed<Transport>>>),
}

/// The connection as HTTP reads and writes it.
pub(crate) struct EdgeIo {
    stream: Replayed<Stream>,
    /// `None` where the connection bounds its own turns.
    share: Option<Share>,
    guard: Option<Guard>,
    hangup: Option<Arc<Hangup>>,
    /// Gone as soon as the first request was in order; boxed, because idle connections are many.
    repair: Option<Box<Repair>>,
    /// Set once an HTTP/2 connection has sent its last byte.
    linger: Option<Box<Linger>>,
    stats: Arc<EdgeStats>,
    worker: usize,
    abuse: Arc<parking_lot::Mutex<Option<Abuse>>>,
}

macro_rules! forward {
    ($type:ident: $($variant:ident),+) => {
        impl AsyncRead for $type {
            fn poll_read(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &mut ReadBuf<'_>) -> Poll<io::Result<()>> {
                match self.get_mut() { $($type::$variant(inner) => Pin::new(inner).poll_read(cx, buf),)+ }
            }
        }
        impl AsyncWrite for $type {
            fn poll_write(self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
                match self.get_mut() { $($type::$variant(inner) => Pin::new(inner).poll_write(cx, buf),)+ }
            }
            fn poll_flush(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                match self.get_mut() { $($type::$variant(inner) => Pin::new(inner).poll_flush(cx),)+ }
            }
            fn poll_shutdown(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
                match self.get_mut() { $($type::$variant(inner) => Pin::new(inner).poll_shutdown(cx),)+ }
            }
            fn poll_write_vectored(
                self: Pin<&mut Self>, cx: &mut Context<'_>, bufs: &[IoSlice<'_>],
            ) -> Poll<io::Result<usize>> {
                match self.get_mut() { $($type::$variant(inner) => Pin::new(inner).poll_write_vectored(cx, bufs),)+ }
            }
            fn is_write_vectored(&self) -> bool {
                match self { $($type::$variant(inner) => inner.is_write_vectored(),)+ }
            }
        }
    };
}

forward!(Transport: Tcp, Unix);
forward!(Stream: Plain, Tls);

impl Transport {
    /// The address that the client has connected to.
    pub(crate) fn local_ip(&self) -> Option<IpAddr> {
        match self {
            Transport::Tcp(socket) => socket.local_addr().ok().map(|address| address.ip().to_canonical()),
            Transport::Unix(_) => None,
        }
    }
}

impl<T> Replayed<T> {
    /// Nothing to replay yet.
    pub(crate) fn new(inner: T) -> Self {
        Replayed { first: Bytes::new(), inner }
    }
}

impl<T: AsyncRead + Unpin> Replayed<T> {
    /// Reads on until `judge` has seen enough (or the stream ends), and keeps every byte for the next reader.
    ///
    /// Returns the verdict, or `None` when the stream ended before any byte.
    pub(crate) async fn first_bytes(
        &mut self,
        judge: impl Fn(&[u8]) -> sniff::Verdict,
    ) -> io::Result<Option<sniff::Verdict>> {
        let mut seen = BytesMut::from(&self.first[..]);
        loop {
            let verdict = judge(&seen);
            if verdict != sniff::Verdict::More {
                self.first = seen.freeze();
                return Ok(Some(verdict));
            }
            seen.reserve(1024);
            if self.inner.read_buf(&mut seen).await? == 0 {
                let ended = (!seen.is_empty()).then_some(sniff::Verdict::Http1);
                self.first = seen.freeze();
                return Ok(ended);
            }
        }
    }
}

impl<T: AsyncRead + Unpin> AsyncRead for Replayed<T> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        if self.first.is_empty() {
            return Pin::new(&mut self.inner).poll_read(cx, buf);
        }
        let take = self.first.len().min(buf.remaining());
        buf.put_slice(&self.first[..take]);
        self.first.advance(take);
        if self.first.is_empty() {
            self.first = Bytes::new(); // let go of the buffer
        }
        Poll::Ready(Ok(()))
    }
}

impl<T: AsyncWrite + Unpin> AsyncWrite for Replayed<T> {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.inner).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.inner).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.inner.is_write_vectored()
    }
}

impl EdgeIo {
    /// `guard` is given for HTTP/2 connections.
    pub(crate) fn new(
        stream: Replayed<Stream>,
        guard: Option<Guard>,
        hangup: Option<Arc<Hangup>>,
        stats: Arc<EdgeStats>,
        worker: usize,
    ) -> Self {
        let repair = guard.is_some().then(|| Box::new(Repair::new()));
        EdgeIo {
            stream,
            share: Some(Share::default()),
            guard,
            hangup,
            repair,
            linger: None,
            stats,
            worker,
            abuse: Arc::default(),
        }
    }

    /// The same for a connection that bounds its own turns.
    pub(crate) fn without_share(self) -> Self {
        EdgeIo { share: None, ..self }
    }

    fn poll_share(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        self.share.as_mut().map_or(Poll::Ready(()), |share| share.poll(cx))
    }

    fn count_moved(&mut self, bytes: usize) {
        if let Some(share) = &mut self.share {
            share.moved(bytes);
        }
    }

    /// Where the reason is left when the guard ends the connection.
    pub(crate) fn abuse(&self) -> Arc<parking_lot::Mutex<Option<Abuse>>> {
        Arc::clone(&self.abuse)
    }

    /// Best effort: tells the client why, if our outgoing stream is between two frames.
    fn say_goodbye(&mut self, abuse: Abuse, cx: &mut Context<'_>) {
        const ENHANCE_YOUR_CALM: u32 = 0xb;
        // All streams may have been processed: a client must not replay them as if they had not.
        const EVERY_STREAM: u32 = 0x7fff_ffff;
        if !self.guard.as_ref().is_some_and(Guard::may_insert) {
            return;
        }
        let mut frame = Vec::with_capacity(64);
        sniff::goaway(&mut frame, EVERY_STREAM, ENHANCE_YOUR_CALM, abuse.goaway_text());
        if let Poll::Ready(Ok(_)) = Pin::new(&mut self.stream).poll_write(cx, &frame) {
            drop(Pin::new(&mut self.stream).poll_flush(cx));
        }
    }

    fn count_sent<'a>(&mut self, pieces: impl Iterator<Item = &'a [u8]>, mut written: usize) {
        let Some(guard) = &mut self.guard else { return };
        let mut data_bytes = 0;
        for piece in pieces {
            let part = piece.len().min(written);
            data_bytes += guard.sent(&piece[..part]);
            written -= part;
            if written == 0 {
                break;
            }
        }
        assert_eq!(written, 0, "more was written than was given");
        if data_bytes > 0 {
            self.stats.workers[self.worker].0.sent_bytes.fetch_add(data_bytes, Ordering::Relaxed);
        }
    }
}

impl Steps for EdgeIo {
    fn begin(&mut self, is_shared: bool) {
        if let Some(share) = &mut self.share {
            share.begin(is_shared);
        }
    }
}

impl AsyncRead for EdgeIo {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.hangup.as_ref().map_or(Ok(()), |hangup| hangup.check_and_register(cx))?;
        let before = buf.filled().len();
        ready!(self.poll_share(cx));
        let most = self.share.as_ref().map_or(usize::MAX, Share::read_bytes_max);
        if most < buf.remaining() {
            let mut part = ReadBuf::new(buf.initialize_unfilled_to(most));
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut part))?;
            let read = part.filled().len();
            buf.advance(read);
        } else {
            ready!(Pin::new(&mut self.stream).poll_read(cx, buf))?;
        }
        let read = buf.filled().len() - before;
        if let Some(repair) = &mut self.repair {
            repair.received(&mut buf.filled_mut()[before..]);
            if repair.is_settled() {
                self.repair = None;
            }
        }
        let EdgeIo { guard: Some(guard), share, .. } = &mut *self else {
            self.count_moved(read);
            return Poll::Ready(Ok(()));
        };
        let received = guard.received(&buf.filled()[before..]);
        if let Some(share) = share {
            share.read(read, guard.frames as usize);
        }
        match received {
            Ok(0) => {}
            Ok(data_bytes) => {
                self.stats.workers[self.worker].0.received_bytes.fetch_add(data_bytes, Ordering::Relaxed);
            }
            Err(abuse) => {
                *self.abuse.lock() = Some(abuse);
                self.say_goodbye(abuse, cx);
                return Poll::Ready(Err(io::Error::other(abuse)));
            }
        }
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for EdgeIo {
    fn poll_write(mut self: Pin<&mut Self>, cx: &mut Context<'_>, buf: &[u8]) -> Poll<io::Result<usize>> {
        self.hangup.as_deref().map_or(Ok(()), Hangup::check)?;
        ready!(self.poll_share(cx));
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, buf))?;
        self.count_moved(written);
        self.count_sent(std::iter::once(buf), written);
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        let EdgeIo { stream, guard, linger, .. } = &mut *self;
        if linger.is_none() {
            ready!(Pin::new(&mut *stream).poll_shutdown(cx))?;
            *linger = guard.is_some().then(|| Box::new(Linger::new()));
        }
        linger.as_mut().map_or(Poll::Ready(()), |linger| linger.poll(stream, cx)).map(Ok)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        self.hangup.as_deref().map_or(Ok(()), Hangup::check)?;
        ready!(self.poll_share(cx));
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, bufs))?;
        self.count_moved(written);
        self.count_sent(bufs.iter().map(|piece| &**piece), written);
        Poll::Ready(Ok(written))
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
