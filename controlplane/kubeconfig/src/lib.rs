//! Reads and updates kubeconfig files.
//!
//! [`LoadingRules::add_context`] adds a cluster, a user and a context, so that `kubectl` finds a new cluster without flags.
//! [`Connection`] reads a context's server and credentials.
//!
//! # Invariants
//! - Nothing is written unless every file could be read.
//! - A file is replaced as a whole or not at all.
//! - Unknown fields are preserved; comments are not.
//! - Writers that honor client-go's lock files are excluded during an update.
//!
//! Source: k8s.io/client-go `tools/clientcmd`.

mod connection;
mod document;
mod file;
mod loading_rules;
pub mod text;

use std::io;
use std::path::PathBuf;

pub use connection::{Connection, Token};
pub use loading_rules::{Environment, LoadingRules, Owner};

/// A cluster and the credentials for it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Name of cluster, user and context; a number is added where it is taken.
    pub name: String,
    /// E.g. `https://127.0.0.1:6443`.
    pub server: String,
    /// The cluster's CA certificate, PEM.
    pub ca: Vec<u8>,
    /// The file that holds the CA while the cluster exists. Once it no longer does, another cluster may reuse the name.
    pub ca_file: Option<PathBuf>,
    /// Certificate of the user, PEM.
    pub certificate: Vec<u8>,
    /// The user's private key, PEM.
    pub key: Vec<u8>,
}

/// The outcome of adding a context.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AddedContext {
    /// The context's name.
    pub name: String,
    /// The files that changed.
    pub files: Vec<PathBuf>,
    /// The context that was the current one before, if it was another.
    pub previous: Option<String>,
}

/// A failure to read or update the kubeconfig. Nothing was changed unless the error says so.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Neither `$KUBECONFIG` nor a home directory is set.
    #[error("there is no home directory for a kubeconfig: set HOME or KUBECONFIG, or pass --no-kubeconfig")]
    NoHome,
    /// A file cannot be read or written.
    #[error("cannot {doing} {}: {error}", path.display())]
    Io {
        /// `read`, `write`, ...
        doing: &'static str,
        /// The file.
        path: PathBuf,
        /// Why.
        error: io::Error,
    },
    /// A file is not a valid kubeconfig.
    #[error("{} is not a valid kubeconfig: {why}; fix or move it, or pass --no-kubeconfig", path.display())]
    Malformed {
        /// The file.
        path: PathBuf,
        /// Why.
        why: String,
    },
    /// Another program writes the file.
    #[error("{} exists: another program is writing the kubeconfig. If none is, remove that file", path.display())]
    Locked {
        /// The lock.
        path: PathBuf,
    },
}
