//! A context in the kubeconfig, so that `kubectl` finds a new cluster without being told.
//!
//! Owns which files there are ([`Places`]), putting a cluster, a user and a context into them ([`Places::enter`]), and how a
//! context reaches its server ([`Connection`]).
//!
//! # Invariants
//! - Nothing is written unless every file could be read.
//! - A file is replaced as a whole or not at all.
//! - What we do not know stays as it is, comments apart.
//! - Whoever else keeps the rules of client-go is locked out meanwhile.
//!
//! Source: k8s.io/client-go `tools/clientcmd`.

mod connection;
mod document;
mod file;
mod places;

use std::io;
use std::path::PathBuf;

pub use connection::{Connection, Token};
pub use places::{Environment, Owner, Places};

/// A cluster and how to enter it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Name of cluster, user and context; a number is added where it is taken.
    pub name: String,
    /// E.g. `https://127.0.0.1:6443`.
    pub server: String,
    /// Certificate of the cluster's authority, PEM.
    pub authority: Vec<u8>,
    /// The file that holds it as long as there is the cluster. Once it does no more, the next cluster may take the name.
    pub origin: Option<PathBuf>,
    /// Certificate of the user, PEM.
    pub certificate: Vec<u8>,
    /// Key of that, PEM.
    pub key: Vec<u8>,
}

/// What was entered.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entered {
    /// The name it has.
    pub name: String,
    /// The files that changed.
    pub files: Vec<PathBuf>,
    /// The context that was the current one before, if it was another.
    pub previous: Option<String>,
}

/// What keeps a context from being entered. Nothing was changed, except where it says so.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    /// Nobody knows where the file belongs.
    #[error(
        "there is no home directory for a kubeconfig: set HOME or KUBECONFIG, or go without (--no-kubeconfig)"
    )]
    NoPlace,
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
    /// A file is no kubeconfig.
    #[error("{} is no kubeconfig: {why}; mend or move it, or go without (--no-kubeconfig)", path.display())]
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
