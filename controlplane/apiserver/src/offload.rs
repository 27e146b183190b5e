//! Long computations, on threads that answer nobody.
//!
//! # Invariants
//! - Whoever sends much waits for others that do, and nobody else waits for them, not even for the processor.
//! - A request that is given up leaves its place only when its computation has ended.
//!
//! Source: CVE-2019-11253; upstream has Go's scheduler, which interrupts what takes long.

use std::future;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;
use std::thread;

use futures::channel::oneshot;
use keelson_schema::codec::Format;
use memchr::memchr;
use tokio::sync::Semaphore;

/// What is read at once where it arrived: about half a millisecond of JSON.
const AT_ONCE_BYTES: usize = 64 << 10;
/// YAML takes as long as so much more JSON.
const YAML_FACTOR: usize = 8;

/// How much JSON a body is worth.
pub(crate) fn length(format: Format, body: &[u8]) -> usize {
    match format {
        // With aliases a short text may be a long one.
        Format::Yaml if memchr(b'&', body).is_some() && memchr(b'*', body).is_some() => usize::MAX,
        Format::Yaml => body.len().saturating_mul(YAML_FACTOR),
        Format::Json | Format::Protobuf => body.len(),
    }
}

/// Half of what the kernel knows: such a thread gets a tenth of what one that answers gets.
const BEHIND_OTHERS: i32 = 10;

pub(crate) struct Offload {
    turns: Arc<Semaphore>,
}

impl Default for Offload {
    /// Half of the processors, so that the other half answers.
    fn default() -> Offload {
        let processors = thread::available_parallelism().map_or(1, usize::from);
        Offload { turns: Arc::new(Semaphore::new((processors / 2).max(1))) }
    }
}

impl Offload {
    /// Does `work` on something of that length: at once if it is short.
    pub(crate) async fn run<T>(&self, length: usize, work: impl FnOnce() -> T + Send + 'static) -> T
    where
        T: Send + 'static,
    {
        if length <= AT_ONCE_BYTES {
            return work();
        }
        let turn = Arc::clone(&self.turns).acquire_owned().await.expect("it is never closed");
        let (tell, told) = oneshot::channel();
        let compute = move || {
            // A thread of its own, since it cannot take this back. Where it is forbidden, all are equal.
            let _ = rustix::process::nice(BEHIND_OTHERS);
            let done = panic::catch_unwind(AssertUnwindSafe(work));
            drop(turn);
            // Nobody listens if the request was given up.
            let _ = tell.send(done);
        };
        let begun = thread::Builder::new().name("keelson-long".to_owned()).spawn(compute);
        // This request fails alone: the edge catches it.
        begun.expect("the system gives a thread for a long computation");
        match told.await {
            Ok(Ok(done)) => done,
            Ok(Err(panicked)) => panic::resume_unwind(panicked),
            Err(_) => future::pending().await,
        }
    }
}
