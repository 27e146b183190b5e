//! Fair scheduling between the users of a thread that serves many connections.
//!
//! A runtime lets every task that is ready run once before it looks at the sockets again. One client with small requests would
//! wait for all that others have to do; here the user with the least thread time goes first, as in the kernel's scheduler, and
//! sockets are looked at often enough to notice.
//!
//! There is one [`Turns`] per runtime and one [`Payer`] per connection; [`InTurn`] is a task that waits for its turn. A user who
//! is alone on a thread bypasses the queue, at the cost of one comparison. Unidentified connections count as one user together.
//!
//! # Invariants
//! - A user who takes less than a fiftieth of the thread never waits for a turn, however many connections others have, but for
//!   the first one, for which nothing is saved yet.
//! - A task that is woken but dropped passes its turn on.
//!
//! Source: Goyal, Vin, Cheng, "Start-time Fair Queuing", 1996.

mod line;

use std::future::Future;
use std::mem;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use hyper::rt::Executor;
use parking_lot::Mutex;
use pin_project_lite::pin_project;
use tokio::task::yield_now;

use self::line::{Line, Ticket};
use crate::clock;

/// The longest time since the sockets were polled when a turn begins.
const LOOK_EVERY: Duration = Duration::from_micros(200);

#[derive(Debug)]
pub(crate) struct Turns {
    /// Index of the runtime.
    runtime: usize,
    line: Mutex<Line>,
    /// The account that bypasses the queue: the last result of [`Line::unasked`].
    unasked: AtomicUsize,
}

impl Turns {
    pub(crate) fn new(runtime: usize) -> Arc<Turns> {
        let line = Line::new(clock::now());
        Arc::new(Turns { runtime, line: Mutex::new(line), unasked: AtomicUsize::new(line::EVERYBODY) })
    }
}

/// The account charged for a connection's thread time: a shared one until its user is identified.
#[derive(Debug)]
pub struct Payer {
    turns: Arc<Turns>,
    account: AtomicUsize,
}

impl Default for Payer {
    /// Alone on a thread.
    fn default() -> Payer {
        Payer::at(&Turns::new(0))
    }
}

impl Payer {
    fn at(turns: &Arc<Turns>) -> Payer {
        let account = AtomicUsize::new(turns.line.lock().open());
        Payer { turns: Arc::clone(turns), account }
    }

    /// For a new connection.
    pub(crate) fn new(turns: &Arc<Turns>) -> Arc<Payer> {
        Arc::new(Payer::at(turns))
    }

    /// Index of the runtime whose time it is.
    pub(crate) fn runtime(&self) -> usize {
        self.turns.runtime
    }

    /// From now on this user pays, together with all connections of the same user on this thread.
    pub fn is(&self, user: &str) {
        let mut line = self.turns.line.lock();
        let account = line.transfer(self.account(), user);
        if account != self.account() {
            self.account.store(account, Ordering::Relaxed);
            let now = clock::now();
            line.sees(account, now);
            self.turns.unasked.store(line.unasked(now), Ordering::Relaxed);
        }
    }

    /// Whether its tasks take steps as they like.
    pub(crate) fn is_alone(&self) -> bool {
        let unasked = self.turns.unasked.load(Ordering::Relaxed);
        unasked == line::EVERYBODY || unasked == self.account()
    }

    /// Changes only under the lock of the line.
    fn account(&self) -> usize {
        self.account.load(Ordering::Relaxed)
    }

    /// The same task, which takes its turn and its time from here.
    pub(crate) fn pays<F>(self: &Arc<Self>, task: F) -> InTurn<F> {
        InTurn { task, turn: Turn { payer: Arc::clone(self), place: Place::Free } }
    }
}

impl Drop for Payer {
    fn drop(&mut self) {
        self.turns.line.lock().close(self.account());
    }
}

pin_project! {
    pub(crate) struct InTurn<F> {
        #[pin]
        task: F,
        turn: Turn,
    }
}

/// A task's scheduling state.
struct Turn {
    payer: Arc<Payer>,
    place: Place,
}

/// Where a task stands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Place {
    /// In no line.
    Free,
    /// In the line.
    Waits(Ticket),
    /// Called, and lets the thread look at its sockets first.
    Looks(Ticket),
}

impl Turn {
    /// Ready when the task may take a step, which begins at the time given.
    fn poll(&mut self, cx: &mut Context<'_>) -> Poll<Instant> {
        let now = clock::now();
        let mut line = self.payer.turns.line.lock();
        let account = self.payer.account();
        let ticket = match self.place {
            Place::Free if line.passes(account, now) => {
                self.payer.turns.unasked.store(line.unasked(now), Ordering::Relaxed);
                return Poll::Ready(now);
            }
            Place::Free => {
                self.place = Place::Waits(line.enter(account, cx.waker(), now));
                return Poll::Pending;
            }
            // Woken for another reason: it has to wait all the same.
            Place::Waits(ticket) if !line.is_called(ticket) => return Poll::Pending,
            Place::Waits(ticket) | Place::Looks(ticket)
                if line.lets_another_go_first(ticket, cx.waker(), now) =>
            {
                self.place = Place::Waits(ticket);
                return Poll::Pending;
            }
            Place::Waits(ticket) if now.saturating_duration_since(line.looked) > LOOK_EVERY => {
                self.place = Place::Looks(ticket);
                // Its first poll asks to be woken when the thread has looked at its sockets.
                ready!(pin!(yield_now()).poll(cx));
                ticket
            }
            Place::Waits(ticket) => ticket,
            Place::Looks(ticket) => {
                line.looked = now;
                ticket
            }
        };
        line.begin(ticket);
        Poll::Ready(now)
    }

    /// Ends the step that began then, and with it the turn.
    fn end(&mut self, begun: Instant) {
        let now = clock::now();
        let taken = now.saturating_duration_since(begun).as_nanos() as u64;
        let mut line = self.payer.turns.line.lock();
        line.charge(self.payer.account(), taken, now);
        if let Place::Waits(ticket) | Place::Looks(ticket) = mem::replace(&mut self.place, Place::Free) {
            line.leave(ticket, now);
        }
    }
}

impl Drop for Turn {
    fn drop(&mut self) {
        if let Place::Waits(ticket) | Place::Looks(ticket) = self.place {
            self.payer.turns.line.lock().leave(ticket, clock::now());
        }
    }
}

impl<F: Future> Future for InTurn<F> {
    type Output = F::Output;

    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<F::Output> {
        let this = self.project();
        if this.turn.place == Place::Free && this.turn.payer.is_alone() {
            return this.task.poll(cx);
        }
        let begun = ready!(this.turn.poll(cx));
        let outcome = this.task.poll(cx);
        this.turn.end(begun);
        outcome
    }
}

/// Makes the tasks of one connection.
#[derive(Clone, Debug)]
pub(crate) struct Spawner(pub(crate) Arc<Payer>);

impl<F> Executor<F> for Spawner
where
    F: Future + Send + 'static,
    F::Output: Send + 'static,
{
    fn execute(&self, task: F) {
        tokio::spawn(self.0.pays(task));
    }
}

#[cfg(test)]
#[path = "turns_test.rs"]
mod turns_test;
