//! A shell in which programs are of a certain generation, and know one server.
//!
//! The commands' files, the credentials and the kubeconfig are in a folder that is removed with the session. Lines of
//! `NAME=value` that a command writes into the file `variables` are in the environment of later ones, and their values are masked
//! by their names.
//!
//! # Invariants
//! - Both servers are reached by the same kubeconfig but for the address, so that programs say the same of it.

use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use super::mask::Mask;
use super::scenes::Exchange;
use crate::control_plane::Access;

/// Longer than any command takes on a busy machine; one that hangs fails alone.
const COMMAND_SECONDS: &str = "300";

/// The shell.
pub(super) struct Session {
    folder: tempfile::TempDir,
    access: Access,
    mask: Mask,
}

impl Session {
    /// Prepares the folder: copies of `files`, what `prepare` adds, the credentials, and the programs by their names.
    pub(super) fn new(
        programs: &[(&'static str, PathBuf)],
        files: &Path,
        prepare: fn(&Path),
        access: &Access,
    ) -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let place = folder.path();
        copy_all(files, place);
        prepare(place);
        for (from, name) in
            [(&access.authority, "ca.crt"), (&access.certificate, "admin.crt"), (&access.key, "admin.key")]
        {
            std::fs::copy(from, place.join(name)).expect("a copy");
        }
        std::fs::create_dir(place.join("bin")).expect("a folder");
        for (name, program) in programs {
            symlink(program, place.join("bin").join(name)).expect("a link");
        }
        let mask = Mask::new(place, &access.server);
        // Beside the kubeconfig, so that both servers' look alike.
        let access = Access {
            server: access.server.clone(),
            authority: "ca.crt".into(),
            certificate: "admin.crt".into(),
            key: "admin.key".into(),
        };
        Self { folder, access, mask }
    }

    /// Goes to another namespace.
    pub(super) fn enter(&self, namespace: &str) {
        std::fs::write(self.folder.path().join("kubeconfig"), self.access.kubeconfig(namespace))
            .expect("the shell works");
    }

    /// Runs a command and masks what this run alone has.
    pub(super) fn run(&self, command: &str) -> Exchange {
        let output = self.output(command);
        let variables = self.variables();
        let lines = |bytes: &[u8]| {
            let text = String::from_utf8_lossy(bytes).into_owned();
            let known = |text: String, (name, value): &(String, String)| text.replace(value, name);
            self.mask.lines(&variables.iter().fold(text, known))
        };
        Exchange {
            command: command.to_owned(),
            output: lines(&output.stdout),
            errors: lines(&output.stderr),
            code: output.status.code().expect("it ends by itself"),
        }
    }

    fn variables(&self) -> Vec<(String, String)> {
        let text = std::fs::read_to_string(self.folder.path().join("variables")).unwrap_or_default();
        let pairs = text.lines().filter_map(|line| line.split_once('='));
        pairs.map(|(name, value)| (name.to_owned(), value.to_owned())).collect()
    }

    fn output(&self, command: &str) -> Output {
        let place = self.folder.path();
        Command::new("timeout")
            .args([COMMAND_SECONDS, "sh", "-c", command])
            .current_dir(place)
            .env_clear()
            .env("PATH", format!("{}:/usr/local/bin:/usr/bin:/bin", place.join("bin").display()))
            .env("HOME", place)
            .env("KUBECONFIG", place.join("kubeconfig"))
            .env("TZ", "UTC")
            .envs(crate::kubectl::THRIFTY)
            .envs(self.variables())
            .stdin(Stdio::null())
            .output()
            .expect("the shell works")
    }
}

/// Copies what is in a folder, with the folders in it.
fn copy_all(from: &Path, to: &Path) {
    for entry in std::fs::read_dir(from).expect("files of the suite") {
        let entry = entry.expect("a file");
        let place = to.join(entry.file_name());
        if entry.path().is_dir() {
            std::fs::create_dir(&place).expect("a folder");
            copy_all(&entry.path(), &place);
        } else {
            std::fs::copy(entry.path(), place).expect("a copy");
        }
    }
}
