//! kubectl, for suites that look at what becomes of objects rather than at every word.
//!
//! # Invariants
//! - It finds no settings but those of its server.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::clock::{Deadline, pause_thread};
use crate::cluster::READY_WAIT;
use crate::control_plane::Access;

/// A look is a process, which costs about half of this in processor time.
pub const LOOK_PAUSE: Duration = Duration::from_millis(200);
/// Settings of Go's runtime that make a short run of kubectl cheaper.
pub const THRIFTY: [(&str, &str); 2] = [("GOGC", "1000"), ("GOMAXPROCS", "1")];

pub struct Kubectl {
    program: PathBuf,
    folder: tempfile::TempDir,
}

#[allow(clippy::missing_panics_doc)] // All of it panics where the program cannot be run.
impl Kubectl {
    /// One for the administrator of a server, in the namespace `default`.
    pub fn new(program: &Path, access: &Access) -> Kubectl {
        let folder = tempfile::tempdir().expect("a folder");
        std::fs::write(folder.path().join("config"), access.kubeconfig("default")).expect("a kubeconfig");
        Kubectl { program: program.to_owned(), folder }
    }

    /// The folder in which it runs; `config` in it is the kubeconfig.
    pub fn folder(&self) -> &Path {
        self.folder.path()
    }

    /// A command, its words with blanks between them.
    pub fn command(&self, arguments: &str) -> Command {
        let mut command = Command::new(&self.program);
        command
            .args(arguments.split_whitespace())
            .arg(format!("--request-timeout={}s", READY_WAIT.as_secs()))
            .current_dir(self.folder.path())
            .env("HOME", self.folder.path())
            .env("KUBECONFIG", self.folder.path().join("config"))
            .envs(THRIFTY)
            .stdin(Stdio::null());
        command
    }

    /// What a command prints, of both outputs.
    pub fn run(&self, arguments: &str) -> String {
        let output = self.command(arguments).output().expect("kubectl starts");
        let text = [output.stdout, output.stderr].concat();
        String::from_utf8(text).expect("text").trim().to_owned()
    }

    /// Objects as JSON, by a command that reads. Controllers may still have to make them, and a server that is held up may not
    /// answer: both pass.
    pub fn json(&self, arguments: &str) -> Value {
        let deadline = Deadline::after(READY_WAIT);
        loop {
            let output = self.command(arguments).arg("--output=json").output().expect("kubectl starts");
            match serde_json::from_slice(&output.stdout) {
                Ok(found) => return found,
                Err(error) => {
                    let errors = String::from_utf8_lossy(&output.stderr);
                    assert!(!deadline.passed(), "{arguments}: {error}, but {errors}");
                }
            }
            pause_thread(LOOK_PAUSE);
        }
    }

    /// What it says of a new object.
    pub fn create(&self, object: &Value) -> String {
        let file = self.folder.path().join("new.json");
        std::fs::write(&file, object.to_string()).expect("a file");
        self.run("create -f new.json")
    }

    /// Waits until a command prints something.
    pub fn becomes(&self, arguments: &str, expected: &str) {
        self.becomes_such(arguments, expected, |found| found == expected);
    }

    /// Waits until what a command prints contains something.
    pub fn comes_to_say(&self, arguments: &str, expected: &str) {
        self.becomes_such(arguments, expected, |found| found.contains(expected));
    }

    fn becomes_such(&self, arguments: &str, expected: &str, is_it: impl Fn(&str) -> bool) {
        let deadline = Deadline::after(READY_WAIT);
        loop {
            let found = self.run(arguments);
            if is_it(&found) {
                return;
            }
            assert!(!deadline.passed(), "{arguments}: {found:?} instead of {expected:?}");
            pause_thread(LOOK_PAUSE);
        }
    }
}
