//! The seats of large responses whose clients do not read.
//!
//! Such a response is produced as it is read, so it keeps its seat while it moves. Upstream lets it keep that until its timeout.
//!
//! # Invariants
//! - A response that waits for its client gives up all that it shares with other users, within two seconds.
//! - It then counts against its own user, which bounds the memory that the seats have bounded.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::Duration;

use futures::channel::oneshot;
use futures::future::{self, Either};
use parking_lot::Mutex;

use crate::server::Ambient;

/// A response up to this size is complete when it begins, and needs no seat from then on.
pub(super) const SMALL_BYTES_MAX: usize = 64 << 10;
const INTERVAL: Duration = Duration::from_secs(1);
/// A client that takes less in an interval is slow.
const INTERVAL_BYTES_MIN: usize = 1 << 20;
/// The slow responses of a user from which its requests are refused.
const USER_RESPONSES_MAX: usize = 256;

/// The number of slow responses of each user that has any.
#[derive(Default)]
pub(super) struct SlowReaders(Mutex<HashMap<String, usize>>);

/// A response's side of the watch over it, which ends when this is dropped.
pub(super) struct Delivery {
    progress: Arc<Progress>,
    _until: oneshot::Sender<()>,
}

#[derive(Default)]
struct Progress {
    /// Those of this interval.
    bytes: AtomicUsize,
    /// Whether the client waits for the server.
    is_producing: AtomicBool,
}

impl Delivery {
    /// The connection asks for the next chunk.
    pub(super) fn asked(&self) {
        self.progress.is_producing.store(true, Ordering::Relaxed);
    }

    /// It has got it.
    pub(super) fn taken(&self, bytes: usize) {
        self.progress.is_producing.store(false, Ordering::Relaxed);
        self.progress.bytes.fetch_add(bytes, Ordering::Relaxed);
    }
}

impl SlowReaders {
    pub(super) fn has_too_many(&self, user: &str) -> bool {
        self.0.lock().get(user).is_some_and(|count| *count >= USER_RESPONSES_MAX)
    }

    /// Keeps `seats` until the response has ended or is slow.
    pub(super) fn watch(
        self: Arc<Self>,
        user: String,
        seats: impl Send + 'static,
        ambient: Arc<dyn Ambient>,
    ) -> Delivery {
        let (until, mut ended) = oneshot::channel();
        let progress = Arc::new(Progress::default());
        let delivery = Delivery { progress: Arc::clone(&progress), _until: until };
        tokio::spawn(async move {
            loop {
                if let Either::Left(_) = future::select(&mut ended, ambient.sleep(INTERVAL)).await {
                    return;
                }
                let bytes = progress.bytes.swap(0, Ordering::Relaxed);
                if bytes < INTERVAL_BYTES_MIN && !progress.is_producing.load(Ordering::Relaxed) {
                    break;
                }
            }
            *self.0.lock().entry(user.clone()).or_default() += 1;
            drop(seats);
            _ = ended.await;
            let mut counts = self.0.lock();
            if let Some(count @ 2..) = counts.remove(&user) {
                counts.insert(user, count - 1);
            }
        });
        delivery
    }
}
