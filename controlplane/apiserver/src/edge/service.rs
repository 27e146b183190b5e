//! The API server as a tower service, for a listener that speaks HTTP itself.
//!
//! # Invariants
//! - A request is answered as on a connection of [`Edge::serve`].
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

    fn call(&mut self, request: Request<B>) -> Self::Future {
        let edge = Arc::clone(&self.0);
        let guard = RequestGuard::new(Arc::clone(&edge.server), None);
        Box::pin(async move { Ok(edge.handle(request, guard).await) })
    }
}
