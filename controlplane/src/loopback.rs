//! The loopback client: requests that the server sends through its own pipeline, as `system:apiserver`.
//!
//! # Invariants
//! - An error carries the request and the response.
//! - An object that is up to date is not written.

use std::borrow::Cow;

use bytes::Bytes;
use http::{Method, Request, StatusCode, header};
use keelson_apiserver::StatusError;
use keelson_apiserver::access::{self, Identity, MASTERS};
use keelson_apiserver::server::Server;
use serde_json::{Value, json};

/// kube-apiserver's user agent, from which the field manager's name is derived.
const AGENT: &str = "kube-apiserver/v1.37.0";
const METADATA_ONLY: &str = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";

/// A failed loopback request.
#[derive(Debug, thiserror::Error)]
#[error("{method} {path}: {status}: {answer}")]
pub struct LoopbackError {
    pub method: Method,
    pub path: String,
    pub status: StatusCode,
    /// The response body.
    pub answer: String,
}

impl LoopbackError {
    /// The error for a failed internal read of `what`.
    pub(crate) fn from_read(what: &str, error: &StatusError) -> LoopbackError {
        let status = StatusCode::from_u16(error.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
        LoopbackError { method: Method::GET, path: what.to_owned(), status, answer: error.message.clone() }
    }
}

impl From<access::boot::BootError> for LoopbackError {
    fn from(error: access::boot::BootError) -> LoopbackError {
        let access::boot::BootError { method, path, status, answer } = error;
        LoopbackError { method, path, status, answer }
    }
}

/// Sends a request and returns the response object.
pub(crate) async fn send(
    server: &Server,
    method: Method,
    path: &str,
    body: Option<&Value>,
) -> Result<Value, LoopbackError> {
    let (accept, content) = match method {
        Method::PATCH => ("application/json", "application/apply-patch+yaml"),
        _ => ("application/json", "application/json"),
    };
    request(server, method, path, accept, content, body).await
}

/// The objects of a resource, with their metadata alone.
pub(crate) async fn list_metadata(server: &Server, path: &str) -> Result<Value, LoopbackError> {
    request(server, Method::GET, path, METADATA_ONLY, "application/json", None).await
}

async fn request(
    server: &Server,
    method: Method,
    path: &str,
    accept: &str,
    content: &str,
    body: Option<&Value>,
) -> Result<Value, LoopbackError> {
    let request = Request::builder()
        .method(method.clone())
        .uri(path)
        .header(header::ACCEPT, accept)
        .header(header::CONTENT_TYPE, content)
        .header(header::USER_AGENT, AGENT)
        .extension(Identity::new("system:apiserver", [MASTERS.to_owned()]))
        .body(body.map(|body| Bytes::from(body.to_string())).unwrap_or_default())
        .expect("paths are written in this crate");
    let answer = server.handle(&request).await;
    let status = answer.status();
    let body = answer.into_body().collected().await;
    match serde_json::from_slice(&body) {
        Ok(object) if status.is_success() => Ok(object),
        _ => {
            let answer = String::from_utf8_lossy(&body).into_owned();
            Err(LoopbackError { method, path: path.to_owned(), status, answer })
        }
    }
}

/// An object's path and type.
pub(crate) struct ObjectPath<'a> {
    /// The path of the collection.
    pub(crate) collection: &'a str,
    pub(crate) api_version: &'a str,
    pub(crate) kind: &'a str,
    pub(crate) name: Cow<'a, str>,
}

impl ObjectPath<'_> {
    pub(crate) fn path(&self) -> String {
        format!("{}/{}", self.collection, self.name)
    }

    fn bare(&self) -> Value {
        json!({"apiVersion": self.api_version, "kind": self.kind, "metadata": {"name": self.name}})
    }
}

/// Applies `change` to an object, creating it if it is missing.
///
/// Conflicts are ignored, since callers repeat this periodically.
pub(crate) async fn create_or_update(
    server: &Server,
    place: &ObjectPath<'_>,
    change: impl Fn(&mut Value) + Send + Sync,
) -> Result<(), LoopbackError> {
    let changed = |mut object: Value| {
        change(&mut object);
        object
    };
    let path = place.path();
    let made = || async { send(server, Method::POST, place.collection, Some(&changed(place.bare()))).await };
    let written = match send(server, Method::GET, &path, None).await {
        Ok(stored) => {
            let wanted = changed(stored.clone());
            if wanted == stored {
                return Ok(());
            }
            match send(server, Method::PUT, &path, Some(&wanted)).await {
                // An immutable field differs, such as an EndpointSlice's address type.
                Err(error) if error.status == StatusCode::UNPROCESSABLE_ENTITY => {
                    send(server, Method::DELETE, &path, None).await?;
                    made().await
                }
                written => written,
            }
        }
        Err(error) if error.status == StatusCode::NOT_FOUND => made().await,
        Err(error) => return Err(error),
    };
    match written {
        Err(error) if error.status != StatusCode::CONFLICT => Err(error),
        _ => Ok(()),
    }
}
