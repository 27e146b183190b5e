//! The append that a sole leader reports to openraft ahead of its sync.
//!
//! Its own disk is that leader's whole quorum, and nothing takes effect before the state machine has seen the sync. So the
//! commit and the evaluation of the commands can run while the disk works, and only their publication is left for afterwards.
//!
//! # Invariants
//! - An append goes ahead only while nothing else is in flight: there is at most one, and the next confirmation is its own.
//! - openraft cannot be told that such an append has failed. The state machine gets the error instead, and no other goes ahead.

use std::io;
use std::sync::atomic::Ordering;

use futures::future::Either;
use keelson_wal::WalError;
use tokio::sync::oneshot;

use super::Log;

/// The end of a sync, for whoever has waited for it.
pub(super) enum Synced {
    /// The WAL has nothing else to write: its thread can take short work.
    Idle,
    /// More is queued.
    Busy,
    Failed(io::Error),
}

/// The work that follows a sync; it is called on the WAL's thread.
pub(super) type Sequel = Box<dyn FnOnce(Synced) + Send>;

#[derive(Default)]
pub(super) struct Ahead {
    is_unsynced: bool,
    sequel: Option<Sequel>,
    failure: Option<WalError>,
}

impl Ahead {
    /// Lets an append go ahead, unless an earlier one has failed.
    pub(super) fn begin(&mut self) -> bool {
        assert!(!self.is_unsynced, "one append goes ahead at a time");
        self.is_unsynced = self.failure.is_none();
        self.is_unsynced
    }

    /// The oldest write is through; gives what was to follow it.
    pub(super) fn confirm(&mut self, result: &Result<(), WalError>) -> Option<Sequel> {
        if std::mem::take(&mut self.is_unsynced) {
            self.failure = result.clone().err();
        }
        self.sequel.take()
    }
}

impl Log {
    /// [`Log::committed_next`] without an append that is ahead of its sync, which a crash can still take back.
    /// Every request asks, so it takes no lock.
    pub fn safely_committed_next(&self) -> u64 {
        // In this order: whoever sees the commit of such an append sees its end.
        let committed = self.committed_next.load(Ordering::Acquire);
        let ahead = self.ahead_next.load(Ordering::Acquire);
        let durable = self.durable.next();
        if durable < ahead { committed.min(durable) } else { committed }
    }

    /// Runs `work` once everything before `next` is durable. Short work behind an append that went ahead runs on the WAL's
    /// thread if that has nothing else to write, which saves a switch of threads between the sync and the replies.
    ///
    /// # Errors
    /// The append that went ahead has failed; `work` has not run.
    /// # Cancel safety
    /// Work that has not begun is dropped.
    pub async fn once_durable<T, F>(&self, next: u64, is_short: bool, work: F) -> io::Result<T>
    where
        T: Send + 'static,
        F: FnOnce() -> T + Send + 'static,
    {
        let (sender, outcome) = oneshot::channel();
        {
            let ahead = &mut self.state.lock().ahead;
            if let Some(failure) = &ahead.failure {
                return Err(io::Error::other(failure.clone()));
            }
            if !ahead.is_unsynced || next <= self.durable.next() {
                let _ = sender.send(Ok(Either::Right(work)));
            } else {
                assert!(ahead.sequel.is_none(), "only the state machine waits here");
                ahead.sequel = Some(Box::new(move |synced| {
                    let outcome = match synced {
                        Synced::Idle if is_short && !sender.is_closed() => Ok(Either::Left(work())),
                        Synced::Idle | Synced::Busy => Ok(Either::Right(work)),
                        Synced::Failed(error) => Err(error),
                    };
                    let _ = sender.send(outcome);
                }));
            }
        }
        match outcome.await.map_err(|_| io::Error::other("the WAL dropped an append"))?? {
            Either::Left(done) => Ok(done),
            Either::Right(work) => {
                self.durable.wait(next).await;
                Ok(work())
            }
        }
    }
}
