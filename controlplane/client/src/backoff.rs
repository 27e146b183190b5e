//! Exponential backoff with jitter.
//!
//! # Invariants
//! - The delay doubles each time, up to a limit.
//! - Jitter removes up to half of it, so that clients that failed together do not retry together.
//!
//! Source: client-go `util/workqueue/default_rate_limiters.go`.

use std::sync::Arc;
use std::time::Duration;

use crate::clock::Clock;

const BASE_DELAY: Duration = Duration::from_millis(5);
/// The longest that the server takes to recover by itself.
const MAX_DELAY: Duration = Duration::from_secs(60);

/// The time to wait after some failures in a row.
pub fn delay(failures: u32, clock: &dyn Clock) -> Duration {
    let mut random = [0; 2];
    clock.random(&mut random);
    let whole = BASE_DELAY.saturating_mul(1 << failures.saturating_sub(1).min(20)).min(MAX_DELAY);
    whole - whole / 2 * u32::from(u16::from_be_bytes(random)) / u32::from(u16::MAX)
}

/// Lets time pass between attempts.
pub struct Backoff {
    clock: Arc<dyn Clock>,
    attempts: u32,
}

impl Backoff {
    pub fn new(clock: Arc<dyn Clock>) -> Backoff {
        Backoff { clock, attempts: 0 }
    }

    /// Resets the delay after a successful attempt.
    pub fn reset(&mut self) {
        self.attempts = 0;
    }

    /// Completes when the next attempt may be made; the first one may at once.
    pub async fn wait(&mut self) {
        if self.attempts > 0 {
            self.clock.sleep(delay(self.attempts, &*self.clock)).await;
        }
        self.attempts += 1;
    }
}
