//! The error of a pod's set-up, and context for errors of the file system.

use std::fmt;
use std::io;
use std::path::Path;

/// The volumes of a pod are not all ready.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SetUpError {
    /// The messages of the `FailedMount` events, one for each volume that failed.
    pub messages: Vec<String>,
}

impl From<String> for SetUpError {
    fn from(message: String) -> SetUpError {
        SetUpError { messages: vec![message] }
    }
}

impl fmt::Display for SetUpError {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.messages.join("; "))
    }
}

impl std::error::Error for SetUpError {}

/// The kubelet's message for a volume that failed.
pub(crate) fn set_up_failed(volume: &str, cause: impl fmt::Display) -> String {
    format!("MountVolume.SetUp failed for volume {volume:?} : {cause}")
}

/// Adds the action and its path to an error, and keeps its kind.
pub(crate) trait Context<T> {
    fn context(self, action: &str, path: &Path) -> io::Result<T>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn context(self, action: &str, path: &Path) -> io::Result<T> {
        self.map_err(|error| {
            let error = error.into();
            io::Error::new(error.kind(), format!("cannot {action} {}: {error}", path.display()))
        })
    }
}

/// `None` in place of the error for a file that does not exist.
pub(crate) fn if_exists<T>(result: Result<T, impl Into<io::Error>>) -> io::Result<Option<T>> {
    match result.map_err(Into::into) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}
