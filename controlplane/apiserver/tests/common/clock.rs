//! A world in which no time passes unless a test says so, however long the machine takes.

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
/// More steps than anybody here takes before they wait for something: a TLS handshake, a request and its answer are some dozens.
const TURNS: usize = 200;

#[derive(Default)]
pub(crate) struct Clock {
    passed: watch::Sender<Duration>,
    drawn: AtomicU64,
}

impl Clock {
    /// Lets time pass: who waits for its end goes on.
    pub(crate) fn advance(&self, time: Duration) {
        self.passed.send_modify(|passed| *passed += time);
    }

    /// Lets time pass until something has happened. In between everybody does what they can.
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
            // The error is that the world is gone.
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

/// Lets everybody else on this runtime go on until they wait for something.
pub(crate) async fn settle() {
    for _ in 0..TURNS {
        tokio::task::yield_now().await;
    }
}
