//! A walk through a directory tree that a container may have shaped, or may be changing.
//!
//! # Invariants
//! - It follows no symbolic link and enters no mount.
//! - It holds two descriptors and a constant amount of stack, however deep the tree is.

use std::ffi::{CStr, CString};
use std::io;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};

use rustix::fs::{Dir, Mode, OFlags, fstat, openat};
use rustix::io::Errno;

use crate::mount_table::mount_id;

const DIRECTORY: OFlags =
    OFlags::RDONLY.union(OFlags::DIRECTORY).union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);

/// The kind of a visited entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Entry {
    /// Anything but a directory. It may be a mount point.
    File,
    /// A directory whose entries have all been visited.
    Directory,
    /// A directory of another mount; it is not entered.
    Mount,
}

/// A directory on the way down.
struct Level {
    name: CString,
    /// Device and inode.
    identity: (u64, u64),
    unvisited: Vec<CString>,
}

/// Visits everything below `top`, children before their directory, as a parent and a name in it.
pub(crate) fn walk(
    top: impl AsFd,
    mut visit: impl FnMut(BorrowedFd<'_>, &CStr, Entry) -> io::Result<()>,
) -> io::Result<()> {
    let mut current = openat(top, c".", DIRECTORY, Mode::empty())?;
    let mount = mount_id(&current)?;
    let mut levels = vec![Level::read(&current, CString::default())?];
    while let Some(mut level) = levels.pop() {
        let Some(name) = level.unvisited.pop() else {
            let Some(parent) = levels.last() else { break };
            current = openat(&current, c"..", DIRECTORY, Mode::empty())?;
            if identity(&current)? != parent.identity || mount_id(&current)? != mount {
                return Err(io::Error::other(format!("the directory {:?} was moved meanwhile", level.name)));
            }
            visit(current.as_fd(), &level.name, Entry::Directory)?;
            continue;
        };
        levels.push(level);
        match openat(&current, &name, DIRECTORY, Mode::empty()) {
            Ok(child) if mount_id(&child)? != mount => visit(current.as_fd(), &name, Entry::Mount)?,
            Ok(child) => {
                levels.push(Level::read(&child, name)?);
                current = child;
            }
            Err(Errno::NOTDIR | Errno::LOOP) => visit(current.as_fd(), &name, Entry::File)?,
            Err(Errno::NOENT) => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}

impl Level {
    fn read(directory: &OwnedFd, name: CString) -> io::Result<Level> {
        let mut unvisited = Vec::new();
        for entry in Dir::read_from(directory)? {
            let entry = entry?;
            if ![c".", c".."].contains(&entry.file_name()) {
                unvisited.push(entry.file_name().to_owned());
            }
        }
        Ok(Level { name, identity: identity(directory)?, unvisited })
    }
}

/// The device and inode of a file.
pub(crate) fn identity(file: impl AsFd) -> io::Result<(u64, u64)> {
    let status = fstat(file)?;
    Ok((status.st_dev, status.st_ino))
}
