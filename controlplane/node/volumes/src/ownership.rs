//! A pod's `fsGroup` on the files of a volume.
//!
//! # Invariants
//! - The top directory changes last, so that `OnRootMismatch` resumes after a crash.
//! - Files are changed through descriptors: a link that a container swaps in leads nowhere.
//!
//! Source: k8s.io/kubernetes `pkg/volume/volume_linux.go`.

use std::io;
use std::os::fd::OwnedFd;
use std::path::Path;

use rustix::fs::{AtFlags, FileType, Gid, Mode, OFlags, chmod, chownat, fstat, openat};

use crate::errors::{Context, if_exists};
use crate::mount_table::path_of;
use crate::walk::{Entry, walk};

/// Search permission for owner and group, and the setgid bit, by which new files get the group.
const DIRECTORY_BITS: u32 = 0o2110;

/// The group of a volume's files, and its access to them.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Ownership {
    pub(crate) group: u32,
    pub(crate) read_only: bool,
}

impl Ownership {
    /// Applies it to a directory and all in it.
    pub(crate) fn apply(self, directory: &Path) -> io::Result<()> {
        let top = open_top(directory)?;
        let changed = walk(&top, |parent, name, entry| {
            let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
            if entry != Entry::Mount
                && let Some(file) = if_exists(openat(parent, name, flags, Mode::empty()))?
                && let Err(error) = self.change(&file)
            {
                // As upstream: one immutable file must not keep a pod from starting.
                tracing::warn!(directory = %directory.display(), ?name, %error, "cannot apply fsGroup to a file");
            }
            Ok(())
        });
        changed.and_then(|()| self.change(&top)).context("apply fsGroup to", directory)
    }

    /// Whether the directory itself has the group and permissions.
    pub(crate) fn matches_top(self, directory: &Path) -> io::Result<bool> {
        let (status, wanted) = (fstat(open_top(directory)?)?, self.bits() | DIRECTORY_BITS);
        Ok(status.st_gid == self.group && status.st_mode & wanted == wanted)
    }

    fn bits(self) -> u32 {
        if self.read_only { 0o440 } else { 0o660 }
    }

    fn change(self, file: &OwnedFd) -> io::Result<()> {
        let mode = fstat(file)?.st_mode;
        chownat(file, c"", None, Some(Gid::from_raw(self.group)), AtFlags::EMPTY_PATH)?;
        let bits = match FileType::from_raw_mode(mode) {
            FileType::Symlink => return Ok(()),
            FileType::Directory => self.bits() | DIRECTORY_BITS,
            _ => self.bits(),
        };
        Ok(chmod(path_of(file), Mode::from_raw_mode((mode & 0o7777) | bits))?)
    }
}

fn open_top(directory: &Path) -> io::Result<OwnedFd> {
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::CLOEXEC;
    rustix::fs::open(directory, flags, Mode::empty()).context("open", directory)
}
