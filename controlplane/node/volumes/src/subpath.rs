//! Paths inside a volume that a container can write to: subPaths, and the files of `fileKeyRef`.
//!
//! # Invariants
//! - Links are resolved first. The result is then opened part by part without following any, so a link that is swapped in
//!   meanwhile is an error and never a way out.
//! - The runtime gets a bind mount of that descriptor, in a directory that no container can change.
//!
//! Source: k8s.io/kubernetes `pkg/volume/util/subpath/subpath_linux.go`.

use std::ffi::OsStr;
use std::fs;
use std::io::{self, Read};
use std::os::fd::OwnedFd;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

use rustix::fs::{FileType, Mode, OFlags, chmod, fstat, mkdirat, openat};
use rustix::io::Errno;
use rustix::mount::mount_bind;
use rustix::thread::{UnshareFlags, unshare_unsafe};

use crate::errors::Context;
use crate::mount_table::{create_directories, is_mount_point, path_of};
use crate::removal::{detach, remove_unmounted};
use crate::walk::identity;

const NO_LINKS: OFlags = OFlags::PATH.union(OFlags::NOFOLLOW).union(OFlags::CLOEXEC);
/// A container must not be able to fill the agent's memory.
const FILE_BYTES_MAX: u64 = 1 << 20;

/// Creates the missing directories of a subPath, with the mode of the volume.
pub(crate) fn create(volume: &Path, sub_path: &Path) -> io::Result<()> {
    let exists = |path: &&Path| volume.join(path).symlink_metadata().is_ok();
    let existing = sub_path.ancestors().find(exists).unwrap_or(Path::new(""));
    if existing == sub_path {
        return Ok(());
    }
    let mode = Mode::from_raw_mode(volume.metadata().context("inspect", volume)?.mode() & 0o7777);
    let mut parent = open(volume, existing)?;
    for name in sub_path.strip_prefix(existing).map_err(io::Error::other)? {
        let created = create_unmasked(&parent, name, mode)?;
        parent = openat(&parent, name, NO_LINKS | OFlags::DIRECTORY, Mode::empty())?;
        if created {
            // `mkdir` ignores the setgid bit.
            chmod(path_of(&parent), mode)?;
        }
    }
    Ok(())
}

/// Bind-mounts the file that a subPath names now at `target`, replacing the mount of an earlier one.
pub(crate) fn bind(volume: &Path, sub_path: &Path, target: &Path) -> io::Result<()> {
    let source = open(volume, sub_path)?;
    if let Ok(bound) = target.symlink_metadata()
        && (bound.dev(), bound.ino()) == identity(&source)?
    {
        return Ok(());
    }
    // The kernel cannot mount on top of a mount of a deleted file, which an update of a ConfigMap leaves.
    while is_mount_point(target)? && detach(target)? {}
    remove_unmounted(target)?;
    if kind(&source)? == FileType::Directory {
        create_directories(target, 0o750)?;
    } else {
        create_directories(target.parent().unwrap_or(target), 0o750)?;
        fs::write(target, "").context("create", target)?;
    }
    mount_bind(path_of(&source), target).context("bind-mount", target)
}

/// Reads a regular file of a volume.
pub(crate) fn read(volume: &Path, path: &Path) -> io::Result<Vec<u8>> {
    let file = open(volume, path)?;
    if kind(&file)? != FileType::RegularFile {
        return Err(io::Error::other(format!("{} is not a regular file", path.display())));
    }
    let mut bytes = Vec::new();
    fs::File::open(path_of(&file))?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)?;
    if bytes.len() as u64 > FILE_BYTES_MAX {
        return Err(io::Error::other(format!("{} is larger than {FILE_BYTES_MAX} bytes", path.display())));
    }
    Ok(bytes)
}

/// Opens a path that may pass through links, if they end inside the volume.
fn open(volume: &Path, path: &Path) -> io::Result<OwnedFd> {
    let volume = volume.canonicalize().context("resolve", volume)?;
    let resolved = volume.join(path).canonicalize().context("resolve", path)?;
    let outside = |_| io::Error::other(format!("{} leads out of the volume", path.display()));
    open_resolved(&volume, resolved.strip_prefix(&volume).map_err(outside)?)
}

fn open_resolved(volume: &Path, path: &Path) -> io::Result<OwnedFd> {
    let mut current = rustix::fs::open(volume, NO_LINKS, Mode::empty()).context("open", volume)?;
    for name in path {
        // Asking for a directory first triggers an automount, which O_PATH alone does not.
        current = openat(&current, name, NO_LINKS | OFlags::DIRECTORY, Mode::empty())
            .or_else(|_| openat(&current, name, NO_LINKS, Mode::empty()))
            .context("open", path)?;
        if kind(&current)? == FileType::Symlink {
            break;
        }
    }
    if kind(&current)? == FileType::Symlink {
        return Err(io::Error::other(format!("a part of {} has become a symbolic link", path.display())));
    }
    Ok(current)
}

fn kind(file: &OwnedFd) -> io::Result<FileType> {
    Ok(FileType::from_raw_mode(fstat(file)?.st_mode))
}

/// Creates a directory with its permissions in one step: after a crash nobody could tell that it has the wrong ones. False if it
/// exists.
fn create_unmasked(parent: &OwnedFd, name: &OsStr, mode: Mode) -> io::Result<bool> {
    let create = || {
        // SAFETY: only the umask and the working directory are unshared, by a thread that ends here; descriptors stay shared.
        if unsafe { unshare_unsafe(UnshareFlags::FS) }.is_ok() {
            rustix::process::umask(Mode::empty());
        }
        mkdirat(parent, name, mode)
    };
    match std::thread::scope(|scope| scope.spawn(create).join()) {
        Ok(Ok(())) => Ok(true),
        Ok(Err(Errno::EXIST)) => Ok(false),
        Ok(Err(error)) => Err(error).context("create directory", Path::new(name)),
        Err(panic) => std::panic::resume_unwind(panic),
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;
    use crate::testing::{in_mount_namespace, mounts_below};

    #[test]
    #[ignore = "stage unit"]
    fn links_are_followed_only_within_the_volume() {
        let Some(folder) = in_mount_namespace() else { return };
        let (volume, outside, target) =
            (folder.join("volume"), folder.join("volume2"), folder.join("bound/0"));
        for directory in [&volume.join("inside"), &outside] {
            fs::create_dir_all(directory).unwrap();
            fs::write(directory.join("file"), "text").unwrap();
        }
        symlink(&outside, volume.join("absolute")).unwrap();
        symlink("../volume2", volume.join("relative")).unwrap();
        symlink(outside.join("new"), volume.join("dangling")).unwrap();
        symlink("inside", volume.join("good")).unwrap();
        for link in ["absolute", "relative", "dangling"].map(Path::new) {
            assert!(bind(&volume, link, &target).is_err(), "{link:?}");
            assert!(create(&volume, &link.join("new")).is_err(), "{link:?}");
            assert!(read(&volume, &link.join("file")).is_err(), "{link:?}");
            // The link appears after the path was resolved.
            assert!(open_resolved(&volume, link).is_err(), "{link:?}");
            assert!(open_resolved(&volume, &link.join("file")).is_err(), "{link:?}");
        }
        assert!(!outside.join("new").exists() && mounts_below(&folder).is_empty());

        bind(&volume, Path::new("good"), &target).unwrap();
        bind(&volume, Path::new("good"), &target).unwrap();
        assert_eq!(mounts_below(&folder), std::slice::from_ref(&target));
        assert_eq!(fs::read(target.join("file")).unwrap(), b"text");
        assert_eq!(read(&volume, Path::new("good/file")).unwrap(), b"text");
        // A directory gives way to a file, and keeps its content.
        bind(&volume, Path::new("good/file"), &target).unwrap();
        assert_eq!(fs::read(target).unwrap(), b"text");
    }

    #[test]
    fn missing_directories_get_the_mode_of_the_volume() {
        let folder = tempfile::tempdir().unwrap();
        let volume = folder.path();
        fs::create_dir(volume.join("a")).unwrap();
        fs::set_permissions(volume.join("a"), fs::Permissions::from_mode(0o700)).unwrap();
        fs::set_permissions(volume, fs::Permissions::from_mode(0o2777)).unwrap();
        create(volume, Path::new("a/b/c")).unwrap();
        let modes = ["a", "a/b", "a/b/c"].map(|path| volume.join(path).metadata().unwrap().mode() & 0o7777);
        assert_eq!(modes, [0o700, 0o2777, 0o2777]);
    }

    #[test]
    fn only_small_regular_files_are_read() {
        let folder = tempfile::tempdir().unwrap();
        rustix::fs::mkfifoat(rustix::fs::CWD, folder.path().join("pipe"), Mode::RWXU).unwrap();
        fs::File::create(folder.path().join("large")).unwrap().set_len(FILE_BYTES_MAX + 1).unwrap();
        let error = |name: &str| read(folder.path(), Path::new(name)).unwrap_err();
        assert_eq!(error("pipe").to_string(), "pipe is not a regular file");
        assert_eq!(error("large").to_string(), "large is larger than 1048576 bytes");
        assert_eq!(error("absent").kind(), io::ErrorKind::NotFound);
    }
}
