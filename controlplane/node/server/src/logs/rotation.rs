//! Rotates the logs of running containers.
//!
//! # Invariants
//! - The newest rotated file stays plain, since the runtime may still write to it; older ones are compressed.
//! - A crash at any step loses no line: a log that is missing is reopened, and leftovers of compression are removed.
//! - Each stamp is later than the one before, even within a second or after the clock was set back.
//!
//! # Cost
//! Each round lists the containers once, and reads the size of each log.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/logs/container_log_manager.go`.

use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use flate2::Compression;
use flate2::write::GzEncoder;
use futures::StreamExt;
use keelson_client::{Clock, Timestamp};
use keelson_cri::{Client, Status, error_text, v1};

use super::files::{self, COMPRESSED, TEMPORARY, unless_absent};
use crate::{blocking, pods};

/// The time for a call to the runtime; a container for which it hangs delays the next round by no more.
const CALL_TIMEOUT: Duration = Duration::from_secs(15);
/// Logs that are rotated at once.
const CONCURRENCY: usize = 4;

/// The limits of each container's log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Rotation {
    /// The size from which a file is rotated: `containerLogMaxSize`.
    pub bytes_max: u64,
    /// The files that are kept, the current one included: `containerLogMaxFiles`. At least two are.
    pub files_max: usize,
    /// The pause between two looks at the sizes: `containerLogMonitorInterval`.
    pub interval: Duration,
}

impl Default for Rotation {
    fn default() -> Rotation {
        Rotation { bytes_max: 10 << 20, files_max: 5, interval: Duration::from_secs(10) }
    }
}

/// Rotates logs until the future is dropped.
pub async fn rotate_logs(runtime: Client, clock: Arc<dyn Clock>, rotation: Rotation) {
    let mut rotator = Rotator::new(&runtime, Arc::clone(&clock), rotation);
    loop {
        clock.sleep(rotation.interval).await;
        if let Err(status) = rotator.round().await {
            tracing::debug!(error = error_text(&status), "cannot list containers for log rotation");
        }
    }
}

pub(super) struct Rotator {
    runtime: Client,
    clock: Arc<dyn Clock>,
    rotation: Rotation,
    /// The log of each running container by its ID; an empty path if the runtime reports none.
    logs: HashMap<String, PathBuf>,
}

impl Rotator {
    pub(super) fn new(runtime: &Client, clock: Arc<dyn Clock>, rotation: Rotation) -> Rotator {
        Rotator { runtime: runtime.with_timeout(CALL_TIMEOUT), clock, rotation, logs: HashMap::new() }
    }

    /// Rotates each log that is too large, and has each missing one reopened.
    pub(super) async fn round(&mut self) -> Result<(), Status> {
        self.find_logs().await?;
        if self.logs.is_empty() {
            return Ok(());
        }
        let (logs, bytes_max) = (self.logs.clone(), self.rotation.bytes_max);
        let is_due = move |log: &Path| {
            log.is_absolute() && !fs::metadata(log).is_ok_and(|file| file.len() < bytes_max)
        };
        let due: Vec<_> = blocking(move || logs.into_iter().filter(|(_, log)| is_due(log)).collect()).await;
        let this = &*self;
        let rotations = futures::stream::iter(due).for_each_concurrent(CONCURRENCY, |(id, log)| async move {
            if let Err(error) = this.rotate(&id, &log).await {
                tracing::warn!(%error, container = id, log = %log.display(), "failed to rotate container log");
            }
        });
        rotations.await;
        Ok(())
    }

    async fn find_logs(&mut self) -> Result<(), Status> {
        let running = pods::running_containers(&self.runtime, &[]).await?;
        let mut known = std::mem::take(&mut self.logs);
        let mut asked = Vec::new();
        for v1::Container { id, .. } in running {
            match known.remove(&id) {
                Some(log) => drop(self.logs.insert(id, log)),
                None => asked.push(
                    self.runtime
                        .container_status(v1::ContainerStatusRequest { container_id: id, verbose: false }),
                ),
            }
        }
        let found = futures::future::join_all(asked).await.into_iter().filter_map(|found| found.ok()?.status);
        self.logs.extend(found.map(|status| (status.id, status.log_path.into())));
        Ok(())
    }

    async fn rotate(&self, id: &str, log: &Path) -> io::Result<()> {
        let (path, files_max, now) = (log.to_owned(), self.rotation.files_max, self.clock.now());
        let rotated = blocking(move || move_aside(&path, files_max, now)).await?;
        let request = v1::ReopenContainerLogRequest { container_id: id.to_owned() };
        let Err(status) = self.runtime.reopen_container_log(request).await else { return Ok(()) };
        if let Some(rotated) = rotated {
            // A link never replaces the file of a call that failed and took effect all the same.
            let log = log.to_owned();
            blocking(move || fs::hard_link(&rotated, log).and_then(|()| fs::remove_file(rotated)).ok()).await;
        }
        Err(io::Error::other(format!("failed to reopen container log: {}", error_text(&status))))
    }
}

/// Makes room among the rotated files and renames the log; returns its new path, or none if it is missing.
fn move_aside(log: &Path, files_max: usize, now: Timestamp) -> io::Result<Option<PathBuf>> {
    if !log.try_exists()? {
        return Ok(None);
    }
    let stamps = files::stamps(log)?;
    // The log and its successor count too.
    let (excess, kept) = stamps.split_at(stamps.len().saturating_sub(files_max.saturating_sub(2)));
    for stamp in excess {
        for suffix in ["", COMPRESSED, TEMPORARY] {
            files::remove(&files::rotated(log, stamp, suffix))?;
        }
    }
    for stamp in kept {
        // On a full disk rotation must go on, since it is the one thing that frees room.
        if let Err(error) = compress(log, stamp) {
            tracing::warn!(%error, log = %log.display(), stamp, "failed to compress container log");
            files::remove(&files::rotated(log, stamp, TEMPORARY))?;
        }
    }
    let earliest =
        stamps.last().and_then(|newest| files::time_of(newest)).map(|newest| newest + Duration::from_secs(1));
    let rotated =
        files::rotated(log, &files::stamp_of(earliest.map_or(now, |earliest| earliest.max(now))), "");
    fs::rename(log, &rotated)?;
    Ok(Some(rotated))
}

/// Replaces a rotated file by its compressed copy, unless that was done.
fn compress(log: &Path, stamp: &str) -> io::Result<()> {
    let [plain, temporary, compressed] =
        ["", TEMPORARY, COMPRESSED].map(|suffix| files::rotated(log, stamp, suffix));
    let Some(mut from) = unless_absent(File::open(&plain))? else { return Ok(()) };
    let to = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(from.metadata()?.mode())
        .open(&temporary)?;
    let mut encoder = GzEncoder::new(to, Compression::fast());
    io::copy(&mut from, &mut encoder)?;
    encoder.finish()?;
    fs::rename(temporary, compressed)?;
    files::remove(&plain)
}
