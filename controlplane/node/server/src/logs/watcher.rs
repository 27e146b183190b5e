//! Waits for changes in the directory of a log.
//!
//! # Invariants
//! - Without inotify, whose instances a machine may run out of, it polls; the kubelet fails there.

use std::io;
use std::mem::MaybeUninit;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::time::Duration;

use keelson_client::Clock;
use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

/// The longest wait without inotify.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Room for many events, each with a name of at most 255 bytes.
const EVENTS_BYTES: usize = 4096;

pub(super) struct Watcher {
    inotify: Option<AsyncFd<OwnedFd>>,
}

impl Watcher {
    pub(super) fn new(log: &Path) -> Watcher {
        let watch = || {
            let inotify = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
            let events =
                WatchFlags::MODIFY | WatchFlags::CREATE | WatchFlags::MOVED_TO | WatchFlags::CLOSE_WRITE;
            inotify::add_watch(&inotify, log.parent().unwrap_or(log), events)?;
            // SAFETY: an `OwnedFd` keeps its descriptor open and unchanged, and it is never replaced inside the `AsyncFd`.
            unsafe { AsyncFd::register_with_interest(inotify, Interest::READABLE) }.map_err(io::Error::from)
        };
        let polls = |error: &io::Error| tracing::debug!(%error, log = %log.display(), "cannot watch a log; polling it");
        Watcher { inotify: watch().inspect_err(polls).ok() }
    }

    /// Waits for a change, but no longer than `time`. Returns the names of the files that their writer has closed.
    pub(super) async fn wait(&self, clock: &dyn Clock, time: Duration) -> Vec<String> {
        let Some(inotify) = &self.inotify else {
            clock.sleep(time.min(POLL_INTERVAL)).await;
            return Vec::new();
        };
        tokio::select! {
            Ok(closed) = inotify.async_io(Interest::READABLE, read_events) => closed,
            () = clock.sleep(time) => Vec::new(),
        }
    }
}

/// Takes one buffer of events, and returns the names in those of closed files.
fn read_events(inotify: &OwnedFd) -> io::Result<Vec<String>> {
    let mut buffer = [MaybeUninit::uninit(); EVENTS_BYTES];
    let (mut events, mut closed) = (inotify::Reader::new(inotify, &mut buffer), Vec::new());
    loop {
        let event = events.next()?;
        if event.events().contains(ReadFlags::CLOSE_WRITE) {
            closed.extend(event.file_name().map(|name| name.to_string_lossy().into_owned()));
        }
        if events.is_buffer_empty() {
            return Ok(closed);
        }
    }
}
