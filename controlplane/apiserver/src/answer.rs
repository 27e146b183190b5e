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

use crate::refusal::{Cause, Details, Instead, Refusal};
use crate::request::Query;
use crate::request::media::{self, Accepted, Choice, Shape};
use keelson_schema::go::quoted;

pub type Answer = Response<Payload>;

/// A response body.
pub enum Payload {
    Whole(Bytes),
    /// Watch events.
    Events(BoxStream<'static, Bytes>),
    /// The chunks of a body that is too long to hold in memory.
    Parts(BoxStream<'static, Result<Bytes, BrokenOff>>),
    /// Another server's body, as it arrives.
    Passed(BoxStream<'static, Result<Bytes, BrokenOff>>),
    /// Cached chunks that other responses also use.
    Shared(Vec<Arc<Shared>>),
}

/// A chunk of several responses, compressed at most once.
#[derive(Debug)]
pub struct Shared {
    plain: Bytes,
    packed: OnceLock<Bytes>,
}

impl Shared {
    pub fn new(plain: Bytes) -> Shared {
        Shared { plain, packed: OnceLock::new() }
    }

    /// The uncompressed bytes.
    pub fn plain(&self) -> &Bytes {
        &self.plain
    }

    /// The compressed bytes, computed on first use.
    pub fn packed(&self, pack: impl FnOnce(&Bytes) -> Bytes) -> &Bytes {
        self.packed.get_or_init(|| pack(&self.plain))
    }
}

/// An error after the response has begun. The connection must be closed, so that the client does not mistake the truncated body
/// for a complete one.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("response aborted: {0}")]
pub struct BrokenOff(pub String);

impl Payload {
    /// Collects the body; of an aborted response, the bytes before the error.
    pub async fn collected(self) -> Bytes {
        match self {
            Payload::Whole(bytes) => bytes,
            Payload::Events(events) => events.collect::<Vec<_>>().await.concat().into(),
            Payload::Parts(parts) | Payload::Passed(parts) => {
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
pub struct Wanted {
    /// The format, and the representation requested with `as=`.
    pub accepted: Accepted,
    /// Whether JSON has lines and indents.
    pub pretty: bool,
}

impl Wanted {
    /// Reads headers and query.
    ///
    /// # Errors
    /// Nothing acceptable.
    pub fn new(headers: &HeaderMap, query: Query<'_>, choice: Choice) -> Result<Wanted, Refusal> {
        Wanted::of_objects(headers, query, choice, false)
    }

    /// The same for objects; `is_text` if there is no protobuf of them.
    ///
    /// # Errors
    /// Nothing acceptable.
    pub fn of_objects(
        headers: &HeaderMap,
        query: Query<'_>,
        choice: Choice,
        is_text: bool,
    ) -> Result<Wanted, Refusal> {
        let accepted = media::accepted_of(word(headers, header::ACCEPT.as_str()), choice, is_text)?;
        let pretty = accepted.pretty || is_for_people(headers, query);
        Ok(Wanted { accepted, pretty })
    }

    /// Indented JSON, for a client that accepts no supported format.
    pub fn fallback() -> Wanted {
        Wanted { accepted: Accepted { format: Format::Json, shape: None, pretty: true }, pretty: true }
    }

    /// The representation requested instead of the objects, such as a table.
    pub fn shape(&self) -> Option<Shape> {
        self.accepted.shape.as_ref().map(|(shape, _)| *shape)
    }
}

/// The value of a header; empty if there is none.
pub fn word<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}

/// From the `pretty` parameter, or else from the user agent.
fn is_for_people(headers: &HeaderMap, query: Query<'_>) -> bool {
    match query.first("pretty") {
        Some(value) if !value.is_empty() => matches!(value, "1" | "t" | "T" | "true" | "TRUE" | "True"),
        _ => {
            let agent = word(headers, header::USER_AGENT.as_str());
            ["curl", "Wget", "Mozilla/5.0"].iter().any(|known| agent.starts_with(known))
        }
    }
}

/// An object of type `id`.
pub fn object(schema: Schema, wanted: &Wanted, code: StatusCode, id: TypeId, object: &Object) -> Answer {
    let format = wanted.accepted.format;
    let body = if format == Format::Json && wanted.pretty {
        json::indent(codec::encode(schema, format, id, object).trim_ascii_end())
    } else {
        codec::encode(schema, format, id, object)
    };
    bytes(code, format.media_type(), body)
}

/// An object whose JSON is written already.
pub(crate) fn of_json(wanted: &Wanted, code: StatusCode, json: Vec<u8>) -> Answer {
    let format = wanted.accepted.format;
    let body = match format {
        Format::Yaml => yaml::from_json(&json),
        _ if wanted.pretty => json::indent(json.trim_ascii_end()),
        _ => json,
    };
    bytes(code, format.media_type(), body)
}

/// An error response.
pub fn refusal(schema: Schema, wanted: &Wanted, refusal: &Refusal) -> Answer {
    let code = StatusCode::from_u16(refusal.code).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR);
    if let Some(Instead::Words(words)) = refusal.instead.as_deref() {
        return text(code, words.clone());
    }
    let id = schema.kind("", "v1", "Status").expect("the schema has it");
    let mut answer = object(schema, wanted, code, id, &status(refusal));
    let seconds = refusal.details.as_ref().map_or(0, |details| details.retry_after_seconds);
    if seconds > 0 {
        answer.headers_mut().insert(header::RETRY_AFTER, seconds.into());
    }
    with_warnings(answer, &refusal.warnings)
}

/// Bytes of a media type, not to be cached.
pub fn bytes(code: StatusCode, media_type: &str, body: impl Into<Bytes>) -> Answer {
    Response::builder()
        .status(code)
        .header(header::CACHE_CONTROL, "no-cache, private")
        .header(header::CONTENT_TYPE, media_type)
        .body(Payload::Whole(body.into()))
        .expect("headers are plain text")
}

/// Adds a `Warning` header for each warning.
pub fn with_warnings(mut answer: Answer, warnings: &[String]) -> Answer {
    for warning in warnings {
        // Control characters are dropped rather than the whole warning.
        let plain: String = warning.chars().filter(|character| !character.is_control()).collect();
        if let Ok(value) = header::HeaderValue::from_str(&format!("299 - {}", quoted(&plain))) {
            answer.headers_mut().append(header::WARNING, value);
        }
    }
    answer
}

/// Adds a warning before all others.
pub fn with_first_warning(mut answer: Answer, warning: Option<&str>) -> Answer {
    let Some(warning) = warning else { return answer };
    let others: Vec<_> = answer.headers().get_all(header::WARNING).iter().cloned().collect();
    answer.headers_mut().remove(header::WARNING);
    answer = with_warnings(answer, &[warning.to_owned()]);
    for other in others {
        answer.headers_mut().append(header::WARNING, other);
    }
    answer
}

/// A plain text response.
pub fn text(code: StatusCode, body: impl Into<Bytes>) -> Answer {
    let mut answer = bytes(code, "text/plain; charset=utf-8", body);
    forbid_sniffing(&mut answer);
    answer
}

/// Forbids browsers to guess the media type.
pub fn forbid_sniffing(answer: &mut Answer) {
    answer.headers_mut().insert(header::X_CONTENT_TYPE_OPTIONS, header::HeaderValue::from_static("nosniff"));
}

/// The 404 page of Go's HTTP server.
pub fn no_page() -> Answer {
    text(StatusCode::NOT_FOUND, "404 page not found\n")
}

/// The Status object of an error.
pub(crate) fn status(refusal: &Refusal) -> Object {
    if let Some(Instead::Status(status)) = refusal.instead.as_deref() {
        return status.clone();
    }
    let mut object = Object::new();
    object.set("kind", Value::from("Status"));
    object.set("apiVersion", Value::from("v1"));
    if !refusal.continue_token.is_empty() {
        set(object.child("metadata"), "continue", &refusal.continue_token);
    }
    object.set("status", Value::from("Failure"));
    set(&mut object, "message", &refusal.message);
    set(&mut object, "reason", refusal.reason);
    if let Some(details) = &refusal.details {
        object.set("details", Value::Object(described(details)));
    }
    object.set("code", Value::Int(refusal.code.into()));
    object
}

/// A Status without kind and version, as one line of JSON.
pub(crate) fn bare_status(schema: Schema, refusal: &Refusal) -> Vec<u8> {
    let mut status = status(refusal);
    status.remove("kind");
    status.remove("apiVersion");
    if refusal.code == 0 {
        status.remove("code");
    }
    let id = schema.kind("", "v1", "Status").expect("the schema has it");
    let mut body = Vec::new();
    json::write_object(schema, id, &status, &mut body);
    body
}

fn described(details: &Details) -> Object {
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

fn cause(cause: &Cause) -> Value {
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
