//! Selections by terms give what reading every value gives, whatever happened before.
//!
//! A value is a word of small letters, and each letter is a term; one that begins with `?` cannot be read.

use std::sync::Arc;
use std::thread;

use bytes::Bytes;
use keelson_mvcc::*;
use proptest::prelude::*;

use crate::common::{Driver, Machine, MemoryMachine, delete, everything, put};

const PREFIX: &str = "/r/";

struct Letters;

impl Indexer for Letters {
    fn version(&self) -> u64 {
        7
    }

    fn prefix(&self) -> &[u8] {
        PREFIX.as_bytes()
    }

    fn terms(&self, _: &[u8], value: &Bytes, terms: &mut Vec<Term>) -> bool {
        terms.extend(value.iter().map(|letter| Term::from(*letter)));
        !value.starts_with(b"?")
    }
}

fn sought(groups: &[String]) -> Sought {
    let groups = groups.iter().map(|letters| letters.bytes().map(Term::from).collect()).collect();
    Sought { version: Letters.version(), groups }
}

fn holds(value: &[u8], groups: &[String]) -> bool {
    value.starts_with(b"?") || groups.iter().all(|any| any.bytes().any(|letter| value.contains(&letter)))
}

fn under(prefix: &str) -> KeyRange {
    let mut end = prefix.as_bytes().to_vec();
    *end.last_mut().unwrap() += 1;
    KeyRange { key: Bytes::copy_from_slice(prefix.as_bytes()), end: end.into() }
}

/// Pages through a selection; what says "scan" anywhere is told as none. The values that really hold the letters.
fn selected<E: KvEngine>(
    view: &ReadView<E>,
    range: &KeyRange,
    revision: Revision,
    page: usize,
    groups: &[String],
) -> Option<Vec<KeyValue>> {
    let (mut range, mut found) = (range.clone(), Vec::new());
    loop {
        match view.select(&range, revision, page, &sought(groups)).unwrap() {
            Selection::Rows(Selected { kvs, more }) => {
                assert!(kvs.len() == page || (kvs.len() < page && !more));
                let last = kvs.last().map(|kv| kv.key.clone());
                found.extend(kvs.into_iter().filter(|kv| holds(&kv.value, groups)));
                match last.filter(|_| more) {
                    Some(last) => range.key = [&last[..], b"\0"].concat().into(),
                    None => return Some(found),
                }
            }
            Selection::Scan | Selection::Missing => return None,
        }
    }
}

fn scanned<E: KvEngine>(
    view: &ReadView<E>,
    range: &KeyRange,
    revision: Revision,
    groups: &[String],
) -> Vec<KeyValue> {
    let options = RangeOptions { range: range.clone(), revision, ..RangeOptions::default() };
    view.range(&options).unwrap().kvs.into_iter().filter(|kv| holds(&kv.value, groups)).collect()
}

#[derive(Clone, Debug)]
enum Step {
    Put(u16, String),
    Delete(u16, u16),
    /// So many revisions behind the newest.
    Compact(i64),
    Flush,
    Restart,
    Build,
    /// The second: how far back; the third: keys a page.
    Ask(Vec<String>, i64, usize),
}

fn step() -> impl Strategy<Value = Step> {
    let key = || 0u16..400;
    let groups = prop::collection::vec("[a-z]{1,2}", 1..3);
    prop_oneof![
        60 => (key(), "[a-z]{0,5}").prop_map(|(key, value)| Step::Put(key, value)),
        3 => key().prop_map(|key| Step::Put(key, "?".to_owned())),
        8 => (key(), 1u16..20).prop_map(|(key, keys)| Step::Delete(key, keys)),
        1 => (0i64..40).prop_map(Step::Compact),
        1 => Just(Step::Flush),
        1 => Just(Step::Restart),
        3 => Just(Step::Build),
        12 => (groups, prop_oneof![Just(0i64), 1i64..60], 1usize..40).prop_map(|(groups, back, page)| Step::Ask(groups, back, page)),
    ]
}

fn name(key: u16) -> String {
    // Some keys lie outside, and some continue others.
    match key % 10 {
        0 => format!("/other/{key:03}"),
        1 => format!("{PREFIX}pods/a/{:03}/x", key - 1),
        2..5 => format!("{PREFIX}pods/a/{key:03}"),
        _ => format!("{PREFIX}pods/bb/{key:03}"),
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(60))]
    #[test]
    fn a_selection_is_what_a_scan_gives(steps in prop::collection::vec(step(), 200..1500)) {
        let machine = MemoryMachine::new();
        let mut node = Driver::open(machine.open());
        let mut by_index = 0;
        for step in steps {
            match step {
                Step::Put(key, value) => drop(node.must(put(&name(key), &value))),
                Step::Delete(key, keys) => {
                    let range = KeyRange { key: name(key).into(), end: name(key + keys).into() };
                    node.must(Command::DeleteRange(DeleteRange { range, ..DeleteRange::default() }));
                }
                Step::Compact(back) => {
                    node.one(Command::Compact { revision: node.store.view().revision() - back });
                }
                Step::Flush => node.drop_dead_rows(),
                Step::Restart => {
                    node.store.flush().unwrap();
                    drop(node);
                    node = Driver::open(machine.open());
                }
                Step::Build => node.store.reader().build_terms(Arc::new(Letters)).unwrap(),
                Step::Ask(groups, back, page) => {
                    let view = node.store.view().clone();
                    let oldest = view.compacted().max(1);
                    let revision = (view.revision() - back).max(oldest);
                    for range in [under(PREFIX), under("/r/pods/bb/"), under("/r/pods/a/1")] {
                        if let Some(found) = selected(&view, &range, revision, page, &groups) {
                            prop_assert_eq!(found, scanned(&view, &range, revision, &groups));
                            by_index += 1;
                        }
                    }
                }
            }
        }
        // Most runs build the index early, and most questions are about few values.
        prop_assume!(by_index > 0);
    }
}

#[test]
fn an_index_is_built_while_writes_go_on() {
    let machine = MemoryMachine::new();
    let mut node = Driver::open(machine.open());
    let value = |number: u64| ["ab", "cd", "ef", "gh", "ij"][(number % 5) as usize];
    for number in 0..3000 {
        node.must(put(&format!("{PREFIX}{number:05}"), value(number)));
    }
    let before = node.store.view().clone();
    let reader = node.store.reader();
    let builder = thread::spawn(move || reader.build_terms(Arc::new(Letters)).unwrap());
    let mut number = 0;
    while !builder.is_finished() || number < 500 {
        node.must(put(&format!("{PREFIX}{:05}", number * 7 % 4000), value(number)));
        node.must(delete(&format!("{PREFIX}{:05}", number * 11 % 4000)));
        number += 1;
    }
    builder.join().unwrap();
    let groups = ["c".to_owned()];
    let view = node.store.view();
    let found = selected(view, &under(PREFIX), 0, 50, &groups).expect("there is an index");
    assert_eq!(found, scanned(view, &under(PREFIX), 0, &groups));
    assert!(found.len() > 100);
    // A view from before may know nothing of it.
    if let Some(found) = selected(&before, &under(PREFIX), 0, 50, &groups) {
        assert_eq!(found, scanned(&before, &under(PREFIX), 0, &groups));
    }
}

#[test]
fn who_asks_for_other_terms_or_keys_reads_everything() {
    let machine = MemoryMachine::new();
    let mut node = Driver::open(machine.open());
    for number in 0..100 {
        node.must(put(&format!("{PREFIX}{number}"), if number == 7 { "a" } else { "b" }));
    }
    let ask =
        |view: &ReadView<_>, range: &KeyRange, sought: &Sought| view.select(range, 0, 10, sought).unwrap();
    let wanted = sought(&["a".to_owned()]);
    assert_eq!(ask(node.store.view(), &under(PREFIX), &wanted), Selection::Missing);
    node.store.reader().build_terms(Arc::new(Letters)).unwrap();
    let Selection::Rows(rows) = ask(node.store.view(), &under(PREFIX), &wanted) else { panic!("an index") };
    assert_eq!((rows.kvs.len(), rows.more), (1, false));
    let other = Sought { version: 8, ..wanted.clone() };
    assert_eq!(ask(node.store.view(), &under(PREFIX), &other), Selection::Scan);
    assert_eq!(ask(node.store.view(), &everything(), &wanted), Selection::Scan);
    assert_eq!(
        ask(node.store.view(), &under(PREFIX), &sought(&["b".to_owned()])),
        Selection::Scan,
        "most of them"
    );
}
