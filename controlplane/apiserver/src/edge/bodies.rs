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

use crate::StatusError;

/// The unit of the memory budget.
const STEP_BYTES: usize = 64 << 10;

pub(super) struct BodyReader {
    each_bytes_max: usize,
    /// The free units.
    budget: Arc<Semaphore>,
}

/// A body's share of the budget, released on drop.
pub(super) type BodyPermit = Option<OwnedSemaphorePermit>;

impl BodyReader {
    pub(super) fn new(each_bytes_max: usize, all_bytes_max: usize) -> BodyReader {
        BodyReader { each_bytes_max, budget: Arc::new(Semaphore::new(all_bytes_max / STEP_BYTES)) }
    }

    /// Reads a body.
    ///
    /// # Errors
    /// The body is too large or truncated, or the budget is exhausted.
    pub(super) async fn read<B>(&self, mut body: B) -> Result<(Bytes, BodyPermit), StatusError>
    where
        B: Body<Data = Bytes> + Unpin,
    {
        let too_large = || StatusError::too_large(&format!("limit is {}", self.each_bytes_max));
        // Up to twice the limit is drained, since a client that is still sending would miss the response.
        let drain_bytes_max = 2 * self.each_bytes_max;
        if body.size_hint().lower() > drain_bytes_max as u64 {
            return Err(too_large());
        }
        // Capacity is reserved for the declared length, but only touched as bytes arrive.
        let announced =
            usize::try_from(body.size_hint().lower()).unwrap_or_default().min(self.each_bytes_max);
        let (mut first, mut rest, mut bytes, mut rested) = (Bytes::new(), BytesMut::new(), 0, 0);
        let mut permit: BodyPermit = None;
        while let Some(chunk) = next_chunk(&mut body).await? {
            bytes += chunk.len();
            if bytes - rested > STEP_BYTES {
                // A client that sends without pause would monopolize this thread.
                rested = bytes;
                yield_now().await;
            }
            if bytes > self.each_bytes_max {
                (first, rest, permit) = (Bytes::new(), BytesMut::new(), None);
                if bytes > drain_bytes_max {
                    break;
                }
                continue;
            }
            self.reserve(&mut permit, bytes)?;
            if first.is_empty() {
                // Most bodies come in one piece, which need not be copied.
                first = chunk;
            } else {
                if rest.is_empty() {
                    rest.reserve(announced);
                    rest.extend_from_slice(&first);
                }
                rest.extend_from_slice(&chunk);
            }
        }
        match bytes {
            bytes if bytes > self.each_bytes_max => Err(too_large()),
            _ if rest.is_empty() => Ok((first, permit)),
            _ => Ok((rest.freeze(), permit)),
        }
    }

    fn reserve(&self, permit: &mut BodyPermit, bytes: usize) -> Result<(), StatusError> {
        let has = permit.as_ref().map_or(0, OwnedSemaphorePermit::num_permits);
        let missing = bytes.div_ceil(STEP_BYTES).saturating_sub(has);
        if missing == 0 {
            return Ok(());
        }
        let missing = u32::try_from(missing).unwrap_or(u32::MAX);
        let more = Arc::clone(&self.budget)
            .try_acquire_many_owned(missing)
            .map_err(|_| StatusError::too_many_requests("Too many requests, please try again later.", 1))?;
        match permit {
            Some(permit) => permit.merge(more),
            None => *permit = Some(more),
        }
        Ok(())
    }
}

/// The next bytes of a body; none at its end.
async fn next_chunk<B>(body: &mut B) -> Result<Option<Bytes>, StatusError>
where
    B: Body<Data = Bytes> + Unpin,
{
    while let Some(frame) = poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await {
        let frame = frame.map_err(|_| StatusError::bad_request("could not read the whole request body"))?;
        if let Ok(chunk) = frame.into_data() {
            return Ok(Some(chunk));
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
            Poll::Ready(self.0.pop_front().map(|chunk| Ok(Frame::data(chunk))))
        }
    }

    fn read(bodies: &BodyReader, pieces: &[usize]) -> Result<(Bytes, BodyPermit), StatusError> {
        let pieces = pieces.iter().map(|bytes| Bytes::from(vec![b'a'; *bytes])).collect();
        let runtime = tokio::runtime::Builder::new_current_thread().build().unwrap();
        runtime.block_on(bodies.read(Pieces(pieces)))
    }

    #[test]
    fn a_body_has_a_limit_and_all_together_have_one() {
        let bodies = BodyReader::new(2 * STEP_BYTES, 4 * STEP_BYTES);
        let (whole, permit) = read(&bodies, &[1, STEP_BYTES, STEP_BYTES - 1]).unwrap();
        assert_eq!(whole.len(), 2 * STEP_BYTES);
        assert_eq!(read(&bodies, &[2 * STEP_BYTES, 1]).unwrap_err().code, 413);
        let more = read(&bodies, &[STEP_BYTES]).unwrap();
        assert_eq!(read(&bodies, &[STEP_BYTES + 1]).unwrap_err().code, 429);
        drop((permit, more));
        assert!(read(&bodies, &[STEP_BYTES + 1]).is_ok());
    }
}
