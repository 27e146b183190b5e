//! The unread body of a proxied request, and the server resources that the request holds.
//!
//! # Invariants
//! - The resources are released when both the response and any upgraded connection have ended.

use std::any::Any;
use std::fmt;
use std::net::IpAddr;

use bytes::Bytes;
use futures::StreamExt;
use http::Request;
use http_body_util::BodyExt;
use parking_lot::Mutex;

pub(crate) use crate::outgoing::OutgoingBody;
use crate::outgoing::full_body;
use crate::response::ResponseAborted;

/// The client's IP address, in the request's extensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClientAddress(pub IpAddr);

pub(crate) struct ProxiedRequest {
    rest: Mutex<Option<OutgoingBody>>,
    _held: Box<dyn Any + Send + Sync>,
}

impl ProxiedRequest {
    pub(crate) fn new(rest: OutgoingBody, held: impl Any + Send + Sync) -> ProxiedRequest {
        ProxiedRequest { rest: Mutex::new(Some(rest)), _held: Box::new(held) }
    }
}

impl fmt::Debug for ProxiedRequest {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Guest").finish_non_exhaustive()
    }
}

/// The streaming request body. Only the first call gets it.
pub(crate) fn take_body(request: &Request<Bytes>) -> OutgoingBody {
    let proxied = request.extensions().get::<std::sync::Arc<ProxiedRequest>>();
    let rest = proxied.and_then(|proxied| proxied.rest.lock().take());
    rest.unwrap_or_else(|| full_body(request.body().clone()))
}

pub(crate) fn empty_body() -> OutgoingBody {
    full_body(Bytes::new())
}

/// A body as a stream of chunks.
pub(super) fn chunks<B>(body: B) -> futures::stream::BoxStream<'static, Result<Bytes, ResponseAborted>>
where
    B: http_body::Body<Data = Bytes, Error = hyper::Error> + Send + Unpin + 'static,
{
    body.into_data_stream().map(|chunk| chunk.map_err(|error| ResponseAborted(error.to_string()))).boxed()
}
