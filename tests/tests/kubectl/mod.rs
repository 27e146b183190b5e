//! kubectl of three generations on Keelson: what it says is what a real kube-apiserver made it say.
//!
//! `cargo test -p keelson-tests --test processes kubectl::`. `keelson_tests::golden` tells what the files of this folder are.
//!
//! To record again, after a change of the commands or of the pinned release:
//! `tests/peers/build.sh etcd kube-apiserver kubectl kubectl-1.25 kubectl-1.29 kube-peer`, then
//! `KEELSON_TEST_RECORD=1 cargo test -p keelson-tests --test processes kubectl:: -- --include-ignored`.

mod definitions;

use std::path::Path;
use std::sync::Mutex;

use keelson_tests::environment::tests_folder;
use keelson_tests::golden::Suite;
use keelson_tests::peers::Program;
use serde_json::Value;

/// Recorded objects that would change what the other commands see: they judge requests, or make new kinds.
const MEDDLING: [&str; 3] =
    ["ValidatingWebhookConfiguration", "ValidatingAdmissionPolicy", "CustomResourceDefinition"];

static SUITE: Suite = Suite { name: "kubectl", commands_min: 150, prepare: add_kinds, alone: Mutex::new(()) };

/// Writes one object of each kind, as recorded for the exchanges of `tests/fixtures/kubernetes`, in a list.
fn add_kinds(folder: &Path) {
    let record = tests_folder().join("fixtures/kubernetes/objects.json");
    let exchanges: Vec<Value> = serde_json::from_slice(&std::fs::read(record).unwrap()).unwrap();
    let object = |exchange: &Value| {
        exchange["name"].as_str()?.strip_prefix("create ")?;
        let object: Value = serde_json::from_str(exchange["request"]["body"].as_str()?).ok()?;
        let kept = exchange["answer"]["status"] == 201 && !MEDDLING.contains(&object["kind"].as_str()?);
        kept.then_some(object)
    };
    let objects: Vec<Value> = exchanges.iter().filter_map(object).collect();
    let list = serde_json::json!({ "apiVersion": "v1", "kind": "List", "items": objects }).to_string();
    // What they say of their own namespace must be true.
    let list = list.replace(r#""namespace":"default""#, r#""namespace":"kinds""#);
    std::fs::write(folder.join("kinds.json"), list).unwrap();
}

#[test]
#[ignore = "stage kubernetes"]
fn kubectl_1_25_says_what_it_says_on_the_real_server() {
    SUITE.hold("1.25", &[("kubectl", Program::Kubectl125)]);
}

#[test]
#[ignore = "stage kubernetes"]
fn kubectl_1_29_says_what_it_says_on_the_real_server() {
    SUITE.hold("1.29", &[("kubectl", Program::Kubectl129)]);
}

#[test]
fn kubectl_1_37_says_what_it_says_on_the_real_server() {
    SUITE.hold("1.37", &[("kubectl", Program::Kubectl)]);
}
