//! The writer that polls the disk: its groups are as durable as the others, and its failures as final.

use std::sync::mpsc::{Sender, channel};
use std::time::Duration;

use keelson_wal::disk::{Crash, Fault};
use keelson_wal::writer::{Begin, Observer, SyncSample, Writer, writer};
use keelson_wal::{Disk, Op, Options, RealDisk, SimDisk, Wal, WalError, WriterHandle, WriterOptions};

use crate::common::*;

const GROUPS: u64 = 24;

/// A writer whose clock stands still, so that every group but the first is polled.
fn polling<D: Disk>(wal: Wal<D>) -> (Writer<D>, WriterHandle) {
    let clock = Box::new(|| Duration::ZERO);
    writer(
        wal,
        WriterOptions { busy_poll: true, clock, on_fatal: Box::new(|_| {}), ..WriterOptions::default() },
    )
}

/// Writes the entry `index` as a group of its own, and gives its completion's result.
fn append<D: Disk>((writer, handle): &mut (Writer<D>, WriterHandle), index: u64) -> Result<(), WalError> {
    let (sender, done) = channel();
    let op = Op::Append(entries(index, index + 1, 1, 700));
    handle.submit(op, Some(Box::new(move |result| sender.send(result).unwrap())));
    if writer.begin() == Begin::Written {
        writer.finish();
    }
    done.try_recv().expect("the group is complete")
}

#[test]
fn a_fault_at_any_operation_loses_nothing_acknowledged() {
    for fault in [Fault::PowerCut, Fault::Io] {
        let mut polled_failures = 0;
        for after in 0..2 * GROUPS {
            let disk = SimDisk::new(after);
            let mut log = polling(open(&disk).unwrap().0);
            disk.inject(disk.ops() + after, fault);
            let failed = (1..=GROUPS).find_map(|index| Some((index, append(&mut log, index).err()?)));
            let (index, error) = failed.expect("a group meets the fault");
            polled_failures += u64::from(matches!(error, WalError::Io { operation: "write and sync", .. }));
            assert!(append(&mut log, index).is_err(), "the first error is final");
            drop(log);
            let disk = disk.crash(if after % 2 == 0 { Crash::LoseAll } else { Crash::Seeded });
            let (wal, recovered) = open(&disk).unwrap();
            assert!(recovered.last_index.unwrap_or(0) + 1 >= index, "{fault:?} after {after}");
            assert_eq!(wal.read(1..index, u64::MAX).unwrap(), entries(1, index, 1, 700));
        }
        assert!(polled_failures >= GROUPS, "{polled_failures} faults met a polled group");
    }
}

struct Samples(Sender<SyncSample>);

impl Observer for Samples {
    fn synced(&mut self, sample: &SyncSample) {
        self.0.send(*sample).unwrap();
    }
}

#[test]
fn a_polled_group_is_one_write_and_one_sync_whose_time_counts_as_the_syncs() {
    for (busy_poll, write_us, sync_us) in [(true, 0, 20), (false, 10, 10)] {
        let disk = SimDisk::new(1);
        let (sender, samples) = channel();
        let ticking = disk.clone();
        let clock = Box::new(move || Duration::from_micros(10 * ticking.ops()));
        let options =
            WriterOptions { busy_poll, clock, observer: Box::new(Samples(sender)), ..Default::default() };
        let mut log = writer(open(&disk).unwrap().0, options);
        (1..=2).for_each(|index| append(&mut log, index).unwrap());
        let last = samples.try_iter().last().unwrap();
        assert_eq!((last.write_duration.as_micros(), last.duration.as_micros()), (write_us, sync_us));
        assert_eq!(last.is_polled, busy_poll);
    }
}

#[test]
fn polled_groups_reach_the_real_disk_across_segments() {
    let root = tempfile::tempdir().unwrap();
    let options = || Options { segment_bytes: 64 << 10, first_segment_bytes: 64 << 10, ..options(1) };
    let mut log = polling(Wal::open(RealDisk, root.path(), options()).unwrap().0);
    (1..200).for_each(|index| append(&mut log, index).unwrap());
    drop(log);
    let (wal, recovered) = Wal::open(RealDisk, root.path(), options()).unwrap();
    assert_eq!(recovered.cut, None);
    assert_eq!(wal.read(1..200, u64::MAX).unwrap(), entries(1, 200, 1, 700));
}
