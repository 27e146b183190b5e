//! A question to somebody else: an object is sent, and comes back with an answer.
//!
//! Owns [`Outgoing::ask`] and what is said of answers that are none.
//!
//! # Invariants
//! - The object that comes back has the kind that was sent.
//! - The words for everything else are those of upstream's client.
//!
//! Source: client-go `rest/request.go`; k8s.io/apimachinery `api/errors` (`NewGenericServerResponse`).

use std::time::Duration;

use bytes::Bytes;
use http::{Method, Request, Response, StatusCode, header};
use keelson_schema::codec::{self, Format};
use keelson_schema::json::TypeMeta;
use keelson_schema::{Object, Schema, Value};

use super::{CallError, Outgoing, Peer};
use crate::answer::word;
use crate::metadata;
use crate::server::Ambient;
use keelson_schema::go::quoted;

/// So much of an answer in words is told on.
const WORDS_BYTES_MAX: usize = 2048;

/// How often somebody is asked who fails.
const ATTEMPTS: usize = 5;
/// How long the first pause is where nothing else is said.
pub(crate) const PAUSE: Duration = Duration::from_millis(500);

/// The kind of a question.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Form {
    pub(crate) group: &'static str,
    pub(crate) version: &'static str,
    pub(crate) kind: &'static str,
}

impl Form {
    /// As whom upstream asks.
    fn agent(self) -> &'static str {
        match self.group {
            "admission.k8s.io" | "apiextensions.k8s.io" => "kube-apiserver-admission",
            "imagepolicy.k8s.io" => "Go-http-client/1.1",
            _ => "kube-apiserver/v1.37.0",
        }
    }

    /// An object that says its kind.
    fn of(self, object: &Object) -> Object {
        let Form { group, version, kind } = self;
        let mut object = object.clone();
        metadata::set(&mut object, "kind", kind);
        metadata::set(&mut object, "apiVersion", &format!("{group}/{version}"));
        object
    }
}

/// An answer that is none.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum AskError {
    /// Nobody answered.
    #[error(transparent)]
    Call(#[from] CallError),
    /// Another status than success, or something that is no such object.
    #[error("{text}")]
    Refused { status: u16, text: String },
}

impl Outgoing {
    /// Sends an object to a URL and gives the one that comes back.
    pub(crate) async fn ask(
        &self,
        ambient: &dyn Ambient,
        peer: &Peer,
        url: &str,
        question: (Form, &Object),
        within: Duration,
    ) -> Result<Object, AskError> {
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
        let request = request
            .map_err(|error| AskError::Refused { status: 0, text: format!("Unparsable URL: {error}") })?;
        let answer = self.send(ambient, peer, request, within).await?;
        read(schema, form, &answer)
    }

    /// The same several times while there is hope, with pauses that grow from the first.
    pub(crate) async fn insist(
        &self,
        ambient: &dyn Ambient,
        peer: &Peer,
        url: &str,
        question: (Form, &Object),
        within: Duration,
        mut pause: Duration,
    ) -> Result<Object, AskError> {
        for _ in 1..ATTEMPTS {
            match self.ask(ambient, peer, url, question, within).await {
                Err(error) if error.may_pass() => ambient.sleep(pause).await,
                answered => return answered,
            }
            pause = pause * 3 / 2;
        }
        self.ask(ambient, peer, url, question, within).await
    }
}

impl AskError {
    /// Whether somebody who asks again may be answered.
    fn may_pass(&self) -> bool {
        match self {
            AskError::Call(error) => error.is_reset,
            AskError::Refused { status, .. } => matches!(status, 429 | 500 | 504),
        }
    }
}

fn read(schema: Schema, form: Form, answer: &Response<Bytes>) -> Result<Object, AskError> {
    let (status, body) = (answer.status(), answer.body());
    let refused = |text| AskError::Refused { status: status.as_u16(), text };
    if !(StatusCode::OK..=StatusCode::PARTIAL_CONTENT).contains(&status) {
        return Err(refused(said(schema, body).unwrap_or_else(|| unexpected(answer))));
    }
    let media_type =
        Some(word(answer.headers(), header::CONTENT_TYPE.as_str())).filter(|found| !found.is_empty());
    if body.is_empty() {
        return Err(refused(format!(
            "0-length response with status code: {} and content type: {}",
            status.as_u16(),
            media_type.unwrap_or("application/json")
        )));
    }
    let default = TypeMeta { group: form.group.into(), version: form.version.into(), kind: form.kind.into() };
    // What does not say that it is JSON may be YAML.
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

/// Upstream's client names its list of kinds by the line that made it.
fn undecodable(why: String) -> String {
    let is_unknown = why.starts_with("no kind ") || why.starts_with("no version ");
    if is_unknown { format!(r#"{why} in scheme "pkg/runtime/scheme.go:111""#) } else { why }
}

/// The message of an answer that is a Status of its own.
fn said(schema: Schema, body: &Bytes) -> Option<String> {
    let default = TypeMeta { group: String::new(), version: "v1".to_owned(), kind: String::new() };
    let decoded = codec::decode(schema, Format::Json, body, Some(&default), false).ok()?;
    let failed = decoded.meta.kind == "Status" && decoded.object.str("status") == Some("Failure");
    failed.then(|| decoded.object.get("message").and_then(Value::as_str).unwrap_or_default().to_owned())
}

/// What is said of an answer with a status that nobody expects.
fn unexpected(answer: &Response<Bytes>) -> String {
    let media_type = word(answer.headers(), header::CONTENT_TYPE.as_str());
    let is_text = media_type.is_empty() || media_type.starts_with("text/");
    let body = &answer.body()[..answer.body().len().min(WORDS_BYTES_MAX)];
    let words = if is_text { String::from_utf8_lossy(body).trim().to_owned() } else { "unknown".to_owned() };
    let known = match answer.status().as_u16() {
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
