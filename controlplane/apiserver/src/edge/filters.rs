//! The filter chain: the steps from a request's headers to the start of its response.
//!
//! # Invariants
//! - The order is upstream's: authentication, flow control, authorization, then reading the body.
//! - A request that times out or panics still gets a response, and affects no other.
//!
//! Source: k8s.io/apiserver `server/filters` (`timeout.go`, `wrap.go`, `maxinflight.go`), `endpoints/filters` (`audit_init.go`,
//! `request_deadline.go`).

use std::panic::AssertUnwindSafe;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{self, Either};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Version, header};
use http_body::Body;
use http_body_util::BodyExt;
use keelson_schema::Schema;
use keelson_schema::codec::Format;

use super::response_body::{FlowState, LongRunningGuard, RequestGuard, ResponseBody, Source};
use super::slow_readers::SMALL_BYTES_MAX;
use super::watch_stream::WatchStream;
use super::{Edge, UserReporter, gzip, policy, websocket};
use crate::StatusError;
use crate::access::{ANONYMOUS, Identity, MASTERS};
use crate::audit::AuditContext;
use crate::flowcontrol::{self, Classification, Throttled};
use crate::metadata;
use crate::metrics::Series;
use crate::request_head::RequestHead;
use crate::response::{self, ApiResponse, Payload, ResponseAborted, header_value};
use crate::streams::ProxiedRequest;

/// Identifies a request in the server's and the client's logs.
const AUDIT_ID: &str = "audit-id";
/// The UIDs of the request's FlowSchema and priority level.
const SCHEMA_ID: &str = "x-kubernetes-pf-flowschema-uid";
const LEVEL_ID: &str = "x-kubernetes-pf-prioritylevel-uid";
/// Caps the time in the queue, which is otherwise a quarter of the request's timeout.
const QUEUE_WAIT_MAX: Duration = Duration::from_secs(60);

impl Edge {
    /// Handles a request.
    pub(super) async fn handle<B>(
        &self,
        mut request: Request<B>,
        mut guard: RequestGuard,
    ) -> Response<ResponseBody>
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
    {
        let audit_id = self.audit_id(request.headers());
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let accepts_gzip = self.policy.compresses && gzip::is_accepted(request.headers());
        let origin = self.policy.allowed_origin(request.headers());
        if request.version() == Version::HTTP_2 && self.policy.draws_goaway(&*self.server.ambient) {
            guard.drain_connection();
        }
        let early = self.early_response(&request, origin.is_some());
        let audit = self.server.audit.as_ref().filter(|_| early.is_none());
        let trail = audit.map(|audit| AuditContext::begin(audit, &request, &text(&audit_id)));
        if let Some(trail) = &trail {
            request.extensions_mut().insert(trail.clone());
        }
        if self.server.aggregation.is_used() {
            // Extension servers audit the request under the same ID.
            request.headers_mut().insert(AUDIT_ID, audit_id.clone());
        }
        let answered = match early {
            Some(response) => Ok(response),
            None => AssertUnwindSafe(self.with_timeout(request, &mut guard)).catch_unwind().await,
        };
        let mut response = answered.unwrap_or_else(|_| {
            tracing::error!(%method, %uri, ?audit_id, "request handler panicked");
            if let Some(trail) = &trail {
                trail.panicked();
            }
            let why = "This request caused apiserver to panic. Look in the logs for details.\n";
            response::text(StatusCode::INTERNAL_SERVER_ERROR, why)
        });
        self.finish_flow_control(&mut guard.flow, &mut response);
        let response = match &trail {
            Some(trail) => {
                let response = trail.log_response(response);
                trail.delivered().await;
                response
            }
            None => response,
        };
        let (mut parts, payload) = response.into_parts();
        if let Payload::Full(_) = payload {
            drop(guard.take_seats());
        }
        guard.code = parts.status.as_u16();
        if self.server.shutdown.has_begun() {
            guard.drain_connection();
        }
        parts.headers.insert(AUDIT_ID, audit_id);
        self.policy.add_headers(&mut parts.headers, origin);
        let source = match payload {
            Payload::Events(events) => Source::Events(events),
            Payload::Chunks(parts_of_it) if accepts_gzip => {
                gzip::set_headers(&mut parts.headers);
                Source::Parts(gzip::parts(parts_of_it))
            }
            Payload::Chunks(parts) | Payload::Proxied(parts) => Source::Parts(parts),
            Payload::Shared(shared) => {
                if accepts_gzip {
                    gzip::set_headers(&mut parts.headers);
                }
                Source::Parts(gzip::shared(shared, accepts_gzip))
            }
            Payload::Full(body) if accepts_gzip && gzip::is_worthwhile(&parts.headers, &body) => {
                gzip::set_headers(&mut parts.headers);
                Source::Gzip(gzip::Compressor::new(body))
            }
            Payload::Full(body) => Source::Whole(body),
        };
        let source = if method == Method::HEAD { without_body(&mut parts.headers, &source) } else { source };
        Response::from_parts(parts, ResponseBody::new(source, guard))
    }

    /// The response to a request that reaches no other filter: one during a shutdown, or a browser's preflight.
    fn early_response<B>(&self, request: &Request<B>, is_allowed_origin: bool) -> Option<ApiResponse> {
        let refusal =
            self.is_refusing.load(Ordering::Relaxed).then(|| self.policy.refusal(request)).flatten();
        refusal.or_else(|| (is_allowed_origin && request.method() == Method::OPTIONS).then(policy::preflight))
    }

    /// The client's own id for the request, or a new one.
    fn audit_id(&self, headers: &HeaderMap) -> HeaderValue {
        let own = headers.get(AUDIT_ID).filter(|value| !value.is_empty());
        own.cloned().unwrap_or_else(|| {
            HeaderValue::from_str(&metadata::new_uid(&*self.server.ambient)).expect("digits and dashes")
        })
    }

    /// Handles a request within the server's and the client's timeout.
    async fn with_timeout<B>(&self, request: Request<B>, guard: &mut RequestGuard) -> ApiResponse
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
    {
        let asked = match RequestHead::new(&request) {
            Ok(asked) => asked,
            Err(why) => return response::text(StatusCode::INTERNAL_SERVER_ERROR, why),
        };
        guard.series = Series::of(&self.server, &asked, request.method(), request.headers());
        let most = self.limits.request_time;
        let time = match asked.timeout() {
            Ok(time) => time.map_or(most, |time| time.min(most)),
            Err(error) => {
                if let Some(trail) = request.extensions().get::<AuditContext>() {
                    trail.rejected_early(&asked);
                }
                return self.server.error_response(&error, request.headers(), asked.query());
            }
        };
        if asked.is_long_running() {
            return self.filter_and_dispatch(&asked, request, guard).await;
        }
        let response = {
            let work = pin!(self.filter_and_dispatch(&asked, request, guard));
            match future::select(work, self.server.ambient.sleep(time)).await {
                Either::Left((response, _)) => Some(response),
                Either::Right(_) => None,
            }
        };
        response.unwrap_or_else(|| {
            self.terminated(guard, StatusCode::GATEWAY_TIMEOUT);
            timed_out(self.server.catalog.schema())
        })
    }

    /// Runs authentication, flow control and authorization, then the handler.
    async fn filter_and_dispatch<B>(
        &self,
        asked: &RequestHead,
        request: Request<B>,
        guard: &mut RequestGuard,
    ) -> ApiResponse
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
    {
        // A connection costs more than a request, so an unauthenticated client loses it (CVE-2023-44487).
        let needs_user = self.policy.drains_unauthenticated && request.version() == Version::HTTP_2;
        let (mut parts, body) = request.into_parts();
        let user = match self.server.require_authenticated(asked, &parts.headers, &parts.extensions).await {
            Ok(user) => user,
            Err(response) => {
                if needs_user && response.status() == StatusCode::UNAUTHORIZED {
                    guard.drain_connection();
                }
                return response;
            }
        };
        if needs_user && user.user == ANONYMOUS {
            guard.drain_connection();
        }
        if let Some(UserReporter(is)) = parts.extensions.get() {
            is(&user.user);
        }
        if let Err(response) = self.acquire_seats(asked, &user, guard).await {
            self.terminated(guard, StatusCode::TOO_MANY_REQUESTS);
            return response;
        }
        if let Err(response) =
            self.server.require_authorized(&user, asked, &parts.headers, &parts.extensions).await
        {
            return response;
        }
        parts.extensions.insert(user);
        if asked.is_proxied() || self.server.aggregation.find(asked).is_some() {
            let running = guard.series.as_ref().map(|series| self.server.metrics().long_running(series));
            let held = (guard.in_flight.take(), running.map(LongRunningGuard::new));
            let body = body.map_err(|_| ResponseAborted("could not read the whole request body".to_owned()));
            let guest = Arc::new(ProxiedRequest::new(body.boxed_unsync(), held));
            parts.extensions.insert(Arc::clone(&guest));
            guard.proxied = Some(guest);
            guard.mark_long_running();
            return self.server.dispatch(asked, &Request::from_parts(parts, Bytes::new())).await;
        }
        let mut request = match self.bodies.read(body).await {
            Ok((body, permit)) => {
                guard.body_permit = permit;
                Request::from_parts(parts, body)
            }
            Err(error) => return self.server.error_response(&error, &parts.headers, asked.query()),
        };
        let (parts, payload) = self.server.dispatch(asked, &request).await.into_parts();
        match payload {
            Payload::Events(events) => self.serve_watch(asked, &mut request, parts, events, guard),
            whole => {
                let is_small = matches!(&whole, Payload::Full(body) if body.len() <= SMALL_BYTES_MAX);
                if !is_small && let Some(Identity { user, .. }) = request.extensions_mut().remove() {
                    let ambient = Arc::clone(&self.server.ambient);
                    guard.delivery =
                        Some(Arc::clone(&self.slow_readers).watch(user, guard.take_seats(), ambient));
                }
                Response::from_parts(parts, whole)
            }
        }
    }

    /// Waits until flow control admits the request.
    async fn acquire_seats(
        &self,
        asked: &RequestHead,
        user: &Identity,
        guard: &mut RequestGuard,
    ) -> Result<(), ApiResponse> {
        if self.slow_readers.has_too_many(&user.user) && !user.is_in_group(MASTERS) {
            return Err(too_many_requests(1));
        }
        let is_long_running = asked.is_long_running();
        let is_exempt = user.is_in_group(MASTERS) || (self.flows.is_some() && !is_long_running);
        guard.in_flight = self.in_flight.acquire(asked, is_exempt).map_err(|_| too_many_requests(1))?;
        let flows = self.flows.as_ref().filter(|_| !is_long_running || asked.info.verb == "watch");
        let Some(flows) = flows else { return Ok(()) };
        let most = self.limits.request_time;
        let time = asked.timeout().ok().flatten().map_or(most, |time| time.min(most));
        match flows.enter(user, asked, (time / 4).min(QUEUE_WAIT_MAX)).await {
            Ok((class, seat)) => {
                let list = flowcontrol::list_key(asked);
                guard.flow = FlowState { class: Some(class), seat: Some(seat), list };
                Ok(())
            }
            Err(Throttled { class, retry_after }) => {
                guard.flow.class = Some(class);
                Err(too_many_requests(retry_after))
            }
        }
    }

    /// At the start of the response: sets the flow control headers, releases the seats of streams and records list sizes.
    fn finish_flow_control(&self, turn: &mut FlowState, response: &mut ApiResponse) {
        if let Some(Classification { schema, level }) = &turn.class {
            for (name, id) in [(LEVEL_ID, level), (SCHEMA_ID, schema)] {
                if let Ok(id) = HeaderValue::from_str(id) {
                    response.headers_mut().insert(name, id);
                }
            }
        }
        let bytes = match response.body() {
            // A proxied response may last as long as a watch.
            Payload::Events(_) | Payload::Proxied(_) => {
                turn.seat = None;
                return;
            }
            Payload::Shared(shared) => shared.iter().map(|part| part.plain().len() as u64).sum(),
            Payload::Full(body) => body.len() as u64,
            Payload::Chunks(_) => u64::MAX,
        };
        if let (Some(flows), Some(list), true) =
            (&self.flows, turn.list.take(), response.status().is_success())
        {
            flows.record_list_size(list, bytes);
        }
    }

    /// Wraps a watch response: metrics, shutdown, and WebSocket or gzip framing.
    fn serve_watch(
        &self,
        asked: &RequestHead,
        request: &mut Request<Bytes>,
        mut parts: http::response::Parts,
        events: BoxStream<'static, Bytes>,
        guard: &mut RequestGuard,
    ) -> ApiResponse {
        guard.mark_long_running();
        guard.body_permit = None;
        let counts = guard.series.as_ref().map(|series| self.server.metrics().events(series));
        let running = guard.series.as_ref().map(|series| self.server.metrics().long_running(series));
        let running = running.map(LongRunningGuard::new);
        let events =
            WatchStream::new(events, Arc::clone(&self.server), counts, guard.flow.seat.take()).boxed();
        if websocket::is_requested(request.headers()) {
            let response = websocket::accept(request.headers());
            if response.status() != StatusCode::SWITCHING_PROTOCOLS {
                return response;
            }
            let text =
                header_value(&parts.headers, header::CONTENT_TYPE.as_str()) == Format::Json.media_type();
            let format = if text { Format::Json } else { Format::Protobuf };
            let carried = websocket::send_events(request, events, format);
            let place = guard.in_flight.take();
            // The HTTP connection's task ends with the upgrade, so the WebSocket needs its own.
            tokio::spawn(async move {
                carried.await;
                drop((running, place));
            });
            return response;
        }
        guard.running = running;
        // Initial events are as large as a list; the changes after them are compressed too.
        let compresses = self.policy.compresses && self.policy.compresses_watch_lists;
        if compresses
            && asked.query().flag("sendInitialEvents") == Some(true)
            && gzip::is_accepted(request.headers())
        {
            gzip::set_headers(&mut parts.headers);
            return Response::from_parts(parts, Payload::Events(gzip::events(events)));
        }
        Response::from_parts(parts, Payload::Events(events))
    }

    fn terminated(&self, guard: &RequestGuard, code: StatusCode) {
        if let Some(series) = &guard.series {
            self.server.metrics().terminated(series, code.as_u16());
        }
    }
}

/// A client's audit ID may not be UTF-8.
fn text(id: &HeaderValue) -> String {
    String::from_utf8_lossy(id.as_bytes()).into_owned()
}

/// The 429 response.
fn too_many_requests(retry_after: u64) -> ApiResponse {
    let mut response =
        response::text(StatusCode::TOO_MANY_REQUESTS, "Too many requests, please try again later.\n");
    response.headers_mut().insert(header::RETRY_AFTER, retry_after.into());
    response
}

/// The 504 response. Upstream writes this Status without content negotiation and without a kind.
fn timed_out(schema: Schema) -> ApiResponse {
    let error = StatusError::timeout("request did not complete within the allotted timeout", 0);
    let mut body = response::bare_status(schema, &error);
    body.push(b'\n');
    response::bytes(StatusCode::GATEWAY_TIMEOUT, "text/plain; charset=utf-8", body)
}

/// A response to HEAD keeps only the length of its body.
fn without_body(headers: &mut HeaderMap, source: &Source) -> Source {
    if let Source::Whole(body) = source {
        headers.insert(header::CONTENT_LENGTH, body.len().into());
    }
    Source::Whole(Bytes::new())
}
