//! The files of a Secret, ConfigMap, downward API or projected volume, replaced all at once.
//!
//! ```text
//! ..2026_01_02_03_04_05.123456789/key    the files
//! ..data -> ..2026_01_02_03_04_05.123456789
//! key -> ..data/key
//! ```
//!
//! # Invariants
//! - A reader sees all old files or all new ones: an update is a rename over `..data`, which programs watch with inotify.
//! - Equal content is not written again.
//! - The links and the leftovers follow from `..data`, so [`repair`] completes any interrupted update.
//! - Containers mount these volumes read-only, so their paths need no defence against changes.
//!
//! Source: k8s.io/kubernetes `pkg/volume/util/atomic_writer.go`.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt, fchown, symlink};
use std::path::{Component, Path, PathBuf};

use keelson_client::Clock;

use crate::errors::{Context, if_exists};
use crate::ownership::Ownership;
use crate::removal::remove_unmounted;

const DATA: &str = "..data";
const NEXT_DATA: &str = "..data_tmp";

/// The files of a volume, by their paths in it.
pub(crate) type Payload = BTreeMap<PathBuf, File>;

pub(crate) struct File {
    pub(crate) data: Vec<u8>,
    pub(crate) mode: u32,
    /// `None` for the agent's user.
    pub(crate) owner: Option<u32>,
}

/// The key of a file in a [`Payload`].
pub(crate) fn payload_path(path: &str) -> Result<PathBuf, String> {
    let clean: PathBuf = Path::new(path).components().filter(|part| *part != Component::CurDir).collect();
    let rule = if clean.as_os_str().is_empty() {
        "must not be empty"
    } else if clean.is_absolute() {
        "must be relative path"
    } else if clean.components().any(|part| part == Component::ParentDir) {
        "must not contain '..'"
    } else if clean.to_string_lossy().starts_with("..") {
        "must not start with '..'"
    } else {
        return Ok(clean);
    };
    Err(format!("invalid path: {rule}: {path}"))
}

/// Makes a directory show a payload.
pub(crate) fn write(
    directory: &Path,
    payload: &Payload,
    group: Option<u32>,
    clock: &dyn Clock,
) -> io::Result<()> {
    if has_payload(&directory.join(DATA), payload) {
        return repair(directory).map(drop);
    }
    let name = version_name(clock);
    let (version, next) = (directory.join(&name), directory.join(NEXT_DATA));
    let replace = || {
        write_version(&version, payload)?;
        if let Some(group) = group {
            Ownership { group, read_only: true }.apply(&version)?;
        }
        remove_unmounted(&next)?;
        symlink(&name, &next).context("create link", &next)?;
        fs::rename(&next, directory.join(DATA)).context("rename", &next)
    };
    // After a failure too: a full volume must not stay filled with half a version.
    let replaced = replace();
    replaced.and(repair(directory).map(drop))
}

/// Makes the links match `..data` and removes other versions. False if nothing has been written yet.
pub(crate) fn repair(directory: &Path) -> io::Result<bool> {
    let data = directory.join(DATA);
    let current = if_exists(fs::read_link(&data).context("read link", &data))?;
    let files = if_exists(fs::read_dir(&data).context("list", &data))?;
    let is_written = files.is_some();
    for entry in files.into_iter().flatten() {
        let name = entry?.file_name();
        let link = directory.join(&name);
        if let Err(error) = symlink(Path::new(DATA).join(&name), &link)
            && error.kind() != ErrorKind::AlreadyExists
        {
            return Err(error).context("create link", &link);
        }
    }
    for entry in if_exists(fs::read_dir(directory).context("list", directory))?.into_iter().flatten() {
        let entry = entry?;
        let name = PathBuf::from(entry.file_name());
        let is_stale = if name.to_string_lossy().starts_with("..") {
            name != Path::new(DATA) && Some(&name) != current.as_ref()
        } else {
            // Directories here are mount points of other volumes, or subPaths.
            entry.file_type()?.is_symlink() && !data.join(&name).try_exists()?
        };
        if is_stale {
            remove_unmounted(&entry.path())?;
        }
    }
    Ok(is_written)
}

/// The present content of a file of the payload.
pub(crate) fn read(directory: &Path, path: &Path) -> Option<Vec<u8>> {
    fs::read(directory.join(DATA).join(path)).ok()
}

/// Modes and owners are not compared: they come from fields of the pod that cannot change.
fn has_payload(data: &Path, payload: &Payload) -> bool {
    let is_equal =
        |(path, file): (&PathBuf, &File)| fs::read(data.join(path)).is_ok_and(|own| own == file.data);
    payload.iter().all(is_equal) && count_files(data).is_ok_and(|count| count == payload.len())
}

fn count_files(top: &Path) -> io::Result<usize> {
    let (mut count, mut unread) = (0, vec![top.to_owned()]);
    while let Some(directory) = unread.pop() {
        for entry in fs::read_dir(directory)? {
            let entry = entry?;
            if entry.file_type()?.is_dir() {
                unread.push(entry.path());
            } else {
                count += 1;
            }
        }
    }
    Ok(count)
}

fn version_name(clock: &dyn Clock) -> String {
    let mut random = [0; 4];
    clock.random(&mut random);
    let time = clock.now().to_string().trim_end_matches('Z').replace(['-', 'T', ':'], "_");
    format!("..{time}.{}", u32::from_be_bytes(random))
}

fn write_version(version: &Path, payload: &Payload) -> io::Result<()> {
    // Modes are set after creation, since that is subject to the umask.
    let create_directory = |directory: &Path| {
        fs::create_dir(directory)
            .and_then(|()| fs::set_permissions(directory, Permissions::from_mode(0o755)))
            .context("create directory", directory)
    };
    create_directory(version)?;
    for (path, File { data, mode, owner }) in payload {
        let mut parent = version.to_owned();
        for level in path.parent().into_iter().flatten() {
            parent.push(level);
            if !parent.is_dir() {
                create_directory(&parent)?;
            }
        }
        let path = version.join(path);
        let write = || {
            let mut file = fs::OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path)?;
            file.write_all(data)?;
            fchown(&file, *owner, None)?;
            file.set_permissions(Permissions::from_mode(mode & 0o777))
        };
        write().context("write", &path)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::TestClock;

    fn payload(files: &[(&str, &str)]) -> Payload {
        let file = |text: &str| File { data: text.into(), mode: 0o644, owner: None };
        files.iter().map(|(path, text)| (payload_path(path).unwrap(), file(text))).collect()
    }

    /// The names in a directory, with `..VERSION` for the current one.
    fn names(directory: &Path) -> Vec<String> {
        let current = fs::read_link(directory.join(DATA)).unwrap();
        let name = |entry: fs::DirEntry| match entry.file_name() {
            name if name == current.as_os_str() => "..VERSION".to_owned(),
            name => name.into_string().unwrap(),
        };
        let mut names: Vec<String> = fs::read_dir(directory).unwrap().flatten().map(name).collect();
        names.sort();
        names
    }

    #[test]
    fn an_update_replaces_all_files_and_equal_content_is_not_written() {
        let (folder, clock) = (tempfile::tempdir().unwrap(), TestClock::new());
        let directory = folder.path();
        let version = || fs::read_link(directory.join(DATA)).unwrap();
        fs::create_dir(directory.join("nested-mount")).unwrap();
        let first = payload(&[("a", "1"), ("./d/e/f", "2"), ("d/g", "3")]);
        write(directory, &first, None, &*clock).unwrap();
        assert_eq!(names(directory), ["..VERSION", "..data", "a", "d", "nested-mount"]);
        assert_eq!(fs::read_link(directory.join("d")).unwrap(), Path::new("..data/d"));
        let before = version();
        assert!(before.to_str().unwrap().starts_with("..2026_01_02_03_04_05."), "{before:?}");
        write(directory, &first, None, &*clock).unwrap();
        assert_eq!(version(), before);

        write(directory, &payload(&[("a", "1"), ("d/e/f", "2")]), None, &*clock).unwrap();
        assert!(!directory.join("d/g").exists());
        write(directory, &payload(&[("b", "4")]), None, &*clock).unwrap();
        assert_eq!(names(directory), ["..VERSION", "..data", "b", "nested-mount"]);
        write(directory, &payload(&[]), None, &*clock).unwrap();
        assert_eq!(names(directory), ["..VERSION", "..data", "nested-mount"]);
    }

    #[test]
    fn an_interrupted_update_is_completed() {
        let (folder, clock) = (tempfile::tempdir().unwrap(), TestClock::new());
        let directory = folder.path();
        assert!(!repair(directory).unwrap());
        write(directory, &payload(&[("old", "1")]), None, &*clock).unwrap();
        let start_update = || {
            write_version(&directory.join("..next"), &payload(&[("new", "2")])).unwrap();
            symlink("..next", directory.join(NEXT_DATA)).unwrap();
        };
        start_update();
        assert!(repair(directory).unwrap());
        assert_eq!(names(directory), ["..VERSION", "..data", "old"]);

        start_update();
        fs::rename(directory.join(NEXT_DATA), directory.join(DATA)).unwrap();
        write(directory, &payload(&[("new", "2")]), None, &*clock).unwrap();
        assert_eq!(names(directory), ["..VERSION", "..data", "new"]);
    }

    #[test]
    fn a_failed_update_keeps_the_old_files() {
        let (folder, clock) = (tempfile::tempdir().unwrap(), TestClock::new());
        write(folder.path(), &payload(&[("a", "1")]), None, &*clock).unwrap();
        write(folder.path(), &payload(&[("a", "2"), ("a/b", "3")]), None, &*clock).unwrap_err();
        assert_eq!(names(folder.path()), ["..VERSION", "..data", "a"]);
        assert_eq!(fs::read(folder.path().join("a")).unwrap(), b"1");
    }

    #[test]
    fn paths_stay_in_the_volume() {
        for path in ["", ".", "/a", "a/../b", "..", "..data", "./..data"] {
            assert!(payload_path(path).is_err(), "{path}");
        }
        assert_eq!(payload_path("a//..b/"), Ok("a/..b".into()));
    }
}
