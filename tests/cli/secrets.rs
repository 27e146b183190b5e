//! `keelson secrets rotate` beside a running cluster: what its user sees, and what lies in the store before and after.

use http::Method;
use serde_json::{Value, json};

use crate::program::Program;
use crate::running::{Api, Running};

const SECRETS: &str = "/api/v1/namespaces/default/secrets";

/// The bytes of a Secret in the store, as the client prints them: in base64.
fn stored(program: &Program, name: &str) -> String {
    let endpoint = format!("--endpoints=unix://{}/keelson.data/store.sock", program.folder().display());
    let key = format!("/registry/secrets/default/{name}");
    let outcome = program.keelson(&["ctl", &endpoint, "get", &key, "--write-out=json"]);
    let found: Value = serde_json::from_str(&outcome.stdout).unwrap_or_else(|_| panic!("{outcome:?}"));
    found["kvs"][0]["value"].as_str().unwrap_or_else(|| panic!("{found}")).to_owned()
}

#[test]
fn secrets_get_a_new_key_while_the_cluster_serves() {
    /// "k8s:enc:secretbox:v1:key", which encrypted values begin with.
    const SEALED: &str = "azhzOmVuYzpzZWNyZXRib3g6djE6a2V5";
    let program = Program::new();
    let home = tempfile::tempdir().unwrap();
    let up = ["up", "--no-kubeconfig"];
    let running = Running::start(program.folder(), home.path(), &up);
    let own = program.folder().join("keelson.data/certificates");
    let mut api = Api::of(&own.join("admin.conf"), &own);
    let empty = program.keelson(&["secrets", "rotate"]);
    assert!(empty.code == Some(0) && empty.stdout.contains("there are no Secrets yet"), "{empty:?}");
    let secret = |name: &str| json!({"metadata": {"name": name}, "data": {"a": "Z2VoZWlt"}}).to_string();
    assert_eq!(api.send(Method::POST, SECRETS, &secret("one")).0, 201);

    let before = stored(&program, "one");
    let rotated = program.keelson(&["secrets", "rotate"]);
    assert_eq!((rotated.code, rotated.stderr.as_str()), (Some(0), ""), "{rotated:?}");
    for part in [
        "made a new key\n",
        "encrypted all Secrets with it: 1\n",
        "keelson.data/certificates/encryption.yaml",
    ] {
        assert!(rotated.stdout.contains(part), "{part:?} is missing from {}", rotated.stdout);
    }
    let after = stored(&program, "one");
    assert!(before.starts_with(SEALED) && after.starts_with(SEALED), "{before} {after}");
    // The name of the key comes next.
    let key = |stored: &str| stored[..SEALED.len() + 16].to_owned();
    assert_ne!(key(&before), key(&after));
    assert_eq!(api.send(Method::POST, SECRETS, &secret("two")).0, 201);
    assert_eq!(key(&stored(&program, "two")), key(&after), "the server writes with the new key");
    assert_eq!(api.get(&format!("{SECRETS}/one")).1["data"]["a"], "Z2VoZWlt");

    assert_eq!(running.stop().0, Some(15));
    let alone = program.keelson(&["secrets", "rotate"]);
    assert!(alone.code == Some(1) && alone.stderr.contains("that the server listens there"), "{alone:?}");
    let _again = Running::start(program.folder(), home.path(), &up);
    let mut api = Api::of(&own.join("admin.conf"), &own);
    assert_eq!(api.get(&format!("{SECRETS}/one")).1["data"]["a"], "Z2VoZWlt", "a restart knows the new key");
}
