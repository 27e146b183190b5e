//! Gives back the space of compacted history, slice by slice.
//!
//! Runs after each flush, because only what a flush made durable may be dropped.
//!
//! # Invariants
//! - One walk at a time.
//! - Between two slices the disk is left to others.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use keelson_mvcc::{CompactionProgress, KvEngine};
use openraft::Instant;
use openraft::async_runtime::AsyncRuntime;

use crate::node::{Core, FatalCause};
use crate::state_machine::Blocking;

/// Bytes of one slice: some tens of milliseconds of reading and writing.
const SLICE_BYTES: u64 = 4 << 20;
/// Pause after a slice.
const PAUSE: Duration = Duration::from_millis(10);
/// Pause after a slice that found no room; RocksDB waits as long after a failed compaction.
const NO_SPACE_PAUSE: Duration = Duration::from_secs(1);

/// Walks until everything that may go is gone, unless a walk runs already.
pub(crate) async fn run<RT: AsyncRuntime, E: KvEngine>(core: Arc<Core<RT, E>>) {
    if core.flush.compacting.swap(true, Ordering::AcqRel) {
        return;
    }
    let walked = walk(&core).await;
    core.flush.compacting.store(false, Ordering::Release);
    if let Err(error) = walked {
        core.fatal(FatalCause::Raft(format!("compaction: {error}")));
    }
}

async fn walk<RT: AsyncRuntime, E: KvEngine>(core: &Core<RT, E>) -> Result<(), String> {
    let job = core.raft.with_state_machine(|machine| {
        let job = machine.compaction_job();
        Box::pin(async move { job })
    });
    // A member that stops has no state machine any more; the walk begins again at the next start.
    let Ok(mut job) = job.await else { return Ok(()) };
    let mut walk_began = None;
    let mut warned = false;
    loop {
        if core.facts.is_stopped() {
            return Ok(());
        }
        let began = RT::Instant::now();
        let walking_since = *walk_began.get_or_insert(began);
        let progress = match core.options.blocking {
            Blocking::Inline => job.step(SLICE_BYTES),
            Blocking::Thread => {
                let stepped = RT::spawn_blocking(move || (job.step(SLICE_BYTES), job)).await;
                let (progress, back) = stepped.map_err(|error| error.to_string())?;
                job = back;
                progress
            }
        };
        let progress = progress.map_err(|error| error.to_string())?;
        if !matches!(progress, CompactionProgress::Idle | CompactionProgress::NoSpace)
            && let Some(observer) = &*core.apply_observer.read()
        {
            let now = RT::Instant::now();
            let ended = matches!(progress, CompactionProgress::Completed { .. });
            let total = ended.then(|| now.saturating_duration_since(walking_since));
            observer.history_freed(now.saturating_duration_since(began), total);
        }
        match progress {
            CompactionProgress::Idle => return Ok(()),
            CompactionProgress::Working => RT::sleep(PAUSE).await,
            CompactionProgress::NoSpace => {
                if !std::mem::replace(&mut warned, true) {
                    tracing::warn!(
                        member = core.member(),
                        "no room on the disk to drop compacted history; retrying"
                    );
                }
                RT::sleep(NO_SPACE_PAUSE).await;
            }
            CompactionProgress::Completed { mark } => {
                walk_began = None;
                tracing::debug!(member = core.member(), mark, "compacted history is gone from the disk");
            }
        }
    }
}
