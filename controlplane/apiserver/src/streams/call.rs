//! One request to a backend, on a connection of its own.
//!
//! # Invariants
//! - The connection ends with the response, unless that upgrades it.
//!
//! Source: k8s.io/apimachinery `util/proxy/dial.go`.

use http::header::{HOST, HeaderValue, UPGRADE};
use http::{HeaderMap, Method, Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;
use keelson_edge::listener::{HEAD_BYTES_MAX, HEADERS_MAX};

use super::network::Network;
use super::pods::Location;
use super::proxied::OutgoingBody;

/// A failed request, with Go's message where there is one.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    /// The backend is unreachable, or failed verification.
    #[error("{0}")]
    Dial(String),
    /// The backend sent no valid response.
    #[error("{}", broken(.0))]
    Http(#[source] hyper::Error),
}

fn broken(error: &hyper::Error) -> String {
    if error.is_incomplete_message() { "EOF".to_owned() } else { error.to_string() }
}

/// Sends a request, and returns once the response headers have arrived.
///
/// # Errors
/// See [`CallError`].
/// # Cancel safety
/// Dropping the future, or the response, closes the connection.
pub(super) async fn send(
    network: &dyn Network,
    location: &Location,
    method: Method,
    mut headers: HeaderMap,
    body: OutgoingBody,
) -> Result<Response<Incoming>, CallError> {
    let stream = network.connect(&location.peer).await.map_err(CallError::Dial)?;
    let stream = if headers.contains_key(UPGRADE) { network.for_upgrade(stream) } else { stream };
    let mut http = http1::Builder::new();
    http.max_headers(HEADERS_MAX).max_buf_size(HEAD_BYTES_MAX);
    let (mut sender, connection) = http.handshake(TokioIo::new(stream)).await.map_err(CallError::Http)?;
    // The task ends when the response body is dropped.
    tokio::spawn(connection.with_upgrades());
    if !headers.contains_key(HOST)
        && let Ok(host) = HeaderValue::from_str(&location.peer.address())
    {
        headers.insert(HOST, host);
    }
    let mut request = Request::new(body);
    *request.method_mut() = method;
    *request.headers_mut() = headers;
    let target = location.target.parse();
    *request.uri_mut() = target.map_err(|error: http::uri::InvalidUri| CallError::Dial(error.to_string()))?;
    sender.send_request(request).await.map_err(CallError::Http)
}
