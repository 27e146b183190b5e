//! A program of `tests/clients/kubernetes`: asked by a line, it answers by a line of JSON.
//!
//! Owns the process, which ends when this is dropped.

use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};

use keelson_tests::control_plane::ControlPlane;
use serde_json::Value;

/// The program.
pub(crate) struct Keeper {
    /// For messages.
    pub(crate) name: &'static str,
    process: Child,
    input: ChildStdin,
    output: BufReader<ChildStdout>,
}

/// Writes a kubeconfig for the server and gives its path.
pub(crate) fn kubeconfig(folder: &Path, server: &ControlPlane) -> String {
    let path = folder.join("kubeconfig");
    std::fs::write(&path, server.access().kubeconfig(crate::informers::NAMESPACE)).unwrap();
    path.display().to_string()
}

impl Keeper {
    /// Starts it.
    pub(crate) fn start(
        name: &'static str,
        program: &Path,
        arguments: &[&str],
        variables: &[(&str, &str)],
    ) -> Self {
        let mut process = Command::new(program)
            .args(arguments)
            .envs(variables.iter().copied())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap_or_else(|error| panic!("{name} does not start: {error}"));
        let input = process.stdin.take().expect("a pipe");
        let output = BufReader::new(process.stdout.take().expect("a pipe"));
        Self { name, process, input, output }
    }

    /// What it says now.
    pub(crate) fn ask(&mut self) -> Value {
        self.input.write_all(b"\n").unwrap_or_else(|error| panic!("{} has ended: {error}", self.name));
        let mut line = String::new();
        self.output.read_line(&mut line).unwrap();
        serde_json::from_str(&line).unwrap_or_else(|error| panic!("{} says {line:?}: {error}", self.name))
    }
}

impl Drop for Keeper {
    fn drop(&mut self) {
        // It may have ended by itself.
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}
