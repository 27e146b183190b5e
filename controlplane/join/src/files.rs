//! The files of a machine that joins.
//!
//! # Invariants
//! - A file is readable by its owner alone, replaced as a whole, and durable when the call returns.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::Path;

use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::Error;

/// The text of a file; none if there is no such file.
///
/// # Errors
/// Any other failure of the file system; likewise in the functions below.
pub fn read(path: &Path) -> Result<Option<String>, Error> {
    match fs::read_to_string(path) {
        Err(error) if matches!(error.kind(), io::ErrorKind::NotFound | io::ErrorKind::NotADirectory) => {
            Ok(None)
        }
        read => read.map(Some).map_err(Error::io("read", path)),
    }
}

/// The value of a JSON file; none if there is no such file.
pub fn read_json<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, Error> {
    read(path)?.map(|text| serde_json::from_str(&text)).transpose().map_err(|error| {
        let remedy = "restore the file, or remove the machine from its cluster and join it again";
        Error::new(format!("cannot read {}: {error}", path.display()), remedy)
    })
}

/// Replaces a file, and creates its folder if need be. An equal file is left as it is.
pub fn write(path: &Path, content: &str) -> Result<(), Error> {
    if fs::read(path).is_ok_and(|old| old == content.as_bytes()) {
        return Ok(());
    }
    let folder = path.parent().filter(|folder| !folder.as_os_str().is_empty()).unwrap_or(Path::new("."));
    let temporary = path.with_added_extension("new");
    // One left by a crash may have other permissions, and the mode applies to new files only.
    remove(&temporary)?;
    let write = || {
        DirBuilder::new().recursive(true).mode(0o700).create(folder)?;
        let mut file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&temporary)?;
        file.write_all(content.as_bytes())?;
        file.sync_all()?;
        fs::rename(&temporary, path)?;
        File::open(folder)?.sync_all()
    };
    write().inspect_err(|_| drop(fs::remove_file(&temporary))).map_err(Error::io("write", path))
}

/// Replaces a JSON file.
pub fn write_json(path: &Path, value: &impl Serialize) -> Result<(), Error> {
    let text = serde_json::to_string_pretty(value).map_err(io::Error::from);
    write(path, &(text.map_err(Error::io("write", path))? + "\n"))
}

/// Removes a file or a folder. An absent one is no error, and a link is not followed.
pub fn remove(path: &Path) -> Result<(), Error> {
    let removed = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Ok(found) if found.is_dir() => fs::remove_dir_all(path),
        _ => fs::remove_file(path),
    };
    removed.map_err(Error::io("remove", path))
}
