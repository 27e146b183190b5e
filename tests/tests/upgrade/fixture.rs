//! Archives of a data folder that an earlier program left when it was killed, with that program's own responses.

use std::path::{Path, PathBuf};
use std::process::Command;

use keelson_tests::environment::tests_folder;
use tempfile::TempDir;

/// An unpacked archive, or one being recorded.
pub(crate) struct Fixture {
    archive: PathBuf,
    folder: TempDir,
}

impl Fixture {
    pub(crate) fn empty(name: &str, level: u8) -> Self {
        let archive = tests_folder().join(format!("fixtures/level-{level}-{name}.tar.gz"));
        Fixture { archive, folder: tempfile::tempdir().expect("a folder") }
    }

    pub(crate) fn open(name: &str, level: u8) -> Self {
        let fixture = Self::empty(name, level);
        fixture.tar(&["--extract", "--no-same-owner"]);
        fixture
    }

    /// Takes a copy of a data folder.
    pub(crate) fn copy_from(&self, data: &Path) {
        succeed(Command::new("cp").arg("-a").arg(data).arg(self.folder.path().join("data")));
    }

    pub(crate) fn copy_to(&self, data: &Path) {
        succeed(Command::new("cp").arg("-a").arg(self.folder.path().join("data")).arg(data));
    }

    pub(crate) fn responses(&self) -> String {
        std::fs::read_to_string(self.folder.path().join("responses")).expect("recorded responses")
    }

    pub(crate) fn save(self, responses: &str) {
        std::fs::write(self.folder.path().join("responses"), responses).expect("a file");
        let reproducible = ["--sort=name", "--mtime=@0", "--owner=0", "--group=0"];
        self.tar(&[&reproducible[..], &["--create", "--exclude=*.sock", "--exclude=LOG*", "."]].concat());
    }

    fn tar(&self, arguments: &[&str]) {
        succeed(
            Command::new("tar")
                .arg("-zf")
                .arg(&self.archive)
                .arg("-C")
                .arg(self.folder.path())
                .args(arguments),
        );
    }
}

fn succeed(command: &mut Command) {
    assert!(command.status().is_ok_and(|status| status.success()), "{command:?}");
}
