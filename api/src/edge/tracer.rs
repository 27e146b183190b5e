//! The interface for distributed tracing: hooks at the start and the end of a call.
//!
//! # Invariants
//! - A span is ended exactly once, on any thread.
//! - Neither side blocks.

use std::fmt::Debug;

use http::HeaderMap;
use keelson_edge::listener::RemoteAddress;

/// Begins spans.
pub trait CallTracer: Debug + Send + Sync + 'static {
    /// A call of `method` (`/package.Service/Method`) begins; `None` if it is not recorded. `headers` may name the
    /// caller's own span.
    fn begin(
        &self,
        method: &'static str,
        headers: &HeaderMap,
        remote: Option<RemoteAddress>,
    ) -> Option<Box<dyn CallSpan>>;
}

/// A call that is recorded.
pub trait CallSpan: Debug + Send {
    /// It ended with this gRPC status.
    fn end(self: Box<Self>, code: i32);
}
