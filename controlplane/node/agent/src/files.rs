//! Files and folders that root writes.
//!
//! # Invariants
//! - A claimed folder, and every folder and link on the way to it, can be changed by root alone. So no user can redirect a write.
//! - A folder with other people's files is never claimed.

use std::fs::{self, DirBuilder, Metadata, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use crate::Error;

/// The empty file that marks a folder as the agent's.
pub(crate) const MARK: &str = ".keelson-agent";

/// Files that an operator may provide before the first start, and the file system's own folder.
const PROVIDED: &[&str] = &["lost+found", "config.json", ".dockercfg", "seccomp", "containerd/certs.d"];

const WRITABLE_BY_OTHERS: u32 = 0o022;
const STICKY: u32 = 0o1000;

/// Creates or takes a folder for the agent alone. `flag` is the flag that names it.
pub(crate) fn claim(folder: &Path, flag: &str) -> Result<(), Error> {
    for step in folder.ancestors().collect::<Vec<_>>().into_iter().rev() {
        match DirBuilder::new().mode(if step == folder { 0o700 } else { 0o755 }).create(step) {
            Err(error) if error.kind() != io::ErrorKind::AlreadyExists => {
                return Err(Error::io("create", step)(error));
            }
            _ => check_owner(step, step == folder, flag)?,
        }
    }
    if folder.join(MARK).exists() {
        return Ok(());
    }
    if let Some(foreign) = foreign_entry(folder, Path::new("")).map_err(Error::io("read", folder))? {
        return Err(Error::new(
            format!("{flag}: {} holds files of others, such as {}", folder.display(), foreign.display()),
            format!("choose an empty folder, or one that does not exist yet, as {flag}"),
        ));
    }
    // Not by a rename: another start would take the temporary file for a foreign one.
    fs::write(folder.join(MARK), b"").map_err(Error::io("write to", folder))
}

/// Refuses a path that a user other than root could replace or, if it `is_last`, fill.
pub(crate) fn check_owner(path: &Path, is_last: bool, flag: &str) -> Result<(), Error> {
    let found = fs::symlink_metadata(path).map_err(Error::io("read", path))?;
    let is_open = |found: &Metadata| {
        found.mode() & WRITABLE_BY_OTHERS != 0
            && !found.is_symlink()
            && (is_last || found.mode() & STICKY == 0)
    };
    // The group root has no members but root.
    let is_root_group = found.gid() == 0 && found.mode() & 0o002 == 0;
    if found.uid() != 0 || (is_open(&found) && !is_root_group) {
        return Err(Error::new(
            format!("{flag}: users other than root can change {}", path.display()),
            format!("choose a folder that belongs to root, below /var/lib or /run, as {flag}"),
        ));
    }
    if found.is_symlink() {
        let target = fs::canonicalize(path).map_err(Error::io("follow", path))?;
        for step in target.ancestors() {
            check_owner(step, is_last && step == target, flag)?;
        }
    }
    Ok(())
}

/// The first entry of `folder`/`below` that is not among those that may be provided.
fn foreign_entry(folder: &Path, below: &Path) -> io::Result<Option<PathBuf>> {
    for entry in fs::read_dir(folder.join(below))? {
        let name = below.join(entry?.file_name());
        if name == Path::new(MARK) || PROVIDED.iter().any(|provided| name == Path::new(provided)) {
            continue;
        }
        let leads_there = PROVIDED.iter().any(|provided| Path::new(provided).starts_with(&name));
        let found = if leads_there { foreign_entry(folder, &name)? } else { Some(name) };
        if found.is_some() {
            return Ok(found);
        }
    }
    Ok(None)
}

/// Creates a folder with its parents, for its owner alone.
pub(crate) fn create_folder(folder: &Path) -> Result<(), Error> {
    DirBuilder::new().recursive(true).mode(0o700).create(folder).map_err(Error::io("create", folder))
}

/// Replaces a file as a whole, for its owner alone. An equal file is left as it is.
pub(crate) fn replace(path: &Path, content: &[u8]) -> Result<(), Error> {
    if fs::read(path).is_ok_and(|old| old == content) {
        return Ok(());
    }
    let temporary = path.with_added_extension("new");
    let write = || {
        let mut file =
            OpenOptions::new().write(true).create(true).truncate(true).mode(0o600).open(&temporary)?;
        file.write_all(content)?;
        file.sync_all()?;
        fs::rename(&temporary, path)
    };
    write().map_err(Error::io("write", path))
}

/// Removes a file, or a folder after the mounts in it. An absent one is no error.
pub(crate) fn remove(path: &Path) -> Result<(), Error> {
    let removed = match fs::symlink_metadata(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Ok(found) if found.is_dir() => keelson_volumes::remove_all(path),
        _ => fs::remove_file(path),
    };
    removed.map_err(Error::io("remove", path))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, chown, lchown, symlink};

    use super::*;

    #[test]
    fn only_provided_files_may_be_in_a_new_folder() {
        let folder = tempfile::tempdir().unwrap();
        let foreign = || foreign_entry(folder.path(), Path::new("")).unwrap();
        fs::create_dir_all(folder.path().join("containerd/certs.d/registry.example")).unwrap();
        fs::write(folder.path().join("config.json"), "{}").unwrap();
        assert_eq!(foreign(), None);
        fs::create_dir(folder.path().join("containerd/io.containerd.metadata.v1.bolt")).unwrap();
        assert_eq!(foreign(), Some("containerd/io.containerd.metadata.v1.bolt".into()));
    }

    #[test]
    #[ignore = "stage unit"]
    fn a_folder_that_a_user_can_change_is_not_claimed() {
        let top = tempfile::tempdir().unwrap();
        let refusal = |path: &str| claim(&top.path().join(path), "--root-dir").unwrap_err().to_string();
        if !rustix::process::geteuid().is_root() {
            assert!(refusal("new").contains("users other than root"));
            return keelson_testkit::skip("root");
        }
        for name in ["theirs", "open", "target"] {
            fs::create_dir(top.path().join(name)).unwrap();
        }
        chown(top.path().join("theirs"), Some(1000), None).unwrap();
        fs::set_permissions(top.path().join("open"), fs::Permissions::from_mode(0o777)).unwrap();
        symlink("target", top.path().join("their-link")).unwrap();
        lchown(top.path().join("their-link"), Some(1000), None).unwrap();
        symlink("theirs", top.path().join("our-link")).unwrap();
        for path in ["theirs", "theirs/below", "open/below", "their-link/below", "our-link/below"] {
            assert!(refusal(path).contains("users other than root"), "{path}");
        }
        for name in ["theirs", "open", "target"] {
            assert_eq!(fs::read_dir(top.path().join(name)).unwrap().count(), 0, "{name}");
        }
    }
}
