//! The body of an answer that is encoded piece by piece, as the connection takes it.
//!
//! # Invariants
//! - One piece is encoded at a time, on the blocking pool, and not before the one in front of it was taken.
//! - A piece that fails ends the answer with its status.
//!
//! Source: gRPC over HTTP/2.

use std::{
    convert::Infallible,
    future::Future,
    pin::Pin,
    task::{Context, Poll},
};

use bytes::Bytes;
use http::HeaderMap;
use http_body::Frame;
use tonic::Status;

use super::one_message::{ok_trailers, trailers};
use crate::state::{AppState, Size};

/// What is still to be encoded.
pub(super) trait Rest: Sized + Send + 'static {
    /// Among which reads a piece waits for its turn.
    const SIZE: Size;

    /// The next piece, and what comes after it.
    ///
    /// # Errors
    /// The status that ends the answer.
    fn piece(self, state: &AppState) -> Result<(Bytes, Option<Self>), Status>;
}

pub(super) struct Pieces<R> {
    state: AppState,
    step: Step<R>,
}

/// A piece being encoded.
type Encoding<R> = Pin<Box<dyn Future<Output = Result<(Bytes, Option<R>), Status>> + Send>>;

enum Step<R> {
    First(Bytes, R),
    Idle(R),
    Encoding(Encoding<R>),
    Trailers(HeaderMap),
    Done,
}

impl<R: Rest> Pieces<R> {
    pub(super) fn new(state: AppState, rest: R) -> Self {
        Pieces { state, step: Step::Idle(rest) }
    }

    /// `first` is encoded already.
    pub(super) fn after(first: Bytes, state: AppState, rest: R) -> Self {
        Pieces { state, step: Step::First(first, rest) }
    }
}

// Nothing in it is pinned in place.
impl<R> Unpin for Pieces<R> {}

impl<R: Rest> http_body::Body for Pieces<R> {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        loop {
            match std::mem::replace(&mut self.step, Step::Done) {
                Step::First(piece, rest) => {
                    self.step = Step::Idle(rest);
                    return Poll::Ready(Some(Ok(Frame::data(piece))));
                }
                Step::Idle(rest) => {
                    let state = self.state.clone();
                    self.step = Step::Encoding(Box::pin(async move {
                        let reader = state.clone();
                        state.read_blocking(R::SIZE, move || rest.piece(&reader)).await
                    }));
                }
                Step::Encoding(mut work) => {
                    let Poll::Ready(done) = work.as_mut().poll(context) else {
                        self.step = Step::Encoding(work);
                        return Poll::Pending;
                    };
                    match done {
                        Ok((piece, rest)) => {
                            self.step = rest.map_or_else(|| Step::Trailers(ok_trailers()), Step::Idle);
                            return Poll::Ready(Some(Ok(Frame::data(piece))));
                        }
                        Err(status) => self.step = Step::Trailers(trailers(&status)),
                    }
                }
                Step::Trailers(trailers) => return Poll::Ready(Some(Ok(Frame::trailers(trailers)))),
                Step::Done => return Poll::Ready(None),
            }
        }
    }

    fn is_end_stream(&self) -> bool {
        matches!(self.step, Step::Done)
    }
}
