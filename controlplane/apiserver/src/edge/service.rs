//! The API server as a tower service.
//!
//! # Invariants
//! - The caller's identity is in the request's extensions ([`crate::access::Identity`]).

use std::convert::Infallible;
use std::sync::Arc;
use std::task::{Context, Poll};

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{Request, Response};
use http_body::Body;

use super::Edge;
use super::response_body::{RequestGuard, ResponseBody};
use super::traffic::Traffic;

/// A service for any listener.
#[derive(Clone, Debug)]
pub struct RequestService(Arc<Edge>);

impl Edge {
    /// This edge without its connections.
    pub fn requests(self: &Arc<Edge>) -> RequestService {
        RequestService(Arc::clone(self))
    }
}

impl<B> tower::Service<Request<B>> for RequestService
where
    B: Body<Data = Bytes> + Unpin + Send + 'static,
{
    type Response = Response<ResponseBody>;
    type Error = Infallible;
    type Future = BoxFuture<'static, Result<Response<ResponseBody>, Infallible>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, mut request: Request<B>) -> Self::Future {
        let edge = Arc::clone(&self.0);
        let open_request = request.extensions_mut().remove::<Arc<Traffic>>().map(|traffic| {
            traffic.begin(edge.server.ambient.uptime() + edge.limits.request_time + edge.limits.response_time)
        });
        let guard = RequestGuard::new(Arc::clone(&edge.server), open_request);
        Box::pin(async move { Ok(edge.handle(request, guard).await) })
    }
}
