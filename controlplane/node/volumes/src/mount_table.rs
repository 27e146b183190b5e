//! The mounts of this process's mount namespace.
//!
//! Source: `proc_pid_mountinfo(5)`, `mount_namespaces(7)`.

use std::ffi::OsString;
use std::fs;
use std::io;
use std::os::fd::{AsFd, AsRawFd, OwnedFd};
use std::os::unix::ffi::OsStringExt;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use rustix::fs::{Mode, OFlags};
use rustix::mount::{MountPropagationFlags, mount_bind_recursive, mount_change};

use crate::errors::{Context, if_exists};

/// A line of the mount table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MountInfo {
    /// The mount's id.
    pub id: u64,
    /// The mounted directory or file, as a path in its file system.
    pub root: PathBuf,
    /// The path at which it is mounted.
    pub mount_point: PathBuf,
    /// Whether mounts below it propagate to other mounts.
    pub is_shared: bool,
    /// The type of the file system.
    pub file_system: String,
    /// The options of the file system, separated by commas.
    pub options: String,
}

/// Reads the mount table.
///
/// # Errors
/// `/proc` is not mounted.
pub fn mount_table() -> io::Result<Vec<MountInfo>> {
    let file = Path::new("/proc/self/mountinfo");
    Ok(parse(&fs::read(file).context("read", file)?))
}

/// Creates a directory and makes sure that it is on a shared mount, which mount propagation in containers needs.
///
/// # Errors
/// The process may not mount.
pub fn make_shared(directory: &Path) -> io::Result<()> {
    create_directories(directory, 0o750)?;
    let directory = &directory.canonicalize().context("resolve", directory)?;
    let id = mount_id(open_path(directory).context("open", directory)?)?;
    let mount = mount_table()?.into_iter().find(|mount| mount.id == id);
    if mount.as_ref().is_some_and(|mount| mount.is_shared) {
        return Ok(());
    }
    if mount.is_none_or(|mount| mount.mount_point != *directory) {
        // Recursive, so that the volumes of running pods stay visible.
        mount_bind_recursive(directory, directory).context("bind-mount", directory)?;
    }
    mount_change(directory, MountPropagationFlags::SHARED | MountPropagationFlags::REC)
        .context("share", directory)
}

/// Whether something is mounted at a path. Unlike a comparison of devices, this sees bind mounts within one file system.
pub(crate) fn is_mount_point(path: &Path) -> io::Result<bool> {
    let Some(parent) = path.parent() else { return Ok(true) };
    let Some(own) = if_exists(open_path(path).context("open", path))? else { return Ok(false) };
    let parent =
        rustix::fs::open(parent, OFlags::PATH | OFlags::CLOEXEC, Mode::empty()).context("open", parent)?;
    Ok(mount_id(own)? != mount_id(parent)?)
}

/// The id of the mount that a descriptor is on. `statx` has it only from Linux 5.8 on.
pub(crate) fn mount_id(descriptor: impl AsFd) -> io::Result<u64> {
    let file = PathBuf::from(format!("/proc/self/fdinfo/{}", descriptor.as_fd().as_raw_fd()));
    // Not of the kind NotFound, which callers take for an absent directory.
    let text = fs::read_to_string(&file).context("read", &file).map_err(io::Error::other)?;
    let id = text.lines().find_map(|line| line.strip_prefix("mnt_id:")?.trim().parse().ok());
    id.ok_or_else(|| io::Error::other(format!("{} has no mnt_id", file.display())))
}

/// A path that names a descriptor's file, whatever happens to its other names.
pub(crate) fn path_of(descriptor: impl AsFd) -> PathBuf {
    format!("/proc/self/fd/{}", descriptor.as_fd().as_raw_fd()).into()
}

/// Creates a directory and its missing parents.
pub(crate) fn create_directories(directory: &Path, mode: u32) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(mode).create(directory).context("create directory", directory)
}

fn open_path(path: &Path) -> rustix::io::Result<OwnedFd> {
    rustix::fs::open(path, OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty())
}

fn parse(table: &[u8]) -> Vec<MountInfo> {
    table.split(|byte| *byte == b'\n').filter_map(parse_line).collect()
}

fn parse_line(line: &[u8]) -> Option<MountInfo> {
    let fields: Vec<&[u8]> = line.split(|byte| *byte == b' ').collect();
    let [id, _parent, _device, root, mount_point, _options, rest @ ..] = &fields[..] else { return None };
    let (optional, rest) = rest.split_at(rest.iter().position(|field| *field == b"-")?);
    let [_, file_system, _source, options, ..] = rest else { return None };
    let text = |field: &[u8]| String::from_utf8_lossy(&unescape(field)).into_owned();
    Some(MountInfo {
        id: text(id).parse().ok()?,
        root: OsString::from_vec(unescape(root)).into(),
        mount_point: OsString::from_vec(unescape(mount_point)).into(),
        is_shared: optional.iter().any(|field| field.starts_with(b"shared:")),
        file_system: text(file_system),
        options: text(options),
    })
}

/// The kernel writes space, tab, newline and backslash as a backslash and three octal digits.
fn unescape(mut field: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(field.len());
    loop {
        field = match field {
            [b'\\', high @ b'0'..=b'3', middle @ b'0'..=b'7', low @ b'0'..=b'7', rest @ ..] => {
                bytes.push(((high - b'0') << 6) | ((middle - b'0') << 3) | (low - b'0'));
                rest
            }
            [byte, rest @ ..] => {
                bytes.push(*byte);
                rest
            }
            [] => return bytes,
        };
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::testing::{in_mount_namespace, mount_tmpfs, seeded};

    #[test]
    fn lines_are_read_with_optional_fields_escapes_and_an_empty_source() {
        let table = parse(b"36 35 98:0 /a /b\\040c\\134 rw master:1 shared:2 - ext3  rw,x\nnonsense\n7 1 0:1 / / rw - tmpfs - rw\n");
        let expected = MountInfo {
            id: 36,
            root: "/a".into(),
            mount_point: "/b c\\".into(),
            is_shared: true,
            file_system: "ext3".into(),
            options: "rw,x".into(),
        };
        assert_eq!((table.len(), &table[0], table[1].is_shared), (2, &expected, false));
    }

    proptest! {
        #![proptest_config(seeded())]

        #[test]
        fn any_bytes_are_parsed_and_any_mount_point_comes_back(bytes: Vec<u8>) {
            parse(&bytes);
            parse(&[b"1 2 0:1 / ", &bytes[..]].concat());
            let escape = |byte: &u8| match byte {
                b' ' | b'\t' | b'\n' | b'\\' => format!("\\{byte:03o}").into_bytes(),
                _ => vec![*byte],
            };
            let escaped: Vec<u8> = bytes.iter().flat_map(escape).collect();
            let table = parse(&[b"1 2 0:1 / ", &escaped[..], b" rw - tmpfs tmpfs rw\n"].concat());
            prop_assert_eq!(table[0].mount_point.as_os_str(), OsString::from_vec(bytes));
        }
    }

    #[test]
    #[ignore = "stage unit"]
    fn a_directory_is_shared_once_and_keeps_its_mounts() {
        let Some(folder) = in_mount_namespace() else { return };
        let root = folder.join("root");
        mount_tmpfs(&root.join("volume"));
        fs::write(root.join("volume/file"), "kept").unwrap();
        make_shared(&root).unwrap();
        make_shared(&root).unwrap();
        let at_root = mount_table().unwrap().into_iter().filter(|mount| mount.mount_point == root);
        assert_eq!(at_root.map(|mount| mount.is_shared).collect::<Vec<_>>(), [true]);
        assert_eq!(fs::read(root.join("volume/file")).unwrap(), b"kept");
        crate::remove_all(&root).unwrap();
        assert!(!root.exists());
    }
}
