//! Runs long computations on low-priority threads, away from those that serve requests.
//!
//! # Invariants
//! - Large bodies wait for each other; other requests never wait for them, not even for the CPU.
//! - A cancelled request releases its permit only when its computation has ended.
//!
//! Source: CVE-2019-11253; upstream relies on Go's preemptive scheduler.

use std::future;
use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;
use std::thread;

use futures::channel::oneshot;
use keelson_schema::codec::Format;
use memchr::memchr;
use tokio::sync::Semaphore;

/// The largest body decoded inline: about half a millisecond of JSON.
const INLINE_BYTES_MAX: usize = 64 << 10;
/// The cost of YAML relative to JSON.
const YAML_FACTOR: usize = 8;

/// The cost of decoding a body, in bytes of JSON.
pub(crate) fn length(format: Format, body: &[u8]) -> usize {
    match format {
        // Aliases can expand a short document into a huge one.
        Format::Yaml if memchr(b'&', body).is_some() && memchr(b'*', body).is_some() => usize::MAX,
        Format::Yaml => body.len().saturating_mul(YAML_FACTOR),
        Format::Json | Format::Protobuf => body.len(),
    }
}

/// Half of the kernel's range: such a thread gets a tenth of the CPU time of a serving thread.
const NICENESS: i32 = 10;

pub(crate) struct Offload {
    permits: Arc<Semaphore>,
}

impl Default for Offload {
    /// Half of the CPUs, so that the other half serves requests.
    fn default() -> Offload {
        let processors = thread::available_parallelism().map_or(1, usize::from);
        Offload { permits: Arc::new(Semaphore::new((processors / 2).max(1))) }
    }
}

impl Offload {
    /// Runs `work` on an input of this length; inline if it is short.
    pub(crate) async fn run<T>(&self, length: usize, work: impl FnOnce() -> T + Send + 'static) -> T
    where
        T: Send + 'static,
    {
        if length <= INLINE_BYTES_MAX {
            return work();
        }
        let turn = Arc::clone(&self.permits).acquire_owned().await.expect("it is never closed");
        let (tell, told) = oneshot::channel();
        let compute = move || {
            // A new thread, since niceness cannot be lowered again. If the call is forbidden, the priority stays equal.
            let _ = rustix::process::nice(NICENESS);
            let done = panic::catch_unwind(AssertUnwindSafe(work));
            drop(turn);
            // The receiver is gone if the request was cancelled.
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
