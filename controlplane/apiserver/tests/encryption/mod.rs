//! Encryption at rest: compatible with upstream, and invisible to the layers above.

mod plugin;

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::StreamExt;
use http::Request;
use keelson_apiserver::server::{Ambient, Server};
use keelson_apiserver::store::encryption::{EncryptedStore, Reencrypted, Rules};
use keelson_apiserver::store::memory::Memory;
use keelson_apiserver::store::{At, Change, Keys, Range, Store, StoreEvent};
use serde_json::{Value, json};

use crate::clock;
use crate::common;

/// Where the recorded configurations have the plug-in.
const RECORDED_SOCKET: &str = "/run/kms.sock";

fn world() -> Arc<dyn Ambient> {
    Arc::new(clock::Clock::default())
}

/// What `record/encryption` wrote down: values that upstream sealed are opened, what it refuses is refused in its words.
#[tokio::test]
async fn decryption_and_validation_match_upstream() {
    let socket = plugin::serve();
    let mut wrong = Vec::new();
    let (mut opened, mut refused) = (0, 0);
    for line in include_str!("../recorded/encryption.jsonl").lines() {
        let line: Value = serde_json::from_str(line).unwrap();
        let configuration = line["configuration"].as_str().unwrap();
        let text = configuration.replace(RECORDED_SOCKET, socket.path());
        match (Rules::of(text.as_bytes(), "/registry", &world()), line["error"].as_str()) {
            (Err(error), Some(expected)) => {
                refused += 1;
                let error = error.to_string().replace(socket.path(), RECORDED_SOCKET);
                if error != said(expected) {
                    wrong.push(format!("{configuration}\nupstream {expected}\nours     {error}"));
                }
            }
            (Ok(rules), None) => {
                for sealed in line["sealed"].as_array().unwrap() {
                    opened += 1;
                    wrong.extend(
                        difference(&rules, sealed).await.map(|why| format!("{configuration}\n{why}")),
                    );
                }
            }
            (found, expected) => {
                wrong.push(format!("{configuration}\nupstream {expected:?}\nours     {found:?}"))
            }
        }
    }
    assert!(wrong.is_empty(), "{} differ:\n{}", wrong.len(), wrong.join("\n\n"));
    assert!(opened > 100 && refused > 25, "{opened} and {refused} are too few");
}

/// What is wrong with a configuration, without the step in which upstream found it.
fn said(error: &str) -> &str {
    error.split_once(": ").unwrap().1
}

async fn difference(rules: &Rules, sealed: &Value) -> Option<String> {
    let (key, value) = (sealed["key"].as_str()?, sealed["value"].as_str()?);
    let stored = Bytes::from(BASE64_STANDARD.decode(sealed["stored"].as_str()?).unwrap());
    if stored == value.as_bytes() {
        // It is kept as it is: by nobody, or by a provider that changes nothing.
        let again = rules.encrypt(key, &stored, &*world()).await;
        return again.is_ok_and(|again| again != stored).then(|| format!("{key} is sealed"));
    }
    let opened = match rules.decrypt(key, &stored).await {
        Ok(opened) => opened,
        Err(error) => return Some(format!("{key}: {error}")),
    };
    if opened != value.as_bytes() {
        return Some(format!("{key}: {}", opened.escape_ascii()));
    }
    // Ours begins as upstream's does: with the same provider and the same key.
    let own = rules.encrypt(key, &opened, &*world()).await.unwrap();
    let begin =
        |sealed: &Bytes| sealed.split(|byte| *byte == b':').take(5).map(<[u8]>::to_vec).collect::<Vec<_>>();
    (begin(&own) != begin(&stored)).then(|| format!("{key}: {}", own.escape_ascii()))
}

fn configuration(keys: &[&str]) -> Rules {
    Rules::of(text(keys).as_bytes(), "/registry", &world()).unwrap()
}

fn text(keys: &[&str]) -> String {
    let key = |name: &&str| {
        let secret = BASE64_STANDARD.encode(name.repeat(32));
        json!({"name": name, "secret": secret})
    };
    let keys: Vec<_> = keys.iter().map(key).collect();
    let text = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [{"secretbox": {"keys": keys}}, {"identity": {}}]}],
    });
    text.to_string()
}

async fn send(server: &Server, method: &str, path: &str, body: &Value) -> Value {
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header("Content-Type", "application/json")
        .extension(common::admin())
        .body(if body.is_null() { Bytes::new() } else { Bytes::from(body.to_string()) });
    let answer = server.handle(&request.unwrap()).await;
    assert!(answer.status().is_success(), "{method} {path}: {}", answer.status());
    serde_json::from_slice(&answer.into_body().collected().await).unwrap()
}

#[tokio::test]
async fn encrypted_secrets_are_read_listed_and_watched() {
    let below = Arc::new(Memory::default());
    let store = Arc::new(EncryptedStore::new(below.clone(), configuration(&["a"]), world()));
    let server = common::server(store.clone(), "{}");
    send(&server, "POST", "/api/v1/namespaces", &json!({"metadata": {"name": "n"}})).await;
    let path = "/api/v1/namespaces/n/secrets";
    for name in ["one", "two"] {
        let secret = json!({"metadata": {"name": name}, "stringData": {"word": "xyzzy"}});
        send(&server, "POST", path, &secret).await;
    }
    let lies = |name: &str| {
        let (below, key) = (below.clone(), format!("/registry/secrets/n/{name}"));
        async move { below.get(&key).await.unwrap().found.unwrap() }
    };
    for name in ["one", "two"] {
        let value = lies(name).await.value;
        assert!(value.starts_with(b"k8s:enc:secretbox:v1:a:"), "{}", value.escape_ascii());
        assert!(!value.windows(5).any(|bytes| bytes == b"xyzzy"));
    }
    assert_eq!(send(&server, "GET", &format!("{path}/one"), &Value::Null).await["data"]["word"], "eHl6enk=");
    let list = send(&server, "GET", &format!("{path}?fieldSelector=metadata.name%3Dtwo"), &Value::Null).await;
    assert_eq!(list["items"][0]["data"]["word"], "eHl6enk=");
    let mut watch = store.watch(Keys::Prefix("/registry/secrets/".to_owned()), 0).await.unwrap();
    let Some(Ok(StoreEvent::Change(Change { now: Some(now), .. }))) = watch.changes.next().await else {
        panic!("a change is told");
    };
    assert!(now.value.starts_with(b"k8s\0"), "{}", now.value.escape_ascii());
}

#[tokio::test]
async fn rotation_reencrypts_all_values_and_a_no_op_update_one() {
    let below = Arc::new(Memory::default());
    let store = Arc::new(EncryptedStore::new(below.clone(), configuration(&["a"]), world()));
    let server = common::server(store.clone(), "{}");
    send(&server, "POST", "/api/v1/namespaces", &json!({"metadata": {"name": "n"}})).await;
    for at in 0..5 {
        let secret = json!({"metadata": {"name": format!("s{at}")}});
        send(&server, "POST", "/api/v1/namespaces/n/secrets", &secret).await;
    }
    store.set_rules(configuration(&["b", "a"]));
    let path = "/api/v1/namespaces/n/secrets/s0";
    let held = send(&server, "GET", path, &Value::Null).await;
    let updated = send(&server, "PUT", path, &held).await;
    assert_ne!(
        updated["metadata"]["resourceVersion"], held["metadata"]["resourceVersion"],
        "it is sealed with b"
    );
    assert_eq!(send(&server, "PUT", path, &updated).await, updated, "and now nothing is to be done");
    assert_eq!(store.reencrypt().await, Ok(Reencrypted { written: 4, found: 5 }));
    assert_eq!(store.reencrypt().await, Ok(Reencrypted { written: 0, found: 5 }));
    let all = below.list(Range::of(Keys::Prefix("/registry/secrets/".to_owned()))).await.unwrap().found.items;
    assert!(all.iter().all(|kept| kept.value.starts_with(b"k8s:enc:secretbox:v1:b:")));
    // Who has the old key alone is told so, and nothing is left out.
    store.set_rules(configuration(&["a"]));
    assert!(store.list(Range::of(Keys::Prefix("/registry/secrets/".to_owned()))).await.is_err());
}

#[tokio::test]
async fn a_value_that_was_moved_or_changed_is_not_opened() {
    let text = json!({
        "apiVersion": "apiserver.config.k8s.io/v1", "kind": "EncryptionConfiguration",
        "resources": [{"resources": ["secrets"], "providers": [
            {"aesgcm": {"keys": [{"name": "a", "secret": BASE64_STANDARD.encode([7; 32])}]}},
        ]}],
    });
    let rules = Rules::of(text.to_string().as_bytes(), "/registry", &world()).unwrap();
    let (here, there) = ("/registry/secrets/n/a", "/registry/secrets/n/b");
    let sealed = rules.encrypt(here, &Bytes::from("xyzzy"), &*world()).await.unwrap();
    assert_eq!(rules.decrypt(here, &sealed).await.unwrap(), "xyzzy");
    assert!(
        rules.decrypt(there, &sealed).await.is_err(),
        "a value opens where it was written, and nowhere else"
    );
    let mut changed = sealed.to_vec();
    *changed.last_mut().unwrap() ^= 1;
    assert!(rules.decrypt(here, &changed.into()).await.is_err());
}

/// Long lists that are asked for again rest on it.
#[tokio::test]
async fn changed_keys_are_those_of_the_inner_store() {
    let store = EncryptedStore::new(Arc::new(Memory::default()), configuration(&["a"]), world());
    store.put("/registry/pods/n/a", 0, Bytes::from("x")).await.unwrap();
    let since = store.get("/registry/pods/n/a").await.unwrap().revision;
    store.put("/registry/pods/n/b", 0, Bytes::from("x")).await.unwrap();
    let changed =
        store.changed(&Keys::Prefix("/registry/pods/".to_owned()), since, At::Newest).await.unwrap();
    assert_eq!(changed.expect("it can be told").found, ["/registry/pods/n/b"]);
}

#[tokio::test]
async fn an_open_watch_decrypts_newly_encrypted_values() {
    let store = EncryptedStore::new(Arc::new(Memory::default()), Rules::default(), world());
    let mut watch = store.watch(Keys::Prefix("/registry/secrets/".to_owned()), 0).await.unwrap();
    store.set_rules(configuration(&["a"]));
    store.put("/registry/secrets/n/a", 0, Bytes::from("xyzzy")).await.unwrap();
    let Some(Ok(StoreEvent::Change(Change { now: Some(now), .. }))) = watch.changes.next().await else {
        panic!("a change is told");
    };
    assert_eq!(now.value, "xyzzy");
}

#[tokio::test]
async fn service_account_keys_are_encrypted_like_secrets() {
    for (prefix, place) in [
        ("/registry", "/keelson/service-account-keys"),
        ("clusters/a", "/clusters/a/keelson/service-account-keys"),
    ] {
        let rules = Rules::of(text(&["a"]).as_bytes(), prefix, &world()).unwrap();
        let sealed = rules.encrypt(place, &Bytes::from("xyzzy"), &*world()).await.unwrap();
        assert!(sealed.starts_with(b"k8s:enc:secretbox:v1:a:"), "{place}");
    }
}

#[tokio::test]
async fn rotation_reencrypts_custom_resources() {
    let keys = [
        "/registry/example.org/toys/n/a",
        "/registry/example.org/events/a",
        "/registry/example.com/toys/a",
        "/registry/apiextensions.k8s.io/customresourcedefinitions/toys.example.org",
    ];
    for (resources, count) in [("toys.example.org", 1), ("*.example.org", 2), ("*.*", 4)] {
        let rules = |names: &[&str]| {
            Rules::of(text(names).replace("secrets", resources).as_bytes(), "/registry", &world()).unwrap()
        };
        let store = EncryptedStore::new(Arc::new(Memory::default()), rules(&["a"]), world());
        // Built-in Events are left to expire.
        for key in keys.into_iter().chain(["/registry/events/n/a"]) {
            store.put(key, 0, Bytes::from("xyzzy")).await.unwrap();
        }
        store.set_rules(rules(&["b", "a"]));
        assert_eq!(store.reencrypt().await, Ok(Reencrypted { written: count, found: count }), "{resources}");
        store.set_rules(rules(&["b"]));
        for key in keys {
            assert_eq!(store.get(key).await.unwrap().found.unwrap().value, "xyzzy", "{resources}: {key}");
        }
    }
}
