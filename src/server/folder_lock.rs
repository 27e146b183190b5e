//! Waits for the previous process to release the data folder.
//!
//! `kill -9` returns before the kernel has closed the locks and sockets of the process.
//!
//! # Invariants
//! - Nothing is created, held or refused here: binding the sockets and opening the log refuse a folder that stays in use.

use std::io::ErrorKind;
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::time::Duration;

use keelson_edge::clock;
use keelson_wal::{Disk, RealDisk};

use crate::config::EffectiveConfig;
use crate::config::apiserver::CLIENT_SOCKET;
use crate::lifecycle;

/// Enough for a killed process to finish an fsync and free its memory; a second start by mistake is refused after it.
const WAIT_MAX: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Blocks until the data folder is free, some seconds have passed, or a stop is requested.
pub(crate) fn wait_for_folder(config: &EffectiveConfig) {
    let deadline = clock::now() + WAIT_MAX;
    let mut in_use = is_in_use(config);
    if in_use {
        tracing::warn!(
            folder = %config.member.data_dir.display(),
            "waiting for another process to release the data folder"
        );
    }
    while in_use && clock::now() < deadline && !lifecycle::is_stop_requested() {
        in_use = is_in_use(config);
        // Also once it is free: the ports of a process may be closed just after its lock.
        #[allow(
            clippy::disallowed_methods,
            reason = "polls a state with a deadline, before any runtime exists"
        )]
        std::thread::sleep(POLL_INTERVAL);
    }
}

/// Whether a process has the data folder of a configuration.
pub(crate) fn is_in_use(config: &EffectiveConfig) -> bool {
    let data_dir = &config.member.data_dir;
    let wal_dir = config.member.wal_dir.clone().unwrap_or_else(|| data_dir.join("wal"));
    is_folder_in_use(data_dir, &wal_dir)
}

/// Whether a process has a data folder, with its log in `wal_dir`.
pub(crate) fn is_folder_in_use(data_dir: &Path, wal_dir: &Path) -> bool {
    let locked = RealDisk.lock_dir(wal_dir).is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
    // A cluster binds this socket before it locks the log.
    locked || UnixStream::connect(data_dir.join(CLIENT_SOCKET)).is_ok()
}
