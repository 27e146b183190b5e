//! A lock on a file that names its holder.
//!
//! # Invariants
//! - The kernel names the holder and releases the lock at its end, so neither is ever stale. The PID in the file is for people.
//! - The holder never opens the file a second time: closing it would release the lock.

use std::fs::{File, OpenOptions};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::Path;
use std::time::Duration;

use keelson_client::Clock;
use rustix::fs::FlockOperation;
use rustix::io::Errno;
use rustix::process::{Flock, FlockType, Pid};

use crate::{Error, process};

/// The lock of the running agent, in the root and the state directory.
pub(crate) const AGENT: &str = "agent.lock";
/// The lock of `keelson up`, which restarts the agent, in the root directory.
pub(crate) const SUPERVISOR: &str = "up.lock";

/// Enough for a holder that was just killed to end; a second start by mistake is refused after it.
const PATIENCE: Duration = Duration::from_secs(2);

/// A lock that is held until it is dropped.
#[derive(Debug)]
pub(crate) struct Lock {
    _file: File,
}

impl Lock {
    /// Takes the lock `name` of a folder, or names the process that has it.
    pub(crate) async fn acquire(folder: &Path, name: &str, clock: &dyn Clock) -> Result<Lock, Error> {
        let path = folder.join(name);
        let file =
            OpenOptions::new().read(true).write(true).create(true).truncate(false).mode(0o600).open(&path);
        let mut file = file.map_err(Error::io("open", &path))?;
        let attempt = || rustix::fs::fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive);
        let is_busy = |result| matches!(result, Err(Errno::AGAIN | Errno::ACCESS));
        if !process::wait_until(clock, PATIENCE, || !is_busy(attempt())).await {
            let holder = holder_of(&file).map_or_else(|| "another process".to_owned(), process::describe);
            return Err(Error::new(
                format!("another node agent is using {}: {holder}", folder.display()),
                "a machine has one agent: stop the other one, or the `keelson up` that started it",
            ));
        }
        attempt().map_err(io::Error::from).map_err(Error::io("lock", &path))?;
        // A full disk must not keep the agent from making room.
        drop(file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id())));
        Ok(Lock { _file: file })
    }
}

/// The process that holds the lock `name` of a folder; none if it is free, or held outside this PID namespace.
pub(crate) fn holder(folder: &Path, name: &str) -> Option<Pid> {
    holder_of(&File::open(folder.join(name)).ok()?)
}

fn holder_of(file: &File) -> Option<Pid> {
    rustix::process::fcntl_getlk(file, &Flock::from(FlockType::WriteLock)).ok()??.pid
}
