//! Storage errors.
//!
//! Source: k8s.io/apiserver `storage/errors.go`, `storage/etcd3/corrupt_obj_deleter.go`.

use std::fmt;

/// The maximum number of corrupt objects that a list reports, as upstream.
pub const UNREADABLE_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The revision has been compacted.
    #[error("revision {requested} is compacted, the oldest is {oldest}")]
    Compacted {
        /// The requested revision.
        requested: u64,
        /// The oldest readable revision; 0 if the store does not report it.
        oldest: u64,
    },
    /// The revision is not reached yet.
    #[error("revision {requested} is ahead, the newest is {newest}")]
    FutureRevision {
        /// The requested revision.
        requested: u64,
        /// The current revision.
        newest: u64,
    },
    /// There is no quorum. Nothing was done, and it may be tried again.
    #[error("{0}")]
    NoLeader(String),
    /// The request timed out; a write may have been committed, or may still be.
    #[error("{0}")]
    Timeout(String),
    /// An object cannot be converted to its storage version. Nothing was written.
    #[error("{0}")]
    Conversion(String),
    /// Stored values cannot be decoded as requested: at least one and at most [`UNREADABLE_MAX`], in key order.
    #[error("{}", .0.first().map(Unreadable::to_string).unwrap_or_default())]
    Unreadable(Vec<Unreadable>),
    /// Any other error, with the store's message.
    #[error("{0}")]
    Failed(String),
}

/// A stored value that cannot be decoded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreadable {
    /// Its key.
    pub key: String,
    /// The revision of its last change.
    pub revision: u64,
    /// The cause.
    pub why: String,
}

impl fmt::Display for Unreadable {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "object not decodable revision={}: {}", self.revision, self.why)
    }
}
