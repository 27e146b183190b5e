//! Locking and replacing a file.
//!
//! # Invariants
//! - The lock is client-go's, a file beside it that must not exist.
//! - A link is followed and stays.
//! - The new content appears at once or not at all, synced, readable by its owner alone if the file is new.
//!
//! Source: k8s.io/client-go `tools/clientcmd/loader.go` (`lockFile`, `WriteToFile`).

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt, PermissionsExt, chown};
use std::path::{Path, PathBuf};

use crate::{Error, Owner};

/// Holds other writers off until it is dropped.
#[derive(Debug)]
pub(crate) struct Lock {
    path: PathBuf,
}

impl Lock {
    /// Locks a file, whose folder is made if it is not there.
    ///
    /// # Errors
    /// It is locked already, or its folder cannot be written.
    pub(crate) fn take(file: &Path, owner: Option<&Owner>) -> Result<Lock, Error> {
        if let Some(folder) =
            file.parent().filter(|folder| !folder.as_os_str().is_empty() && !folder.exists())
        {
            let made = fs::create_dir_all(folder);
            made.and_then(|()| set_owner(folder, owner))
                .map_err(|error| failed("create directory", folder, error))?;
        }
        let mut path = file.as_os_str().to_owned();
        path.push(".lock");
        let path = PathBuf::from(path);
        match OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path) {
            Ok(_) => Ok(Lock { path }),
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => Err(Error::Locked { path }),
            Err(error) => Err(failed("lock", file, error)),
        }
    }
}

impl Drop for Lock {
    fn drop(&mut self) {
        // Nothing can be done about it; the next writer names the file.
        let _ = fs::remove_file(&self.path);
    }
}

/// Gives a file new content.
///
/// # Errors
/// The old content is still there then.
pub(crate) fn replace(path: &Path, content: &[u8], owner: Option<&Owner>) -> Result<(), Error> {
    // The link stays, what it leads to is replaced.
    let target = fs::canonicalize(path).unwrap_or_else(|_| path.to_owned());
    write(&target, content, owner).map_err(|error| failed("write", path, error))
}

fn write(target: &Path, content: &[u8], owner: Option<&Owner>) -> io::Result<()> {
    let folder = target.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let held = fs::metadata(target).ok();
    let mut file = tempfile::Builder::new().prefix(".kubeconfig-").tempfile_in(folder)?;
    file.write_all(content)?;
    let mode = held.as_ref().map_or(0o600, |held| held.mode() & 0o777);
    file.as_file().set_permissions(Permissions::from_mode(mode))?;
    match &held {
        // Root writes the files of others.
        Some(held) => {
            let _ = chown(file.path(), Some(held.uid()), Some(held.gid()));
        }
        None => set_owner(file.path(), owner)?,
    }
    file.as_file().sync_all()?;
    file.persist(target).map_err(|error| error.error)?;
    File::open(folder)?.sync_all()
}

fn set_owner(path: &Path, owner: Option<&Owner>) -> io::Result<()> {
    match owner {
        Some(owner) => chown(path, Some(owner.uid), Some(owner.gid)),
        None => Ok(()),
    }
}

fn failed(doing: &'static str, path: &Path, error: io::Error) -> Error {
    Error::Io { doing, path: path.to_owned(), error }
}
