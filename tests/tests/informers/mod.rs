//! Programs that keep caches of the Kubernetes API by watching it must end with what the store holds, whatever happens.
//!
//! `cargo test -p keelson-tests --test processes informers::`. The programs are in `tests/clients/kubernetes`: client-go's informers (with and
//! without streaming lists, in protobuf and JSON), kube-rs' watchers (both ways), the informers of the official Python client.
//! What the store holds is read from the store, not from the API. `KEELSON_TEST_KILLS` is how often the server is killed.

mod keeper;
mod store;

use std::collections::BTreeMap;
use std::time::Duration;

use keelson_tests::clock::{Deadline, pause_thread};
use keelson_tests::control_plane::ControlPlane;
use keelson_tests::environment::{number, tests_folder};
use keelson_tests::peers::Program;
use serde_json::{Value, json};

use keeper::Keeper;
use store::{Store, Stored};

/// Where everything happens.
const NAMESPACE: &str = "default";
/// After so many more writes the server is killed again.
const WRITES_OF_A_LIFE: u64 = 10;
/// Longer than they take, on a machine with other work.
const LIFE_MAX: Duration = Duration::from_secs(120);
/// A client that waits longer each time it finds no server comes back within a minute, and has to read everything then.
const CATCH_UP_WAIT: Duration = Duration::from_secs(300);

/// Starts programs that keep caches of the cluster in a kubeconfig.
type Keepers = fn(&str) -> Vec<Keeper>;

fn go_and_python(kubeconfig: &str) -> Vec<Keeper> {
    let (go, python) = (Program::KubeGoClient.require(), Program::Python.require());
    let script = tests_folder().join("clients/kubernetes/python/keep.py").display().to_string();
    let start = |name, program, arguments: &[&str], lists: bool| {
        let streams = ("KUBE_FEATURE_WatchListClient", if lists { "false" } else { "true" });
        Keeper::start(name, program, arguments, &[("KUBECONFIG", kubeconfig), streams])
    };
    let protobuf = "application/vnd.kubernetes.protobuf";
    vec![
        start("client-go, streams of protobuf", &go, &["keep", NAMESPACE, protobuf], false),
        start("client-go, lists of protobuf", &go, &["keep", NAMESPACE, protobuf], true),
        start("client-go, streams of JSON", &go, &["keep", NAMESPACE, "application/json"], false),
        start("Python", &python, &[&script, NAMESPACE], false),
    ]
}

/// The same with kube-rs, which takes minutes to compile.
fn all_clients(kubeconfig: &str) -> Vec<Keeper> {
    let mut keepers = go_and_python(kubeconfig);
    keepers.push(Keeper::start(
        "kube-rs",
        &Program::KubeRustClient.require(),
        &[NAMESPACE],
        &[("KUBECONFIG", kubeconfig)],
    ));
    keepers
}

/// What each cache should hold: versions by names.
fn truth(store: &Store) -> BTreeMap<&'static str, Value> {
    let versions = |objects: &BTreeMap<String, Stored>, wanted: &dyn Fn(&Stored) -> bool| {
        let chosen = objects.iter().filter(|(_, stored)| wanted(stored));
        chosen.map(|(name, stored)| (name.clone(), json!(stored.revision))).collect::<Value>()
    };
    let left = |stored: &Stored| stored.object["metadata"]["labels"]["side"] == "left";
    let configmaps = store.objects(&format!("/registry/configmaps/{NAMESPACE}/"));
    let pods = store.objects(&format!("/registry/pods/{NAMESPACE}/"));
    let all = |_: &Stored| true;
    [
        ("configmaps", versions(&configmaps, &all)),
        ("left", versions(&configmaps, &left)),
        ("pods", versions(&pods, &all)),
    ]
    .into()
}

/// Waits until every cache of every program holds what the store does, and checks that none was ever told a lie.
fn check(keepers: &mut [Keeper], store: &Store) {
    let deadline = Deadline::after(CATCH_UP_WAIT);
    for keeper in keepers {
        loop {
            // Read each time: a writer that was just ended may have left a request behind.
            let truth = truth(store);
            assert!(truth.values().all(|cache| cache.as_object().is_some_and(|objects| !objects.is_empty())));
            let caches = keeper.ask();
            let caches = caches.as_object().expect("caches by name");
            assert!(caches.len() >= truth.len(), "{}: only {:?}", keeper.name, caches.keys());
            for (name, cache) in caches {
                let lies = cache["lies"].as_array().map_or(0, Vec::len);
                assert_eq!(
                    lies, 0,
                    "{}, {name}, was told what cannot be, a broken promise: {}",
                    keeper.name, cache["lies"]
                );
            }
            // kube-rs keeps each cache in two ways, which its name goes on with.
            let wanted = |name: &str| &truth[name.split(',').next().unwrap_or(name)];
            let different = caches.iter().find(|(name, cache)| &cache["objects"] != wanted(name));
            let Some((name, cache)) = different else { break };
            let (found, wanted) = (&cache["objects"], wanted(name));
            assert!(
                !deadline.passed(),
                "{}, {name}, holds\n{found}\nthe store\n{wanted}\nbroken promise: caches are to equal the store",
                keeper.name
            );
            pause_thread(Duration::from_millis(100));
        }
        println!("{}: equal", keeper.name);
    }
}

#[test]
fn caches_equal_the_store_after_twenty_kills() {
    survive_kills(go_and_python, 20);
}

#[test]
#[ignore = "stage kubernetes"]
fn caches_equal_the_store_after_a_hundred_kills() {
    survive_kills(all_clients, 100);
}

fn survive_kills(keepers: Keepers, kills: u64) {
    let go = Program::KubeGoClient.require();
    let mut server = ControlPlane::start();
    let store = Store::of(&server);
    let folder = tempfile::tempdir().unwrap();
    let kubeconfig = keeper::kubeconfig(folder.path(), &server);
    let mut keepers = keepers(&kubeconfig);
    let mut writer = Keeper::start("writer", &go, &["write", NAMESPACE, "7"], &[("KUBECONFIG", &kubeconfig)]);
    let kills = number("KEELSON_TEST_KILLS", kills);
    for kill in 1..=kills {
        let deadline = Deadline::after(LIFE_MAX);
        loop {
            let written = writer.ask();
            if written["done"].as_u64().unwrap() >= kill * WRITES_OF_A_LIFE {
                break;
            }
            assert!(!deadline.passed(), "kill {kill}: no more writes are acknowledged: {written}");
            pause_thread(Duration::from_millis(5));
        }
        server.restart();
    }
    println!("{kills} kills, writes: {}", writer.ask());
    drop(writer);
    check(&mut keepers, &store);
}

/// An object as any program that writes below `/registry` may put it there.
fn written(number: usize, kind: &str) -> (String, Value) {
    let name = format!("e{:02}", number % 12);
    let side = ["left", "right"][number / 3 % 2];
    let mut object = json!({
        "apiVersion": "v1", "kind": kind,
        "metadata": { "name": name, "namespace": NAMESPACE, "labels": { "side": side }, "uid": format!("u{number}"),
                      "creationTimestamp": "2026-01-02T03:04:05Z" },
    });
    match kind {
        "Pod" => {
            object["spec"] =
                json!({ "nodeName": format!("node-{side}"), "containers": [{ "name": "c", "image": "i" }] });
            object["status"] = json!({ "phase": (["Pending", "Running", "Failed"][number % 3]) });
        }
        _ => object["data"] = json!({ "number": number.to_string() }),
    }
    (name, object)
}

#[test]
fn what_others_write_into_the_store_is_found_by_selectors() {
    find_foreign_writes(go_and_python);
}

#[test]
#[ignore = "stage kubernetes"]
fn what_others_write_into_the_store_reaches_kube_rs() {
    find_foreign_writes(all_clients);
}

fn find_foreign_writes(keepers: Keepers) {
    let server = ControlPlane::start();
    let store = Store::of(&server);
    let kubectl = Program::Kubectl.require();
    let folder = tempfile::tempdir().unwrap();
    let kubeconfig = keeper::kubeconfig(folder.path(), &server);
    let mut keepers = keepers(&kubeconfig);
    for number in 0..48 {
        let (kind, plural) = [("ConfigMap", "configmaps"), ("Pod", "pods")][number % 2];
        let (name, object) = written(number, kind);
        let key = format!("/registry/{plural}/{NAMESPACE}/{name}");
        match number % 11 {
            10 => store.delete(&key),
            // Old stores hold JSON too.
            9 => store.put(&key, object.to_string().as_bytes()),
            _ => store.put(&key, &store::protobuf(&object)),
        }
    }
    let list = |plural: &str, query: &str| -> Vec<Value> {
        let path = format!("/api/v1/namespaces/{NAMESPACE}/{plural}{query}");
        let kubeconfig = format!("--kubeconfig={kubeconfig}");
        let text = store::output(&kubectl, &[&kubeconfig, "get", "--raw", &path], b"");
        let list: Value = serde_json::from_slice(&text).unwrap();
        list["items"].as_array().unwrap().clone()
    };
    for (plural, selector, pointer, wanted) in [
        ("configmaps", "labelSelector=side%3Dleft", "/metadata/labels/side", "left"),
        ("pods", "labelSelector=side%3Dright", "/metadata/labels/side", "right"),
        ("pods", "fieldSelector=spec.nodeName%3Dnode-left", "/spec/nodeName", "node-left"),
        ("pods", "fieldSelector=status.phase%3DRunning", "/status/phase", "Running"),
        ("pods", "fieldSelector=metadata.name%3De01", "/metadata/name", "e01"),
    ] {
        let mut scanned = list(plural, "");
        let all = scanned.len();
        scanned.retain(|item| item.pointer(pointer).is_some_and(|value| value == wanted));
        assert!(!scanned.is_empty() && scanned.len() < all, "{selector}: chooses nothing, or everything");
        assert_eq!(list(plural, &format!("?{selector}")), scanned, "{plural}, {selector}");
    }
    check(&mut keepers, &store);
}
