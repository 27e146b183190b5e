//! Serves one HTTP connection.
//!
//! # Invariants
//! - A connection is closed when it is idle, or when its client does not read its responses.
//!
//! Source: k8s.io/apiserver `server/secure_serving.go`.

use std::convert::Infallible;
use std::pin::pin;
use std::sync::Arc;

use futures::future::BoxFuture;
use http::{Request, Response};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncRead, AsyncWrite};

use super::Edge;
use super::sent::{Sent, Ticket};
use super::traffic::{Fate, Traffic};
use crate::access::Identity;

/// Boxed, or the compiler would instantiate the whole handler for each stream type, in the caller's crate.
#[inline(never)]
fn answered(
    edge: Arc<Edge>,
    request: Request<Incoming>,
    ticket: Ticket,
) -> BoxFuture<'static, Response<Sent>> {
    Box::pin(async move { edge.answer(request, ticket).await })
}

impl Edge {
    /// Serves HTTP/1.1 or HTTP/2 until the connection ends. `user` is the peer's identity, if known. The stream is plaintext: the
    /// caller terminates TLS.
    ///
    /// Once the server is shutting down, the connection closes after its last pending response.
    ///
    /// # Cancel safety
    /// Dropping it ends the connection and all requests on it.
    pub async fn serve<S>(self: Arc<Edge>, stream: S, who: Option<Identity>)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (ambient, limits) = (&self.server.ambient, &self.limits);
        let traffic = Traffic::new(limits.abandoned_max);
        let service = service_fn({
            let (edge, traffic) = (Arc::clone(&self), Arc::clone(&traffic));
            move |mut request: Request<Incoming>| {
                if let Some(who) = &who {
                    request.extensions_mut().insert(who.clone());
                }
                // Before any await: a request may be reset before it is first polled.
                let due = edge.server.ambient.uptime() + 2 * edge.limits.request_time;
                let ticket = Ticket::new(Arc::clone(&edge.server), Some(traffic.begin(due)));
                let answer = answered(Arc::clone(&edge), request, ticket);
                async move { Ok::<_, Infallible>(answer.await) }
            }
        });
        let mut connection = pin!(self.http.serve_connection_with_upgrades(TokioIo::new(stream), service));
        let mut left = pin!(self.server.left());
        let mut look = ambient.sleep(limits.first_request_time);
        let (mut leaves, mut told, mut seen) = (false, false, 0);
        loop {
            let fate = tokio::select! {
                ended = connection.as_mut() => {
                    if let Err(error) = ended {
                        tracing::debug!(%error, "connection closed with an error");
                    }
                    return;
                }
                fate = traffic.doomed(), if !leaves => fate,
                () = &mut left, if !told => {
                    told = true;
                    // A new connection still gets one request, such as a readiness probe.
                    if traffic.has_begun() { Fate::Leaves } else { Fate::Stays }
                }
                () = &mut look => {
                    look = ambient.sleep(limits.idle_time);
                    traffic.look(ambient.uptime(), &mut seen)
                }
            };
            match fate {
                Fate::Stays => {}
                // Still idle after the time it had to drain.
                Fate::Leaves if leaves => return,
                Fate::Leaves => {
                    leaves = true;
                    connection.as_mut().graceful_shutdown();
                    look = ambient.sleep(limits.first_request_time);
                }
                Fate::Ends => return,
            }
        }
    }
}
