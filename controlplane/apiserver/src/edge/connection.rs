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
use super::response_body::{RequestGuard, ResponseBody};
use super::traffic::{Disposition, Traffic};
use crate::access::Identity;

/// Boxed, or the compiler would instantiate the whole handler for each stream type, in the caller's crate.
#[inline(never)]
fn handle_boxed(
    edge: Arc<Edge>,
    request: Request<Incoming>,
    guard: RequestGuard,
) -> BoxFuture<'static, Response<ResponseBody>> {
    Box::pin(async move { edge.handle(request, guard).await })
}

impl Edge {
    /// Serves HTTP/1.1 or HTTP/2 until the connection ends. `user` is the peer's identity, if known. The stream is plaintext: the
    /// caller terminates TLS.
    ///
    /// Once the server is shutting down, the connection closes after its last pending response.
    ///
    /// # Cancel safety
    /// Dropping it ends the connection and all requests on it.
    pub async fn serve<S>(self: Arc<Edge>, stream: S, user: Option<Identity>)
    where
        S: AsyncRead + AsyncWrite + Unpin + Send + 'static,
    {
        let (ambient, limits) = (&self.server.ambient, &self.limits);
        let traffic = Traffic::new(limits.abandoned_max);
        let service = service_fn({
            let (edge, traffic) = (Arc::clone(&self), Arc::clone(&traffic));
            move |mut request: Request<Incoming>| {
                if let Some(user) = &user {
                    request.extensions_mut().insert(user.clone());
                }
                // Before any await: a request may be reset before it is first polled.
                let due = edge.server.ambient.uptime() + 2 * edge.limits.request_time;
                let guard = RequestGuard::new(Arc::clone(&edge.server), Some(traffic.begin(due)));
                let response = handle_boxed(Arc::clone(&edge), request, guard);
                async move { Ok::<_, Infallible>(response.await) }
            }
        });
        let mut connection = pin!(self.http.serve_connection_with_upgrades(TokioIo::new(stream), service));
        let mut shutdown = pin!(self.server.shutdown_signal());
        let mut next_check = ambient.sleep(limits.first_request_time);
        let (mut is_draining, mut saw_shutdown, mut seen) = (false, false, 0);
        loop {
            let disposition = tokio::select! {
                ended = connection.as_mut() => {
                    if let Err(error) = ended {
                        tracing::debug!(%error, "connection closed with an error");
                    }
                    return;
                }
                disposition = traffic.closing(), if !is_draining => disposition,
                () = &mut shutdown, if !saw_shutdown => {
                    saw_shutdown = true;
                    // A new connection still gets one request, such as a readiness probe.
                    if traffic.has_begun() { Disposition::Drain } else { Disposition::KeepOpen }
                }
                () = &mut next_check => {
                    next_check = ambient.sleep(limits.idle_time);
                    traffic.check_timeouts(ambient.uptime(), &mut seen)
                }
            };
            match disposition {
                Disposition::KeepOpen => {}
                // Still idle after the time it had to drain.
                Disposition::Drain if is_draining => return,
                Disposition::Drain => {
                    is_draining = true;
                    connection.as_mut().graceful_shutdown();
                    next_check = ambient.sleep(limits.first_request_time);
                }
                Disposition::Close => return,
            }
        }
    }
}
