//! The error of the agent's commands: a problem and its remedy.

use std::fmt::Write as _;
use std::io;
use std::path::Path;

/// A failure to start the agent, to load an image or to remove the node.
#[derive(Debug, thiserror::Error)]
#[error("{problem}")]
pub struct Error {
    problem: String,
    remedy: String,
}

impl Error {
    /// `problem` is complete with its causes; `remedy` is one sentence without a full stop.
    pub(crate) fn new(problem: impl Into<String>, remedy: impl Into<String>) -> Error {
        Error { problem: problem.into(), remedy: remedy.into() }
    }

    /// The conversion of a failed operation on a file; `doing` is a verb.
    pub(crate) fn io(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error + use<> {
        let path = path.to_owned();
        move |error| {
            let remedy = match error.kind() {
                io::ErrorKind::PermissionDenied if !rustix::process::geteuid().is_root() => {
                    "run this command as root, with sudo"
                }
                io::ErrorKind::StorageFull => "make room on that disk",
                _ => "check the path, its permissions and its file system",
            };
            Error::new(format!("cannot {doing} {}: {error}", path.display()), remedy)
        }
    }

    /// The advice to the user.
    pub fn remedy(&self) -> &str {
        &self.remedy
    }
}

/// An error with its causes, on one line.
pub(crate) fn chain(error: &dyn std::error::Error) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        write!(text, ": {error}").expect("writing to a text never fails");
        cause = error.source();
    }
    text
}

/// The last lines of a program's output, on one line.
pub(crate) fn last_lines(output: &[u8]) -> String {
    let text = String::from_utf8_lossy(output);
    let lines: Vec<&str> = text.lines().map(str::trim).filter(|line| !line.is_empty()).collect();
    lines[lines.len().saturating_sub(3)..].join("; ")
}

/// Refuses a user other than root; `command` is the command line to name.
pub(crate) fn need_root(command: &str) -> Result<(), Error> {
    if rustix::process::geteuid().is_root() {
        return Ok(());
    }
    Err(Error::new(format!("{command} needs root"), "run it with sudo"))
}
