//! The timeout and bookmark timer of a watch.
//!
//! # Invariants
//! - A bookmark is due each minute, and just before the timeout.
//!
//! Source: k8s.io/apiserver `storage/cacher/cacher.go` (`watcherBookmarkTimeBuckets`).

use std::sync::Arc;
use std::time::Duration;

use futures::future;

use crate::server::{Ambient, Sleep};

/// The interval of bookmarks, and the time between the last one and the timeout.
const BOOKMARK_SECONDS: u64 = 60;
const BOOKMARK_LAST_SECONDS: u64 = 2;

pub(super) struct Timer {
    ambient: Arc<dyn Ambient>,
    pub(super) sleep: Sleep,
    /// Seconds remaining after `sleep`.
    seconds: u64,
}

impl Timer {
    pub(super) fn new(ambient: &Arc<dyn Ambient>, seconds: u64) -> Timer {
        let mut timer = Timer { ambient: ambient.clone(), sleep: Box::pin(future::ready(())), seconds };
        timer.advance();
        timer
    }

    /// Begins the next sleep; false if the time is over.
    pub(super) fn advance(&mut self) -> bool {
        let next = match self.seconds {
            0 => return false,
            // The last bookmark is to be as close to the end as can be.
            seconds if seconds > BOOKMARK_LAST_SECONDS => {
                BOOKMARK_SECONDS.min(seconds - BOOKMARK_LAST_SECONDS)
            }
            seconds => seconds,
        };
        self.seconds -= next;
        self.sleep = self.ambient.sleep(Duration::from_secs(next));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use parking_lot::Mutex;

    #[derive(Default)]
    struct Slept(Mutex<Vec<u64>>);

    impl Ambient for Slept {
        fn now(&self) -> String {
            String::new()
        }

        fn uptime(&self) -> Duration {
            Duration::ZERO
        }

        fn sleep(&self, time: Duration) -> Sleep {
            self.0.lock().push(time.as_secs());
            Box::pin(future::ready(()))
        }

        fn random(&self, _: &mut [u8]) {}
    }

    #[test]
    fn bookmarks_are_due_each_minute_and_just_before_the_timeout() {
        for (seconds, expected) in [(130, &[60, 60, 8, 2][..]), (3, &[1, 2]), (2, &[2]), (1, &[1])] {
            let slept = Arc::new(Slept::default());
            let ambient: Arc<dyn Ambient> = slept.clone();
            let mut timer = Timer::new(&ambient, seconds);
            while timer.advance() {}
            assert_eq!(*slept.0.lock(), expected);
        }
    }
}
