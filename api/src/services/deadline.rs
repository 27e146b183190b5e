//! The end of a call at its `grpc-timeout`, for a client that does not cancel it itself.
//!
//! # Invariants
//! - The call is dropped as if it were cancelled, so a Lock or Campaign gives up its place in the queue.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http::Response;
use http_body::Frame;
use tonic::{Status, body::Body};

use super::one_message::trailers;
use crate::{clock::Sleep, errors};

/// The response of `call`, whose wait and whose body end at `deadline`.
pub(super) async fn limit(
    call: impl Future<Output = Result<Response<Body>, Infallible>>,
    mut deadline: Sleep,
) -> Result<Response<Body>, Infallible> {
    tokio::select! {
        biased;
        Ok(response) = call => Ok(response.map(|body| Body::new(Limited(Some((body, deadline)))))),
        () = &mut deadline => Ok(errors::CLIENT_DEADLINE.status().into_http()),
    }
}

/// A body with its deadline; none once that has passed.
struct Limited(Option<(Body, Sleep)>);

impl http_body::Body for Limited {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some((body, deadline)) = &mut self.0 else { return Poll::Ready(None) };
        if deadline.as_mut().poll(context).is_pending() {
            return Pin::new(body).poll_frame(context);
        }
        self.0 = None;
        Poll::Ready(Some(Ok(Frame::trailers(trailers(&errors::CLIENT_DEADLINE.status())))))
    }

    fn is_end_stream(&self) -> bool {
        self.0.as_ref().is_none_or(|(body, _)| body.is_end_stream())
    }
}
