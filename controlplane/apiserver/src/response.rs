//! HTTP responses: objects and errors, encoded in the negotiated format.
//!
//! # Invariants
//! - An error is written as indented JSON if negotiation fails.
//! - Nothing may be cached unless a handler says otherwise.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/responsewriters`.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures::StreamExt;
use futures::future::ready;
use futures::stream::BoxStream;
use http::{HeaderMap, Response, StatusCode, header};
use keelson_schema::codec::{self, Format};
use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema, Text, Value, json, yaml};

use crate::request::Query;
use crate::request::negotiation::{self, Accepted, ResponseKind, Shape};
use crate::status_error::{BodyOverride, StatusCause, StatusDetails, StatusError};
use keelson_schema::go::quoted;

pub type ApiResponse = Response<Payload>;

/// A response body.
pub enum Payload {
    Full(Bytes),
    /// Watch events.
    Events(BoxStream<'static, Bytes>),
    /// The chunks of a body that is too long to hold in memory.
    Chunks(BoxStream<'static, Result<Bytes, ResponseAborted>>),
    /// Another server's body, as it arrives.
    Proxied(BoxStream<'static, Result<Bytes, ResponseAborted>>),
    /// Cached chunks that other responses also use.
    Shared(Vec<Arc<SharedChunk>>),
}

/// A chunk of several responses, compressed at most once.
#[derive(Debug)]
pub struct SharedChunk {
    plain: Bytes,
    compressed: OnceLock<Bytes>,
}

impl SharedChunk {
    pub fn new(plain: Bytes) -> SharedChunk {
        SharedChunk { plain, compressed: OnceLock::new() }
    }

    /// The uncompressed bytes.
    pub fn plain(&self) -> &Bytes {
        &self.plain
    }

    /// The compressed bytes, computed on first use.
    pub fn compressed(&self, pack: impl FnOnce(&Bytes) -> Bytes) -> &Bytes {
        self.compressed.get_or_init(|| pack(&self.plain))
    }
}

/// An error after the response has begun. The connection must be closed, so that the client does not mistake the truncated body
/// for a complete one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("response aborted: {0}")]
pub struct ResponseAborted(pub String);

impl Payload {
    /// Collects the body; of an aborted response, the bytes before the error.
    pub async fn collected(self) -> Bytes {
        match self {
            Payload::Full(bytes) => bytes,
            Payload::Events(events) => events.collect::<Vec<_>>().await.concat().into(),
            Payload::Chunks(parts) | Payload::Proxied(parts) => {
                let parts = parts.take_while(|part| ready(part.is_ok())).filter_map(|part| ready(part.ok()));
                parts.collect::<Vec<_>>().await.concat().into()
            }
            Payload::Shared(parts) => {
                parts.iter().map(|part| &part.plain()[..]).collect::<Vec<_>>().concat().into()
            }
        }
    }
}

/// The result of content negotiation.
#[derive(Clone, Debug)]
pub struct Negotiated {
    /// The format, and the representation requested with `as=`.
    pub accepted: Accepted,
    /// Whether JSON has lines and indents.
    pub pretty: bool,
}

impl Negotiated {
    /// Reads headers and query.
    ///
    /// # Errors
    /// Nothing acceptable.
    pub fn new(
        headers: &HeaderMap,
        query: Query<'_>,
        choice: ResponseKind,
    ) -> Result<Negotiated, StatusError> {
        Negotiated::for_objects(headers, query, choice, false)
    }

    /// The same for objects; `is_text` if there is no protobuf of them.
    ///
    /// # Errors
    /// Nothing acceptable.
    pub fn for_objects(
        headers: &HeaderMap,
        query: Query<'_>,
        choice: ResponseKind,
        is_text: bool,
    ) -> Result<Negotiated, StatusError> {
        let accepted =
            negotiation::accepted_of(header_value(headers, header::ACCEPT.as_str()), choice, is_text)?;
        let pretty = accepted.pretty || wants_pretty(headers, query);
        Ok(Negotiated { accepted, pretty })
    }

    /// Indented JSON, for a client that accepts no supported format.
    pub fn fallback() -> Negotiated {
        Negotiated { accepted: Accepted { format: Format::Json, shape: None, pretty: true }, pretty: true }
    }

    /// The representation requested instead of the objects, such as a table.
    pub fn shape(&self) -> Option<Shape> {
        self.accepted.shape.as_ref().map(|(shape, _)| *shape)
    }
}

/// The value of a header; empty if there is none.
pub fn header_value<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// From the `pretty` parameter, or else from the user agent.
fn wants_pretty(headers: &HeaderMap, query: Query<'_>) -> bool {
    match query.first("pretty") {
        Some(value) if !value.is_empty() => matches!(value, "1" | "t" | "T" | "true" | "TRUE" | "True"),
        _ => {
            let agent = header_value(headers, header::USER_AGENT.as_str());
            ["curl", "Wget", "Mozilla/5.0"].iter().any(|known| agent.starts_with(known))
        }
    }
}

/// An object of type `id`.
pub fn object(
    schema: Schema,
    negotiated: &Negotiated,
    code: StatusCode,
    id: TypeId,
    object: &Object,
) -> ApiResponse {
    let format = negotiated.accepted.format;
    let body = if format == Format::Json && negotiated.pretty {
        json::indent(codec::encode(schema, format, id, object).trim_ascii_end())
    } else {
        codec::encode(schema, format, id, object)
    };
    bytes(code, format.media_type(), body)
}

/// An object whose JSON is written already.
pub(crate) fn from_json(negotiated: &Negotiated, code: StatusCode, json: Vec<u8>) -> ApiResponse {
    let format = negotiated.accepted.format;
    let body = match format {
        Format::Yaml => yaml::from_json(&json),
        _ if negotiated.pretty => json::indent(json.trim_ascii_end()),
        _ => json,
    };
    bytes(code, format.media_type(), body)
}

/// An error response.
pub fn error(schema: Schema, negotiated: &Negotiated, error: &StatusError) -> ApiResponse {
    let code = StatusCode::from_u16(error.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    if let Some(BodyOverride::Text(words)) = error.body_override.as_deref() {
        return text(code, words.clone());
    }
    let id = schema.kind("", "v1", "Status").expect("the schema has it");
    let mut response = object(schema, negotiated, code, id, &status(error));
    let seconds = error.details.as_ref().map_or(0, |details| details.retry_after_seconds);
    if seconds > 0 {
        response.headers_mut().insert(header::RETRY_AFTER, seconds.into());
    }
    with_warnings(response, &error.warnings)
}

/// Bytes of a media type, not to be cached.
pub fn bytes(code: StatusCode, media_type: &str, body: impl Into<Bytes>) -> ApiResponse {
    Response::builder()
        .status(code)
        .header(header::CACHE_CONTROL, "no-cache, private")
        .header(header::CONTENT_TYPE, media_type)
        .body(Payload::Full(body.into()))
        .expect("headers are plain text")
}

/// Adds a `Warning` header for each warning.
pub fn with_warnings(mut response: ApiResponse, warnings: &[String]) -> ApiResponse {
    for warning in warnings {
        // Control characters are dropped rather than the whole warning.
        let plain: String = warning.chars().filter(|character| !character.is_control()).collect();
        if let Ok(value) = header::HeaderValue::from_str(&format!("299 - {}", quoted(&plain))) {
            response.headers_mut().append(header::WARNING, value);
        }
    }
    response
}

/// Adds a warning before all others.
pub fn with_first_warning(mut response: ApiResponse, warning: Option<&str>) -> ApiResponse {
    let Some(warning) = warning else { return response };
    let others: Vec<_> = response.headers().get_all(header::WARNING).iter().cloned().collect();
    response.headers_mut().remove(header::WARNING);
    response = with_warnings(response, &[warning.to_owned()]);
    for other in others {
        response.headers_mut().append(header::WARNING, other);
    }
    response
}

/// A plain text response.
pub fn text(code: StatusCode, body: impl Into<Bytes>) -> ApiResponse {
    let mut response = bytes(code, "text/plain; charset=utf-8", body);
    forbid_sniffing(&mut response);
    response
}

/// Forbids browsers to guess the media type.
pub fn forbid_sniffing(response: &mut ApiResponse) {
    response
        .headers_mut()
        .insert(header::X_CONTENT_TYPE_OPTIONS, header::HeaderValue::from_static("nosniff"));
}

/// The 404 page of Go's HTTP server.
pub fn page_not_found() -> ApiResponse {
    text(StatusCode::NOT_FOUND, "404 page not found\n")
}

/// The Status object of an error.
pub(crate) fn status(error: &StatusError) -> Object {
    if let Some(BodyOverride::Status(status)) = error.body_override.as_deref() {
        return status.clone();
    }
    let mut object = Object::new();
    object.set("kind", Value::from("Status"));
    object.set("apiVersion", Value::from("v1"));
    if !error.continue_token.is_empty() {
        set(object.child("metadata"), "continue", &error.continue_token);
    }
    object.set("status", Value::from("Failure"));
    set(&mut object, "message", &error.message);
    set(&mut object, "reason", error.reason);
    if let Some(details) = &error.details {
        object.set("details", Value::Object(details_object(details)));
    }
    object.set("code", Value::Int(error.code.into()));
    object
}

/// A Status without kind and version, as one line of JSON.
pub(crate) fn bare_status(schema: Schema, error: &StatusError) -> Vec<u8> {
    let mut status = status(error);
    status.remove("kind");
    status.remove("apiVersion");
    if error.code == 0 {
        status.remove("code");
    }
    let id = schema.kind("", "v1", "Status").expect("the schema has it");
    let mut body = Vec::new();
    json::write_object(schema, id, &status, &mut body);
    body
}

fn details_object(details: &StatusDetails) -> Object {
    let mut object = Object::new();
    let texts =
        [("name", &details.name), ("group", &details.group), ("kind", &details.kind), ("uid", &details.uid)];
    for (name, value) in texts {
        set(&mut object, name, value);
    }
    if !details.causes.is_empty() {
        object.set("causes", Value::List(details.causes.iter().map(cause).collect()));
    }
    if details.retry_after_seconds != 0 {
        object.set("retryAfterSeconds", Value::Int(details.retry_after_seconds.into()));
    }
    object
}

fn cause(cause: &StatusCause) -> Value {
    let mut object = Object::new();
    set(&mut object, "reason", cause.reason);
    set(&mut object, "message", &cause.message);
    set(&mut object, "field", &cause.field);
    Value::Object(object)
}

fn set(object: &mut Object, name: &'static str, value: &str) {
    if !value.is_empty() {
        object.set(Text::fixed(name), Value::from(value));
    }
}
