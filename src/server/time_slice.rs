//! Short time slices for the threads that a write waits for.
//!
//! From Linux 6.12 on, a thread that wakes with a shorter slice than the running one takes the core at once. Its share of the
//! time stays the same. Earlier kernels ignore the value.
//!
//! # Invariants
//! - A policy or a raised priority that the operator has chosen is left alone.
//! - Threads that are started later have the usual slice.
//!
//! Source: sched_setattr(2); Linux `Documentation/scheduler/sched-eevdf.rst`.

use std::io;
use std::time::Duration;

/// The log's writer hands blocks to the disk, and publishes a lone write. The kernel takes no shorter slice.
pub(super) const LOG: Duration = Duration::from_micros(100);
/// A thread of the client port comes after it, and before Raft's bookkeeping and RocksDB.
pub(super) const CLIENTS: Duration = Duration::from_micros(300);

/// Asks for a slice for the calling thread. A refusal costs only latency.
pub(super) fn shorten(slice: Duration) {
    if let Err(error) = request(slice) {
        tracing::debug!(%error, "the thread keeps the usual time slice");
    }
}

fn request(slice: Duration) -> io::Result<()> {
    let mut attributes = current()?;
    if attributes.sched_policy != libc::SCHED_OTHER as u32 || attributes.sched_nice < 0 {
        return Ok(());
    }
    attributes.sched_runtime = slice.as_nanos() as u64;
    attributes.sched_flags |= libc::SCHED_FLAG_RESET_ON_FORK as u64;
    // SAFETY: the kernel reads `size` bytes of `attributes`, and has itself set `size` to no more than the struct has.
    checked(unsafe { libc::syscall(libc::SYS_sched_setattr, 0, &raw const attributes, 0) })
}

fn current() -> io::Result<libc::sched_attr> {
    // SAFETY: the struct has only integers.
    let mut attributes: libc::sched_attr = unsafe { std::mem::zeroed() };
    let size = size_of::<libc::sched_attr>();
    // SAFETY: the kernel writes at most `size` bytes to `attributes`.
    checked(unsafe { libc::syscall(libc::SYS_sched_getattr, 0, &raw mut attributes, size, 0) })?;
    Ok(attributes)
}

fn checked(result: libc::c_long) -> io::Result<()> {
    if result < 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_thread_keeps_its_priority_and_does_not_pass_its_slice_on() {
        if current().is_err() {
            return keelson_testkit::skip("sched_getattr, which this sandbox refuses");
        }
        let on_thread = std::thread::spawn(|| {
            let before = current().unwrap();
            let nice = rustix::process::nice(1).expect("a priority can be lowered");
            shorten(CLIENTS);
            let (own, later) = (current().unwrap(), std::thread::spawn(current).join().unwrap().unwrap());
            assert_eq!((own.sched_nice, own.sched_policy), (nice, before.sched_policy));
            assert_eq!((later.sched_nice, later.sched_runtime), (nice, before.sched_runtime));
            // A kernel without slices by request reports none.
            if before.sched_runtime > 0 && before.sched_policy == libc::SCHED_OTHER as u32 && nice >= 0 {
                assert_eq!(u128::from(own.sched_runtime), CLIENTS.as_nanos());
            }
        });
        on_thread.join().unwrap();
    }
}
