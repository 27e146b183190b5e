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
    let cache = match (std::env::var_os("KEELSON_CACHE"), std::env::var_os("XDG_CACHE_HOME")) {
        (Some(folder), _) => PathBuf::from(folder),
        (None, Some(folder)) => PathBuf::from(folder).join("keelson"),
        (None, None) => PathBuf::from(std::env::var_os("HOME").unwrap_or_default()).join(".cache/keelson"),
    };
    let path = cache.join("peers").join(name);
    assert!(path.exists(), "{} is missing; build it: tests/peers/build.sh {command}", path.display());
    path
}
