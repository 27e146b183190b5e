//! Unmounting and removal of directories that may have other people's data mounted in them.
//!
//! # Invariants
//! - No file is removed through a mount, not even through a bind mount of the same file system.
//! - Unmounting a bind mount unmounts nothing below its source.
//!
//! Source: k8s.io/kubernetes `pkg/util/removeall`, `pkg/kubelet/kubelet_volumes.go`.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, Mode, OFlags, unlinkat};
use rustix::io::Errno;
use rustix::mount::{MountPropagationFlags, UnmountFlags, mount_change, unmount};

use crate::errors::{Context, if_exists};
use crate::mount_table::{is_mount_point, mount_id, mount_table};
use crate::walk::{Entry, walk};

/// Unmounts everything at and below a directory, then removes it. It may be absent. Blocks.
///
/// # Errors
/// A mount remains; nothing in it is removed then.
pub fn remove_all(directory: &Path) -> io::Result<()> {
    unmount_all(directory)?;
    remove_unmounted(directory)
}

/// Unmounts everything at and below a directory; mounts that are in use are detached. If the directory is a symbolic link, that
/// is not followed. Blocks.
///
/// # Errors
/// The process may not unmount.
pub fn unmount_all(directory: &Path) -> io::Result<()> {
    let Some(directory) = if_exists(resolve_parent(directory))? else { return Ok(()) };
    // A mount can hide others, which the next round finds.
    loop {
        let mut points: Vec<PathBuf> = mount_table()?.into_iter().map(|mount| mount.mount_point).collect();
        points.retain(|point| point.starts_with(&directory));
        points.sort();
        points.dedup_by(|point, above| point.starts_with(above));
        let mut has_detached = false;
        for point in &points {
            has_detached |= detach(point)?;
        }
        if !has_detached {
            return Ok(());
        }
    }
}

/// Detaches the top mount at a path with all mounts in it. False if the path leads to none.
pub(crate) fn detach(point: &Path) -> io::Result<bool> {
    // A bind mount is a peer of its source: unmounting its submounts would unmount the source's too.
    let isolated = mount_change(point, MountPropagationFlags::PRIVATE | MountPropagationFlags::REC);
    match isolated.and_then(|()| unmount(point, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW)) {
        Ok(()) => Ok(true),
        Err(Errno::INVAL | Errno::NOENT | Errno::NOTDIR) => Ok(false),
        Err(error) => Err(error).context("unmount", point),
    }
}

/// Removes a file or a tree, and fails at the first mount.
pub(crate) fn remove_unmounted(path: &Path) -> io::Result<()> {
    let Some(metadata) = if_exists(path.symlink_metadata().context("inspect", path))? else { return Ok(()) };
    if !metadata.is_dir() {
        return if_exists(fs::remove_file(path).context("remove", path)).map(drop);
    }
    let busy = |name: &dyn std::fmt::Debug| {
        io::Error::new(ErrorKind::ResourceBusy, format!("{name:?} is a mount point: unmount it first"))
    };
    let flags = OFlags::PATH | OFlags::DIRECTORY | OFlags::NOFOLLOW | OFlags::CLOEXEC;
    let top = rustix::fs::open(path, flags, Mode::empty()).context("open", path)?;
    let parent = rustix::fs::openat(&top, c"..", flags, Mode::empty()).context("open the parent of", path)?;
    if is_mount_point(path)? || mount_id(&top)? != mount_id(parent)? {
        return Err(busy(&path)).context("remove", path);
    }
    let removed = walk(&top, |parent, name, entry| match entry {
        Entry::File => if_exists(unlinkat(parent, name, AtFlags::empty())).map(drop),
        Entry::Directory => if_exists(unlinkat(parent, name, AtFlags::REMOVEDIR)).map(drop),
        Entry::Mount => Err(busy(&name)),
    });
    if_exists(removed.and_then(|()| fs::remove_dir(path))).map(drop).context("remove", path)
}

/// A path as the mount table has it, with its last part unresolved.
fn resolve_parent(path: &Path) -> io::Result<PathBuf> {
    let absolute = std::path::absolute(path)?;
    let (Some(parent), Some(name)) = (absolute.parent(), absolute.file_name()) else {
        let message = format!("refusing to unmount {}: give a directory by its name", path.display());
        return Err(io::Error::new(ErrorKind::InvalidInput, message));
    };
    Ok(parent.canonicalize().context("resolve", parent)?.join(name))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::symlink;

    use rustix::fs::{mkdirat, openat};
    use rustix::mount::mount_bind;

    use super::*;
    use crate::testing::{in_mount_namespace, mount_tmpfs, mounts_below};

    /// A directory with a file, bind-mounted at `pod/<name>` of the same file system.
    fn bind_data(folder: &Path, name: &str) -> (PathBuf, PathBuf) {
        let (data, pod) = (folder.join("data"), folder.join("pod"));
        fs::create_dir_all(&data).unwrap();
        fs::create_dir_all(pod.join(name)).unwrap();
        fs::write(data.join("file"), "kept").unwrap();
        mount_bind(&data, pod.join(name)).unwrap();
        (data, pod)
    }

    #[test]
    #[ignore = "stage unit"]
    fn trap_08_mounted_data_survives_the_removal_of_its_mount_point() {
        let Some(folder) = in_mount_namespace() else { return };
        let name = "volumes/a b\n\\040";
        let (data, pod) = bind_data(&folder, name);
        // A second mount on top, one that another hides, a mounted file and a link.
        mount_bind(&data, pod.join(name)).unwrap();
        bind_data(&folder, "covered/hidden");
        mount_tmpfs(&pod.join("covered"));
        fs::write(pod.join("one"), "").unwrap();
        mount_bind(data.join("file"), pod.join("one")).unwrap();
        symlink(&data, pod.join("link")).unwrap();
        let _in_use = fs::File::open(pod.join("one")).unwrap();
        mount_tmpfs(&folder.join("pod2"));

        remove_all(&pod).unwrap();
        assert!(!pod.exists());
        assert_eq!(mounts_below(&folder), [folder.join("pod2")]);
        assert_eq!(fs::read(data.join("file")).unwrap(), b"kept");
        remove_all(&pod).unwrap();
    }

    #[test]
    #[ignore = "stage unit"]
    fn trap_08_removal_stops_at_a_bind_mount_of_the_same_file_system() {
        let Some(folder) = in_mount_namespace() else { return };
        let (data, pod) = bind_data(&folder, "volumes/v");
        for path in [pod.join("volumes/v"), pod] {
            assert_eq!(remove_unmounted(&path).unwrap_err().kind(), ErrorKind::ResourceBusy);
            assert_eq!(fs::read(data.join("file")).unwrap(), b"kept");
        }
    }

    #[test]
    #[ignore = "stage unit"]
    fn a_mount_below_the_source_of_a_bind_mount_stays() {
        let Some(folder) = in_mount_namespace() else { return };
        crate::make_shared(&folder).unwrap();
        let (data, pod) = bind_data(&folder, "v");
        mount_tmpfs(&data.join("disk"));
        assert!(is_mount_point(&pod.join("v/disk")).unwrap(), "the mount has propagated");
        remove_all(&pod).unwrap();
        assert_eq!(mounts_below(&folder), [data.join("disk")]);
    }

    #[test]
    #[ignore = "stage unit"]
    fn a_tree_deeper_than_any_path_is_removed() {
        let Some(folder) = in_mount_namespace() else { return };
        let top = folder.join("deep");
        fs::create_dir(&top).unwrap();
        let mut current = rustix::fs::open(&top, OFlags::PATH, Mode::empty()).unwrap();
        for _ in 0..5000 {
            mkdirat(&current, "d", Mode::RWXU).unwrap();
            current = openat(&current, "d", OFlags::PATH, Mode::empty()).unwrap();
        }
        drop(current);
        remove_all(&top).unwrap();
        assert!(!top.exists());
    }

    #[test]
    fn paths_without_a_name_are_refused() {
        for path in ["/", "", "/a/.."] {
            assert_eq!(
                resolve_parent(Path::new(path)).unwrap_err().kind(),
                ErrorKind::InvalidInput,
                "{path}"
            );
        }
    }
}
