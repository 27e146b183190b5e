//! A limit on the blocking work that runs at once.
//!
//! # Invariants
//! - A place is held only by work that runs. The caller is a response body, which is not polled while its client does not read, so
//!   the wait for a place is a task of its own.
//! - Work whose caller has gone does not begin.

use std::sync::Arc;

use tokio::sync::{OwnedSemaphorePermit, Semaphore, oneshot};

/// The places of one kind of work.
#[derive(Clone, Debug)]
pub(crate) struct Gate(Arc<Semaphore>);

impl Gate {
    pub(crate) fn new(places: usize) -> Gate {
        Gate(Arc::new(Semaphore::new(places.max(1))))
    }

    /// Runs `work` on the blocking pool, in its turn; none if it has panicked, or the runtime stops.
    pub(crate) async fn run<T: Send + 'static>(
        &self,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Option<T> {
        let (mut sender, receiver) = oneshot::channel();
        if let Ok(place) = Arc::clone(&self.0).try_acquire_owned() {
            begin(place, work, sender);
        } else {
            let turn = Arc::clone(&self.0).acquire_owned();
            tokio::spawn(async move {
                tokio::select! {
                    biased;
                    () = sender.closed() => {}
                    Ok(place) = turn => begin(place, work, sender),
                }
            });
        }
        receiver.await.ok()
    }
}

fn begin<T: Send + 'static>(
    place: OwnedSemaphorePermit,
    work: impl FnOnce() -> T + Send + 'static,
    sender: oneshot::Sender<T>,
) {
    tokio::task::spawn_blocking(move || {
        let result = work();
        drop(place);
        drop(sender.send(result));
    });
}

#[cfg(test)]
mod tests {
    use std::pin::pin;
    use std::sync::mpsc;
    use std::time::Duration;

    use futures::FutureExt as _;

    use super::*;

    #[tokio::test]
    async fn a_caller_that_is_not_polled_holds_no_place_and_one_that_has_gone_causes_no_work() {
        let gate = Gate::new(1);
        let (release, held) = mpsc::channel::<()>();
        assert_eq!(gate.run(move || held.recv()).now_or_never(), None);
        let mut stalled = pin!(gate.run(|| 1));
        assert_eq!(stalled.as_mut().now_or_never(), None);
        let (ran, has_run) = mpsc::channel();
        assert_eq!(gate.run(move || ran.send(())).now_or_never(), None);
        drop(release);
        assert_eq!(tokio::time::timeout(Duration::from_secs(60), gate.run(|| 2)).await, Ok(Some(2)));
        assert_eq!(stalled.await, Some(1));
        assert!(has_run.try_recv().is_err());
    }
}
