//! What keeps a store from answering.
//!
//! Source: k8s.io/apiserver `storage/errors.go`, `storage/etcd3/corrupt_obj_deleter.go`.

use std::fmt;

/// Values that cannot be shown which a list names at most, as upstream's.
pub const UNREADABLE_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum StoreError {
    /// The revision is gone.
    #[error("revision {requested} is compacted, the oldest is {oldest}")]
    Compacted {
        /// What was asked for.
        requested: u64,
        /// The oldest that can be asked for; 0 where the store does not say it.
        oldest: u64,
    },
    /// The revision is not reached yet.
    #[error("revision {requested} is ahead, the newest is {newest}")]
    Ahead {
        /// What was asked for.
        requested: u64,
        /// The newest.
        newest: u64,
    },
    /// There is no quorum. Nothing was done, and it may be tried again.
    #[error("{0}")]
    Leaderless(String),
    /// It took too long; a write may have been done, or may still be.
    #[error("{0}")]
    Late(String),
    /// An object cannot be turned into what is kept of it. Nothing was done.
    #[error("{0}")]
    Unconverted(String),
    /// What is kept cannot be shown as it is asked for: at least one value and at most [`UNREADABLE_MAX`], in the order of their keys.
    #[error("{}", .0.first().map(Unreadable::to_string).unwrap_or_default())]
    Unreadable(Vec<Unreadable>),
    /// Anything else, in the store's words.
    #[error("{0}")]
    Failed(String),
}

/// A value that cannot be shown.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Unreadable {
    /// Its key.
    pub key: String,
    /// The revision of its last change.
    pub revision: u64,
    /// What is wrong.
    pub why: String,
}

impl fmt::Display for Unreadable {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "object not decodable revision={}: {}", self.revision, self.why)
    }
}
