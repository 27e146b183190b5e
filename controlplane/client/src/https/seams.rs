//! The part of [`crate::seams`] that needs this module's private types.

use tokio::sync::oneshot::Receiver;
use tokio::time::Instant;

use super::session::{Post, Session};
use crate::api::Posted;

/// The state of a connection for small requests, at a time that stands still.
pub struct Posts(Session, Instant);

impl Default for Posts {
    fn default() -> Posts {
        Posts(Session::new(), Instant::now())
    }
}

impl Posts {
    /// The stream and the outcome of a request, unless it is declined.
    pub fn post(&mut self, body: &[u8]) -> Option<(u32, Receiver<Posted>)> {
        let post = Post { authority: "a", path: ["", "/b"], user_agent: "c", authorization: None, body };
        self.0.post(post, self.1)
    }

    /// The size of the frames that were taken; none if they break the protocol.
    pub fn receive(&mut self, input: &[u8]) -> Option<usize> {
        self.0.receive(input, self.1).ok()
    }

    /// All frames that were written.
    pub fn output(&self) -> &[u8] {
        &self.0.output
    }
}
