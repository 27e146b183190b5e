//! The clock of the lab's agents: the time of day stands still, so nothing can depend on it, and pauses are real.

use std::time::Duration;

use futures::future::{BoxFuture, pending};
use keelson_client::{Clock, Timestamp};

#[derive(Default)]
pub(super) struct StoppedClock {
    /// The length of the pauses that never end, for a limit that a busy machine must not reach. Only for the clock of a single
    /// call: an agent's retries may have the same length.
    pub(super) endless: Option<Duration>,
}

impl Clock for StoppedClock {
    fn now(&self) -> Timestamp {
        Timestamp::from_seconds(0)
    }

    fn uptime(&self) -> Duration {
        Duration::ZERO
    }

    #[allow(clippy::disallowed_methods, reason = "this is the port")]
    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        if self.endless == Some(time) {
            return Box::pin(pending());
        }
        Box::pin(async move { tokio::time::sleep(time).await })
    }

    fn random(&self, bytes: &mut [u8]) {
        bytes.fill(0);
    }
}
