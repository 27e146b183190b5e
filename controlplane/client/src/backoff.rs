//! How long to wait before something is tried again.
//!
//! Owns [`after`], the time after so many failures, and [`Backoff`], which lets it pass.
//!
//! # Invariants
//! - Twice as long each time, up to a limit.
//! - Chance takes up to half of it away, so that those who failed together do not come back together.
//!
//! Source: client-go `util/workqueue/default_rate_limiters.go`.

use std::sync::Arc;
use std::time::Duration;

use crate::clock::Clock;

const FIRST: Duration = Duration::from_millis(5);
/// As long as the server takes at most to get over something by itself.
const LONGEST: Duration = Duration::from_secs(60);

/// The time to wait after some failures in a row.
pub fn after(failures: u32, clock: &dyn Clock) -> Duration {
    let mut random = [0; 2];
    clock.random(&mut random);
    let whole = FIRST.saturating_mul(1 << failures.saturating_sub(1).min(20)).min(LONGEST);
    whole - whole / 2 * u32::from(u16::from_be_bytes(random)) / u32::from(u16::MAX)
}

/// Lets time pass between attempts.
pub struct Backoff {
    clock: Arc<dyn Clock>,
    attempts: u32,
}

impl Backoff {
    /// One that has seen no attempt yet.
    pub fn new(clock: Arc<dyn Clock>) -> Backoff {
        Backoff { clock, attempts: 0 }
    }

    /// Forgets the attempts so far: the last one was worth it.
    pub fn reset(&mut self) {
        self.attempts = 0;
    }

    /// Completes when the next attempt may be made; the first one may at once.
    pub async fn wait(&mut self) {
        if self.attempts > 0 {
            self.clock.sleep(after(self.attempts, &*self.clock)).await;
        }
        self.attempts += 1;
    }
}
