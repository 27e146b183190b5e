//! A TCP socket that is read at intervals while its client is busy.
//!
//! A wake-up with cold caches costs as much as several requests. While many requests wait for a slow server, input gathers in
//! the kernel, and one wake-up serves all of it.
//!
//! # Invariants
//! - Without a pause, input is read as soon as it arrives. Output never waits for a pause.
//! - The sockets of one [`Pace`] are read at the same moments.

use std::io::{self, ErrorKind, IoSlice, Read, Write};
use std::net::Shutdown;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::{Instant, Sleep, sleep_until};

/// The moments at which the sockets of a client are read.
#[derive(Default)]
pub(super) struct Pace(Mutex<Ticks>);

#[derive(Default)]
struct Ticks {
    pause: Option<Duration>,
    next: Option<Instant>,
}

impl Pace {
    /// Sets the time between two reads, from the next one on.
    pub(super) fn set(&self, pause: Option<Duration>) {
        self.0.lock().pause = pause;
    }

    /// The time of the next read; none for the arrival of input.
    fn next(&self, now: impl FnOnce() -> Instant) -> Option<Instant> {
        let mut ticks = self.0.lock();
        let (pause, now) = (ticks.pause?, now());
        ticks.next = ticks.next.filter(|next| *next > now).or(Some(now + pause));
        ticks.next
    }
}

pub(super) struct Paced {
    mode: Mode,
    pace: Arc<Pace>,
    /// A write waits for room, of which only the runtime can tell.
    is_write_blocked: bool,
}

enum Mode {
    /// Input wakes the task.
    Registered(TcpStream),
    /// The runtime does not know the socket, so input wakes no thread. It is read when the timer has ended.
    Timed(std::net::TcpStream, Pin<Box<Sleep>>),
    /// A change between the two has failed.
    Closed,
}

impl Paced {
    pub(super) fn new(stream: TcpStream, pace: Arc<Pace>) -> Paced {
        Paced { mode: Mode::Registered(stream), pace, is_write_blocked: false }
    }

    /// Has the socket read at a time, or with none on the arrival of input.
    fn read_at(&mut self, time: Option<Instant>) -> io::Result<()> {
        self.mode = match (std::mem::replace(&mut self.mode, Mode::Closed), time) {
            (Mode::Registered(stream), Some(time)) => {
                Mode::Timed(stream.into_std()?, Box::pin(sleep_until(time)))
            }
            (Mode::Timed(stream, _), Some(time)) => Mode::Timed(stream, Box::pin(sleep_until(time))),
            (Mode::Timed(stream, _), None) => Mode::Registered(TcpStream::from_std(stream)?),
            (unchanged, _) => unchanged,
        };
        Ok(())
    }
}

impl AsyncRead for Paced {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        loop {
            match &mut self.mode {
                Mode::Registered(stream) => {
                    if let Poll::Ready(read) = Pin::new(stream).poll_read(context, buffer) {
                        return Poll::Ready(read);
                    }
                }
                Mode::Timed(stream, timer) => {
                    ready!(timer.as_mut().poll(context));
                    match stream.read(buffer.initialize_unfilled()) {
                        Err(error) if error.kind() == ErrorKind::WouldBlock => {}
                        read => return Poll::Ready(read.map(|bytes| buffer.advance(bytes))),
                    }
                }
                Mode::Closed => return Poll::Ready(Err(ErrorKind::NotConnected.into())),
            }
            let time = self.pace.next(Instant::now).filter(|_| !self.is_write_blocked);
            if time.is_none() && matches!(self.mode, Mode::Registered(_)) {
                return Poll::Pending;
            }
            self.read_at(time)?;
        }
    }
}

impl AsyncWrite for Paced {
    fn poll_write(self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        self.poll_write_vectored(context, &[IoSlice::new(bytes)])
    }

    fn is_write_vectored(&self) -> bool {
        true
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        parts: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        if let Mode::Timed(stream, _) = &mut self.mode {
            match stream.write_vectored(parts) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => self.read_at(None)?,
                written => return Poll::Ready(written),
            }
            // The task's read waited for the timer that is gone now.
            context.waker().wake_by_ref();
        }
        let Mode::Registered(stream) = &mut self.mode else {
            return Poll::Ready(Err(ErrorKind::NotConnected.into()));
        };
        let written = Pin::new(stream).poll_write_vectored(context, parts);
        self.is_write_blocked = written.is_pending();
        written
    }

    fn poll_flush(self: Pin<&mut Self>, _: &mut Context<'_>) -> Poll<io::Result<()>> {
        Poll::Ready(Ok(()))
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        match &mut self.mode {
            Mode::Registered(stream) => Pin::new(stream).poll_shutdown(context),
            Mode::Timed(stream, _) => Poll::Ready(stream.shutdown(Shutdown::Write)),
            Mode::Closed => Poll::Ready(Ok(())),
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    use tokio::net::TcpListener;

    use super::*;

    const HOUR: Duration = Duration::from_secs(3600);

    /// A socket that has begun a pause, and its peer.
    async fn pausing(pause: Duration) -> (Paced, TcpStream) {
        let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
        let stream = TcpStream::connect(listener.local_addr().unwrap()).await.unwrap();
        let mut paced = Paced::new(stream, Arc::default());
        paced.pace.set(Some(pause));
        assert!(paced.read_u8().now_or_never().is_none() && matches!(paced.mode, Mode::Timed(..)));
        (paced, listener.accept().await.unwrap().0)
    }

    #[test]
    fn sockets_share_the_end_of_a_pause() {
        let (pace, start) = (Pace::default(), Instant::now());
        assert_eq!(pace.next(|| start), None);
        pace.set(Some(HOUR));
        let next = [Duration::ZERO, HOUR / 2, HOUR].map(|passed| pace.next(|| start + passed));
        assert_eq!(next, [HOUR, HOUR, 2 * HOUR].map(|time| Some(start + time)));
    }

    #[tokio::test]
    async fn input_waits_for_the_end_of_a_pause_and_output_does_not() {
        let (mut paced, mut peer) = pausing(HOUR).await;
        peer.write_u8(1).await.unwrap();
        paced.write_u8(2).await.unwrap();
        assert_eq!(peer.read_u8().await.unwrap(), 2);
        assert!(paced.read_u8().now_or_never().is_none());

        // More than the kernel's buffers hold.
        let (sent, mut received) = (vec![3; 32 << 20], vec![0; 32 << 20]);
        tokio::try_join!(paced.write_all(&sent), peer.read_exact(&mut received)).unwrap();
        assert!(sent == received);
    }

    #[tokio::test]
    async fn input_arrives_during_pauses_and_after_them() {
        let (mut paced, mut peer) = pausing(Duration::from_millis(2)).await;
        peer.write_u8(1).await.unwrap();
        assert_eq!(paced.read_u8().await.unwrap(), 1);
        paced.pace.set(None);
        assert!(paced.read_u8().now_or_never().is_none() && matches!(paced.mode, Mode::Registered(_)));
        peer.write_u8(2).await.unwrap();
        assert_eq!(paced.read_u8().await.unwrap(), 2);
    }
}
