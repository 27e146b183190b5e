//! Review calls to webhooks: an object is posted, and returned with a status or response.
//!
//! # Invariants
//! - The returned object has the kind that was sent.
//! - Anything else is an error with the message of upstream's client.
//!
//! Source: client-go `rest/request.go`; k8s.io/apimachinery `api/errors` (`NewGenericServerResponse`).

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use keelson_schema::codec::{self, Format};
use keelson_schema::json::TypeMeta;
use keelson_schema::{Object, Schema, Value};

use super::{CallError, Outgoing, Peer};
use crate::metadata;
use crate::response::header_value;
use crate::server::Ambient;
use keelson_schema::go::quoted;

/// Bytes of a text response that are quoted in an error.
const ERROR_BODY_BYTES_MAX: usize = 2048;

/// Attempts per review, including retries.
const ATTEMPTS: usize = 5;
/// Default delay before the first retry.
pub(crate) const INITIAL_BACKOFF: Duration = Duration::from_millis(500);

/// Group, version and kind of a review.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ReviewKind {
    pub(crate) group: &'static str,
    pub(crate) version: &'static str,
    pub(crate) kind: &'static str,
}

impl ReviewKind {
    /// Upstream's user agent for this kind.
    fn agent(self) -> &'static str {
        match self.group {
            "admission.k8s.io" | "apiextensions.k8s.io" => "kube-apiserver-admission",
            "imagepolicy.k8s.io" => "Go-http-client/1.1",
            _ => "kube-apiserver/v1.37.0",
        }
    }

    /// The object with `apiVersion` and `kind` set.
    fn of(self, object: &Object) -> Object {
        let ReviewKind { group, version, kind } = self;
        let mut object = object.clone();
        metadata::set(&mut object, "kind", kind);
        metadata::set(&mut object, "apiVersion", &format!("{group}/{version}"));
        object
    }
}

/// A failed review call.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum ReviewError {
    /// No response.
    #[error(transparent)]
    Call(#[from] CallError),
    /// An error status, or a body that is not the expected object.
    #[error("{text}")]
    BadResponse { status: u16, text: String },
}

impl Outgoing {
    /// Posts a review and returns the decoded response.
    pub(crate) async fn review(
        &self,
        ambient: &dyn Ambient,
        peer: &Peer,
        url: &str,
        question: (ReviewKind, &Object),
        timeout: Duration,
    ) -> Result<Object, ReviewError> {
        let (form, object) = question;
        let schema = Schema::current();
        let id = schema.kind(form.group, form.version, form.kind).expect("the schema has all questions");
        let request = Request::builder()
            .method(Method::POST)
            .uri(url)
            .header(header::ACCEPT, "application/json, */*")
            .header(header::CONTENT_TYPE, "application/json")
            .header(header::USER_AGENT, form.agent())
            .body(Bytes::from(codec::encode(schema, Format::Json, id, &form.of(object))));
        let request = request.map_err(|error| ReviewError::BadResponse {
            status: 0,
            text: format!("Unparsable URL: {error}"),
        })?;
        let response = self.send(ambient, peer, request, timeout).await?;
        read(schema, form, &response)
    }

    /// As [`Outgoing::review`], with retries of transient errors and exponential backoff from `pause`.
    pub(crate) async fn review_with_retries(
        &self,
        ambient: &dyn Ambient,
        peer: &Peer,
        url: &str,
        question: (ReviewKind, &Object),
        timeout: Duration,
        mut pause: Duration,
    ) -> Result<Object, ReviewError> {
        for _ in 1..ATTEMPTS {
            match self.review(ambient, peer, url, question, timeout).await {
                Err(error) if error.is_retriable() => ambient.sleep(pause).await,
                answered => return answered,
            }
            pause = pause * 3 / 2;
        }
        self.review(ambient, peer, url, question, timeout).await
    }
}

impl ReviewError {
    fn is_retriable(&self) -> bool {
        match self {
            ReviewError::Call(error) => error.is_reset,
            ReviewError::BadResponse { status, .. } => matches!(status, 429 | 500 | 504),
        }
    }
}

fn read(schema: Schema, form: ReviewKind, response: &Response<Bytes>) -> Result<Object, ReviewError> {
    let (status, body) = (response.status(), response.body());
    let refused = |text| ReviewError::BadResponse { status: status.as_u16(), text };
    if !(StatusCode::OK..=StatusCode::PARTIAL_CONTENT).contains(&status) {
        return Err(refused(status_message(schema, body).unwrap_or_else(|| unexpected(response))));
    }
    let media_type = Some(header_value(response.headers(), header::CONTENT_TYPE.as_str()))
        .filter(|found| !found.is_empty());
    if body.is_empty() {
        return Err(refused(format!(
            "0-length response with status code: {} and content type: {}",
            status.as_u16(),
            media_type.unwrap_or("application/json")
        )));
    }
    let default = TypeMeta { group: form.group.into(), version: form.version.into(), kind: form.kind.into() };
    // A body that is not declared as JSON may be YAML.
    let is_json = media_type.is_none_or(|found| found.starts_with("application/json"));
    let format =
        if is_json || body.trim_ascii_start().starts_with(b"{") { Format::Json } else { Format::Yaml };
    let decoded = codec::decode(schema, format, body, Some(&default), false);
    let decoded = decoded.map_err(|error| refused(undecodable(error.to_string())))?;
    let TypeMeta { group, version, kind } = &decoded.meta;
    if (group.as_str(), version.as_str(), kind.as_str()) != (form.group, form.version, form.kind) {
        let (found, wanted) = (format!("{version}.{kind}"), format!("{}.{}", form.version, form.kind));
        return Err(refused(format!("converting ({found}) to ({wanted}): unknown conversion")));
    }
    Ok(decoded.object)
}

/// Upstream names its scheme after the source line that created it.
fn undecodable(why: String) -> String {
    let is_unknown = why.starts_with("no kind ") || why.starts_with("no version ");
    if is_unknown { format!(r#"{why} in scheme "pkg/runtime/scheme.go:111""#) } else { why }
}

/// The message of a response that is a failure Status.
fn status_message(schema: Schema, body: &Bytes) -> Option<String> {
    let default = TypeMeta { group: String::new(), version: "v1".to_owned(), kind: String::new() };
    let decoded = codec::decode(schema, Format::Json, body, Some(&default), false).ok()?;
    let failed = decoded.meta.kind == "Status" && decoded.object.str("status") == Some("Failure");
    failed.then(|| decoded.object.get("message").and_then(Value::as_str).unwrap_or_default().to_owned())
}

/// Upstream's generic message for an unexpected status code.
fn unexpected(response: &Response<Bytes>) -> String {
    let media_type = header_value(response.headers(), header::CONTENT_TYPE.as_str());
    let is_text = media_type.is_empty() || media_type.starts_with("text/");
    let body = &response.body()[..response.body().len().min(ERROR_BODY_BYTES_MAX)];
    let words = if is_text { String::from_utf8_lossy(body).trim().to_owned() } else { "unknown".to_owned() };
    let known = match response.status().as_u16() {
        400 => "the server rejected our request for an unknown reason",
        401 => "the server has asked for the client to provide credentials",
        403 | 415 => return words,
        404 => "the server could not find the requested resource",
        405 => "the server does not allow this method on the requested resource",
        406 if !matches!(words.as_str(), "" | "unknown") => return words,
        406 => "the server was unable to respond with a content type that the client supports",
        409 => "the server reported a conflict",
        422 => "the server rejected our request due to an error in our request",
        429 => "the server has received too many requests and has asked us to try again later",
        503 => "the server is currently unable to handle the request",
        504 => {
            "the server was unable to return a response in the time allotted, but may still be processing the request"
        }
        500.. => {
            return format!(
                "an error on the server ({}) has prevented the request from succeeding",
                quoted(&words)
            );
        }
        code => {
            return format!(
                "the server responded with the status code {code} but did not return more information"
            );
        }
    };
    known.to_owned()
}
