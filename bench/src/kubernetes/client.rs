//! Requests to a Kubernetes API, reduced to what a load generator needs.
//!
//! # Invariants
//! - An answer that refuses is an error, with what it says.
//! - Nothing is decoded that a workload does not need.

use bytes::{Bytes, BytesMut};
use h2::client::ResponseFuture;
use h2::{RecvStream, SendStream};
use http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use http::{HeaderValue, Method, Request, Version};

use crate::client::{CallError, Connection};

/// Objects as text.
pub(super) const JSON: &str = "application/json";
/// Objects as people write them.
pub(super) const YAML: &str = "application/yaml";
/// Objects as client-go asks for them.
pub(super) const PROTOBUF: &str = "application/vnd.kubernetes.protobuf";

/// A request that can be sent any number of times.
#[derive(Clone)]
pub(super) struct Prepared {
    request: Request<()>,
    body: Bytes,
}

impl Prepared {
    /// A request without a body.
    pub(super) fn get(connection: &Connection, path: &str, accept: &str) -> Self {
        Prepared { request: head(connection, Method::GET, path, accept), body: Bytes::new() }
    }

    /// A request with a body in JSON.
    pub(super) fn send(connection: &Connection, method: Method, path: &str, body: Bytes) -> Self {
        Prepared { request: head(connection, method, path, JSON), body }
    }

    /// The same with a body of another media type.
    pub(super) fn of(mut self, media_type: &'static str) -> Self {
        self.request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
        self
    }

    /// The same with a response of another media type.
    pub(super) fn accepting(mut self, media_type: &'static str) -> Self {
        self.request.headers_mut().insert(ACCEPT, HeaderValue::from_static(media_type));
        self
    }

    /// The same from the user with this token.
    pub(super) fn by(mut self, token: &str) -> Self {
        let bearer = HeaderValue::from_str(&format!("Bearer {token}")).expect("tokens are plain text");
        self.request.headers_mut().insert(AUTHORIZATION, bearer);
        self
    }
}

fn head(connection: &Connection, method: Method, path: &str, accept: &str) -> Request<()> {
    let mut request = Request::builder().method(&method).version(Version::HTTP_2).uri(connection.uri(path));
    request = request.header(ACCEPT, accept);
    if method != Method::GET {
        request = request.header(CONTENT_TYPE, JSON);
    }
    request.body(()).expect("constant headers")
}

/// An answer that was not refused, as it comes.
pub(super) struct Answer(RecvStream);

impl Answer {
    /// The next piece; `None` at the end.
    pub(super) async fn piece(&mut self) -> Result<Option<Bytes>, CallError> {
        let Some(piece) = self.0.data().await.transpose()? else { return Ok(None) };
        self.0.flow_control().release_capacity(piece.len())?;
        Ok(Some(piece))
    }

    /// All of it.
    async fn whole(mut self) -> Result<Bytes, CallError> {
        let mut whole = BytesMut::new();
        while let Some(piece) = self.piece().await? {
            whole.extend_from_slice(&piece);
        }
        Ok(whole.freeze())
    }
}

/// Sends a request and waits for nothing; who drops the answer takes the request back.
pub(super) async fn begin(
    connection: &mut Connection,
    prepared: &Prepared,
) -> Result<ResponseFuture, CallError> {
    let (response, _) = connection.send(prepared.request.clone(), prepared.body.clone(), true).await?;
    Ok(response)
}

/// Sends a request whose body is not over.
pub(super) async fn unfinished(
    connection: &mut Connection,
    prepared: &Prepared,
) -> Result<SendStream<Bytes>, CallError> {
    let (_, body) = connection.send(prepared.request.clone(), prepared.body.clone(), false).await?;
    Ok(body)
}

/// Sends a request and waits for the head of the answer.
pub(super) async fn open(connection: &mut Connection, prepared: &Prepared) -> Result<Answer, CallError> {
    let (head, body) = begin(connection, prepared).await?.await?.into_parts();
    if head.status.is_success() {
        return Ok(Answer(body));
    }
    let message = Answer(body).whole().await?;
    Err(CallError::Refused {
        request: format!("{} {}", prepared.request.method(), prepared.request.uri().path()),
        status: head.status.as_u16(),
        message: String::from_utf8_lossy(&message).into_owned(),
    })
}

/// Sends a request and returns the whole answer.
pub(super) async fn call(connection: &mut Connection, prepared: &Prepared) -> Result<Bytes, CallError> {
    open(connection, prepared).await?.whole().await
}

/// Sends a request and reads the answer to its end without keeping it; returns its length.
pub(super) async fn call_and_drop(
    connection: &mut Connection,
    prepared: &Prepared,
) -> Result<u64, CallError> {
    let mut answer = open(connection, prepared).await?;
    let mut length = 0;
    while let Some(piece) = answer.piece().await? {
        length += piece.len() as u64;
    }
    Ok(length)
}
