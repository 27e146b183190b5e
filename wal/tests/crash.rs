//! Crashes at every operation of seeded workloads: the exact image a power cut leaves is opened again and
//! compared with the model.
//!
//! What must hold: the recovered log equals the model after the last group whose write returned, or after the
//! one that was in flight. Nothing else: no acknowledged operation is missing, no part of a group is there.

use keelson_wal::disk::{Crash, Fault, OpKind};
use keelson_wal::{Op, OpenError, SimDisk, WalError};

use crate::common::*;

/// The states the disk may be in.
#[derive(Clone, Default)]
struct Candidates {
    durable: Model,
    in_flight: Option<Model>,
    reached: Reached,
}

/// How often the interesting places were reached: a test that never gets there proves nothing.
#[derive(Clone, Copy, Default, Debug)]
struct Reached {
    torn: u32,
    in_flight_survived: u32,
    in_flight_lost: u32,
    recycled: u32,
    rolled: u32,
    purged_all: u32,
}

/// One life of a process: opens, runs groups until something fails or `groups` are done.
/// Returns whether everything went well.
fn live(disk: &SimDisk, random: &mut Random, candidates: &mut Candidates, groups: usize) -> bool {
    let (mut wal, recovered) = match open(disk) {
        Ok(opened) => opened,
        Err(OpenError::Wal(_)) => return false,
        Err(other) => panic!("a crash must never look like damage: {other}"),
    };
    let found = observe(&wal, &recovered);
    assert!(
        found == candidates.durable || candidates.in_flight.as_ref() == Some(&found),
        "recovered {found:#?}\n is neither durable {:#?}\n nor in flight {:#?}",
        candidates.durable,
        candidates.in_flight,
    );
    let reached = &mut candidates.reached;
    reached.torn += u32::from(recovered.cut.is_some());
    if candidates.in_flight.as_ref().is_some_and(|in_flight| *in_flight != candidates.durable) {
        reached.in_flight_survived += u32::from(found != candidates.durable);
        reached.in_flight_lost += u32::from(found == candidates.durable);
    }
    candidates.durable = found;
    candidates.in_flight = None;
    let mut accepted = candidates.durable.clone();
    for _ in 0..groups {
        match random.below(6) {
            0 => {
                if wal.prepare().is_err() {
                    return false;
                }
            }
            1 => {
                candidates.in_flight = Some(accepted.clone());
                if wal.seal().is_err() {
                    return false;
                }
                candidates.durable = accepted.clone();
                candidates.in_flight = None;
            }
            _ => {
                let ops = random_group(random, &accepted);
                accepted = accepted.after(&ops);
                let durable = ops.iter().any(Op::needs_sync);
                if durable {
                    candidates.in_flight = Some(accepted.clone());
                }
                match wal.write(&ops) {
                    Ok(()) if durable => {
                        candidates.durable = accepted.clone();
                        candidates.in_flight = None;
                        let last = accepted.entries.keys().next_back().copied();
                        let purged = accepted.purged.as_ref().map(|(through, _)| *through);
                        assert_eq!(wal.durable_through(), last.or(purged));
                        candidates.reached.purged_all += u32::from(last.is_none() && purged.is_some());
                    }
                    Ok(()) => {}
                    Err(_) => return false,
                }
            }
        }
    }
    true
}

/// Several lives, each ended by `end(disk)`, with a fault at a seeded operation of each.
fn lives(seed: u64, first_cut: Option<u64>) -> Reached {
    let mut random = Random(seed);
    let mut disk = SimDisk::new(seed);
    let mut candidates = Candidates::default();
    for life in 0..5 {
        let at = match (life, first_cut) {
            (0, Some(cut)) => cut,
            _ => disk.ops() + random.below(120),
        };
        disk.inject(at, Fault::PowerCut);
        disk.set_trace(true);
        live(&disk, &mut random, &mut candidates, 30);
        for op in disk.take_trace().iter().filter(|op| op.kind == OpKind::Rename) {
            let spare = op.path.extension().is_some_and(|extension| extension == "spare");
            candidates.reached.recycled += u32::from(spare);
            candidates.reached.rolled += 1;
        }
        let how = match random.below(8) {
            0 => Crash::LoseAll,
            1 => Crash::KeepAll,
            _ => Crash::Seeded,
        };
        disk = disk.crash(how);
    }
    assert!(live(&disk, &mut random, &mut candidates, 10), "without faults the log works");
    candidates.reached
}

#[test]
fn power_cut_at_every_operation_of_a_workload() {
    for seed in 0..3 {
        // How many operations the first life has without a cut.
        let disk = SimDisk::new(seed);
        assert!(live(&disk, &mut Random(seed), &mut Candidates::default(), 30));
        for cut in 0..disk.ops() {
            lives(seed, Some(cut));
        }
    }
}

#[test]
fn power_cuts_at_seeded_operations() {
    // More for a long run: WAL_CRASH_SEEDS=100000 cargo test -p keelson-wal --test wal crash:: --profile checked
    let seeds = std::env::var("WAL_CRASH_SEEDS").map_or(400, |text| text.parse().expect("a number of seeds"));
    let mut sum = Reached::default();
    for seed in 1000..1000 + seeds {
        let reached = lives(seed, None);
        sum.torn += reached.torn;
        sum.in_flight_survived += reached.in_flight_survived;
        sum.in_flight_lost += reached.in_flight_lost;
        sum.recycled += reached.recycled;
        sum.rolled += reached.rolled;
        sum.purged_all += reached.purged_all;
    }
    let Reached { torn, in_flight_survived, in_flight_lost, recycled, rolled, purged_all } = sum;
    let least = [torn, in_flight_survived, in_flight_lost, recycled, rolled, purged_all].into_iter().min();
    assert!(least > Some(50), "some place was hardly reached: {sum:?}");
    println!("{sum:?}");
}

/// An error of any single operation: everything afterwards fails until the log is opened again, and what is
/// then recovered survives a power cut that follows at once, although the failed sync has made the system
/// forget which pages are dirty.
#[test]
fn io_error_at_every_operation_latches_and_recovers() {
    for seed in 0..3 {
        let disk = SimDisk::new(seed);
        assert!(live(&disk, &mut Random(seed), &mut Candidates::default(), 30));
        for at in 0..disk.ops() {
            let disk = SimDisk::new(seed);
            disk.inject(at, Fault::Io);
            let mut candidates = Candidates::default();
            let mut random = Random(seed);
            assert!(!live(&disk, &mut random, &mut candidates, 30), "operation {at} failed unnoticed");
            // The process is started again on the same machine.
            assert!(live(&disk, &mut random, &mut candidates, 0));
            let recovered = candidates.durable.clone();
            let disk = disk.crash(Crash::LoseAll);
            let (wal, again) = open(&disk).unwrap();
            assert_eq!(observe(&wal, &again), recovered, "what recovery reported must be durable");
        }
    }
}

/// A full disk at any single operation ends the log or is weathered; what was acknowledged is there either way.
#[test]
fn no_space_at_every_operation_loses_nothing() {
    let (mut ended, mut weathered) = (0, 0);
    for seed in 0..3 {
        let disk = SimDisk::new(seed);
        assert!(live(&disk, &mut Random(seed), &mut Candidates::default(), 30));
        for at in 0..disk.ops() {
            let disk = SimDisk::new(seed);
            disk.inject(at, Fault::NoSpace);
            let mut candidates = Candidates::default();
            let mut random = Random(seed);
            match live(&disk, &mut random, &mut candidates, 30) {
                true => weathered += 1,
                false => ended += 1,
            }
            let disk = disk.crash(Crash::Seeded);
            assert!(live(&disk, &mut random, &mut candidates, 10));
        }
    }
    assert!(ended > 50 && weathered > 20, "{ended} {weathered}");
}

/// Found by 20,000 seeds of the test above: a first start that was cut off left `1.new` empty, the second removed
/// and created it again, and a crash that undid the removal but kept the renaming to `1.wal` brought the empty
/// file up as a damaged segment. Names that are used again are now removed durably first.
#[test]
fn first_starts_that_are_cut_off_again_and_again() {
    for seed in 0..3000 {
        let mut random = Random(seed);
        let mut disk = SimDisk::new(seed);
        for _ in 0..4 {
            disk.inject(disk.ops() + random.below(12), Fault::PowerCut);
            match open(&disk) {
                Ok(_) | Err(OpenError::Wal(_)) => {}
                Err(other) => panic!("seed {seed}: {other}"),
            }
            disk = disk.crash(Crash::Seeded);
        }
        assert_eq!(open(&disk).unwrap().1.last_index, None);
    }
}

/// A disk that cannot be read is not a damaged log.
#[test]
fn a_read_error_while_opening_is_reported_as_such() {
    let disk = SimDisk::new(6);
    open(&disk).unwrap().0.write(&[Op::Append(entries(1, 30, 1, 700))]).unwrap();
    let before = disk.reads();
    open(&disk).unwrap();
    let reads = disk.reads() - before;
    assert!(reads > 3);
    for at in 0..reads {
        disk.inject_read_error(disk.reads() + at);
        let error = open(&disk).map(|_| ()).unwrap_err();
        assert!(matches!(error, OpenError::Wal(WalError::Io { operation: "read", .. })), "{error}");
    }
    open(&disk).unwrap();
}

#[test]
fn after_an_error_every_call_fails_with_the_first_error() {
    let disk = SimDisk::new(1);
    let (mut wal, _) = open(&disk).unwrap();
    wal.write(&[Op::Append(entries(1, 4, 1, 100))]).unwrap();
    disk.inject(disk.ops() + 1, Fault::Io);
    let first = wal.write(&[Op::Vote(blob("v"))]).unwrap_err();
    assert!(
        matches!(&first, WalError::Io { operation: "fdatasync", source, .. } if source.raw_os_error() == Some(5))
    );
    let ops = disk.ops();
    for error in [
        wal.write(&[Op::Vote(blob("w"))]).unwrap_err(),
        wal.write(&[Op::Committed(blob("c"))]).unwrap_err(),
        wal.seal().unwrap_err(),
    ] {
        assert_eq!(error.to_string(), first.to_string());
    }
    assert!(wal.take_prepare_job().is_none());
    assert_eq!(disk.ops(), ops, "a failed sync is never tried again");
}

/// etcd issue 14370: a single member answered a client before its log was synced, so a power cut took an
/// acknowledged write. Here an append has returned only if it survives the harshest crash.
#[test]
fn etcd_14370_no_acknowledgement_before_the_sync() {
    for seed in 0..50 {
        let disk = SimDisk::new(seed);
        let (mut wal, _) = open(&disk).unwrap();
        let mut acknowledged = 0;
        disk.inject(disk.ops() + seed, Fault::PowerCut);
        for index in 1..100 {
            if wal.write(&[Op::Append(entries(index, index + 1, 1, 200))]).is_err() {
                break;
            }
            acknowledged = index;
        }
        let (_, recovered) = open(&disk.crash(Crash::LoseAll)).unwrap();
        assert_eq!(recovered.last_index.unwrap_or(0), acknowledged);
    }
}

/// A group is one write and one sync, whatever is in it.
#[test]
fn a_group_is_one_write_and_one_sync() {
    let disk = SimDisk::new(3);
    let (mut wal, _) = open(&disk).unwrap();
    wal.prepare().unwrap();
    disk.set_trace(true);
    wal.write(&[
        Op::Append(entries(1, 5, 1, 100)),
        Op::Vote(blob("v")),
        Op::Truncate { after: Some(2) },
        Op::Append(entries(3, 5, 2, 100)),
        Op::Committed(blob("c")),
    ])
    .unwrap();
    let kinds: Vec<OpKind> = disk.take_trace().iter().map(|op| op.kind).collect();
    assert_eq!(kinds, [OpKind::Write, OpKind::Sync]);
    wal.write(&[
        Op::Committed(blob("d")),
        Op::Truncate { after: Some(3) },
        Op::Purge { through: 2, position: blob("p") },
        Op::Append(Vec::new()),
    ])
    .unwrap();
    assert!(disk.take_trace().is_empty(), "operations that need no durability wait for the next block");
    wal.seal().unwrap();
    let kinds: Vec<OpKind> = disk.take_trace().iter().map(|op| op.kind).collect();
    assert_eq!(kinds, [OpKind::Write, OpKind::Sync]);
    assert_eq!(wal.seal().unwrap(), None, "a sealed log needs no second seal");
    let (wal, recovered) = {
        drop(wal);
        open(&disk.crash(Crash::LoseAll)).unwrap()
    };
    assert_eq!(wal.reader().range(), 3..4);
    assert_eq!(recovered.committed, Some(blob("d")));
    assert_eq!(recovered.purged, Some((2, blob("p"))));
}

/// A process that is killed between write and sync leaves a block in the page cache. The next start reads it
/// as part of the log, so it must make it durable before it answers for it.
#[test]
fn what_a_killed_process_left_in_the_cache_is_made_durable_at_open() {
    let disk = SimDisk::new(4);
    let (mut wal, _) = open(&disk).unwrap();
    wal.write(&[Op::Append(entries(1, 3, 1, 300))]).unwrap();
    assert_eq!(wal.stage(&[Op::Append(entries(3, 5, 1, 3000))]).unwrap(), keelson_wal::Stage::Written);
    drop(wal);
    let (wal, recovered) = open(&disk).unwrap();
    assert_eq!(recovered.last_index, Some(4));
    drop(wal);
    let (_, recovered) = open(&disk.crash(Crash::LoseAll)).unwrap();
    assert_eq!(recovered.last_index, Some(4));
}

#[test]
fn two_handles_cannot_open_one_log() {
    let disk = SimDisk::new(5);
    let first = open(&disk).unwrap();
    assert!(matches!(open(&disk), Err(OpenError::Locked { .. })));
    drop(first);
    open(&disk).unwrap();
}
