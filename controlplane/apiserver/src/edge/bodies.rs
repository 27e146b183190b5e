//! Reads request bodies into memory, within size limits.
//!
//! # Invariants
//! - A body whose declared length is far over the limit is not read.
//! - All bodies share a memory budget, which is charged as bytes arrive, not as they are declared.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/rest.go` (`limitedReadBody`).

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use bytes::{Bytes, BytesMut};
use http_body::Body;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::yield_now;

use crate::Refusal;

/// The unit of the memory budget.
const STEP_BYTES: usize = 64 << 10;

pub(super) struct Bodies {
    each_bytes_max: usize,
    /// The free units.
    room: Arc<Semaphore>,
}

/// A body's share of the budget, released on drop.
pub(super) type Room = Option<OwnedSemaphorePermit>;

impl Bodies {
    pub(super) fn new(each_bytes_max: usize, all_bytes_max: usize) -> Bodies {
        Bodies { each_bytes_max, room: Arc::new(Semaphore::new(all_bytes_max / STEP_BYTES)) }
    }

    /// Reads a body.
    ///
    /// # Errors
    /// The body is too large or truncated, or the budget is exhausted.
    pub(super) async fn whole<B>(&self, mut body: B) -> Result<(Bytes, Room), Refusal>
    where
        B: Body<Data = Bytes> + Unpin,
    {
        let too_large = || Refusal::too_large(&format!("limit is {}", self.each_bytes_max));
        // Up to twice the limit is drained, since a client that is still sending would miss the response.
        let patience = 2 * self.each_bytes_max;
        if body.size_hint().lower() > patience as u64 {
            return Err(too_large());
        }
        // Capacity is reserved for the declared length, but only touched as bytes arrive.
        let announced =
            usize::try_from(body.size_hint().lower()).unwrap_or_default().min(self.each_bytes_max);
        let (mut first, mut rest, mut bytes, mut rested) = (Bytes::new(), BytesMut::new(), 0, 0);
        let mut room: Room = None;
        while let Some(piece) = next_piece(&mut body).await? {
            bytes += piece.len();
            if bytes - rested > STEP_BYTES {
                // A client that sends without pause would monopolize this thread.
                rested = bytes;
                yield_now().await;
            }
            if bytes > self.each_bytes_max {
                (first, rest, room) = (Bytes::new(), BytesMut::new(), None);
                if bytes > patience {
                    break;
                }
                continue;
            }
            self.make_room(&mut room, bytes)?;
            if first.is_empty() {
                // Most bodies come in one piece, which need not be copied.
                first = piece;
            } else {
                if rest.is_empty() {
                    rest.reserve(announced);
                    rest.extend_from_slice(&first);
                }
                rest.extend_from_slice(&piece);
            }
        }
        match bytes {
            bytes if bytes > self.each_bytes_max => Err(too_large()),
            _ if rest.is_empty() => Ok((first, room)),
            _ => Ok((rest.freeze(), room)),
        }
    }

    fn make_room(&self, room: &mut Room, bytes: usize) -> Result<(), Refusal> {
        let has = room.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let missing = bytes.div_ceil(STEP_BYTES).saturating_sub(has);
        if missing == 0 {
            return Ok(());
        }
        let missing = u32::try_from(missing).unwrap_or(u32::MAX);
        let more = Arc::clone(&self.room)
            .try_acquire_many_owned(missing)
            .map_err(|_| Refusal::too_many_requests("Too many requests, please try again later.", 1))?;
        match room {
            Some(room) => room.merge(more),
            None => *room = Some(more),
        }
        Ok(())
    }
}

/// The next bytes of a body; none at its end.
async fn next_piece<B>(body: &mut B) -> Result<Option<Bytes>, Refusal>
where
    B: Body<Data = Bytes> + Unpin,
{
    while let Some(frame) = poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await {
        let frame = frame.map_err(|_| Refusal::bad_request("could not read the whole request body"))?;
        if let Ok(piece) = frame.into_data() {
            return Ok(Some(piece));
        }
    }
    Ok(None)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::VecDeque;
    use std::convert::Infallible;
    use std::task::{Context, Poll};

    use http_body::Frame;

    struct Pieces(VecDeque<Bytes>);

    impl Body for Pieces {
        type Data = Bytes;
        type Error = Infallible;

        fn poll_frame(
            mut self: Pin<&mut Self>,
            _: &mut Context<'_>,
        ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
            Poll::Ready(self.0.pop_front().map(|piece| Ok(Frame::data(piece))))
        }
    }

    fn read(bodies: &Bodies, pieces: &[usize]) -> Result<(Bytes, Room), Refusal> {
        let pieces = pieces.iter().map(|bytes| Bytes::from(vec![b'a'; *bytes])).collect();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(bodies.whole(Pieces(pieces)))
    }

    #[test]
    fn a_body_has_a_limit_and_all_together_have_one() {
        let bodies = Bodies::new(2 * STEP_BYTES, 4 * STEP_BYTES);
        let (whole, room) = read(&bodies, &[1, STEP_BYTES, STEP_BYTES - 1]).unwrap();
        assert_eq!(whole.len(), 2 * STEP_BYTES);
        assert_eq!(read(&bodies, &[2 * STEP_BYTES, 1]).unwrap_err().code, 413);
        let more = read(&bodies, &[STEP_BYTES]).unwrap();
        assert_eq!(read(&bodies, &[STEP_BYTES + 1]).unwrap_err().code, 429);
        drop((room, more));
        assert!(read(&bodies, &[STEP_BYTES + 1]).is_ok());
    }
}
