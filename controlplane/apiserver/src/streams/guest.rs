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

use crate::answer::BrokenOff;
pub(crate) use crate::outgoing::Rest;
use crate::outgoing::whole;

/// The client's IP address, in the request's extensions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Origin(pub IpAddr);

pub(crate) struct Guest {
    rest: Mutex<Option<Rest>>,
    _held: Box<dyn Any + Send + Sync>,
}

impl Guest {
    pub(crate) fn new(rest: Rest, held: impl Any + Send + Sync) -> Guest {
        Guest { rest: Mutex::new(Some(rest)), _held: Box::new(held) }
    }
}

impl fmt::Debug for Guest {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Guest").finish_non_exhaustive()
    }
}

/// The streaming request body. Only the first call gets it.
pub(crate) fn rest(request: &Request<Bytes>) -> Rest {
    let guest = request.extensions().get::<std::sync::Arc<Guest>>();
    let rest = guest.and_then(|guest| guest.rest.lock().take());
    rest.unwrap_or_else(|| whole(request.body().clone()))
}

pub(crate) fn nothing() -> Rest {
    whole(Bytes::new())
}

/// A body as a stream of chunks.
pub(super) fn pieces<B>(body: B) -> futures::stream::BoxStream<'static, Result<Bytes, BrokenOff>>
where
    B: http_body::Body<Data = Bytes, Error = hyper::Error> + Send + Unpin + 'static,
{
    body.into_data_stream().map(|piece| piece.map_err(|error| BrokenOff(error.to_string()))).boxed()
}
