//! A fake clock that advances only when a test says so.

#![allow(dead_code, reason = "each test needs some of it")]

use std::future::Future;
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::future::{Either, select};
use keelson_apiserver::server::{Ambient, Sleep};
use tokio::sync::watch;

/// How far [`Clock::pass_until`] moves at a time.
const STEP: Duration = Duration::from_millis(100);
/// More yields than any task needs before it blocks: a TLS handshake, a request and its response take a few dozen.
const TURNS: usize = 200;

#[derive(Default)]
pub(crate) struct Clock {
    passed: watch::Sender<Duration>,
    drawn: AtomicU64,
}

impl Clock {
    /// Advances the clock and wakes the sleepers that are due.
    pub(crate) fn advance(&self, time: Duration) {
        self.passed.send_modify(|passed| *passed += time);
    }

    /// Advances the clock until something has happened; other tasks run between the steps.
    pub(crate) async fn pass_until<F: Future>(&self, what: F) -> F::Output {
        let mut what = pin!(what);
        loop {
            match select(what.as_mut(), pin!(settle())).await {
                Either::Left((output, _)) => return output,
                Either::Right(_) => self.advance(STEP),
            }
        }
    }
}

impl Ambient for Clock {
    fn now(&self) -> String {
        "2026-01-02T03:04:05Z".to_owned()
    }

    fn uptime(&self) -> Duration {
        *self.passed.borrow()
    }

    fn sleep(&self, time: Duration) -> Sleep {
        let (mut passed, end) = (self.passed.subscribe(), self.uptime() + time);
        Box::pin(async move {
            // Fails only if the clock was dropped.
            passed.wait_for(|passed| *passed >= end).await.ok();
        })
    }

    fn random(&self, bytes: &mut [u8]) {
        let drawn = self.drawn.fetch_add(1, Ordering::Relaxed) + 1;
        bytes.fill(0);
        let count = bytes.len().min(8);
        bytes[..count].copy_from_slice(&drawn.to_le_bytes()[..count]);
    }
}

/// Lets the other tasks of this runtime run until they block.
pub(crate) async fn settle() {
    for _ in 0..TURNS {
        tokio::task::yield_now().await;
    }
}
