//! The usage of file systems and directories. Everything here blocks.
//!
//! # Invariants
//! - A walk follows no symbolic link and crosses no mount.
//! - A directory is walked at most once in [`WALK_TTL`].
//!
//! Source: k8s.io/kubernetes `pkg/volume/util/fs`, `pkg/kubelet/server/stats/volume_stat_calculator.go`.

use std::collections::{HashMap, HashSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use keelson_client::{Clock, Timestamp};
use parking_lot::Mutex;
use serde::Serialize;

/// The kubelet's `volumeStatsAggPeriod`.
const WALK_TTL: Duration = Duration::from_secs(60);
/// The unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;

/// The summary's `FsStats`.
#[derive(Clone, Copy, Debug, Serialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct FsStats {
    time: Timestamp,
    available_bytes: u64,
    capacity_bytes: u64,
    pub(super) used_bytes: u64,
    inodes_free: u64,
    inodes: u64,
    pub(super) inodes_used: u64,
}

impl FsStats {
    /// The file system that holds `path`.
    pub(super) fn of(path: &Path, time: Timestamp) -> Option<FsStats> {
        let found = rustix::fs::statvfs(path).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(found.f_frsize);
        Some(FsStats {
            time,
            available_bytes: bytes(found.f_bavail),
            capacity_bytes: bytes(found.f_blocks),
            used_bytes: bytes(found.f_blocks.saturating_sub(found.f_bfree)),
            inodes_free: found.f_ffree,
            inodes: found.f_files,
            inodes_used: found.f_files.saturating_sub(found.f_ffree),
        })
    }
}

/// The recent usage of directories, each with the uptime of its walk.
#[derive(Default)]
pub(super) struct Directories(Mutex<HashMap<PathBuf, (FsStats, Duration)>>);

impl Directories {
    /// The file system of a directory, with the bytes and inodes that the directory uses.
    pub(super) fn usage(&self, directory: &Path, clock: &dyn Clock) -> Option<FsStats> {
        let now = clock.uptime();
        if let Some((known, _)) = self.0.lock().get(directory).filter(|(_, walked)| now < *walked + WALK_TTL)
        {
            return Some(*known);
        }
        let (used_bytes, inodes_used) = walk(directory)?;
        let usage = FsStats { used_bytes, inodes_used, ..FsStats::of(directory, clock.now())? };
        let mut known = self.0.lock();
        known.retain(|_, (_, walked)| now < *walked + WALK_TTL);
        known.insert(directory.to_owned(), (usage, now));
        Some(usage)
    }
}

/// The bytes and inodes in and below a directory, as `du -x` counts them.
pub fn walk(directory: &Path) -> Option<(u64, u64)> {
    let top = fs::symlink_metadata(directory).ok().filter(fs::Metadata::is_dir)?;
    let (mut blocks, mut inodes) = (top.blocks(), 1);
    let (mut pending, mut linked) = (vec![directory.to_owned()], HashSet::new());
    while let Some(next) = pending.pop() {
        // Files come and go meanwhile.
        for entry in fs::read_dir(next).into_iter().flatten().flatten() {
            let Some(file) = entry.metadata().ok().filter(|file| file.dev() == top.dev()) else { continue };
            if file.is_dir() {
                pending.push(entry.path());
            } else if file.nlink() > 1 && !linked.insert(file.ino()) {
                continue;
            }
            (blocks, inodes) = (blocks + file.blocks(), inodes + 1);
        }
    }
    Some((blocks * BLOCK_BYTES, inodes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_walk_counts_a_file_once_and_follows_no_link() {
        let (inside, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        fs::write(outside.path().join("other"), "text").unwrap();
        fs::create_dir(inside.path().join("below")).unwrap();
        fs::write(inside.path().join("below/file"), "text").unwrap();
        fs::hard_link(inside.path().join("below/file"), inside.path().join("again")).unwrap();
        std::os::unix::fs::symlink(outside.path(), inside.path().join("link")).unwrap();
        assert_eq!(walk(inside.path()).unwrap().1, 4);
        assert_eq!(walk(&inside.path().join("link")), None);
    }
}
