//! A value for whose changes tasks wait.
//!
//! # Invariants
//! - Tasks are woken in the order in which they began to wait. tokio's `watch` wakes them in a random order, so a simulation
//!   would not repeat its run.

use parking_lot::Mutex;
use tokio::sync::Notify;

pub(crate) struct Watched<T> {
    value: Mutex<T>,
    changed: Notify,
}

impl<T: Copy> Watched<T> {
    pub(crate) fn new(value: T) -> Watched<T> {
        Watched { value: Mutex::new(value), changed: Notify::new() }
    }

    pub(crate) fn get(&self) -> T {
        *self.value.lock()
    }

    pub(crate) fn set(&self, value: T) {
        *self.value.lock() = value;
        self.changed.notify_waiters();
    }

    /// Waits until the value is as wanted.
    pub(crate) async fn until(&self, is_wanted: impl Fn(T) -> bool) {
        loop {
            // Created before the look, so that no change falls in between.
            let changed = self.changed.notified();
            if is_wanted(self.get()) {
                return;
            }
            changed.await;
        }
    }
}
