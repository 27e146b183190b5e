//! The snapshot one member sends another.
//!
//! Holds: a stream changed on its way is refused, whatever was changed; one whose checksums were made anew (a faulty sender) is
//! refused or becomes a store that answers every read with rows or an error. The old data stays where a stream is refused.

use std::sync::OnceLock;

use bytes::Bytes;
use keelson_mvcc::{
    Alarm, AlarmKind, AuthCommand, Command, KeyRange, KvEngine, MemoryEngine, Permission, Put, RangeOptions,
    ReadView, Store, StoreOptions,
};

use super::store::{Driver, delete, everything, put};
use crate::input::{Input, noises, patch};
use crate::{MEMORY_BYTES_MAX, Target};

pub const TARGET: Target = Target {
    name: "member-snapshot",
    rule: "a snapshot of a member is taken whole, or refused and nothing is changed",
    seeds: noises,
    run,
    input_bytes_max: 512,
    memory_bytes_max: MEMORY_BYTES_MAX,
};

/// The chunks of a store with something of everything.
fn original() -> &'static Vec<Bytes> {
    static CHUNKS: OnceLock<Vec<Bytes>> = OnceLock::new();
    CHUNKS.get_or_init(|| {
        let mut driver = Driver::open(MemoryEngine::default());
        driver.must(Command::LeaseGrant { id: 7, ttl_s: 60 });
        for number in 0..12 {
            driver.must(put(&format!("key/{}", number % 5), &format!("value {number}")));
        }
        let leased = Put { key: "leased".into(), value: "v".into(), lease: 7, ..Put::default() };
        driver.must(Command::Put(leased));
        driver.must(delete("key/1"));
        driver.must(Command::Compact { revision: 6 });
        driver.must(Command::AlarmRaise(Alarm { member: 3, kind: AlarmKind::NoSpace }));
        driver.must(Command::MetaSet { key: "fact".into(), value: "it".into() });
        let range = KeyRange { key: "a".into(), end: "b".into() };
        for command in [
            AuthCommand::RoleAdd { name: "r".into() },
            AuthCommand::UserAdd { name: "u".into(), password: Some("hash".into()) },
            AuthCommand::UserGrantRole { user: "u".into(), role: "r".into() },
            AuthCommand::RoleGrant { role: "r".into(), permission: Some(Permission { kind: 2, range }) },
        ] {
            driver.must(Command::Auth(command));
        }
        driver.store.snapshot().collect::<Result<_, _>>().expect("the engine works")
    })
}

fn run(bytes: &[u8]) {
    let mut input = Input::new(bytes);
    let resealed = input.flag();
    let mut chunks: Vec<Vec<u8>> = original().iter().map(|chunk| chunk.to_vec()).collect();
    let mut changed = false;
    for _ in 0..=input.below(3) {
        let at = input.below(chunks.len().max(1));
        changed |= match input.below(8) {
            0 if at + 1 < chunks.len() => {
                chunks.swap(at, at + 1);
                true
            }
            1 if !chunks.is_empty() => {
                chunks.remove(at);
                true
            }
            2 if !chunks.is_empty() => {
                chunks.insert(at, chunks[at].clone());
                true
            }
            _ if !chunks.is_empty() && resealed => {
                let split = chunks[at].len().saturating_sub(4);
                chunks[at].truncate(split);
                let changed = patch(&mut chunks[at], &mut input);
                let crc = crc32c::crc32c(&chunks[at]);
                chunks[at].extend(crc.to_be_bytes());
                changed
            }
            _ if !chunks.is_empty() => patch(&mut chunks[at], &mut input),
            _ => false,
        };
    }
    let mut target = Driver::open(MemoryEngine::default());
    target.must(put("before", "install"));
    let digest = target.store.view().digest();
    let whole = original().iter().map(|chunk| chunk.to_vec()).eq(chunks.iter().cloned());
    assert!(changed || whole);
    match target.store.install(chunks.into_iter().map(Bytes::from)) {
        Ok(view) => {
            assert!(resealed || whole, "a changed stream was taken");
            read_all(&view);
        }
        Err(_) => {
            assert!(!whole, "an unchanged stream was refused");
            assert_eq!(target.store.view().digest(), digest, "the old data stays");
            target.must(put("after", "refusal"));
        }
    }
}

/// Every kind of read gives rows or an error.
fn read_all<E: KvEngine>(view: &std::sync::Arc<ReadView<E>>) {
    for revision in [0, view.compacted(), view.revision() / 2, view.revision()] {
        let all = RangeOptions { range: everything(), revision, ..RangeOptions::default() };
        let _ = view.range(&all);
        let _ = view.hash_kv(revision.max(0));
    }
    let _ = (view.leases(), view.lease_keys(7), view.meta_all(), view.hash());
    let _ = view.events(view.compacted(), view.revision(), 1 << 16);
    let _ = view.each_file_row(|_, _| std::ops::ControlFlow::Continue(()));
    let mut stored = 0;
    if let Ok(mut stream) =
        view.range_stream(&RangeOptions { range: everything(), ..RangeOptions::default() })
    {
        while let Ok(Some(piece)) = stream.next(3) {
            stored += piece.len();
        }
    }
    assert!(stored <= 1 << 16);
}

/// For the import targets: a store that was taken from elsewhere must answer too.
pub(super) fn answers(store: &Store<MemoryEngine>) {
    read_all(store.view());
}

/// A store in memory with a small cache.
pub(super) fn small() -> StoreOptions {
    StoreOptions { row_cache_bytes: 1 << 16 }
}
