//! One request to somebody else, on a connection of its own.
//!
//! # Invariants
//! - The connection ends with the answer, or becomes what the answer makes of it.
//!
//! Source: k8s.io/apimachinery `util/proxy/dial.go`.

use http::header::{HOST, HeaderValue};
use http::{HeaderMap, Method, Request, Response};
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper_util::rt::TokioIo;

use super::guest::Rest;
use super::network::Network;
use super::pods::Location;

/// Why there is no answer, in Go's words where it has any.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    /// Nobody is there, or somebody else.
    #[error("{0}")]
    Unreached(String),
    /// What came was no answer.
    #[error("{}", broken(.0))]
    Broken(#[source] hyper::Error),
}

fn broken(error: &hyper::Error) -> String {
    if error.is_incomplete_message() { "EOF".to_owned() } else { error.to_string() }
}

/// Asks somebody, and gives the head of the answer with its body still to come.
///
/// # Errors
/// See [`CallError`].
/// # Cancel safety
/// Dropping it, or the answer, ends the connection.
pub(super) async fn send(
    network: &dyn Network,
    location: &Location,
    method: Method,
    mut headers: HeaderMap,
    body: Rest,
) -> Result<Response<Incoming>, CallError> {
    let stream = network.connect(&location.peer).await.map_err(CallError::Unreached)?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream)).await.map_err(CallError::Broken)?;
    // It ends by itself: with the body of the answer, which is the client's to drop.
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
    *request.uri_mut() =
        target.map_err(|error: http::uri::InvalidUri| CallError::Unreached(error.to_string()))?;
    sender.send_request(request).await.map_err(CallError::Broken)
}
