//! The log files of containers: their format, reading, following and rotation.
//!
//! A runtime appends records to `N.log`: `2026-01-02T03:04:05.678Z stdout F text`. The tag `P` in place of `F` marks a piece of
//! a longer line. Rotation renames the file to `N.log.20260102-030405`, and the next rotation compresses that.
//!
//! # Invariants
//! - Memory does not grow with the length of a file or a line.
//!
//! Source: k8s.io/cri-client `pkg/logs`; k8s.io/kubernetes `pkg/kubelet/logs`.

mod decoder;
mod files;
mod follower;
mod reader;
pub(crate) mod rotation;
pub(crate) mod route;
mod tail;
mod watcher;

use std::io;
use std::path::Path;

pub use decoder::{Decoder, Selection, Stream};
pub use tail::last_lines;

/// The last `lines` lines of the log at `path`, and of those the last `bytes_max` bytes. Blocks.
///
/// # Errors
/// The file cannot be read.
pub fn tail(path: &Path, lines: u64, bytes_max: usize) -> io::Result<Vec<u8>> {
    let mut reader = reader::Reader::open(path, Selection::default(), Some(lines), false)?;
    let mut text = Vec::new();
    while let Some(chunk) = reader.read()? {
        text.extend(chunk);
        text.drain(..text.len().saturating_sub(bytes_max));
    }
    Ok(text)
}

/// Removes the log at `path` and its rotated files. Blocks.
///
/// # Errors
/// A file exists and cannot be removed.
pub fn remove(path: &Path) -> io::Result<()> {
    for (_, file) in files::siblings(path)? {
        files::remove(&file)?;
    }
    files::remove(path)
}

#[cfg(test)]
mod tests;
