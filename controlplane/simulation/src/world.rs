//! Time that passes when nobody has anything else to do.
//!
//! # Invariants
//! - Whoever sleeps the shortest wakes first, and those that wake at the same time do so in one order.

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

/// When it begins.
const BEGINNING: &str = "2026-01-02T03:04:05Z";

/// Time that stands still until nobody has anything else to do.
#[derive(Default)]
pub struct World {
    time: Arc<Time>,
    drawn: AtomicU64,
}

#[derive(Default)]
struct Time {
    now: Mutex<Duration>,
    sleepers: Mutex<Vec<(Duration, oneshot::Sender<()>)>>,
}

impl World {
    /// A world whose randomness is that of a seed.
    pub fn of(seed: u64) -> World {
        World { drawn: AtomicU64::new(seed << 32), ..World::default() }
    }

    /// Runs a story to its end, with a runtime of tokio for what is spawned in it. Whenever nobody can do anything, time passes until
    /// somebody can.
    ///
    /// # Panics
    /// Everybody waits, and nobody for a time.
    pub fn run(&self, story: impl Future<Output = ()>) {
        let mut story = pin!(story);
        let woken = Arc::new(Woken { is_woken: AtomicBool::new(true), runtime: AtomicWaker::new() });
        let (time, is_idle) = (Arc::clone(&self.time), Arc::clone(&woken));
        let pass = move || {
            // What woke itself has its turn when the runtime has looked at its tasks.
            if !is_idle.is_woken.load(Ordering::Acquire) {
                time.advance();
                // Whoever slept may not be waiting for it any more; then the runtime comes back for the next.
                is_idle.runtime.wake();
            }
        };
        let runtime = Builder::new_current_thread().on_thread_park(pass).build().expect("it needs no driver");
        let waker = Waker::from(Arc::clone(&woken));
        runtime.block_on(poll_fn(|context| {
            loop {
                // Each time: who wakes it takes the waker.
                woken.runtime.register(context.waker());
                if !woken.is_woken.swap(false, Ordering::AcqRel) {
                    return Poll::Pending;
                }
                if story.as_mut().poll(&mut Context::from_waker(&waker)).is_ready() {
                    return Poll::Ready(());
                }
            }
        }));
    }

    /// Is so many seconds later at once: whoever slept in between wakes now.
    pub fn jump(&self, seconds: u64) {
        *self.time.now.lock() += Duration::from_secs(seconds);
    }
}

impl Time {
    /// Wakes who sleeps the shortest.
    fn advance(&self) {
        let mut sleepers = self.sleepers.lock();
        sleepers.retain(|(_, sleeper)| !sleeper.is_canceled());
        let next = sleepers.iter().enumerate().min_by_key(|(_, (until, _))| *until).map(|(at, _)| at);
        let (until, sleeper) = sleepers.remove(next.expect("nobody does anything any more"));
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
        self.time.sleepers.lock().push((until, sleeper));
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

/// Whether a story was woken, and the runtime that has to ask it then.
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
