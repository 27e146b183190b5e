//! The error of joining and leaving: a problem and its remedy.

use std::fmt::Write as _;
use std::io;
use std::path::Path;

use keelson_client::ApiError;

/// A failed step, with advice.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{problem}")]
pub struct Error {
    problem: String,
    remedy: String,
}

impl Error {
    /// `problem` is complete with its causes; `remedy` is one sentence without a full stop.
    pub fn new(problem: impl Into<String>, remedy: impl Into<String>) -> Error {
        Error { problem: problem.into(), remedy: remedy.into() }
    }

    /// The conversion of a failed operation on a file; `doing` is a verb.
    pub fn io(doing: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Error + use<> {
        let path = path.to_owned();
        move |error| {
            let remedy = match error.kind() {
                io::ErrorKind::PermissionDenied => "run the command as the folder's owner, or with sudo",
                io::ErrorKind::StorageFull => "make room on that disk",
                _ => "check the path, its permissions and its file system",
            };
            Error::new(format!("cannot {doing} {}: {error}", path.display()), remedy)
        }
    }

    /// The conversion of a failed request; `doing` is a verb and its object.
    pub fn api(doing: &'static str) -> impl FnOnce(ApiError) -> Error {
        move |error| {
            let remedy = match error.code {
                0 => "check that a server runs, and that this machine reaches its API port",
                _ if crate::node_keys::is_revoked(&error) => {
                    "create a token on a server, and run keelson join with it"
                }
                401 => "check that the credentials have not expired, and this machine's clock",
                403 => "check the user's rights, and the admission webhooks and policies",
                500.. => "check that the cluster has a quorum (keelson status), then repeat the command",
                _ => "repeat the command",
            };
            Error::new(format!("cannot {doing}: {error}"), remedy)
        }
    }

    /// The advice to the user.
    pub fn remedy(&self) -> &str {
        &self.remedy
    }
}

/// Whether the same request may succeed later.
pub(crate) fn is_transient(error: &ApiError) -> bool {
    matches!(error.code, 0 | 429 | 500..)
}

/// An error with its causes, on one line.
pub(crate) fn chain(error: &(dyn std::error::Error + 'static)) -> String {
    let mut text = error.to_string();
    let mut cause = error.source();
    while let Some(error) = cause {
        write!(text, ": {error}").expect("writing to a text never fails");
        cause = error.source();
    }
    text
}
