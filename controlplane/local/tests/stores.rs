//! The conformance suite of `Store`, run against each implementation.

mod remote;

use std::time::Duration;

use bytes::Bytes;
use futures::StreamExt;
use keelson_apiserver::store::{
    At, Change, Committed, Filter, Found, Keys, Page, Range, Store, StoreError, StoreEvent, StoredObject,
    Watch, Write, WriteOp, Written,
};

use crate::common::Kit;

async fn put(store: &dyn Store, key: &str, after: u64, value: &str) -> u64 {
    match store.put(key, after, Bytes::copy_from_slice(value.as_bytes())).await.unwrap() {
        Written::Done(revision) => revision,
        Written::Conflict(held) => panic!("{key} holds {held:?}"),
    }
}

fn kept(key: &str, value: &str, revision: u64) -> StoredObject {
    StoredObject { key: key.to_owned().into(), value: value.to_owned().into(), revision }
}

fn write(key: &str, after: u64, then: WriteOp) -> Write {
    Write { key: key.to_owned(), mod_revision: after, op: then }
}

fn value(text: &'static str) -> WriteOp {
    WriteOp::Put(Bytes::from_static(text.as_bytes()), 0)
}

async fn next(watch: &mut Watch) -> Result<StoreEvent, StoreError> {
    let told = tokio::time::timeout(Duration::from_secs(120), watch.changes.next()).await;
    told.expect("something is told").expect("the watch goes on")
}

fn names(page: &Page) -> Vec<&str> {
    page.items
        .iter()
        .map(|kept| std::str::from_utf8(&kept.key).unwrap().rsplit('/').next().unwrap())
        .collect()
}

#[tokio::test]
async fn a_write_follows_the_revision_it_names() {
    for kit in Kit::all().await {
        let (store, key) = (&*kit.store, "/writes/a");
        let first = put(store, key, 0, "1").await;
        let held = Some(kept(key, "1", first));
        assert_eq!(store.put(key, 0, "2".into()).await, Ok(Written::Conflict(held.clone())), "{}", kit.name);
        assert_eq!(store.delete(key, first + 7).await, Ok(Written::Conflict(held.clone())));
        assert_eq!(store.delete("/writes/none", 5).await, Ok(Written::Conflict(None)));
        let found = store.get(key).await.unwrap();
        assert_eq!((found.found, found.revision), (held, first), "a write that was refused changed nothing");
        let second = put(store, key, first, "2").await;
        assert_eq!(second, first + 1);
        assert_eq!(store.delete(key, second).await, Ok(Written::Done(second + 1)));
        assert_eq!(store.get(key).await, Ok(Found { found: None, revision: second + 1 }));
    }
}

#[tokio::test]
async fn several_writes_are_done_together_or_not_at_all() {
    for kit in Kit::all().await {
        let store = &*kit.store;
        let a = put(store, "/txn/a", 0, "1").await;
        let fence = put(store, "/txn/fence", 0, "mine").await;
        let mut watch = store.watch(Keys::Prefix("/txn/".to_owned()), fence).await.unwrap();
        let writes = |fence| {
            let (b, a) = (write("/txn/b", 0, value("2")), write("/txn/a", a, WriteOp::Delete));
            vec![b, a, write("/txn/fence", fence, WriteOp::Compare)]
        };
        let held = vec![None, Some(kept("/txn/a", "1", a)), Some(kept("/txn/fence", "mine", fence))];
        assert_eq!(store.commit(writes(fence + 9)).await, Ok(Committed::Conflict(held)), "{}", kit.name);
        assert_eq!(store.commit(writes(fence)).await, Ok(Committed::Done(fence + 1)));
        let page = store.list(Range::of(Keys::Prefix("/txn/".to_owned()))).await.unwrap();
        assert_eq!((names(&page.found), page.revision), (vec!["b", "fence"], fence + 1));
        let mut told = Vec::new();
        for _ in 0..2 {
            let Ok(StoreEvent::Change(change)) = next(&mut watch).await else {
                panic!("{}: a change", kit.name)
            };
            assert_eq!(change.revision, fence + 1);
            told.push((change.key().clone(), change.now.is_some(), change.before.is_some()));
        }
        assert_eq!(told, [("/txn/b".into(), true, false), ("/txn/a".into(), false, true)]);
        let twice = vec![write("/txn/c", 0, value("1")), write("/txn/c", 0, value("2"))];
        let refused = StoreError::Failed("etcdserver: duplicate key given in txn request".to_owned());
        assert_eq!(store.commit(twice).await, Err(refused));
    }
}

#[tokio::test]
async fn a_list_shows_one_revision_however_many_steps_it_takes() {
    for kit in Kit::all().await {
        let store = &*kit.store;
        let mut last = 0;
        for number in 0..200 {
            last = put(store, &format!("/list/{number:03}"), 0, if number % 3 == 0 { "third" } else { "" })
                .await;
        }
        put(store, "/lisu", 0, "behind").await;
        let range = Range::of(Keys::Prefix("/list/".to_owned()));
        let mut pages = store.scan(range.clone()).await.unwrap();
        // What is written meanwhile does not show.
        put(store, "/list/zzz", 0, "").await;
        store.delete("/list/199", last).await.unwrap();
        let mut seen = 0;
        while let Some(page) = pages.found.next().await {
            let page = page.unwrap();
            seen += page.items.len() as u64;
            assert_eq!(page.remaining, 200 - seen, "{}", kit.name);
        }
        assert_eq!((seen, pages.revision), (200, last + 1), "{}", kit.name);

        let page = store.list(Range { limit: 150, at: At::Exactly(last), ..range.clone() }).await.unwrap();
        assert_eq!((page.found.items.len(), page.found.remaining, page.revision), (150, 50, last));
        let from = Bytes::from_static(b"/list/150");
        let page =
            store.list(Range { limit: 50, from, at: At::Exactly(last), ..range.clone() }).await.unwrap();
        assert_eq!((page.found.items.len(), page.found.remaining), (50, 0));

        let thirds = Filter::new(|value| value == "third");
        let range = Range { filter: Some(thirds), ..range };
        let page = store.list(range.clone()).await.unwrap();
        assert_eq!((page.found.items.len(), page.found.remaining), (67, 0));
        let page = store.list(Range { limit: 3, ..range }).await.unwrap();
        assert_eq!(names(&page.found), ["000", "003", "006"]);
        assert!(page.found.remaining > 0, "there are more");
    }
}

#[tokio::test]
async fn a_watch_delivers_every_change_once_and_reports_progress() {
    for kit in Kit::all().await {
        let store = &*kit.store;
        let a = put(store, "/watch/a", 0, "1").await;
        let b = put(store, "/watch/ab", 0, "1").await;
        let (mut all, mut one) = (
            store.watch(Keys::Prefix("/watch/".to_owned()), a).await.unwrap(),
            store.watch(Keys::Single("/watch/a".to_owned()), a).await.unwrap(),
        );
        let changed = put(store, "/watch/a", a, "2").await;
        store.delete("/watch/a", changed).await.unwrap();
        let (old, new) = (kept("/watch/a", "1", a), kept("/watch/a", "2", changed));
        let update = Change { revision: changed, now: Some(new.clone()), before: Some(old) };
        let deletion = Change { revision: changed + 1, now: None, before: Some(new) };
        let creation = Change { revision: b, now: Some(kept("/watch/ab", "1", b)), before: None };
        assert_eq!(next(&mut all).await, Ok(StoreEvent::Change(creation)), "{}", kit.name);
        for watch in [&mut all, &mut one] {
            assert_eq!(next(watch).await, Ok(StoreEvent::Change(update.clone())), "{}", kit.name);
            assert_eq!(next(watch).await, Ok(StoreEvent::Change(deletion.clone())), "{}", kit.name);
        }
        let quiet = put(store, "/elsewhere", 0, "").await;
        // An etcd answers once all of a stream's watches have everything.
        (all.request_progress)();
        assert_eq!(next(&mut all).await, Ok(StoreEvent::Progress(quiet)), "{}", kit.name);
    }
}

#[tokio::test]
async fn a_revision_that_is_gone_or_not_there_is_named() {
    for kit in Kit::all().await {
        let store = &*kit.store;
        let first = put(store, "/old/a", 0, "1").await;
        let second = put(store, "/old/a", first, "2").await;
        let third = put(store, "/old/a", second, "3").await;
        let range = |at| Range { at, ..Range::of(Keys::Prefix("/old/".to_owned())) };
        let found = store.read("/old/a", At::Exactly(first)).await.unwrap();
        assert_eq!((found.found, found.revision), (Some(kept("/old/a", "1", first)), first), "{}", kit.name);
        kit.compact(second).await;
        for at in [At::Any, At::Newest, At::NotOlderThan(first), At::NotOlderThan(third), At::Exactly(third)]
        {
            let page = store.list(range(at)).await.unwrap();
            assert_eq!((page.found.items[0].revision, page.revision), (third, third), "{} {at:?}", kit.name);
        }
        let page = store.list(range(At::Exactly(second))).await.unwrap();
        assert_eq!((page.found.items[0].revision, page.revision), (second, second), "the mark can be read");
        let gone = store.list(range(At::Exactly(first))).await.unwrap_err();
        assert!(matches!(gone, StoreError::Compacted { requested, .. } if requested == first), "{gone:?}");
        for at in [At::NotOlderThan(third + 5), At::Exactly(third + 5)] {
            let ahead = StoreError::FutureRevision { requested: third + 5, newest: third };
            assert_eq!(store.list(range(at)).await.unwrap_err(), ahead, "{} {at:?}", kit.name);
            assert_eq!(store.read("/old/a", at).await.unwrap_err(), ahead, "{} {at:?}", kit.name);
        }
        let mut watch = store.watch(Keys::Prefix("/old/".to_owned()), 0).await.unwrap();
        let gone = next(&mut watch).await.unwrap_err();
        assert!(matches!(gone, StoreError::Compacted { requested: 0, .. }), "{}: {gone:?}", kit.name);
        assert!(watch.changes.next().await.is_none(), "{}: an error is the last thing", kit.name);
    }
}

#[tokio::test]
async fn a_revision_ahead_can_be_waited_for() {
    for kit in Kit::all().await {
        let store = &*kit.store;
        let now = put(store, "/ahead/a", 0, "1").await;
        store.wait_for_revision(now).await.unwrap();
        let (reached, _) = futures::join!(store.wait_for_revision(now + 2), async {
            put(store, "/ahead/b", 0, "1").await;
            put(store, "/ahead/c", 0, "1").await;
        });
        assert_eq!(reached, Ok(()), "{}", kit.name);
        assert_eq!(store.get("/ahead/a").await.unwrap().revision, now + 2);
    }
}

#[tokio::test]
async fn keys_expire_with_their_lease() {
    for kit in Kit::all().await {
        let store = &*kit.store;
        let lease = store.lease(1).await.unwrap();
        let then = WriteOp::Put("here".into(), lease);
        let Committed::Done(revision) = store.commit(vec![write("/lease/a", 0, then)]).await.unwrap() else {
            panic!("{}: it is new", kit.name)
        };
        let mut watch = store.watch(Keys::Single("/lease/a".to_owned()), revision).await.unwrap();
        kit.end(lease).await;
        let before = Some(kept("/lease/a", "here", revision));
        let change = Change { revision: revision + 1, now: None, before };
        assert_eq!(next(&mut watch).await, Ok(StoreEvent::Change(change)), "{}", kit.name);
    }
}

#[tokio::test]
async fn changed_keys_are_listed_in_order() {
    for kit in Kit::all().await {
        let store = &*kit.store;
        let mut revisions = Vec::new();
        for name in ["a", "b", "c"] {
            revisions.push(put(store, &format!("/changed/{name}"), 0, "1").await);
        }
        let first = revisions[2];
        store.delete("/changed/c", revisions[2]).await.unwrap();
        put(store, "/changee", 0, "elsewhere").await;
        let last = put(store, "/changed/a", revisions[0], "2").await;
        let keys = Keys::Prefix("/changed/".to_owned());
        let told = async |after| {
            let changed = store.changed(&keys, after, At::Newest).await.unwrap();
            changed.map(|found| (found.found, found.revision))
        };
        let can_tell = matches!(kit.name, "memory" | "local");
        let both = vec![Bytes::from("/changed/a"), Bytes::from("/changed/c")];
        assert_eq!(told(first).await, can_tell.then(|| (both.clone(), last)), "{}", kit.name);
        assert_eq!(told(last).await, can_tell.then(|| (Vec::new(), last)), "{}", kit.name);
        kit.compact(first + 1).await;
        assert_eq!(told(first).await, can_tell.then_some((both, last)), "{}: all are there still", kit.name);
        kit.compact(last).await;
        assert_eq!(told(first).await, None, "{}", kit.name);
    }
}
