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
use std::time::Duration;

use bytes::Bytes;
use futures::future::{self, Either};
use futures::stream::BoxStream;
use futures::{FutureExt, StreamExt};
use http::{HeaderMap, HeaderValue, Method, Request, Response, StatusCode, Version, header, response};
use http_body::Body;
use http_body_util::BodyExt;
use keelson_schema::Schema;
use keelson_schema::codec::Format;

use super::sent::{Running, Sent, Source, Ticket, Turn};
use super::watched::Watched;
use super::{Edge, Payer, gzip, websocket};
use crate::Refusal;
use crate::access::{Identity, MASTERS};
use crate::answer::{self, Answer, BrokenOff, Payload, word};
use crate::asked::Asked;
use crate::audit::Trail;
use crate::flow::{self, Busy, Class};
use crate::metadata;
use crate::metrics::Series;
use crate::streams::Guest;

/// Identifies a request in the server's and the client's logs.
const AUDIT_ID: &str = "audit-id";
/// The UIDs of the request's FlowSchema and priority level.
const SCHEMA_ID: &str = "x-kubernetes-pf-flowschema-uid";
const LEVEL_ID: &str = "x-kubernetes-pf-prioritylevel-uid";
/// Caps the time in the queue, which is otherwise a quarter of the request's timeout.
const PATIENCE_MAX: Duration = Duration::from_secs(60);

impl Edge {
    /// Handles a request.
    pub(super) async fn answer<B>(&self, mut request: Request<B>, mut ticket: Ticket) -> Response<Sent>
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
    {
        let audit_id = self.audit_id(request.headers());
        let (method, uri) = (request.method().clone(), request.uri().clone());
        let takes_packed = gzip::is_accepted(request.headers());
        let trail = self.server.audit.as_ref().map(|audit| Trail::begin(audit, &request, &text(&audit_id)));
        if let Some(trail) = &trail {
            request.extensions_mut().insert(trail.clone());
        }
        if self.server.aggregation.is_used() {
            // Extension servers audit the request under the same ID.
            request.headers_mut().insert(AUDIT_ID, audit_id.clone());
        }
        let answered = AssertUnwindSafe(self.timed(request, &mut ticket)).catch_unwind().await;
        let mut answer = answered.unwrap_or_else(|_| {
            tracing::error!(%method, %uri, ?audit_id, "request handler panicked");
            if let Some(trail) = &trail {
                trail.panicked();
            }
            let why = "This request caused apiserver to panic. Look in the logs for details.\n";
            answer::text(StatusCode::INTERNAL_SERVER_ERROR, why)
        });
        self.begins(&mut ticket.turn, &mut answer);
        let answer = match &trail {
            Some(trail) => {
                let answer = trail.answered(answer);
                trail.delivered().await;
                answer
            }
            None => answer,
        };
        let (mut parts, payload) = answer.into_parts();
        ticket.code = parts.status.as_u16();
        if self.server.is_leaving() {
            ticket.is_last();
        }
        parts.headers.insert(AUDIT_ID, audit_id);
        let source = match payload {
            Payload::Events(events) => Source::Events(events),
            Payload::Parts(parts_of_it) if takes_packed => {
                gzip::tell(&mut parts.headers);
                Source::Parts(gzip::parts(parts_of_it))
            }
            Payload::Parts(parts) | Payload::Passed(parts) => Source::Parts(parts),
            Payload::Shared(shared) => {
                if takes_packed {
                    gzip::tell(&mut parts.headers);
                }
                Source::Parts(gzip::shared(shared, takes_packed))
            }
            Payload::Whole(body) if takes_packed && gzip::is_worthwhile(&parts.headers, &body) => {
                gzip::tell(&mut parts.headers);
                Source::Packed(gzip::Packer::new(body))
            }
            Payload::Whole(body) => Source::Whole(body),
        };
        let source = if method == Method::HEAD { headless(&mut parts.headers, &source) } else { source };
        Response::from_parts(parts, Sent::new(source, ticket))
    }

    /// The client's own id for the request, or a new one.
    fn audit_id(&self, headers: &HeaderMap) -> HeaderValue {
        let own = headers.get(AUDIT_ID).filter(|value| !value.is_empty());
        own.cloned().unwrap_or_else(|| {
            HeaderValue::from_str(&metadata::new_uid(&*self.server.ambient)).expect("digits and dashes")
        })
    }

    /// Handles a request within the server's and the client's timeout.
    async fn timed<B>(&self, request: Request<B>, ticket: &mut Ticket) -> Answer
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
    {
        let asked = match Asked::new(&request) {
            Ok(asked) => asked,
            Err(why) => return answer::text(StatusCode::INTERNAL_SERVER_ERROR, why),
        };
        ticket.series = Series::of(&self.server, &asked, request.method(), request.headers());
        let most = self.limits.request_time;
        let time = match asked.timeout() {
            Ok(time) => time.map_or(most, |time| time.min(most)),
            Err(refusal) => {
                if let Some(trail) = request.extensions().get::<Trail>() {
                    trail.refused_early(&asked);
                }
                return self.server.refused(&refusal, request.headers(), asked.query());
            }
        };
        if asked.is_long_running() {
            return self.admitted(&asked, request, ticket).await;
        }
        let answer = {
            let work = pin!(self.admitted(&asked, request, ticket));
            match future::select(work, self.server.ambient.sleep(time)).await {
                Either::Left((answer, _)) => Some(answer),
                Either::Right(_) => None,
            }
        };
        answer.unwrap_or_else(|| {
            self.terminated(ticket, StatusCode::GATEWAY_TIMEOUT);
            late(self.server.catalog.schema())
        })
    }

    /// Runs authentication, flow control and authorization, then the handler.
    async fn admitted<B>(&self, asked: &Asked, request: Request<B>, ticket: &mut Ticket) -> Answer
    where
        B: Body<Data = Bytes> + Unpin + Send + 'static,
    {
        let is_http2 = request.version() == Version::HTTP_2;
        let (mut parts, body) = request.into_parts();
        let who = match self.server.known(asked, &parts.headers, &parts.extensions).await {
            Ok(who) => who,
            Err(answer) => {
                // A connection costs more than a request, so an unauthenticated client loses it (CVE-2023-44487).
                if answer.status() == StatusCode::UNAUTHORIZED && is_http2 {
                    ticket.is_last();
                }
                return answer;
            }
        };
        if let Some(Payer(is)) = parts.extensions.get() {
            is(&who.user);
        }
        if let Err(answer) = self.turn(asked, &who, ticket).await {
            self.terminated(ticket, StatusCode::TOO_MANY_REQUESTS);
            return answer;
        }
        if let Err(answer) = self.server.permitted(&who, asked, &parts.headers, &parts.extensions).await {
            return answer;
        }
        parts.extensions.insert(who);
        if asked.is_answered_elsewhere() || self.server.aggregation.find(asked).is_some() {
            let running = ticket.series.as_ref().map(|series| self.server.metrics().long_running(series));
            let held = (ticket.place.take(), running.map(Running::new));
            let body = body.map_err(|_| BrokenOff("could not read the whole request body".to_owned()));
            let guest = Arc::new(Guest::new(body.boxed_unsync(), held));
            parts.extensions.insert(Arc::clone(&guest));
            ticket.guest = Some(guest);
            ticket.goes_on();
            return self.server.act(asked, &Request::from_parts(parts, Bytes::new())).await;
        }
        let mut request = match self.bodies.whole(body).await {
            Ok((body, room)) => {
                ticket.room = room;
                Request::from_parts(parts, body)
            }
            Err(refusal) => return self.server.refused(&refusal, &parts.headers, asked.query()),
        };
        let (parts, payload) = self.server.act(asked, &request).await.into_parts();
        match payload {
            Payload::Events(events) => self.watched(asked, &mut request, parts, events, ticket),
            whole => Response::from_parts(parts, whole),
        }
    }

    /// Waits until flow control admits the request.
    async fn turn(&self, asked: &Asked, who: &Identity, ticket: &mut Ticket) -> Result<(), Answer> {
        let goes_on = asked.is_long_running();
        let may_do_without = who.is_of(MASTERS) || (self.flows.is_some() && !goes_on);
        ticket.place = self.places.take(asked, may_do_without).map_err(|_| busy(1))?;
        let flows = self.flows.as_ref().filter(|_| !goes_on || asked.info.verb == "watch");
        let Some(flows) = flows else { return Ok(()) };
        let most = self.limits.request_time;
        let time = asked.timeout().ok().flatten().map_or(most, |time| time.min(most));
        match flows.enter(who, asked, (time / 4).min(PATIENCE_MAX)).await {
            Ok((class, seat)) => {
                let list = flow::list(asked);
                ticket.turn = Turn { class: Some(class), seat: Some(seat), list };
                Ok(())
            }
            Err(Busy { class, retry_after }) => {
                ticket.turn.class = Some(class);
                Err(busy(retry_after))
            }
        }
    }

    /// At the start of the response: sets the flow control headers, releases the seats of streams and records list sizes.
    fn begins(&self, turn: &mut Turn, answer: &mut Answer) {
        if let Some(Class { schema, level }) = &turn.class {
            for (name, id) in [(LEVEL_ID, level), (SCHEMA_ID, schema)] {
                if let Ok(id) = HeaderValue::from_str(id) {
                    answer.headers_mut().insert(name, id);
                }
            }
        }
        let bytes = match answer.body() {
            // A proxied response may last as long as a watch.
            Payload::Events(_) | Payload::Passed(_) => {
                turn.seat = None;
                return;
            }
            Payload::Shared(shared) => shared.iter().map(|part| part.plain().len() as u64).sum(),
            Payload::Whole(body) => body.len() as u64,
            Payload::Parts(_) => u64::MAX,
        };
        if let (Some(flows), Some(list), true) = (&self.flows, turn.list.take(), answer.status().is_success())
        {
            flows.learn(list, bytes);
        }
    }

    /// Wraps a watch response: metrics, shutdown, and WebSocket or gzip framing.
    fn watched(
        &self,
        asked: &Asked,
        request: &mut Request<Bytes>,
        mut parts: response::Parts,
        events: BoxStream<'static, Bytes>,
        ticket: &mut Ticket,
    ) -> Answer {
        ticket.goes_on();
        let counts = ticket.series.as_ref().map(|series| self.server.metrics().events(series));
        let running = ticket.series.as_ref().map(|series| self.server.metrics().long_running(series));
        let running = running.map(Running::new);
        let events = Watched::new(events, Arc::clone(&self.server), counts, ticket.turn.seat.take()).boxed();
        if websocket::is_asked(request.headers()) {
            let answer = websocket::accept(request.headers());
            if answer.status() != StatusCode::SWITCHING_PROTOCOLS {
                return answer;
            }
            let text = word(&parts.headers, header::CONTENT_TYPE.as_str()) == Format::Json.media_type();
            let format = if text { Format::Json } else { Format::Protobuf };
            let carried = websocket::carry(request, events, format);
            let place = ticket.place.take();
            // The HTTP connection's task ends with the upgrade, so the WebSocket needs its own.
            tokio::spawn(async move {
                carried.await;
                drop((running, place));
            });
            return answer;
        }
        ticket.running = running;
        // Initial events are as large as a list; the changes after them are compressed too.
        if asked.query().flag("sendInitialEvents") == Some(true) && gzip::is_accepted(request.headers()) {
            gzip::tell(&mut parts.headers);
            return Response::from_parts(parts, Payload::Events(gzip::events(events)));
        }
        Response::from_parts(parts, Payload::Events(events))
    }

    fn terminated(&self, ticket: &Ticket, code: StatusCode) {
        if let Some(series) = &ticket.series {
            self.server.metrics().terminated(series, code.as_u16());
        }
    }
}

/// A client's audit ID may not be UTF-8.
fn text(id: &HeaderValue) -> String {
    String::from_utf8_lossy(id.as_bytes()).into_owned()
}

/// The 429 response.
fn busy(retry_after: u64) -> Answer {
    let mut answer =
        answer::text(StatusCode::TOO_MANY_REQUESTS, "Too many requests, please try again later.\n");
    answer.headers_mut().insert(header::RETRY_AFTER, retry_after.into());
    answer
}

/// The 504 response. Upstream writes this Status without content negotiation and without a kind.
fn late(schema: Schema) -> Answer {
    let refusal = Refusal::timeout("request did not complete within the allotted timeout", 0);
    let mut body = answer::bare_status(schema, &refusal);
    body.push(b'\n');
    answer::bytes(StatusCode::GATEWAY_TIMEOUT, "text/plain; charset=utf-8", body)
}

/// A response to HEAD keeps only the length of its body.
fn headless(headers: &mut HeaderMap, source: &Source) -> Source {
    if let Source::Whole(body) = source {
        headers.insert(header::CONTENT_LENGTH, body.len().into());
    }
    Source::Whole(Bytes::new())
}
