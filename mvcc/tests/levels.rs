//! Format levels and annotations, on every engine.

use bytes::Bytes;
use keelson_mvcc::engine::{EngineBatch, Family};
use keelson_mvcc::*;

use crate::common::{Driver, delete, entry, everything, put};

const FUTURE: &str = "99 7.0.0";
const NEEDS: &str = "format level 99, which needs Keelson 7.0.0 or later";

fn annotation(note: &str) -> Annotation {
    Annotation::new(note.to_owned().into(), 3).unwrap()
}

fn annotated(note: &str, command: Command) -> Command {
    Command::Annotated { annotation: annotation(note), command: Box::new(command) }
}

fn raised<E: KvEngine>(engine: E) -> Driver<E> {
    let mut node = Driver::open(engine);
    node.must(FormatLevel::ANNOTATIONS.raise());
    node
}

/// An engine in which another release has stored the fact of the level.
fn with_fact(value: &str) -> MemoryEngine {
    let engine = MemoryEngine::default();
    Driver::open(engine.clone()).must(put("a", "1"));
    let mut batch = engine.batch();
    batch.put(Family::Meta, b"uformat-level", value.as_bytes());
    engine.write(batch).unwrap();
    engine
}

on_every_engine! {
    fn an_annotation_outlives_restart_and_snapshot_and_ends_with_its_revision<M>() {
        let (machine, other) = (M::new(), M::new());
        let mut node = raised(machine.open());
        let longest = "n".repeat(Annotation::NOTE_BYTES_MAX);
        let all = Command::DeleteRange(DeleteRange { range: everything(), prev_kv: false });
        // The second takes no revision, and must not leave its note to the third.
        let commands = vec![annotated(&longest, put("a", "1")), annotated("lost", delete("x")), put("b", "2"), annotated("", all)];
        let events = node.group(vec![commands]).events;
        node.store.flush().unwrap();
        drop(node);
        let mut node = Driver::open(machine.open());
        let installed = Driver::open(other.open()).store.install(node.store.snapshot().map(Result::unwrap)).unwrap();
        for view in [node.store.view(), &installed] {
            assert_eq!(view.level(), FormatLevel::ANNOTATIONS);
            let found = [2, 3, 4].map(|revision| view.annotation(revision).unwrap());
            assert_eq!(found, [Some(annotation(&longest)), None, Some(annotation(""))]);
            assert_eq!(view.events(1, 4, usize::MAX).unwrap(), events);
            assert_eq!(view.annotation(5), Err(ReadError::FutureRevision { requested: 5, current: 4 }));
        }
        node.must(Command::Compact { revision: 4 });
        node.drop_dead_rows();
        assert_eq!(node.store.view().annotation(2), Err(ReadError::Compacted { requested: 2, mark: 4 }));
        assert_eq!(node.store.view().annotation(4), Ok(Some(annotation(""))));
    }
}

#[test]
fn a_plain_command_has_the_bytes_of_level_1_at_every_level() {
    let mut bytes = Vec::new();
    codec::encode(&put("k", "v"), &mut bytes);
    assert_eq!(bytes, [1, 1, 0, 1, b'k', 1, b'v', 0]);
    let engine = MemoryEngine::default();
    raised(engine.clone()).must(put("k", "v"));
    let row = engine.get(Family::Log, &[0, 0, 0, 0, 0, 0, 0, 2, 0, 0, 0, 0]).unwrap().unwrap();
    assert_eq!(row[..], [1, 0, b'k']);
}

#[test]
fn a_note_has_a_limit() {
    assert_eq!(Annotation::new(vec![0; 129].into(), 0), Err(NoteTooLong(129)));
    let encoded = [&[2, 13, 0, 0x81, 1][..], &[0; 129], &[4, 2]].concat();
    assert_eq!(codec::decode(encoded.into()), Err(NoteTooLong(129).into()));
}

#[test]
fn the_level_never_goes_down_and_nothing_above_it_is_applied() {
    let mut node = raised(MemoryEngine::default());
    node.must(FormatLevel::FIRST.raise());
    assert_eq!(node.store.view().level(), FormatLevel::ANNOTATIONS);
    assert_eq!(node.store.view().meta(FormatLevel::FACT).unwrap().unwrap(), "2 0.2.0");
    let mut first = Driver::open(MemoryEngine::default()).store;
    assert!(first.apply(&[entry(0, 1, vec![annotated("early", put("a", "1"))])]).is_err());
    assert_eq!(first.applied(), None);
}

#[test]
fn a_raise_that_the_first_release_applied_counts() {
    assert_eq!(Driver::open(with_fact("2 0.2.0")).store.view().level(), FormatLevel::ANNOTATIONS);
}

#[test]
fn data_entry_and_snapshot_of_a_later_level_name_the_release_that_they_need() {
    let data = Store::open(with_fact(FUTURE), StoreOptions::default()).err();
    let mut store = Driver::open(MemoryEngine::default()).store;
    let mut head = [&[0, 0, 0, 0, 1, 1, 99], FUTURE.as_bytes()].concat();
    head.extend(crc32c::crc32c(&head).to_be_bytes());
    let snapshot = store.install([Bytes::from(head)]).err();
    let raise = Command::MetaSet { key: FormatLevel::FACT.into(), value: FUTURE.into() };
    let entry = store.apply(&[entry(0, 1, vec![put("a", "1"), raise])]).err();
    for error in [data, snapshot, entry] {
        assert!(error.as_ref().is_some_and(|error| error.to_string().contains(NEEDS)), "{error:?}");
    }
    assert_eq!(store.applied(), None);
}

/// Another release of RocksDB fails this test on purpose: run `scripts/test upgrade-long` with it before changing the number.
#[cfg(feature = "rocks")]
#[test]
fn the_files_of_rocksdb_have_the_pinned_format() {
    let folder = tempfile::tempdir().unwrap();
    let mut node = Driver::open(RocksEngine::open(folder.path(), RocksOptions::default()).unwrap());
    node.must(put("a", "1"));
    node.store.flush().unwrap();
    let database = folder.path().join(std::fs::read_to_string(folder.path().join("current")).unwrap().trim());
    let files = |part: &str| -> Vec<Vec<u8>> {
        let entries = std::fs::read_dir(&database).unwrap().map(Result::unwrap);
        let named = entries.filter(|entry| entry.file_name().to_string_lossy().contains(part));
        named.map(|entry| std::fs::read(entry.path()).unwrap()).collect()
    };
    let tables = files(".sst");
    assert!(!tables.is_empty());
    for table in tables {
        // The footer: checksum type (4 is XXH3), 40 bytes, format version, magic number.
        let footer = &table[table.len() - 53..];
        assert_eq!((footer[0], &footer[41..45]), (4, &6u32.to_le_bytes()[..]));
    }
    let options = String::from_utf8(files("OPTIONS-").concat()).unwrap();
    for line in ["rocksdb_version=11.8.", " compression=kLZ4Compression"] {
        assert!(options.contains(line), "{line} is not among the options");
    }
}
