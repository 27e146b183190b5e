//! A service's control over the life of its connections.
//!
//! The listener sees bytes. Only the service knows that a connection has no request left, or that a response is overdue.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;

use http::Extensions;

/// Completes when a connection is to take the next step towards its end.
pub type Signal<'a> = Pin<Box<dyn Future<Output = ()> + Send + 'a>>;

/// The supervisor of one connection.
pub trait Supervisor: Send + Sync {
    /// Called before the service with the extensions of each request, which have the connection's metadata.
    fn annotate(&self, extensions: &mut Extensions);

    /// Completes when the connection is to accept no more requests: GOAWAY in HTTP/2.
    fn draining(&self) -> Signal<'_>;

    /// Completes when the connection is to be closed, with its requests. Called once `draining` has completed.
    fn closing(&self) -> Signal<'_>;
}

/// Creates the supervisor of a new connection; the argument says whether that speaks HTTP/2.
#[derive(Clone)]
pub struct Supervision(pub Arc<dyn Fn(bool) -> Arc<dyn Supervisor> + Send + Sync>);

impl fmt::Debug for Supervision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Supervision")
    }
}
