//! The encryption keys of Secrets: generation, handover to other servers, and online rotation.

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use keelson_apiserver::store::encryption::EncryptedStore;
use keelson_apiserver::store::memory::Memory;
use keelson_apiserver::store::{Keys, Range, Store, Written};
use keelson_controlplane::ambient::SystemClock;
use keelson_controlplane::keys::{self, GeneratedKeys};

/// A server as the program puts it together.
async fn server(folder: &Path, below: &Arc<Memory>) -> Arc<EncryptedStore> {
    let own = Arc::new(GeneratedKeys::open(folder).unwrap());
    let sealed = EncryptedStore::shared(below.clone(), own.clone(), Arc::new(SystemClock)).await.unwrap();
    tokio::spawn(keys::serve_keys(own, below.clone()));
    Arc::new(sealed)
}

async fn put(store: &EncryptedStore, name: &str) {
    let written = store.put(&format!("/registry/secrets/n/{name}"), 0, Bytes::from("xyzzy")).await;
    assert!(matches!(written, Ok(Written::Done(_))), "{written:?}");
}

async fn names_of_keys(below: &Memory) -> Vec<String> {
    let all = below.list(Range::of(Keys::Prefix("/registry/secrets/".to_owned()))).await.unwrap().found.items;
    let name = |value: &Bytes| String::from_utf8_lossy(value).split(':').nth(4).unwrap().to_owned();
    let mut names: Vec<_> = all.iter().map(|kept| name(&kept.value)).collect();
    names.dedup();
    names
}

async fn reads_all(store: &EncryptedStore, count: usize) {
    let all = store.list(Range::of(Keys::Prefix("/registry/secrets/".to_owned()))).await.unwrap().found.items;
    assert_eq!(all.len(), count);
    assert!(all.iter().all(|kept| kept.value == "xyzzy"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn servers_share_keys_and_go_on_while_they_are_changed() {
    let below = Arc::new(Memory::default());
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let one = server(folders[0].path(), &below).await;
    put(&one, "a").await;
    // The second has no keys; the first gives them.
    let other = server(folders[1].path(), &below).await;
    reads_all(&other, 1).await;
    put(&other, "b").await;
    let first = names_of_keys(&below).await;
    assert_eq!(first.len(), 1, "both write with one key");

    let rotated = keys::rotate(folders[0].path(), below.clone()).await.unwrap();
    assert!(!rotated.resumed);
    assert_eq!((rotated.values.written, rotated.values.found), (2, 2));
    // Neither was told: a write shows them that there is a newer key.
    put(&one, "c").await;
    put(&other, "d").await;
    reads_all(&one, 4).await;
    reads_all(&other, 4).await;
    let second = names_of_keys(&below).await;
    assert_eq!(second.len(), 1);
    assert_ne!(first, second);

    // Nothing of the keys lies open in the store, and both files have them.
    let file = std::fs::read_to_string(folders[1].path().join("encryption.yaml")).unwrap();
    let secret = file.lines().find_map(|line| line.trim().strip_prefix("secret: ")).unwrap().to_owned();
    let all = below.list(Range::of(Keys::Prefix(String::new()))).await.unwrap().found.items;
    assert!(!all.iter().any(|kept| kept.value.windows(secret.len()).any(|bytes| bytes == secret.as_bytes())));
    assert!(std::fs::read_to_string(folders[0].path().join("encryption.yaml")).unwrap().contains(&secret));
}

#[tokio::test]
async fn a_rotation_that_was_broken_off_goes_on_with_its_key() {
    let below = Arc::new(Memory::default());
    let folder = tempfile::tempdir().unwrap();
    let store = server(folder.path(), &below).await;
    put(&store, "a").await;
    let place = "/keelson/encryption-keys";
    let before = below.get(place).await.unwrap().found.unwrap();
    keys::rotate(folder.path(), below.clone()).await.unwrap();
    let after = below.get(place).await.unwrap().found.unwrap();
    // As if the last step had not been done: the newest keys are sealed with the one before.
    let history = below.watch(Keys::Single(place.to_owned()), before.revision).await.unwrap();
    let middle = middle(history).await;
    assert!(matches!(below.put(place, after.revision, middle).await, Ok(Written::Done(_))));
    let rotated = keys::rotate(folder.path(), below.clone()).await.unwrap();
    assert_eq!((rotated.resumed, rotated.values.written), (true, 0), "everything was sealed already");
    reads_all(&store, 1).await;
}

/// It may be that of another kube-apiserver, who could read nothing any more.
#[tokio::test]
async fn nothing_is_sealed_in_a_store_without_keys() {
    let (below, folder) = (Arc::new(Memory::default()), tempfile::tempdir().unwrap());
    below.put("/registry/secrets/n/a", 0, Bytes::from("xyzzy")).await.unwrap();
    assert!(keys::rotate(folder.path(), below.clone()).await.is_err());
    let all = below.list(Range::of(Keys::Prefix(String::new()))).await.unwrap().found.items;
    assert!(all.len() == 1 && all[0].value == "xyzzy");
}

/// The first change that a watch tells.
async fn middle(mut watch: keelson_apiserver::store::Watch) -> Bytes {
    use futures::StreamExt;
    use keelson_apiserver::store::{Change, StoreEvent};
    match watch.changes.next().await {
        Some(Ok(StoreEvent::Change(Change { now: Some(now), .. }))) => now.value,
        _ => panic!("a change is told"),
    }
}
