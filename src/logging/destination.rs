//! Where log lines go: a standard stream or a file.
//!
//! A line that cannot be written is lost: a full disk under the log must not stop the store.
//!
//! # Invariants
//! - A line is one write, so that lines of several processes in one file do not mix.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use super::LogError;
use super::rotation::RotatingFile;
use crate::config::log_rotation::LogRotation;

/// An open destination.
pub(crate) enum Destination {
    Stdout,
    Stderr,
    File(File),
    Rotating(RotatingFile),
}

impl Destination {
    /// Opens an element of `--log-outputs`.
    pub(crate) fn open(output: &str, rotation: Option<&LogRotation>) -> Result<Destination, LogError> {
        let path = Path::new(output);
        let opened = match (output, rotation) {
            // Under systemd the journal reads stderr; its own protocol is not spoken.
            ("default" | "stderr" | "systemd/journal", _) => return Ok(Destination::Stderr),
            ("stdout", _) => return Ok(Destination::Stdout),
            (_, Some(limits)) => RotatingFile::open(path, limits.clone()).map(Destination::Rotating),
            (_, None) => append(path).map(Destination::File),
        };
        opened.map_err(|source| LogError::Open { path: output.to_owned(), source })
    }

    /// Writes a whole line, if that can be done.
    pub(super) fn write(&self, line: &str) {
        let _ = self.try_write(line);
    }

    /// Writes a whole line.
    pub(crate) fn try_write(&self, line: &str) -> io::Result<()> {
        match self {
            Destination::Stdout => std::io::stdout().write_all(line.as_bytes()),
            Destination::Stderr => std::io::stderr().write_all(line.as_bytes()),
            // A file opened for appending takes writes of several threads without a lock.
            Destination::File(file) => (&*file).write_all(line.as_bytes()),
            Destination::Rotating(file) => file.write(line),
        }
    }
}

/// Who may read and write a log, less what the user's mask takes away.
const USUAL: u32 = 0o666;

/// Opens a file to append to; makes it and its folder where they are missing.
pub(super) fn append(path: &Path) -> io::Result<File> {
    append_as(path, USUAL)
}

/// The same, with rights for a file that is made.
pub(super) fn append_as(path: &Path, mode: u32) -> io::Result<File> {
    if let Some(folder) = path.parent().filter(|folder| !folder.as_os_str().is_empty()) {
        std::fs::create_dir_all(folder)?;
    }
    OpenOptions::new().create(true).append(true).mode(mode).open(path)
}

/// Makes a file that only its user can read, unless there is one.
pub(crate) fn private(path: &Path) -> io::Result<()> {
    append_as(path, 0o600).map(drop)
}
