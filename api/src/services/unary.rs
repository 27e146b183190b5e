//! Unary calls without tonic's codec, whose buffers and futures cost more than a small request itself.
//!
//! # Invariants
//! - Only a request that is one valid message in one piece takes the short way; all else, and so every error, goes through tonic.
//!
//! Source: gRPC over HTTP/2.

use std::convert::Infallible;

use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{Request, Response, request::Parts};
use http_body_util::{BodyExt, BodyStream, StreamBody};
use keelson_edge::listener::BoxError;
use prost::Message;
use tonic::{Status, body::Body};

use super::one_message::{self, OneMessage, PREFIX_BYTES};
use crate::{state::AppState, transport};

/// Answers a request with `handle`; never fails, as an error is a response too.
pub(super) async fn call<B, M, A, F>(
    state: AppState,
    request: Request<B>,
    handle: impl FnOnce(AppState, tonic::Request<M>) -> F,
) -> Result<Response<Body>, Infallible>
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError> + Send + 'static,
    M: Message + Default + 'static,
    A: Message,
    F: Future<Output = Result<A, Status>>,
{
    let request = match receive(&state, request).await {
        Ok((parts, message)) => tonic::Request::from_http(Request::from_parts(parts, message)),
        Err(status) => return Ok(status.into_http()),
    };
    Ok(match handle(state, request).await.and_then(|answer| encode(&answer)) {
        Ok(message) => one_message::response(OneMessage::new(message)),
        Err(status) => status.into_http(),
    })
}

/// The request of a call that has one.
pub(super) async fn receive<B, M>(state: &AppState, request: Request<B>) -> Result<(Parts, M), Status>
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<BoxError> + Send + 'static,
    M: Message + Default + 'static,
{
    let encoding = transport::encoding(request.headers())?;
    let (parts, body) = request.into_parts();
    let (mut body, bytes_max) = (Box::pin(body), state.options.message_bytes_max());
    let first = body.frame().await;
    if let Some(Ok(frame)) = &first
        && let Some(data) = frame.data_ref()
        && let Some(message) = whole_message(data, bytes_max)
        && http_body::Body::is_end_stream(&body)
        && let Ok(message) = M::decode(message)
    {
        return Ok((parts, message));
    }
    // Boxed, so that the common case has a small future.
    let message = Box::pin(async move {
        let rest = first.is_some().then(|| BodyStream::new(body));
        let frames = StreamBody::new(stream::iter(first).chain(stream::iter(rest).flatten()));
        let mut messages = transport::messages::<M, _>(frames, encoding, bytes_max);
        let message =
            messages.message().await?.ok_or_else(|| Status::internal("Missing request message."))?;
        // Read to the end of the stream, or the transport would reset it.
        messages.trailers().await?;
        Ok::<M, Status>(message)
    });
    Ok((parts, message.await?))
}

/// The message, if `data` is exactly one that is not compressed and not too large.
fn whole_message(data: &Bytes, bytes_max: usize) -> Option<Bytes> {
    let ([0, length @ ..], message) = data.split_first_chunk::<PREFIX_BYTES>()? else { return None };
    let is_whole = message.len() == u32::from_be_bytes(*length) as usize && message.len() <= bytes_max;
    is_whole.then(|| data.slice(PREFIX_BYTES..))
}

/// The message with gRPC's prefix, in one buffer of the right size.
pub(super) fn encode(message: &impl Message) -> Result<Bytes, Status> {
    let bytes = message.encoded_len();
    let mut out = Vec::with_capacity(PREFIX_BYTES + bytes);
    one_message::put_prefix(bytes, &mut out)?;
    message.encode_raw(&mut out);
    Ok(out.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_one_whole_plain_message_takes_the_short_way() {
        let whole = |data: &'static [u8]| whole_message(&Bytes::from_static(data), 2);
        assert_eq!(whole(b"\0\0\0\0\x02ab").unwrap(), "ab");
        assert_eq!(whole(b"\0\0\0\0\0").unwrap(), "");
        for other in
            [&b"\0\0\0\0"[..], b"\0\0\0\0\x02a", b"\0\0\0\0\x01ab", b"\x01\0\0\0\x02ab", b"\0\0\0\0\x03abc"]
        {
            assert_eq!(whole(other), None, "{other:?}");
        }
    }
}
