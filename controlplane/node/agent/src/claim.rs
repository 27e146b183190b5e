//! The root directory before its agent runs, for `keelson join`, which stores the node's credentials there.

use std::path::Path;

use keelson_client::Clock;

use crate::error::need_root;
use crate::lock::{self, Lock};
use crate::{Error, Installation, Options, RuntimeOptions, files};

/// The sole use of a root directory, until it is dropped. It must be dropped before the agent is run.
#[derive(Debug)]
pub struct Claim {
    _locks: [Lock; 2],
}

/// Creates the root directory or checks that it is the agent's, and keeps other agents out.
///
/// # Errors
/// The user is not root, the folder is another's, or an agent uses it.
pub async fn claim(options: &Options, clock: &dyn Clock) -> Result<Claim, Error> {
    need_root("a worker")?;
    match &options.runtime {
        RuntimeOptions::Own(own) => Installation::claim(options, own)?,
        RuntimeOptions::External(_) => files::create_folder(&options.root_dir)?,
    }
    let supervisor = Lock::acquire(&options.root_dir, lock::SUPERVISOR, clock).await?;
    Ok(Claim { _locks: [supervisor, Lock::acquire(&options.root_dir, lock::AGENT, clock).await?] })
}

/// Whether a root directory is of an agent with its own containerd, which [`crate::down`] removes.
pub fn has_own_runtime(root_dir: &Path) -> bool {
    root_dir.join(files::MARK).exists()
}
