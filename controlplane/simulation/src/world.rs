//! Virtual time, which advances only when all tasks are idle.
//!
//! # Invariants
//! - Timers fire in the order of their deadlines, and equal ones in a fixed order.

use std::collections::BTreeMap;
use std::future::poll_fn;
use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use futures::FutureExt;
use futures::channel::oneshot;
use futures::future::BoxFuture;
use futures::task::AtomicWaker;
use keelson_apiserver::server::{Ambient, Sleep};
use keelson_client::{Clock, Timestamp};
use parking_lot::Mutex;
use tokio::runtime::Builder;

const BEGINNING: &str = "2026-01-02T03:04:05Z";

/// A virtual clock and seeded randomness.
#[derive(Default)]
pub struct World {
    time: Arc<Time>,
    drawn: AtomicU64,
}

#[derive(Default)]
struct Time {
    now: Mutex<Duration>,
    /// By deadline, then by the order in which they began.
    sleepers: Mutex<BTreeMap<(Duration, u64), oneshot::Sender<()>>>,
    begun: AtomicU64,
}

impl World {
    pub fn with_seed(seed: u64) -> World {
        World { drawn: AtomicU64::new(seed << 32), ..World::default() }
    }

    /// Runs a scenario to its end on a tokio runtime. Whenever all tasks are idle, time jumps to the next timer.
    ///
    /// # Panics
    /// On a deadlock: all tasks are blocked and no timer is pending.
    pub fn run(&self, scenario: impl Future<Output = ()>) {
        let mut scenario = pin!(scenario);
        let woken = Arc::new(Woken { is_woken: AtomicBool::new(true), runtime: AtomicWaker::new() });
        let (time, is_idle) = (Arc::clone(&self.time), Arc::clone(&woken));
        let pass = move || {
            // A scenario that woke itself runs after the runtime has polled its tasks.
            if !is_idle.is_woken.load(Ordering::Acquire) {
                time.advance();
                // The timer's task may not be waiting for it any more; then the runtime parks again for the next.
                is_idle.runtime.wake();
            }
        };
        let runtime = Builder::new_current_thread().on_thread_park(pass).build().expect("it needs no driver");
        let waker = Waker::from(Arc::clone(&woken));
        runtime.block_on(poll_fn(|context| {
            loop {
                // Registered each time, since waking consumes the waker.
                woken.runtime.register(context.waker());
                if !woken.is_woken.swap(false, Ordering::AcqRel) {
                    return Poll::Pending;
                }
                if scenario.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
                    return Poll::Ready(());
                }
            }
        }));
    }

    /// Moves the clock forward at once; timers in between fire late.
    pub fn jump(&self, seconds: u64) {
        *self.time.now.lock() += Duration::from_secs(seconds);
    }
}

impl Time {
    /// Fires the earliest timer.
    fn advance(&self) {
        let mut sleepers = self.sleepers.lock();
        let next = std::iter::from_fn(|| sleepers.pop_first()).find(|(_, sleeper)| !sleeper.is_canceled());
        let ((until, _), sleeper) = next.expect("deadlock: all tasks are blocked and no timer is pending");
        let mut now = self.now.lock();
        // After a jump some should have been woken earlier.
        *now = until.max(*now);
        let _ = sleeper.send(());
    }
}

impl Clock for World {
    fn now(&self) -> Timestamp {
        Timestamp::parse(BEGINNING).expect("it is a time") + *self.time.now.lock()
    }

    fn uptime(&self) -> Duration {
        *self.time.now.lock()
    }

    fn sleep(&self, time: Duration) -> BoxFuture<'static, ()> {
        let (sleeper, woken) = oneshot::channel();
        let until = *self.time.now.lock() + time;
        let order = self.time.begun.fetch_add(1, Ordering::Relaxed);
        self.time.sleepers.lock().insert((until, order), sleeper);
        woken.map(drop).boxed()
    }

    fn random(&self, bytes: &mut [u8]) {
        let drawn =
            self.drawn.fetch_add(1, Ordering::Relaxed).wrapping_mul(0x9e37_79b9_7f4a_7c15).to_be_bytes();
        bytes.iter_mut().zip(drawn.iter().cycle()).for_each(|(byte, drawn)| *byte = *drawn);
    }
}

/// The same for the API server.
impl Ambient for World {
    fn now(&self) -> String {
        Clock::now(self).to_string()
    }

    fn uptime(&self) -> Duration {
        Clock::uptime(self)
    }

    fn sleep(&self, time: Duration) -> Sleep {
        Clock::sleep(self, time)
    }

    fn random(&self, bytes: &mut [u8]) {
        Clock::random(self, bytes);
    }
}

/// The scenario's waker: a flag, and the runtime that has to poll it.
struct Woken {
    is_woken: AtomicBool,
    runtime: AtomicWaker,
}

impl Wake for Woken {
    fn wake(self: Arc<Self>) {
        self.is_woken.store(true, Ordering::Release);
        self.runtime.wake();
    }
}
