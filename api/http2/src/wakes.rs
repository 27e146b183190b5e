//! The news that streams have for their connection, from any thread.
//!
//! # Invariants
//! - The connection's task is woken once for all news between two of its turns, and not for news during a turn.

use std::task::Waker;

use parking_lot::Mutex;

#[derive(Debug, Default)]
pub(crate) struct Wakes(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    news: News,
    task: Option<Waker>,
    is_asleep: bool,
}

#[derive(Debug, Default)]
pub(crate) struct News {
    /// Streams to poll.
    pub(crate) woken: Vec<u32>,
    /// Bytes of request bodies that were read or dropped.
    pub(crate) released_bytes: u32,
    /// Streams whose windows have grown, with the increments.
    pub(crate) window_updates: Vec<(u32, u32)>,
}

impl Wakes {
    pub(crate) fn tell(&self, add: impl FnOnce(&mut News)) {
        let mut state = self.0.lock();
        add(&mut state.news);
        if std::mem::take(&mut state.is_asleep)
            && let Some(task) = state.task.take()
        {
            drop(state);
            task.wake();
        }
    }

    /// Begins a turn of the connection.
    pub(crate) fn rise(&self) {
        self.0.lock().is_asleep = false;
    }

    pub(crate) fn take_woken(&self) -> Vec<u32> {
        std::mem::take(&mut self.0.lock().news.woken)
    }

    /// The released bytes and the window updates.
    pub(crate) fn take_credit(&self) -> (u32, Vec<(u32, u32)>) {
        let news = &mut self.0.lock().news;
        (std::mem::take(&mut news.released_bytes), std::mem::take(&mut news.window_updates))
    }

    /// Ends a turn; `task` is woken by the next news, or at once if there are some.
    pub(crate) fn sleep(&self, task: &Waker) {
        let mut state = self.0.lock();
        let News { woken, released_bytes, window_updates } = &state.news;
        if !woken.is_empty() || *released_bytes > 0 || !window_updates.is_empty() {
            drop(state);
            return task.wake_by_ref();
        }
        if !state.task.as_ref().is_some_and(|known| known.will_wake(task)) {
            state.task = Some(task.clone());
        }
        state.is_asleep = true;
    }
}
