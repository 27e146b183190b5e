//! Limits the bandwidth of upgraded connections: exec, attach, port-forward and proxies.
//!
//! # Invariants
//! - Each direction of each connection has the whole rate.
//!
//! Source: k8s.io/apimachinery `util/proxy/upgradeaware.go` (`MaxBytesPerSec`).

use std::io;
use std::net::IpAddr;
use std::num::NonZeroU64;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use super::network::{Network, Peer, Stream};
use crate::server::{Ambient, Sleep};

/// A second's bytes are moved in so many portions.
const PORTIONS: u64 = 10;

/// A network whose upgraded connections have a limit in bytes per second.
pub(super) struct Throttled {
    pub(super) network: Arc<dyn Network>,
    pub(super) ambient: Arc<dyn Ambient>,
    pub(super) rate: NonZeroU64,
}

impl Network for Throttled {
    fn connect(&self, peer: &Peer) -> BoxFuture<'static, Result<Box<dyn Stream>, String>> {
        self.network.connect(peer)
    }

    fn resolve(&self, host: &str) -> BoxFuture<'static, Result<Vec<IpAddr>, String>> {
        self.network.resolve(host)
    }

    fn for_upgrade(&self, stream: Box<dyn Stream>) -> Box<dyn Stream> {
        let bytes = self.rate.get().div_ceil(PORTIONS);
        let time = Duration::from_secs_f64(bytes as f64 / self.rate.get() as f64);
        let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
        let budget = || Budget { ambient: Arc::clone(&self.ambient), bytes, time, left: 0, portion: None };
        Box::new(ThrottledStream { stream, reads: budget(), writes: budget() })
    }
}

/// The bytes that one direction may move: `bytes` in each `time`.
struct Budget {
    ambient: Arc<dyn Ambient>,
    bytes: usize,
    time: Duration,
    left: usize,
    /// Completes when the time of the current portion is over.
    portion: Option<Sleep>,
}

impl Budget {
    /// The bytes that may be moved now; at least one.
    fn poll(&mut self, context: &mut Context<'_>) -> Poll<usize> {
        if self.left == 0 {
            if let Some(portion) = &mut self.portion {
                ready!(portion.poll_unpin(context));
            }
            (self.left, self.portion) = (self.bytes, Some(self.ambient.sleep(self.time)));
        }
        Poll::Ready(self.left)
    }
}

struct ThrottledStream {
    stream: Box<dyn Stream>,
    reads: Budget,
    writes: Budget,
}

impl AsyncRead for ThrottledStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let most = ready!(self.reads.poll(context)).min(buffer.remaining());
        let mut part = ReadBuf::new(buffer.initialize_unfilled_to(most));
        ready!(Pin::new(&mut self.stream).poll_read(context, &mut part))?;
        let read = part.filled().len();
        buffer.advance(read);
        self.reads.left -= read;
        Poll::Ready(Ok(()))
    }
}

impl AsyncWrite for ThrottledStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let most = ready!(self.writes.poll(context)).min(bytes.len());
        let written = ready!(Pin::new(&mut self.stream).poll_write(context, &bytes[..most]))?;
        self.writes.left -= written;
        Poll::Ready(Ok(written))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
