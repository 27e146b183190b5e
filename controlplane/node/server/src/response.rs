//! Responses, and the errors that become one.

use std::io;

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use http::{HeaderValue, StatusCode, header};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, StreamBody};
use hyper::body::Frame;
use keelson_cri::error_text;
use serde::Serialize;

pub(crate) type Body = UnsyncBoxBody<Bytes, io::Error>;
pub(crate) type Response = http::Response<Body>;

pub(crate) const TEXT: &str = "text/plain; charset=utf-8";
pub(crate) const JSON: &str = "application/json";

/// An error response. The API server passes its text on to kubectl.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Refusal(pub(crate) StatusCode, pub(crate) String);

impl Refusal {
    pub(crate) fn bad_request(why: impl Into<String>) -> Refusal {
        Refusal(StatusCode::BAD_REQUEST, why.into())
    }

    pub(crate) fn not_found(why: impl Into<String>) -> Refusal {
        Refusal(StatusCode::NOT_FOUND, why.into())
    }

    pub(crate) fn internal(why: impl Into<String>) -> Refusal {
        Refusal(StatusCode::INTERNAL_SERVER_ERROR, why.into())
    }

    /// The response for a path without a route.
    pub(crate) fn no_route() -> Refusal {
        Refusal::not_found("404 page not found\n")
    }

    pub(crate) fn into_response(self) -> Response {
        let mut response = ok(TEXT, self.1);
        *response.status_mut() = self.0;
        response
    }
}

impl From<keelson_cri::Status> for Refusal {
    fn from(status: keelson_cri::Status) -> Refusal {
        let code = match status.code() {
            keelson_cri::Code::NotFound => StatusCode::NOT_FOUND,
            keelson_cri::Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
            _ => StatusCode::INTERNAL_SERVER_ERROR,
        };
        Refusal(code, error_text(&status))
    }
}

pub(crate) fn full(bytes: impl Into<Bytes>) -> Body {
    Full::new(bytes.into()).map_err(|never| match never {}).boxed_unsync()
}

pub(crate) fn ok(media_type: &'static str, bytes: impl Into<Bytes>) -> Response {
    with_type(media_type, full(bytes))
}

pub(crate) fn json(value: &impl Serialize) -> Response {
    let mut bytes = serde_json::to_vec(value).expect("all keys are strings");
    bytes.push(b'\n');
    ok(JSON, bytes)
}

/// A text that is sent as it comes. An error aborts the response, so that the client does not take it for whole.
pub(crate) fn streamed(chunks: impl Stream<Item = io::Result<Bytes>> + Send + 'static) -> Response {
    with_type(TEXT, StreamBody::new(chunks.map_ok(Frame::data)).boxed_unsync())
}

fn with_type(media_type: &'static str, body: Body) -> Response {
    let mut response = Response::new(body);
    response.headers_mut().insert(header::CONTENT_TYPE, HeaderValue::from_static(media_type));
    response
}
