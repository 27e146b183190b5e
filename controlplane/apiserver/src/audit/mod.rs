//! The record of who asked for what, and what became of it.
//!
//! Owns [`Audit`], a policy with the place where events go, and [`Trail`], what is written down of one request ([`event`]).
//!
//! ```text
//! begin ── received ── judged, given ── answered ───────────────── done
//!          RequestReceived              ResponseStarted (streams)  ResponseComplete
//! ```
//!
//! # Invariants
//! - Without an audit a request costs one look.
//! - Which requests are written down, and how much of them, only the [`Policy`] says.
//! - An event is written before the answer it is about has ended.
//!
//! Source: k8s.io/apiserver `audit`, `endpoints/filters/audit.go`.

mod body;
mod event;
mod pace;
mod policy;
mod trail;
mod webhook;

pub use event::Format;
pub use policy::{Policy, PolicyError};
pub(crate) use trail::Trail;
pub use webhook::{Batches, Mode, Webhook, WebhookSettings};

use std::fmt;
use std::sync::Arc;

use futures::future::{self, BoxFuture};
use keelson_schema::Schema;

use crate::server::Ambient;

pub use crate::streams::Origin as Sender;

/// Completes when events were taken, or were not: false if the request must not go on for it.
pub type Delivery = BoxFuture<'static, bool>;

/// Where events go.
pub trait Sink: Send + Sync {
    /// Takes a line with its end. What cannot be kept is the sink's to tell. Gives what the request has to wait for, if anything.
    fn take(&self, line: &[u8]) -> Option<Delivery>;

    /// Bytes of a line at most. Of a longer one the objects are left out.
    fn line_bytes_max(&self) -> usize {
        usize::MAX
    }

    /// Completes when everything was taken or given up, since no more will come.
    fn finish(&self) -> Delivery {
        Box::pin(future::ready(true))
    }
}

/// A place for events, and the form that they have there.
pub type Output = (Format, Box<dyn Sink>);

pub struct Audit {
    policy: Policy,
    outputs: Vec<Output>,
    schema: Schema,
    ambient: Arc<dyn Ambient>,
}

impl Audit {
    /// An audit by a policy, whose events are written to each of these places.
    pub fn new(policy: Policy, outputs: Vec<Output>, ambient: Arc<dyn Ambient>) -> Arc<Audit> {
        Arc::new(Audit { policy, outputs, schema: Schema::current(), ambient })
    }

    /// Waits until everything was taken or given up, once the server answers nobody any more.
    pub async fn finish(&self) {
        future::join_all(self.outputs.iter().map(|(_, sink)| sink.finish())).await;
    }
}

impl fmt::Debug for Audit {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Audit").field("outputs", &self.outputs.len()).finish_non_exhaustive()
    }
}
