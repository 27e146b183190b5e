//! The buffer on a real database against a map, with every step of a drain taken by hand.

use std::collections::BTreeMap;

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::*;
use crate::engine::rocks::{RocksEngine, RocksOptions, RocksSnapshot};
use crate::engine::{CursorOptions, EngineBatch, EngineCursor, EngineSnapshot, KvEngine};

const FAMILIES: [Family; 2] = [Family::Latest, Family::Hist];

type Model = BTreeMap<(Family, Vec<u8>), Vec<u8>>;
/// A key, an upper bound, and a bit for the direction of each step.
type Probe = (Vec<u8>, Option<Vec<u8>>, u32);

#[derive(Clone, Debug)]
enum Step {
    /// Changes with the lengths of their values.
    Write(Vec<(Family, Vec<u8>, Option<usize>)>),
    Freeze,
    Drain,
    /// Keeps a snapshot, and reads it at once or only when its indexes have moved on.
    Hold {
        read: bool,
    },
}

/// Keys that end before, at and after the ends of the words by which they are sorted, with zeros like their padding.
fn key() -> impl Strategy<Value = Vec<u8>> + Clone {
    let tail = prop::collection::vec(prop::sample::select(vec![0u8, b'k', 0xff]), 0..4);
    (prop::sample::select(vec![1, 5, 13]), tail).prop_map(|(len, tail)| [vec![b'k'; len], tail].concat())
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let write = |count, len| {
        let change = (prop::sample::select(FAMILIES.to_vec()), key(), prop::option::weighted(0.7, len));
        prop::collection::vec(change, count).prop_map(Step::Write)
    };
    let step = prop_oneof![
        10 => write(1..8usize, 0..9usize),
        3 => write(100..300, 0..9),
        2 => write(1..3, 4000..9000),
        2 => Just(Step::Freeze),
        2 => Just(Step::Drain),
        6 => any::<bool>().prop_map(|read| Step::Hold { read }),
    ];
    prop::collection::vec(step, 1..50)
}

/// From each probe, walks in a pattern that turns often, and compares every row.
fn check(snapshot: &RocksSnapshot, model: &Model, probes: &[Probe]) {
    for family in FAMILIES {
        let all =
            model.iter().filter(|((of, _), _)| *of == family).map(|((_, key), value)| (&key[..], &value[..]));
        let mut cursor = snapshot.cursor(family, CursorOptions::default());
        cursor.seek(&[]);
        for (key, value) in all.clone() {
            assert_eq!(cursor.item(), Some((key, value)));
            assert_eq!(snapshot.get(family, key, |found| found == value).unwrap(), Some(true));
            cursor.next();
        }
        assert_eq!(cursor.item(), None);
        for (from, upper, turns) in probes {
            let found = snapshot.get(family, from, <[u8]>::to_vec).unwrap();
            assert_eq!(found.as_ref(), model.get(&(family, from.clone())));
            let upper = upper.as_deref().map(|upper| upper.max(from));
            let rows: Vec<_> =
                all.clone().filter(|(key, _)| upper.is_none_or(|upper| *key < upper)).collect();
            let mut cursor = snapshot.cursor(family, CursorOptions { upper, bulk: false });
            let first = rows.partition_point(|(key, _)| *key < &from[..]);
            for start in 0..3 {
                match start {
                    0 => cursor.seek(from),
                    1 => cursor.seek_before(Some(from)),
                    _ => cursor.seek_before(upper),
                }
                let mut at = [first, first.wrapping_sub(1), rows.len().wrapping_sub(1)][start];
                for turn in 0..16 {
                    assert_eq!(cursor.item(), rows.get(at).copied(), "start {start}, turn {turn}");
                    if at >= rows.len() {
                        break;
                    }
                    let forward = turns >> turn & 1 == 0;
                    if forward {
                        cursor.next()
                    } else {
                        cursor.prev()
                    }
                    at = at.wrapping_add_signed(if forward { 1 } else { -1 });
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, rng_seed: RngSeed::Fixed(26), ..ProptestConfig::default() })]

    #[test]
    fn every_snapshot_reads_as_the_map_of_its_time(
        steps in steps(),
        probes in prop::collection::vec((key(), prop::option::of(key()), any::<u32>()), 6),
    ) {
        let root = tempfile::tempdir().unwrap();
        let engine = RocksEngine::open(root.path(), RocksOptions::default()).unwrap();
        let shared = &engine.buffer.shared;
        let (mut model, mut held, mut frozen, mut stamp) = (Model::new(), Vec::new(), None, 0u8);
        for step in steps {
            match step {
                Step::Write(changes) => {
                    let mut batch = engine.batch();
                    for (family, key, len) in changes {
                        stamp = stamp.wrapping_add(1);
                        if let Some(len) = len {
                            batch.put(family, &key, &vec![stamp; len]);
                            model.insert((family, key), vec![stamp; len]);
                        } else {
                            batch.delete(family, &key);
                            model.remove(&(family, key));
                        }
                    }
                    engine.write(batch).unwrap();
                }
                Step::Freeze => frozen = frozen.or_else(|| Some(shared.state.lock().freeze())),
                Step::Drain => frozen.take().into_iter().for_each(|drain| shared.run(drain).unwrap()),
                Step::Hold { read } => {
                    if read {
                        check(&engine.snapshot(), &model, &probes);
                    }
                    held.push((engine.snapshot(), model.clone()));
                }
            }
        }
        held.push((engine.snapshot(), model.clone()));
        frozen.into_iter().for_each(|drain| shared.run(drain).unwrap());
        engine.buffer.drain().unwrap();
        held.push((engine.snapshot(), model));
        held.iter().rev().for_each(|(snapshot, model)| check(snapshot, model, &probes));
    }
}

fn count_rows(snapshot: &RocksSnapshot, family: Family) -> u32 {
    let mut cursor = snapshot.cursor(family, CursorOptions::default());
    let mut count = 0;
    cursor.seek(&[]);
    while cursor.item().is_some() {
        count += 1;
        cursor.next();
    }
    count
}

/// Drains of all causes, and flushes that know nothing of the buffer, as RocksDB's own.
#[test]
fn the_database_always_stands_between_two_batches() {
    const BATCHES: u32 = 1500;
    let root = tempfile::tempdir().unwrap();
    let options = RocksOptions { buffer_bytes: 8 << 10, ..RocksOptions::default() };
    let engine = RocksEngine::open(root.path(), options).unwrap();
    let whole_batches = |snapshot: &RocksSnapshot| {
        let last = snapshot.get(Family::Meta, b"n", |bytes| u32::from_be_bytes(bytes.try_into().unwrap()));
        let last = last.unwrap().unwrap_or(0);
        assert_eq!(FAMILIES.map(|family| count_rows(snapshot, family)), [last; 2]);
        last
    };
    let flushed = thread::scope(|scope| {
        let writer = scope.spawn(|| {
            for number in 1..=BATCHES {
                let len = [10, 3000, 20_000][usize::from(number % 50 == 0) + usize::from(number % 250 == 0)];
                let mut batch = engine.batch();
                for family in FAMILIES {
                    batch.put(family, &number.reverse_bits().to_be_bytes(), &vec![7; len]);
                }
                batch.put(Family::Meta, b"n", &number.to_be_bytes());
                engine.write(batch).unwrap();
                assert!(engine.buffer.bytes().0 < 2 * options.buffer_bytes as u64, "the bound holds");
            }
        });
        loop {
            let written = whole_batches(&engine.snapshot());
            engine.flush().unwrap();
            engine.db.flush().unwrap();
            if writer.is_finished() {
                break written;
            }
        }
    });
    assert_eq!(whole_batches(&engine.snapshot()), BATCHES);
    engine.db.flush().unwrap();
    drop(engine);
    assert!(whole_batches(&RocksEngine::open(root.path(), options).unwrap().snapshot()) >= flushed);
}

#[test]
fn small_rows_reach_the_database_once_and_large_ones_at_once() {
    let root = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(root.path(), RocksOptions::default()).unwrap();
    let write = |len| {
        let mut batch = engine.batch();
        batch.put(Family::Latest, b"k", &vec![1; len]);
        engine.write(batch).unwrap();
        engine.property("rocksdb.num-entries-active-mem-table")
    };
    assert_eq!([write(10), write(10), write(10)], [0; 3]);
    assert!(engine.sizes().total_bytes >= engine.buffer.bytes().0);
    assert_eq!([write(10_000), write(10_000), write(10)], [1, 2, 2]);
}

#[test]
fn after_a_failed_drain_nothing_is_written_and_all_is_still_read() {
    let root = tempfile::tempdir().unwrap();
    let engine = RocksEngine::open(root.path(), RocksOptions::default()).unwrap();
    let write = |value: &[u8]| {
        let mut batch = engine.batch();
        batch.put(Family::Hist, b"k", value);
        engine.write(batch)
    };
    // Two files that overlap, and no place for the third: a hard error, after which RocksDB refuses writes.
    for value in [b"1", b"2"] {
        write(value).unwrap();
        engine.flush().unwrap();
    }
    write(b"3").unwrap();
    std::fs::rename(root.path().join("db-1"), root.path().join("moved")).unwrap();
    engine.drop_hist_slice(b"", u64::MAX).unwrap_err();
    engine.buffer.drain().unwrap_err();
    write(b"4").unwrap_err();
    engine.flush().unwrap_err();
    assert_eq!(engine.get(Family::Hist, b"k").unwrap().as_deref(), Some(&b"3"[..]));
}
