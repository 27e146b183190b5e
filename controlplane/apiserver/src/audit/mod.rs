//! Audit logging: a policy with its backends ([`Audit`]), and the state of one request ([`AuditContext`]).
//!
//! ```text
//! begin ── received ── authorized ───── response ───────────────── done
//!          RequestReceived              ResponseStarted (streams)  ResponseComplete
//! ```
//!
//! # Invariants
//! - With auditing off, a request costs one check.
//! - Only the [`Policy`] decides which requests are logged, and at which level.
//! - An event is written before its response has ended.
//!
//! Source: k8s.io/apiserver `audit`, `endpoints/filters/audit.go`.

mod body;
mod context;
mod event;
mod policy;
mod throttle;
mod webhook;

pub(crate) use context::AuditContext;
pub use event::Format;
pub use policy::{Policy, PolicyError};
pub use webhook::{BatchConfig, Mode, Webhook, WebhookSettings};

use std::fmt;
use std::sync::Arc;

use futures::future::{self, BoxFuture};
use keelson_schema::Schema;

use crate::server::Ambient;

pub use crate::streams::ClientAddress as Sender;

/// Completes when a backend has accepted an event or failed; false if the request must then fail.
pub type Delivery = BoxFuture<'static, bool>;

/// An audit backend.
pub trait Sink: Send + Sync {
    /// Takes a line with its newline; the sink logs its own failures. Returns a delivery if the request must wait for it.
    fn take(&self, line: &[u8]) -> Option<Delivery>;

    /// Maximum line size; a longer event is written without its objects.
    fn line_bytes_max(&self) -> usize {
        usize::MAX
    }

    /// Flushes at shutdown: completes when every event is delivered or dropped.
    fn finish(&self) -> Delivery {
        Box::pin(future::ready(true))
    }
}

/// A backend and its format.
pub type Output = (Format, Box<dyn Sink>);

pub struct Audit {
    policy: Policy,
    outputs: Vec<Output>,
    schema: Schema,
    ambient: Arc<dyn Ambient>,
}

impl Audit {
    /// Creates an audit log that writes to each of `outputs`.
    pub fn new(policy: Policy, outputs: Vec<Output>, ambient: Arc<dyn Ambient>) -> Arc<Audit> {
        Arc::new(Audit { policy, outputs, schema: Schema::current(), ambient })
    }

    /// Flushes all backends, once the server has stopped serving.
    pub async fn finish(&self) {
        future::join_all(self.outputs.iter().map(|(_, sink)| sink.finish())).await;
    }
}

impl fmt::Debug for Audit {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Audit").field("outputs", &self.outputs.len()).finish_non_exhaustive()
    }
}
