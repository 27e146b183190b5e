//! The audit state of one request, carried in its extensions until the response ends.
//!
//! # Invariants
//! - Nothing is written before authentication has succeeded or the request is rejected.
//! - Each stage is written once, even if the client disconnects.
//!
//! Source: k8s.io/apiserver `audit/{context,request}.go`, `endpoints/filters/{audit,authn_audit}.go`.

use std::net::IpAddr;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use futures::future::join_all;
use http::{HeaderMap, Request, header};
use keelson_schema::table::TypeId;
use keelson_schema::{Object, Value, json};
use parking_lot::Mutex;
use tokio::runtime::Handle;

use super::event::{Event, ObjectRef};
use super::policy::{Level, RequestAuditConfig, Stage};
use super::{Audit, Delivery, Format, Sender, body};
use crate::access::Identity;
use crate::access::authorize::{Attributes, AuthzResult};
use crate::request_head::RequestHead;
use crate::response::{ApiResponse, Payload, header_value};

/// A longer user agent is truncated.
const AGENT_BYTES_MAX: usize = 1024;

/// Cheap to clone.
#[derive(Clone)]
pub(crate) struct AuditContext(Arc<Inner>);

struct Inner {
    audit: Arc<Audit>,
    state: Mutex<State>,
    /// Pending deliveries to blocking backends.
    deliveries: Mutex<Vec<Delivery>>,
}

#[derive(Default)]
struct State {
    event: Event,
    /// `None` until the policy is evaluated, after authentication.
    config: Option<RequestAuditConfig>,
    is_long_running: bool,
    /// The request was rejected without a user; only `ResponseStarted` is written.
    is_early: bool,
    is_over: bool,
}

impl AuditContext {
    /// Begins with the head of a request.
    pub(crate) fn begin<B>(audit: &Arc<Audit>, request: &Request<B>, id: &str) -> AuditContext {
        let headers = request.headers();
        let uri = request.uri();
        let event = Event {
            id: id.to_owned(),
            uri: uri.path_and_query().map_or_else(|| uri.path().to_owned(), ToString::to_string),
            user_agent: agent(header_value(headers, header::USER_AGENT.as_str())),
            source_ips: sources(headers, request.extensions().get::<Sender>().map(|sender| sender.0)),
            received: audit.ambient.now_micros(),
            ..Event::default()
        };
        let state = Mutex::new(State { event, ..State::default() });
        AuditContext(Arc::new(Inner { audit: Arc::clone(audit), state, deliveries: Mutex::default() }))
    }

    /// Waits for blocking backends; false if a strict one failed and the request must be rejected.
    pub(crate) async fn delivered(&self) -> bool {
        let deliveries = std::mem::take(&mut *self.0.deliveries.lock());
        if deliveries.is_empty() { true } else { join_all(deliveries).await.into_iter().all(|taken| taken) }
    }

    /// The request URI.
    pub(crate) fn uri(&self) -> String {
        self.0.state.lock().event.uri.clone()
    }

    /// Records the authenticated caller and writes `RequestReceived`.
    pub(crate) fn received(&self, asked: &RequestHead, caller: &Identity) {
        let state = &mut *self.0.state.lock();
        state.evaluate_policy(&self.0.audit, asked, Some(caller));
        self.0.write(state, Stage::RequestReceived);
    }

    /// Records a rejection before or by authentication.
    pub(crate) fn rejected_early(&self, asked: &RequestHead) {
        let state = &mut *self.0.state.lock();
        state.evaluate_policy(&self.0.audit, asked, None);
        state.is_early = true;
    }

    /// Records the impersonated user.
    pub(crate) fn impersonated(&self, caller: &Identity, constraint: &str) {
        let mut state = self.0.state.lock();
        state.event.impersonated = Some(caller.clone());
        constraint.clone_into(&mut state.event.constraint);
    }

    /// Records the authorization decision.
    pub(crate) fn log_decision(&self, decision: &AuthzResult) {
        if !decision.allowed && !decision.error.is_empty() {
            return self.annotate("authorization.k8s.io/reason", "internal error");
        }
        self.annotate("authorization.k8s.io/decision", if decision.allowed { "allow" } else { "forbid" });
        self.annotate("authorization.k8s.io/reason", &decision.reason);
    }

    /// Adds an annotation, unless the key is already set.
    pub(crate) fn annotate(&self, name: &str, text: &str) {
        let mut state = self.0.state.lock();
        state.event.annotations.entry(name.to_owned()).or_insert_with(|| text.to_owned());
    }

    /// Records the request's object, as admission will see it.
    pub(crate) fn log_request_object(&self, id: TypeId, object: &Object) {
        let state = &mut *self.0.state.lock();
        if state.level() < Level::Metadata {
            return;
        }
        if let Some(metadata) = object.object("metadata") {
            let about = state.event.object_ref.get_or_insert_default();
            let fields = [
                ("namespace", &mut about.namespace),
                ("name", &mut about.name),
                ("uid", &mut about.uid),
                ("resourceVersion", &mut about.resource_version),
            ];
            for (name, field) in fields {
                if field.is_empty() {
                    metadata.str(name).unwrap_or_default().clone_into(field);
                }
            }
        }
        if state.level() >= Level::Request {
            let mut object = object.clone();
            if state.omits_managed_fields() {
                body::strip_managed_fields(&mut object);
            }
            let mut text = Vec::new();
            json::write_object(self.0.audit.schema, id, &object, &mut text);
            state.event.request = Some(text.into());
        }
    }

    /// A patch, as JSON.
    pub(crate) fn log_request_patch(&self, text: impl FnOnce() -> Option<Bytes>) {
        let mut state = self.0.state.lock();
        if state.level() >= Level::Request {
            state.event.request = text();
        }
    }

    /// Records a response and returns it for sending. `ResponseComplete` is written when its body ends.
    pub(crate) fn log_response(&self, answer: ApiResponse) -> ApiResponse {
        let level = self.0.state.lock().level();
        if level == Level::None {
            return answer;
        }
        let (parts, payload) = answer.into_parts();
        let code = parts.status.as_u16();
        let media_type = header_value(&parts.headers, header::CONTENT_TYPE.as_str()).to_owned();
        let payload = match payload {
            Payload::Full(body) => {
                self.begins(code, &media_type, &body);
                self.ends();
                Payload::Full(body)
            }
            Payload::Shared(shared) => {
                let wanted = shared.iter().filter(|_| level == Level::RequestResponse);
                let whole: Vec<u8> = wanted.flat_map(|part| part.plain().iter().copied()).collect();
                self.begins(code, &media_type, &whole.into());
                self.ends();
                Payload::Shared(shared)
            }
            Payload::Proxied(pieces) => {
                self.begins(code, "", &Bytes::new());
                let ending = CompletionGuard { trail: self.clone(), media_type, parts: None };
                Payload::Proxied(pieces.inspect(move |_| ending.keep_alive()).boxed())
            }
            Payload::Events(events) => {
                self.begins(code, "", &Bytes::new());
                let ending = CompletionGuard { trail: self.clone(), media_type, parts: None };
                Payload::Events(events.inspect(move |_| ending.keep_alive()).boxed())
            }
            Payload::Chunks(all) => {
                self.begins(code, "", &Bytes::new());
                let parts = (level == Level::RequestResponse).then(Vec::new);
                let mut ending = CompletionGuard { trail: self.clone(), media_type, parts };
                Payload::Chunks(all.inspect(move |part| ending.take(part.as_ref().ok())).boxed())
            }
        };
        http::Response::from_parts(parts, payload)
    }

    /// The request made the server panic.
    pub(crate) fn panicked(&self) {
        let state = &mut *self.0.state.lock();
        let mut status = Object::new();
        for (name, text) in
            [("status", "Failure"), ("message", "APIServer panic'd"), ("reason", "InternalError")]
        {
            status.set(name, Value::from(text));
        }
        status.set("code", Value::Int(500));
        state.event.status = Some(status);
        self.0.write(state, Stage::Panic);
        state.is_over = true;
    }

    fn begins(&self, code: u16, media_type: &str, whole: &Bytes) {
        let state = &mut *self.0.state.lock();
        let (schema, owners) = (self.0.audit.schema, !state.omits_managed_fields());
        if let Some(status) = body::status(schema, media_type, whole) {
            state.event.status = Some(status);
        }
        state.event.status.get_or_insert_default().set("code", Value::Int(code.into()));
        if state.level() == Level::RequestResponse && !whole.is_empty() {
            state.event.response = body::as_json(schema, media_type, whole, owners);
        }
        if state.is_long_running || state.is_early {
            self.0.write(state, Stage::ResponseStarted);
        }
    }

    fn ends(&self) {
        self.0.end(&mut self.0.state.lock());
    }
}

impl State {
    fn evaluate_policy(&mut self, audit: &Audit, asked: &RequestHead, caller: Option<&Identity>) {
        let info = &asked.info;
        let extent = audit.policy.evaluate(caller, &Attributes::of(info, &asked.path));
        let event = &mut self.event;
        event.level = extent.level;
        info.verb.clone_into(&mut event.verb);
        event.user = caller.cloned().unwrap_or_default();
        event.object_ref = info.is_resource.then(|| ObjectRef {
            resource: info.resource.clone(),
            namespace: info.namespace.clone(),
            name: info.name.clone(),
            group: info.group.clone(),
            version: info.version.clone(),
            subresource: info.subresource.clone(),
            ..ObjectRef::default()
        });
        self.is_long_running = asked.is_long_running();
        self.config = Some(extent);
    }

    fn level(&self) -> Level {
        self.config.as_ref().map_or(Level::None, |extent| extent.level)
    }

    fn omits_managed_fields(&self) -> bool {
        self.config.as_ref().is_some_and(|extent| extent.omit_managed_fields)
    }
}

impl Inner {
    fn write(&self, state: &State, stage: Stage) {
        let Some(extent) = &state.config else { return };
        if extent.level == Level::None || extent.omit_stages.contains(&stage) || state.is_over {
            return;
        }
        let Audit { outputs, schema, ambient, .. } = &*self.audit;
        let time =
            if stage == Stage::RequestReceived { state.event.received.clone() } else { ambient.now_micros() };
        let line = |event: &Event, format| event.line(format, *schema, stage, &time);
        let mut written: Option<(Format, Vec<u8>)> = None;
        for (format, sink) in outputs {
            if written.as_ref().is_none_or(|(known, _)| known != format) {
                written = Some((*format, line(&state.event, *format)));
            }
            let whole = written.as_ref().map(|(_, line)| line.as_slice()).unwrap_or_default();
            let delivery = if whole.len() > sink.line_bytes_max() && extent.level >= Level::Request {
                sink.take(&line(&state.event.without_objects(), *format))
            } else {
                sink.take(whole)
            };
            self.deliveries.lock().extend(delivery);
        }
    }

    fn end(&self, state: &mut State) {
        if !state.is_early {
            self.write(state, Stage::ResponseComplete);
        }
        state.is_over = true;
    }
}

impl Drop for Inner {
    fn drop(&mut self) {
        self.left_early();
        // No request waits for the last event of a streamed response.
        let deliveries = std::mem::take(self.deliveries.get_mut());
        if let (false, Ok(runtime)) = (deliveries.is_empty(), Handle::try_current()) {
            runtime.spawn(join_all(deliveries));
        }
    }
}

impl Inner {
    /// Writes the remaining stages for a client that disconnected before the response.
    fn left_early(&mut self) {
        let mut state = std::mem::take(self.state.get_mut());
        if state.is_over || state.config.is_none() {
            return;
        }
        let mut status = Object::new();
        status.set("status", Value::from("Success"));
        status.set("message", Value::from("Connection closed early"));
        status.set("code", Value::Int(200));
        state.event.status = Some(status);
        if state.is_long_running {
            self.write(&state, Stage::ResponseStarted);
        }
        self.end(&mut state);
    }
}

/// Writes `ResponseComplete` when a streamed response is dropped.
struct CompletionGuard {
    trail: AuditContext,
    media_type: String,
    /// The chunks, if the response body is logged.
    parts: Option<Vec<Bytes>>,
}

impl CompletionGuard {
    /// Makes the stream's closure own the guard.
    fn keep_alive(&self) {}

    fn take(&mut self, part: Option<&Bytes>) {
        if let (Some(parts), Some(part)) = (&mut self.parts, part) {
            parts.push(part.clone());
        }
    }
}

impl Drop for CompletionGuard {
    fn drop(&mut self) {
        if let Some(parts) = self.parts.take() {
            let mut state = self.trail.0.state.lock();
            let (schema, owners) = (self.trail.0.audit.schema, !state.omits_managed_fields());
            state.event.response = body::as_json(schema, &self.media_type, &parts.concat().into(), owners);
        }
        self.trail.ends();
    }
}

fn agent(text: &str) -> String {
    match text.get(..AGENT_BYTES_MAX) {
        Some(begin) if text.len() > AGENT_BYTES_MAX => format!("{begin}...TRUNCATED"),
        _ => text.to_owned(),
    }
}

/// Source IPs: those in forwarding headers, then the peer's address. Only the last is trustworthy.
fn sources(headers: &HeaderMap, sender: Option<IpAddr>) -> Vec<String> {
    let address = |text: &str| text.trim().parse::<IpAddr>().ok();
    let mut found: Vec<IpAddr> =
        header_value(headers, "x-forwarded-for").split(',').filter_map(address).collect();
    if let Some(real) = address(header_value(headers, "x-real-ip")).filter(|real| !found.contains(real)) {
        found.push(real);
    }
    found.extend(sender.filter(|sender| found.last() != Some(sender)));
    found.iter().map(ToString::to_string).collect()
}
