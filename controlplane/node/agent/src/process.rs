//! Processes that are not children of this one: finding, awaiting and stopping them.
//!
//! # Invariants
//! - Signals go through a pidfd, so a reused PID never gets one.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;
use std::time::Duration;

use keelson_client::Clock;
use rustix::process::{Pid, PidfdFlags, PidfdGetfdFlags, Signal};
use tokio::io::Interest;
use tokio::io::unix::AsyncFd;

const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// A killed process may first have to finish a write to a slow disk.
const KILL_TIME: Duration = Duration::from_secs(10);

/// A running process.
#[derive(Debug)]
pub(crate) struct Process {
    pub(crate) pid: Pid,
    handle: AsyncFd<OwnedFd>,
}

impl Process {
    /// None if it has ended.
    pub(crate) fn open(pid: Pid) -> Option<Process> {
        let handle = rustix::process::pidfd_open(pid, PidfdFlags::empty()).ok()?;
        // SAFETY: an `OwnedFd` keeps its one descriptor open for as long as it lives.
        let handle = unsafe { AsyncFd::register_with_interest(handle, Interest::READABLE) }.ok()?;
        Some(Process { pid, handle })
    }

    /// The processes of root whose program's name begins with `program`, and which have `flag` followed by `value`.
    pub(crate) fn find(program: &str, flag: &str, value: &Path) -> Vec<Process> {
        let is_wanted = |pid: &Pid| {
            let line = command_line(*pid);
            let words: Vec<&OsStr> = line.split(|byte| *byte == 0).map(OsStr::from_bytes).collect();
            let name = words.first().and_then(|first| Path::new(first).file_name()).unwrap_or_default();
            name.as_bytes().starts_with(program.as_bytes())
                && words.windows(2).any(|pair| pair[0] == flag && pair[1] == value)
                && rustix::fs::stat(format!("/proc/{pid}")).is_ok_and(|found| found.st_uid == 0)
        };
        let entries = fs::read_dir("/proc").into_iter().flatten().flatten();
        let pids = entries.filter_map(|entry| Pid::from_raw(entry.file_name().to_str()?.parse().ok()?));
        // Again with the pidfd open: the PID may have been reused meanwhile.
        pids.filter(is_wanted).filter_map(Process::open).filter(|found| is_wanted(&found.pid)).collect()
    }

    /// Copies of its descriptors, in their order; none before Linux 5.6.
    pub(crate) fn descriptors(&self) -> io::Result<impl Iterator<Item = OwnedFd>> {
        Ok(fs::read_dir(format!("/proc/{}/fd", self.pid))?.filter_map(|entry| {
            let number = entry.ok()?.file_name().to_str()?.parse().ok()?;
            rustix::process::pidfd_getfd(self.handle.get_ref(), number, PidfdGetfdFlags::empty()).ok()
        }))
    }

    /// Completes when it has ended.
    pub(crate) async fn ended(&self) {
        // An error means that the runtime is shutting down.
        drop(self.handle.readable().await);
    }

    /// Asks it to end, and kills it after `grace`.
    pub(crate) async fn stop(&self, clock: &dyn Clock, grace: Duration) {
        for (signal, time) in [(Signal::TERM, grace), (Signal::KILL, KILL_TIME)] {
            // An error means that it has ended.
            let _ = rustix::process::pidfd_send_signal(self.handle.get_ref(), signal);
            if within(clock, time, self.ended()).await.is_some() {
                return;
            }
        }
    }
}

fn command_line(pid: Pid) -> Vec<u8> {
    fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default()
}

/// A process for a message: its PID and the beginning of its command line.
pub(crate) fn describe(pid: Pid) -> String {
    let line = command_line(pid);
    let words: Vec<_> = line.split(|byte| *byte == 0).take(3).map(String::from_utf8_lossy).collect();
    format!("process {pid} ({})", words.join(" ").trim())
}

/// The result of a future, unless `time` is over first.
pub(crate) async fn within<F: Future>(clock: &dyn Clock, time: Duration, future: F) -> Option<F::Output> {
    tokio::select! {
        biased;
        output = future => Some(output),
        () = clock.sleep(time) => None,
    }
}

/// Polls a condition; false if it does not hold within `time`.
pub(crate) async fn wait_until(clock: &dyn Clock, time: Duration, mut holds: impl FnMut() -> bool) -> bool {
    let deadline = clock.uptime() + time;
    while !holds() {
        if clock.uptime() >= deadline {
            return false;
        }
        clock.sleep(POLL_INTERVAL).await;
    }
    true
}

/// The delays between the starts of a child that keeps ending.
#[derive(Debug, Default)]
pub(crate) struct RestartDelay(Duration);

impl RestartDelay {
    const FIRST: Duration = Duration::from_secs(1);
    const MAX: Duration = Duration::from_secs(30);
    /// A run of this length was a good one.
    const STABLE: Duration = Duration::from_secs(10);

    /// The delay after a run of a length: none at first and after a good run, then 1 s, doubling to 30 s.
    pub(crate) fn after(&mut self, run: Duration) -> Duration {
        let delay = if run >= Self::STABLE { Duration::ZERO } else { self.0 };
        self.0 = (delay * 2).clamp(Self::FIRST, Self::MAX);
        delay
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_delay_grows_until_a_run_lasts() {
        let mut delay = RestartDelay::default();
        let delays =
            [0, 0, 1, 0, 0, 0, 0, 0, 60, 0].map(|run| delay.after(Duration::from_secs(run)).as_secs());
        assert_eq!(delays, [0, 1, 2, 4, 8, 16, 30, 30, 0, 1]);
    }
}
