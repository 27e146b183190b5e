//! Locates upstream's test data and the oracle in the cache that `tests/peers/build.sh` fills.
//!
//! # Invariants
//! - A missing peer fails the test with the command that builds it.

use std::path::PathBuf;

/// The file or folder of a peer.
///
/// # Panics
/// If it is missing.
pub(crate) fn peer(name: &str, command: &str) -> PathBuf {
    let path = keelson_testkit::peers::cache_folder().join("peers").join(name);
    assert!(path.exists(), "{} is missing; build it: tests/peers/build.sh {command}", path.display());
    path
}
