//! The type checks of hostPath volumes.
//!
//! Source: k8s.io/kubernetes `pkg/volume/hostpath/host_path.go`.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileTypeExt, OpenOptionsExt};
use std::path::{Component, Path};

use crate::errors::Context;
use crate::manifest::HostPath;
use crate::mount_table::create_directories;

/// Checks a path's type, or creates it if the type says so.
pub(crate) fn set_up(HostPath { path, kind }: &HostPath) -> io::Result<()> {
    let shown = path.display();
    if has_backsteps(path) {
        return Err(io::Error::other(format!("invalid HostPath `{shown}`: must not contain '..'")));
    }
    let noun = match kind.trim_end_matches("OrCreate") {
        "" => return Ok(()),
        "Directory" => "directory",
        "File" => "file",
        "Socket" => "socket file",
        "CharDevice" => "character device",
        "BlockDevice" => "block device",
        _ => return Err(io::Error::other(format!("{kind} is an invalid volume type"))),
    };
    let message = match (type_of(path), kind.as_str()) {
        (Ok(found), _) if found == kind.trim_end_matches("OrCreate") => return Ok(()),
        (Err(error), "DirectoryOrCreate") if error.kind() == ErrorKind::NotFound => {
            return create_directories(path, 0o755);
        }
        (Err(error), "FileOrCreate") if error.kind() == ErrorKind::NotFound => {
            return fs::OpenOptions::new()
                .append(true)
                .create(true)
                .mode(0o644)
                .open(path)
                .map(drop)
                .context("create", path);
        }
        (Ok(found), _) => format!("hostPath type check failed: {shown} is not a {noun}, it's a {found}"),
        (Err(error), _) => format!(
            "hostPath type check failed, {shown} is not a {noun}, unable to determine its type: {error}"
        ),
    };
    Err(io::Error::other(message))
}

/// A file's type, as the API names it.
pub(crate) fn type_of(path: &Path) -> io::Result<&'static str> {
    let kind = match path.metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Err(io::Error::new(ErrorKind::NotFound, format!("path {path:?} does not exist")));
        }
        metadata => metadata.context("inspect", path)?.file_type(),
    };
    let types = [
        (kind.is_dir(), "Directory"),
        (kind.is_file(), "File"),
        (kind.is_socket(), "Socket"),
        (kind.is_char_device(), "CharDevice"),
        (kind.is_block_device(), "BlockDevice"),
    ];
    Ok(types.into_iter().find(|(is, _)| *is).map_or("named pipe", |(_, name)| name))
}

pub(crate) fn has_backsteps(path: &Path) -> bool {
    path.components().any(|part| part == Component::ParentDir)
}

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use super::*;

    #[test]
    fn paths_are_checked_or_created_by_their_type() {
        let folder = tempfile::tempdir().unwrap();
        let check = |path: &str, kind: &str| {
            let result = set_up(&HostPath { path: folder.path().join(path), kind: kind.into() });
            result.map_err(|error| error.to_string().replace(folder.path().to_str().unwrap(), ""))
        };
        let _socket = UnixListener::bind(folder.path().join("socket")).unwrap();
        for (path, kind) in [
            ("absent", ""),
            ("a/b", "DirectoryOrCreate"),
            ("a/b", "DirectoryOrCreate"),
            ("a", "Directory"),
            ("a/file", "FileOrCreate"),
            ("a/file", "File"),
            ("socket", "Socket"),
            ("/dev/null", "CharDevice"),
        ] {
            assert_eq!(check(path, kind), Ok(()), "{path} {kind}");
        }
        assert_eq!(
            check("a/file", "DirectoryOrCreate").unwrap_err(),
            "hostPath type check failed: /a/file is not a directory, it's a File"
        );
        assert_eq!(
            check("absent", "Directory").unwrap_err(),
            "hostPath type check failed, /absent is not a directory, unable to determine its type: path \"/absent\" does not exist"
        );
        for (path, kind) in
            [("absent/file", "FileOrCreate"), ("a/..", ""), ("/dev/null", "BlockDevice"), ("a", "Folder")]
        {
            assert!(check(path, kind).is_err(), "{path} {kind}");
        }
    }
}
