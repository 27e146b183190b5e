//! Loopback requests: the server calls its own handler chain as `system:apiserver`.

use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use keelson_schema::{Object, json};

use crate::access::{Identity, MASTERS};
use crate::catalog::Kind;
use crate::server::Server;

/// The status and body of an unsuccessful response.
#[derive(Debug, thiserror::Error)]
#[error("{status}: {answer}")]
pub(crate) struct LoopbackError {
    pub(crate) status: StatusCode,
    answer: String,
}

impl LoopbackError {
    /// Whether the object was changed or deleted concurrently, so that the next reconciliation decides.
    pub(crate) fn lost_race(&self) -> bool {
        matches!(self.status, StatusCode::NOT_FOUND | StatusCode::CONFLICT)
    }
}

/// Writes an object of a kind that the schema has.
///
/// # Errors
/// Any response but a success.
pub(crate) async fn write(
    server: &Server,
    method: Method,
    path: &str,
    kind: Kind,
    object: &Object,
) -> Result<(), LoopbackError> {
    let schema = server.catalog.schema();
    let id = schema.kind(kind.group, kind.version, kind.kind).expect("the schema has what the server writes");
    let mut body = Vec::new();
    json::write_object(schema, id, object, &mut body);
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header(header::CONTENT_TYPE, "application/json")
        .header(header::USER_AGENT, "kube-apiserver")
        .extension(Identity::new("system:apiserver", [MASTERS.to_owned()]))
        .body(Bytes::from(body))
        .expect("names of such objects can stand in a path");
    let response = server.handle(&request).await;
    let status = response.status();
    if status.is_success() {
        return Ok(());
    }
    let response = String::from_utf8_lossy(&response.into_body().collected().await).into_owned();
    Err(LoopbackError { status, answer: response })
}
