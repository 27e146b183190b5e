//! Adding a context: compared with kubectl on the same files (recorded by `tests/record.py`), and the cases beyond kubectl.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;

use keelson_kubeconfig::{AddedContext, Entry, Environment, Error, LoadingRules};
use keelson_schema::yaml;
use serde_json::Value;

fn entry() -> Entry {
    Entry {
        name: "keelson".to_owned(),
        server: "https://127.0.0.1:6443".to_owned(),
        ca: b"authority\n".to_vec(),
        ca_file: None,
        certificate: b"certificate\n".to_vec(),
        key: b"key\n".to_vec(),
    }
}

fn places(folder: &Path, files: &[&str]) -> LoadingRules {
    let path =
        |file: &&str| if file.is_empty() { String::new() } else { folder.join(file).display().to_string() };
    let listed = files.iter().map(path).collect::<Vec<_>>().join(":");
    LoadingRules::new(Environment { kubeconfig: Some(listed.into()), ..Environment::default() }).unwrap()
}

fn tree(text: &[u8]) -> Value {
    let mut tree: Value = serde_json::from_slice(&yaml::to_json(text).unwrap().json).unwrap();
    // kubectl writes some empty fields and leaves out what is false.
    let root = tree.as_object_mut().unwrap();
    root.retain(|_, value| !value.is_null() && *value != "" && *value != serde_json::json!({}));
    tree
}

#[test]
fn files_become_what_kubectl_makes_of_them() {
    let cases: Vec<Value> = serde_json::from_str(include_str!("recorded/kubectl.json")).unwrap();
    assert!(cases.len() >= 10);
    for case in &cases {
        let name = case["name"].as_str().unwrap();
        let folder = tempfile::tempdir().unwrap();
        for (file, text) in case["before"].as_object().unwrap() {
            fs::write(folder.path().join(file), text.as_str().unwrap()).unwrap();
        }
        let files: Vec<&str> =
            case["places"].as_array().unwrap().iter().map(|place| place.as_str().unwrap()).collect();
        let entered = places(folder.path(), &files).add_context(&entry()).unwrap();
        assert_eq!(entered.name, "keelson", "{name}");
        for file in files.iter().filter(|file| !file.is_empty()) {
            let found = fs::read(folder.path().join(file)).ok().map(|text| tree(&text));
            let expected = case["after"].get(*file).map(|text| tree(text.as_str().unwrap().as_bytes()));
            assert_eq!(found, expected, "{name}: {file}");
        }
    }
}

#[test]
fn unknown_fields_stay_and_the_previous_context_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config");
    let text = "extra: kept\ncurrent-context: old\nclusters:\n- name: old\n  cluster: {server: s, strange: {a: [1, 2.50]}}\n";
    fs::write(&file, text).unwrap();
    let AddedContext { previous, files, .. } =
        places(folder.path(), &["config"]).add_context(&entry()).unwrap();
    assert_eq!((previous.as_deref(), files), (Some("old"), vec![file.clone()]));
    let tree = tree(&fs::read(&file).unwrap());
    assert_eq!(tree["extra"], "kept");
    assert_eq!(tree["clusters"][1]["cluster"]["strange"]["a"], serde_json::json!([1, 2.5]));
    assert_eq!(tree["current-context"], "keelson");
}

#[test]
fn files_are_read_as_kubectl_reads_them_or_else_as_yaml_1_2() {
    let text =
        "\u{feff}extra:\r\n  wrapped: 'one\r\n  two'\r\n  addresses: [2001:db8::]\r\n  block: |\r\n    end";
    let read = serde_json::json!({ "wrapped": "one two", "addresses": ["2001:db8::"], "block": "end" });
    for (bytes, expected) in [
        (text.as_bytes().to_vec(), read.clone()),
        (text.encode_utf16().flat_map(u16::to_le_bytes).collect(), read),
        (b"%YAML 1.2\n---\nextra: [https://a?b]\n\t\n".to_vec(), serde_json::json!(["https://a?b"])),
    ] {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("config");
        fs::write(&file, bytes).unwrap();
        places(folder.path(), &["config"]).add_context(&entry()).unwrap();
        assert_eq!(tree(&fs::read(&file).unwrap())["extra"], expected);
    }
}

#[test]
fn entering_again_changes_nothing() {
    let folder = tempfile::tempdir().unwrap();
    let places = places(folder.path(), &["config"]);
    places.add_context(&entry()).unwrap();
    let again = places.add_context(&entry()).unwrap();
    assert_eq!(again, AddedContext { name: "keelson".to_owned(), files: Vec::new(), previous: None });
}

#[test]
fn another_cluster_of_the_name_keeps_it() {
    let folder = tempfile::tempdir().unwrap();
    let places = places(folder.path(), &["config"]);
    places.add_context(&entry()).unwrap();
    let other = Entry { ca: b"another\n".to_vec(), server: "https://127.0.0.1:6444".to_owned(), ..entry() };
    assert_eq!(places.add_context(&other).unwrap().name, "keelson-2");
    assert_eq!(places.add_context(&entry()).unwrap().name, "keelson");
    assert_eq!(places.add_context(&other).unwrap().previous.as_deref(), Some("keelson"));
}

#[test]
fn the_name_of_a_deleted_cluster_is_free_and_of_a_stopped_one_is_not() {
    let folder = tempfile::tempdir().unwrap();
    let places = places(folder.path(), &["config"]);
    let cluster = |name: &str, authority: &str| {
        let origin = folder.path().join(name);
        fs::write(&origin, authority).unwrap();
        places.add_context(&Entry { ca: authority.into(), ca_file: Some(origin), ..entry() }).unwrap().name
    };
    assert_eq!(cluster("one", "first\n"), "keelson");
    assert_eq!(cluster("two", "second\n"), "keelson-2", "the first one may come back");
    assert_eq!(cluster("one", "newer\nfirst\n"), "keelson", "a renewed authority is no other cluster");
    let file = folder.path().join("config");
    let text = fs::read_to_string(&file).unwrap();
    fs::write(&file, text.replace("user: keelson-2", "user: keelson-2\n    namespace: work")).unwrap();
    fs::remove_file(folder.path().join("two")).unwrap();
    assert_eq!(cluster("three", "third\n"), "keelson-2");
    assert!(!fs::read_to_string(&file).unwrap().contains("namespace"), "it went with its cluster");
    assert_eq!(cluster("three", "fourth\n"), "keelson-2", "made anew in the same folder");
    fs::remove_file(folder.path().join("one")).unwrap();
    assert_eq!(cluster("three", "fourth\n"), "keelson-2", "who has a name keeps it");
}

#[test]
fn links_and_rights_stay() {
    let folder = tempfile::tempdir().unwrap();
    let (link, target) = (folder.path().join("config"), folder.path().join("elsewhere"));
    fs::write(&target, "kind: Config\n").unwrap();
    fs::set_permissions(&target, fs::Permissions::from_mode(0o640)).unwrap();
    symlink(&target, &link).unwrap();
    places(folder.path(), &["config"]).add_context(&entry()).unwrap();
    assert!(fs::symlink_metadata(&link).unwrap().is_symlink());
    assert_eq!(fs::metadata(&target).unwrap().permissions().mode() & 0o777, 0o640);
    let fresh = folder.path().join("new").join("config");
    LoadingRules::new(Environment { kubeconfig: Some(fresh.clone().into()), ..Environment::default() })
        .unwrap()
        .add_context(&entry())
        .unwrap();
    assert_eq!(fs::metadata(&fresh).unwrap().permissions().mode() & 0o777, 0o600);
    let left: Vec<_> =
        fs::read_dir(fresh.parent().unwrap()).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(left, ["config"], "neither a lock nor a half-written file stays");
}

#[test]
fn a_file_that_is_locked_or_broken_stays_as_it_is() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config");
    for text in ["a: [", "- a\n", "kind: Pod\n", "clusters: {}\n"] {
        fs::write(&file, text).unwrap();
        let error = places(folder.path(), &["config"]).add_context(&entry()).unwrap_err();
        assert!(matches!(error, Error::Malformed { .. }), "{text:?}: {error}");
        assert!(error.to_string().contains("--no-kubeconfig"), "{error}");
        assert_eq!(fs::read_to_string(&file).unwrap(), text);
    }
    fs::write(&file, "").unwrap();
    fs::write(folder.path().join("config.lock"), "").unwrap();
    let error = places(folder.path(), &["config"]).add_context(&entry()).unwrap_err();
    assert!(matches!(error, Error::Locked { .. }), "{error}");
    assert!(folder.path().join("config.lock").exists(), "the lock is another's");
}

#[test]
fn home_is_that_of_whoever_called_sudo() {
    let folder = tempfile::tempdir().unwrap();
    let home = |name: &str| Some(folder.path().join(name));
    let own = LoadingRules::new(Environment { home: home("root"), ..Environment::default() }).unwrap();
    assert_eq!(own.default_file(), folder.path().join("root/.kube/config"));
    let metadata = fs::metadata(folder.path()).unwrap();
    let owner = keelson_kubeconfig::Owner {
        uid: std::os::unix::fs::MetadataExt::uid(&metadata),
        gid: std::os::unix::fs::MetadataExt::gid(&metadata),
        home: home("jane").unwrap(),
    };
    let environment = Environment { home: home("root"), sudo_user: Some(owner), ..Environment::default() };
    assert_eq!(
        LoadingRules::new(environment).unwrap().default_file(),
        folder.path().join("jane/.kube/config")
    );
    assert!(matches!(LoadingRules::new(Environment::default()), Err(Error::NoHome)));
}
