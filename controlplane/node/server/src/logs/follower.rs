//! A log as a stream of text, up to its present end or until the container has ended.
//!
//! # Invariants
//! - A rotated file is left only when the runtime has closed it, or has been silent in it for [`SETTLE_TIME`]: containerd makes
//!   the new file first, and then writes its last buffers to the old one.
//! - The end of the container is noticed before the last read, so its last line is sent.
//! - A file is read only as fast as the client takes the text.
//!
//! Source: k8s.io/cri-client `pkg/logs/logs.go` (`ReadLogs`).

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::Stream;
use keelson_client::Clock;
use keelson_cri::{Client, Code, v1};
use keelson_go::quoted_bytes;
use parking_lot::Mutex;

use super::reader::{Reader, Successor};
use super::watcher::Watcher;
use crate::blocking;

/// The silence after which the runtime is taken to be done with a file that it was not seen to close.
const SETTLE_TIME: Duration = Duration::from_secs(1);
/// The pause between two looks at the state of a silent container.
const CHECK_PAUSE_MAX: Duration = Duration::from_secs(1);
/// The first pause after the runtime has closed the log, which it does just before it reports an exit.
const CHECK_PAUSE_MIN: Duration = Duration::from_millis(20);

/// The reader, which moves to a blocking thread for each step.
struct Shared(Arc<Mutex<Reader>>);

impl Shared {
    async fn with<T: Send + 'static>(&self, step: fn(&mut Reader) -> T) -> T {
        let reader = Arc::clone(&self.0);
        blocking(move || step(&mut reader.lock())).await
    }
}

/// The text of a log; with a follower also the text that is still to come.
pub(super) fn text(
    reader: Reader,
    follower: Option<Follower>,
) -> impl Stream<Item = io::Result<Bytes>> + Send {
    let state = (Shared(Arc::new(Mutex::new(reader))), follower);
    futures::stream::try_unfold(Some(state), |state| async move {
        let Some((reader, mut follower)) = state else { return Ok(None) };
        if let Some(chunk) = next_chunk(&reader, follower.as_mut()).await? {
            return Ok(Some((chunk, Some((reader, follower)))));
        }
        let unsupported = reader.0.lock().decoder.unsupported().map(quoted_bytes);
        let why = unsupported
            .map(|record| format!("failed to get parse function: unsupported log format: {record}"));
        Ok(why.map(|why| (Bytes::from(why), None)))
    })
}

async fn next_chunk(reader: &Shared, mut follower: Option<&mut Follower>) -> io::Result<Option<Bytes>> {
    loop {
        match (reader.with(Reader::read).await?, &mut follower) {
            (Some(text), follower) => {
                if let Some(follower) = follower {
                    follower.silent_since = None;
                }
                if !text.is_empty() {
                    return Ok(Some(text.into()));
                }
            }
            (None, None) => return Ok(None),
            (None, Some(follower)) => {
                let is_full = reader.0.lock().decoder.is_full();
                if is_full || !follower.wait(reader).await? {
                    return Ok(None);
                }
            }
        }
    }
}

/// The follower's knowledge of the container.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Phase {
    Running,
    /// It has exited, and the runtime may be writing its last output.
    Exited,
    /// The log is complete.
    Ended,
}

/// The state of waiting at the end of a file.
pub(super) struct Follower {
    runtime: Client,
    clock: Arc<dyn Clock>,
    container_id: String,
    /// The name of the log in its directory.
    name: PathBuf,
    watcher: Watcher,
    phase: Phase,
    /// The uptime of the next look at the container, and the pause after that.
    check: (Duration, Duration),
    /// Whether the runtime has closed the newest file.
    is_closed: bool,
    /// The stamp of the newest rotated file that the runtime has closed.
    closed_stamp: Option<String>,
    /// The uptime since which a file with a successor has not grown.
    silent_since: Option<Duration>,
    /// The file to go on with after one more read of the current one.
    next: Option<Successor>,
}

impl Follower {
    /// A follower of the log of a container in this state.
    pub(super) fn new(
        runtime: Client,
        clock: Arc<dyn Clock>,
        log: &Path,
        status: &v1::ContainerStatus,
    ) -> Follower {
        let is_running = status.state() == v1::ContainerState::ContainerRunning;
        Follower {
            check: (clock.uptime() + CHECK_PAUSE_MAX, CHECK_PAUSE_MAX),
            runtime,
            clock,
            container_id: status.id.clone(),
            name: log.file_name().unwrap_or_default().into(),
            watcher: Watcher::new(log),
            phase: if is_running { Phase::Running } else { Phase::Ended },
            is_closed: false,
            closed_stamp: None,
            silent_since: None,
            next: None,
        }
    }

    /// Takes one step at the end of a file; false if the log is over, true if the reader is to read again.
    async fn wait(&mut self, reader: &Shared) -> io::Result<bool> {
        if let Some(next) = self.next.take() {
            reader.0.lock().advance(next);
            (self.silent_since, self.is_closed) = (None, false);
            return Ok(true);
        }
        let successor = reader.with(|reader| reader.successor()).await?;
        let now = self.clock.uptime();
        let until = match successor {
            Some(next) => {
                let settled_at = *self.silent_since.get_or_insert(now) + SETTLE_TIME;
                let is_closed = next.predecessor.is_some() && next.predecessor <= self.closed_stamp;
                if is_closed || next.is_rotated() || self.phase == Phase::Ended || settled_at <= now {
                    self.next = Some(next);
                    return Ok(true);
                }
                settled_at
            }
            None if self.phase == Phase::Ended => return Ok(false),
            None if self.check.0 <= now => {
                self.check_container().await;
                return Ok(true);
            }
            None => self.check.0,
        };
        for name in self.watcher.wait(&*self.clock, until - now).await {
            self.note_closed(&name);
        }
        Ok(true)
    }

    fn note_closed(&mut self, name: &str) {
        match name.strip_prefix(&*self.name.to_string_lossy()) {
            Some("") => (self.is_closed, self.check) = (true, (self.clock.uptime(), CHECK_PAUSE_MIN)),
            Some(suffix) => {
                let stamp = suffix.strip_prefix('.').filter(|stamp| super::files::time_of(stamp).is_some());
                self.closed_stamp = self.closed_stamp.take().max(stamp.map(str::to_owned));
            }
            None => {}
        }
    }

    async fn check_container(&mut self) {
        self.phase = match self.phase {
            Phase::Running if self.is_running().await => Phase::Running,
            Phase::Running if !self.is_closed => Phase::Exited,
            _ => Phase::Ended,
        };
        let pause = self.check.1;
        self.check = (self.clock.uptime() + pause, (2 * pause).min(CHECK_PAUSE_MAX));
    }

    async fn is_running(&self) -> bool {
        let request = v1::ContainerStatusRequest { container_id: self.container_id.clone(), verbose: false };
        match self.runtime.container_status(request).await {
            Ok(found) => {
                found.status.is_some_and(|status| status.state() == v1::ContainerState::ContainerRunning)
            }
            // Containers outlive a restart of the runtime, during which any other error may come.
            Err(status) => status.code() != Code::NotFound,
        }
    }
}
