//! The errors of this crate.

use std::io;

use ipnet::IpNet;

/// A failed change of the node's network. Its text is complete.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// The kernel or a file system refused.
    #[error("cannot {action}: {cause}{}", remedy(cause))]
    Io {
        /// Verb and object.
        action: String,
        /// The system's error.
        cause: io::Error,
    },
    /// Every address of a pod CIDR is in use.
    #[error("no IP addresses available in {0}")]
    Exhausted(IpNet),
    /// A sandbox is not, or cannot be, attached as requested.
    #[error("{0}")]
    Attachment(String),
}

fn remedy(cause: &io::Error) -> &'static str {
    match cause.raw_os_error() {
        Some(libc::EPERM) => "; run as root",
        Some(libc::EPROTONOSUPPORT | libc::EOPNOTSUPP) => {
            "; Linux 5.13 or later with veth, nf_tables, NAT and conntrack is required"
        }
        _ => "",
    }
}

/// Names the action of a failed system call.
pub(crate) trait Context<T> {
    fn context(self, action: impl Into<String>) -> Result<T, Error>;
}

impl<T, E: Into<io::Error>> Context<T> for Result<T, E> {
    fn context(self, action: impl Into<String>) -> Result<T, Error> {
        self.map_err(|cause| Error::Io { action: action.into(), cause: cause.into() })
    }
}

/// Takes the absence of an object for success.
pub(crate) fn unless_gone(result: io::Result<()>) -> io::Result<()> {
    let gone = [libc::ENOENT, libc::ENODEV, libc::ESRCH, libc::EADDRNOTAVAIL];
    match result {
        Err(error) if error.raw_os_error().is_some_and(|code| gone.contains(&code)) => Ok(()),
        other => other,
    }
}
