//! Readers that wait, and how they are woken.
//!
//! To wake a task of another thread takes a lock and a system call. Where many readers wait on one thread, all of them are
//! handed to a task there ([`attend`]), which wakes them as cheaply as a thread wakes its own.
//!
//! # Invariants
//! - No wake is lost, whether or not a task attends.
//!
//! Source: own design.

use std::cell::RefCell;
use std::future::poll_fn;
use std::mem;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Poll, Waker};

/// From here on the way over the other task costs less than waking each from here.
const TOGETHER_MIN: usize = 8;

thread_local! {
    /// The bell of this thread, if anybody attends.
    static HERE: RefCell<Option<Arc<Bell>>> = const { RefCell::new(None) };
}

/// Hands wakers to the task that attends.
#[derive(Default)]
pub(crate) struct Bell(Mutex<Handed>);

#[derive(Default)]
struct Handed {
    wakers: Vec<Waker>,
    attendant: Option<Waker>,
    /// Nobody attends any more.
    is_over: bool,
}

impl Bell {
    fn lock(&self) -> MutexGuard<'_, Handed> {
        // Nothing is done under this lock that could break off half done.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn ring(&self, wakers: Vec<Waker>) {
        let mut handed = self.lock();
        if handed.is_over {
            drop(handed);
            return wakers.into_iter().for_each(Waker::wake);
        }
        handed.wakers.extend(wakers);
        let attendant = handed.attendant.take();
        drop(handed);
        attendant.into_iter().for_each(Waker::wake);
    }
}

/// Wakes the readers of the thread that polls it, together; never completes.
///
/// # Cancel safety
/// Dropping it wakes who is waiting to be woken; from then on each is woken alone.
pub async fn attend() {
    let attending = Attending(Arc::default());
    HERE.set(Some(Arc::clone(&attending.0)));
    poll_fn(|context| {
        let mut handed = attending.0.lock();
        handed.attendant = Some(context.waker().clone());
        let wakers = mem::take(&mut handed.wakers);
        drop(handed);
        wakers.into_iter().for_each(Waker::wake);
        Poll::Pending
    })
    .await
}

struct Attending(Arc<Bell>);

impl Drop for Attending {
    fn drop(&mut self) {
        let mut handed = self.0.lock();
        handed.is_over = true;
        let wakers = mem::take(&mut handed.wakers);
        drop(handed);
        wakers.into_iter().for_each(Waker::wake);
        // At the end of a thread there may be nothing left to forget.
        let _ = HERE.try_with(|here| {
            let mut here = here.borrow_mut();
            if here.as_ref().is_some_and(|bell| Arc::ptr_eq(bell, &self.0)) {
                *here = None;
            }
        });
    }
}

/// A reader that may wait.
#[derive(Default)]
pub(crate) struct Sleeper {
    waker: Option<Waker>,
    /// That of the thread on which it waited last.
    bell: Option<Arc<Bell>>,
}

impl Sleeper {
    /// It waits from now on, on this thread.
    pub(crate) fn sleep(&mut self, waker: &Waker) {
        if !self.waker.as_ref().is_some_and(|known| known.will_wake(waker)) {
            self.waker = Some(waker.clone());
        }
        HERE.with_borrow(|here| {
            if here.as_ref().map(Arc::as_ptr) != self.bell.as_ref().map(Arc::as_ptr) {
                self.bell.clone_from(here);
            }
        });
    }

    /// Whether it waits.
    pub(crate) fn waits(&self) -> bool {
        self.waker.is_some()
    }

    /// Nobody reads any more.
    pub(crate) fn leave(&mut self) {
        self.waker = None;
    }
}

/// Those to be woken once the hub's lock is released.
#[derive(Default)]
pub(crate) struct Wakes {
    alone: Vec<Waker>,
    together: Vec<(Arc<Bell>, Vec<Waker>)>,
}

impl Wakes {
    /// Adds a reader if it waits.
    pub(crate) fn add(&mut self, sleeper: &mut Sleeper) {
        let Some(waker) = sleeper.waker.take() else { return };
        let Some(bell) = &sleeper.bell else { return self.alone.push(waker) };
        match self.together.iter_mut().find(|(known, _)| Arc::ptr_eq(known, bell)) {
            Some((_, wakers)) => wakers.push(waker),
            None => self.together.push((Arc::clone(bell), vec![waker])),
        }
    }

    /// Adds those that wait for something else than events.
    pub(crate) fn append(&mut self, others: &mut Vec<Waker>) {
        self.alone.append(others);
    }

    /// Wakes all. The hub's lock must be free: a waker may run anything.
    pub(crate) fn wake(self) {
        self.alone.into_iter().for_each(Waker::wake);
        for (bell, wakers) in self.together {
            if wakers.len() < TOGETHER_MIN {
                wakers.into_iter().for_each(Waker::wake);
            } else {
                bell.ring(wakers);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::pin::pin;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::task::{Context, Wake};

    #[derive(Default)]
    struct Woken(AtomicUsize);

    impl Wake for Woken {
        fn wake(self: Arc<Self>) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    /// Has so many readers wait here, and wakes them.
    fn woken(readers: usize) -> Arc<Woken> {
        let woken = Arc::new(Woken::default());
        let mut wakes = Wakes::default();
        for _ in 0..readers {
            let mut sleeper = Sleeper::default();
            sleeper.sleep(&Waker::from(Arc::clone(&woken)));
            wakes.add(&mut sleeper);
            wakes.add(&mut sleeper);
        }
        wakes.wake();
        woken
    }

    fn count(woken: &Woken) -> usize {
        woken.0.load(Ordering::Relaxed)
    }

    #[test]
    fn many_readers_of_a_thread_are_woken_by_one_task_there() {
        assert_eq!(count(&woken(100)), 100, "nobody attends");
        let rung = Arc::new(Woken::default());
        let waker = Waker::from(Arc::clone(&rung));
        let mut context = Context::from_waker(&waker);
        {
            let mut attending = pin!(attend());
            assert!(attending.as_mut().poll(&mut context).is_pending());
            assert_eq!((count(&woken(TOGETHER_MIN - 1)), count(&rung)), (TOGETHER_MIN - 1, 0), "a few");
            let many = woken(100);
            assert_eq!((count(&many), count(&rung)), (0, 1));
            assert!(attending.as_mut().poll(&mut context).is_pending());
            assert_eq!(count(&many), 100);
            let late = woken(100);
            assert_eq!((count(&late), count(&rung)), (0, 2));
        }
        assert_eq!(count(&woken(100)), 100, "nobody attends any more");
    }

    #[test]
    fn nobody_sleeps_on_when_the_attendant_goes() {
        let mut context = Context::from_waker(Waker::noop());
        let mut attending = Box::pin(attend());
        assert!(attending.as_mut().poll(&mut context).is_pending());
        let many = woken(100);
        assert_eq!(count(&many), 0);
        drop(attending);
        assert_eq!(count(&many), 100);
    }
}
