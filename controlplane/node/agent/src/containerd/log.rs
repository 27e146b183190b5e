//! containerd's log file, which it holds open for as long as it runs.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;

const BYTES_MAX: u64 = 10 << 20;

pub(super) fn open(path: &Path) -> io::Result<File> {
    rotate(path);
    OpenOptions::new().append(true).create(true).mode(0o600).open(path)
}

/// Copies a long log to `.old` and empties it in place. Lines that are written meanwhile are lost, and on a full disk all are.
pub(super) fn rotate(path: &Path) {
    if fs::metadata(path).is_ok_and(|found| found.len() > BYTES_MAX) {
        drop(fs::copy(path, path.with_added_extension("old")));
        drop(File::create(path));
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use super::*;

    #[test]
    fn a_long_log_is_set_aside_under_its_writer() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("log");
        let mut writer = open(&path).unwrap();
        writer.set_len(BYTES_MAX).unwrap();
        for text in ["last", "first"] {
            rotate(&path);
            writer.write_all(text.as_bytes()).unwrap();
        }
        assert_eq!(fs::read(&path).unwrap(), b"first");
        assert!(fs::read(folder.path().join("log.old")).unwrap().ends_with(b"last"));
    }
}
