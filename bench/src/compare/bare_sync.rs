//! The least that a durable put can take on a disk: a loop of one small write and one `fdatasync`.
//!
//! The file is written and synced beforehand, so that no sync changes metadata. The loop runs through the page cache, as
//! etcd's log does, and past it, as Keelson's does.
//!
//! # Invariants
//! - The faster of the two ways counts, for every server: none is excused for its way of writing.
//! - The loop runs on the cores of the servers, while none of them runs.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::{FileExt as _, OpenOptionsExt as _};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::fs::OFlags;
use rustix::io::Errno;

use crate::clock::Clock;
use crate::figures::{Figures, Metric};

/// One sector, which holds a put of the comparison.
const WRITE_BYTES: usize = 512;
const PAGE_BYTES: usize = 4096;
const FILE_BYTES: usize = 1 << 20;
/// The length of one loop: about a thousand syncs on a fast disk.
const LOOP_FOR: Duration = Duration::from_millis(150);

/// Times of single writes with their sync.
#[derive(Debug, Default)]
pub(super) struct BareSyncs {
    cached: Vec<Duration>,
    /// Empty where the file system refuses direct access.
    direct: Vec<Duration>,
}

impl BareSyncs {
    /// Runs both loops once more in `directory`, and blocks meanwhile.
    pub(super) fn measure(&mut self, directory: &Path, cores: Option<&str>) -> io::Result<()> {
        // A thread of its own, so that the load generator stays on its core.
        std::thread::scope(|scope| {
            let loops = scope.spawn(|| {
                if let Some(cores) = cores {
                    pin_thread(cores)?;
                }
                self.cached.extend(sync_loop(directory, OFlags::empty())?);
                match sync_loop(directory, OFlags::DIRECT) {
                    Ok(times) => self.direct.extend(times),
                    Err(error) if error.raw_os_error() == Some(Errno::INVAL.raw_os_error()) => {}
                    Err(error) => return Err(error),
                }
                Ok(())
            });
            loops.join().expect("the loops do not panic")
        })
    }

    /// Adds the median of the faster loop to the figures of puts, and how far their median lies above it.
    pub(super) fn add_to(mut self, figures: &mut Figures) {
        let Some(bare) = median(&mut self.cached).into_iter().chain(median(&mut self.direct)).min() else {
            return;
        };
        let bare_us = bare.as_nanos() as f64 / 1e3;
        figures.set(Metric::BareSync, bare_us);
        figures.set(Metric::AboveSync, figures.get(Metric::LatencyP50).map_or(f64::NAN, |put| put - bare_us));
    }
}

fn median(times: &mut [Duration]) -> Option<Duration> {
    times.sort_unstable();
    times.get(times.len() / 2).copied()
}

/// Moves the calling thread to `cores`, which are in the syntax of `taskset`.
fn pin_thread(cores: &str) -> io::Result<()> {
    let thread = std::fs::read_link("/proc/thread-self")?;
    let id = thread.file_name().ok_or_else(|| io::Error::other("/proc/thread-self names no thread"))?;
    let output = Command::new("taskset").args(["-p", "-c", cores]).arg(id).output()?;
    if output.status.success() {
        return Ok(());
    }
    Err(io::Error::other(String::from_utf8_lossy(&output.stderr).trim().to_owned()))
}

/// The time of each turn of one loop, at least one, on a new file that is opened with `flags`.
fn sync_loop(directory: &Path, flags: OFlags) -> io::Result<Vec<Duration>> {
    let prepared = tempfile::NamedTempFile::new_in(directory)?;
    write_zeros(prepared.as_file())?;
    let file = OpenOptions::new().write(true).custom_flags(flags.bits() as i32).open(prepared.path())?;
    // Direct access needs aligned memory.
    let memory = vec![b'k'; PAGE_BYTES + WRITE_BYTES];
    let sector = &memory[memory.as_ptr().align_offset(PAGE_BYTES)..][..WRITE_BYTES];
    let mut times = Vec::new();
    let clock = Clock::start();
    while times.is_empty() || clock.elapsed() < LOOP_FOR {
        let turn = Clock::start();
        file.write_all_at(sector, (times.len() * WRITE_BYTES % FILE_BYTES) as u64)?;
        file.sync_data()?;
        times.push(turn.elapsed());
    }
    Ok(times)
}

/// Page by page: one large write would be cached in large folios, which make each small write dearer.
fn write_zeros(file: &File) -> io::Result<()> {
    for offset in (0..FILE_BYTES).step_by(PAGE_BYTES) {
        file.write_all_at(&[0; PAGE_BYTES], offset as u64)?;
    }
    file.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The bare sync and the time above it, in microseconds, for a put of 400.
    fn beside_a_put(cached: &[u64], direct: &[u64]) -> (Option<f64>, Option<f64>) {
        let times = |micros: &[u64]| micros.iter().copied().map(Duration::from_micros).collect();
        let mut figures = Figures::default();
        figures.set(Metric::LatencyP50, 400.0);
        BareSyncs { cached: times(cached), direct: times(direct) }.add_to(&mut figures);
        (figures.get(Metric::BareSync), figures.get(Metric::AboveSync))
    }

    #[test]
    fn a_put_is_measured_from_the_median_of_the_faster_loop() {
        assert_eq!(beside_a_put(&[120, 9_000, 10], &[100, 90, 5_000]), (Some(100.0), Some(300.0)));
        assert_eq!(beside_a_put(&[80], &[100]), (Some(80.0), Some(320.0)));
        assert_eq!(beside_a_put(&[120], &[]), (Some(120.0), Some(280.0)), "no direct access");
        assert_eq!(beside_a_put(&[], &[]), (None, None));
    }

    #[test]
    fn the_loops_give_times_and_leave_no_file() {
        let directory = tempfile::tempdir().expect("a directory");
        let mut syncs = BareSyncs::default();
        syncs.measure(directory.path(), None).expect("a writable directory");
        assert!(!syncs.cached.is_empty());
        assert_eq!(std::fs::read_dir(directory.path()).expect("a directory").count(), 0);
        assert!(syncs.measure(&directory.path().join("missing"), None).is_err());
    }
}
