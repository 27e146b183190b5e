//! Connections with the `h2` library as their client, and sessions fed with single frames.

mod frames;
mod with_h2;

use std::convert::Infallible;

use bytes::Bytes;
use http::{HeaderValue, Request, Response};
use http_body_util::BodyExt;
use http_body_util::combinators::UnsyncBoxBody;
use keelson_http2::{RequestBody, Settings, StreamReset};

type AnyBody = UnsyncBoxBody<Bytes, StreamReset>;

const SETTINGS: Settings = Settings {
    streams_max: None,
    stream_window_bytes: 1 << 16,
    connection_window_bytes: 4 << 16,
    head_bytes_max: 64 << 10,
    date: || HeaderValue::from_static("Thu, 01 Jan 1970 00:00:00 GMT"),
};

/// Responds with the request's fields, body and trailers, and its method and URI in `asked`.
async fn echo(request: Request<RequestBody>) -> Result<Response<AnyBody>, Infallible> {
    let (head, body) = request.into_parts();
    assert_ne!(head.uri.path(), "/panic", "a panic that the test asks for");
    if head.uri.path() == "/never" {
        std::future::pending::<()>().await;
    }
    let mut response = Response::new(body.boxed_unsync());
    *response.headers_mut() = head.headers;
    response.headers_mut().insert("asked", format!("{} {}", head.method, head.uri).try_into().unwrap());
    Ok(response)
}
