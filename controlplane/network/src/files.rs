//! Small files that are replaced atomically.

use std::path::Path;
use std::{fs, io};

use serde::de::DeserializeOwned;

use crate::error::{Context, Error, unless_gone};

/// Replaces a file unless it has this content. It is not synced: all that it describes ends with the running kernel.
pub(crate) fn replace(path: &Path, content: &[u8]) -> Result<(), Error> {
    if fs::read(path).is_ok_and(|old| old == content) {
        return Ok(());
    }
    let temporary = path.with_extension("tmp");
    fs::write(&temporary, content).context(format!("write {}", temporary.display()))?;
    #[cfg(test)]
    crate::lab::crash_point();
    fs::rename(&temporary, path).context(format!("replace {}", path.display()))
}

/// Reads a JSON file; none if it is missing, or malformed as after a power failure.
pub(crate) fn read<T: DeserializeOwned>(path: &Path) -> Result<Option<T>, Error> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        other => other.context(format!("read {}", path.display()))?,
    };
    let note = |error: &_| tracing::info!(path = %path.display(), %error, "ignoring a malformed file");
    Ok(serde_json::from_slice(&bytes).inspect_err(note).ok())
}

/// Removes a file, and what an interrupted [`replace`] left of it.
pub(crate) fn remove(path: &Path) -> Result<(), Error> {
    [&path.with_extension("tmp"), path]
        .iter()
        .try_for_each(|path| unless_gone(fs::remove_file(path)).context(format!("remove {}", path.display())))
}

pub(crate) fn create_dir(path: &Path) -> Result<(), Error> {
    fs::create_dir_all(path).context(format!("create {}", path.display()))
}
