//! A connection's I/O budget for one poll of its task.
//!
//! The HTTP library goes on as long as a socket gives or takes bytes. Each connection stops after its share and goes on behind
//! others, so that no step of one is long enough to be felt by another. HTTP/2's may ask again within the same step: where
//! others are served, too, the answer stays no until the next one.
//!
//! # Invariants
//! - No byte is lost or held back.
//! - A connection within its budget never yields.

use std::task::{Context, Poll};

/// About 50 microseconds of encryption and copies.
const SHARE_BYTES: usize = 64 << 10;
/// A frame begins or ends something, which costs as much as so many bytes of a body.
const FRAME_BYTES: usize = 4 << 10;
/// Above so many frames in one read, the next reads are short: each may be a request.
const FRAMES_MAX: usize = 16;
/// A short read has room for some ten requests.
const SHORT_READ_BYTES: usize = 512;

#[derive(Debug, Default)]
pub(crate) struct Share {
    // Small: every idle connection has one.
    moved_bytes: u32,
    reads_short: bool,
    is_strict: bool,
}

impl Share {
    /// Begins a step of the connection's task; `is_strict` where it has to end with the share.
    pub(crate) fn begin(&mut self, is_strict: bool) {
        self.moved_bytes = 0;
        self.is_strict = is_strict;
    }

    /// How many bytes the next read may take.
    pub(crate) fn read_bytes_max(&self) -> usize {
        if self.reads_short { SHORT_READ_BYTES } else { usize::MAX }
    }

    /// Notes what was read.
    pub(crate) fn read(&mut self, bytes: usize, frames: usize) {
        self.moved(bytes + frames * FRAME_BYTES);
        self.reads_short = frames > FRAMES_MAX || (self.reads_short && frames > FRAMES_MAX / 4);
    }

    /// Notes what was written.
    pub(crate) fn moved(&mut self, bytes: usize) {
        self.moved_bytes = self.moved_bytes.saturating_add(u32::try_from(bytes).unwrap_or(u32::MAX));
    }

    /// Ready unless others come first; the task is woken behind them.
    pub(crate) fn poll(&mut self, cx: &mut Context<'_>) -> Poll<()> {
        if (self.moved_bytes as usize) < SHARE_BYTES {
            return Poll::Ready(());
        }
        if !self.is_strict {
            self.moved_bytes = 0;
        }
        // Ready again at once, so that it is known in the line: see `turns`.
        cx.waker().wake_by_ref();
        Poll::Pending
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_small_frames_are_read_in_short_pieces_until_they_end() {
        let mut share = Share::default();
        share.read(8192, 2);
        assert_eq!(share.read_bytes_max(), usize::MAX, "a body");
        share.read(8192, 300);
        assert_eq!(share.read_bytes_max(), SHORT_READ_BYTES);
        share.read(SHORT_READ_BYTES, 20);
        assert_eq!(share.read_bytes_max(), SHORT_READ_BYTES, "still the same flood");
        share.read(SHORT_READ_BYTES, 1);
        assert_eq!(share.read_bytes_max(), usize::MAX);
    }

    #[tokio::test]
    async fn a_share_ends_and_the_next_begins() {
        let mut share = Share::default();
        share.read(SHARE_BYTES / 2, 1);
        let stopped = std::future::poll_fn(|cx| Poll::Ready(share.poll(cx).is_pending()));
        assert!(!stopped.await);
        share.moved(SHARE_BYTES / 2);
        assert!(std::future::poll_fn(|cx| Poll::Ready(share.poll(cx).is_pending())).await);
        std::future::poll_fn(|cx| share.poll(cx)).await;
    }

    #[tokio::test]
    async fn a_strict_share_stays_taken_until_the_next_step() {
        let mut share = Share::default();
        share.begin(true);
        share.moved(SHARE_BYTES);
        for _ in 0..2 {
            assert!(std::future::poll_fn(|cx| Poll::Ready(share.poll(cx).is_pending())).await);
        }
        share.begin(true);
        std::future::poll_fn(|cx| share.poll(cx)).await;
    }
}
