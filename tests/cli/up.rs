//! `keelson up` and `keelson server` from outside: what somebody finds who starts a cluster in an empty folder.

use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::time::Duration;

use http::Method;
use keelson_edge::clock;
use serde_json::json;

use crate::program::{Program, free_port};
use crate::running::{Api, Running, server, tree};

const NAMESPACES: [&str; 4] = ["default", "kube-node-lease", "kube-public", "kube-system"];
const NAMESPACES_PATH: &str = "/api/v1/namespaces";
const CONFIGMAPS: &str = "/api/v1/namespaces/default/configmaps";

/// A home and folders to start in.
struct Place(tempfile::TempDir);

impl Place {
    fn new() -> Place {
        let place = Place(tempfile::tempdir().expect("make a temporary folder"));
        place.folder("home");
        place
    }

    fn folder(&self, name: &str) -> PathBuf {
        let folder = self.0.path().join(name);
        fs::create_dir_all(&folder).expect("make a folder");
        folder
    }

    fn kubeconfig(&self) -> PathBuf {
        self.0.path().join("home/.kube/config")
    }

    fn up(&self, folder: &str, arguments: &[&str]) -> Running {
        let all: Vec<&str> = ["up"].into_iter().chain(arguments.iter().copied()).collect();
        Running::start(&self.folder(folder), &self.folder("home"), &all)
    }
}

fn certificates(folder: &Path) -> PathBuf {
    folder.join("keelson.data/certificates")
}

fn mode(path: &Path) -> u32 {
    fs::metadata(path).unwrap_or_else(|error| panic!("{path:?}: {error}")).permissions().mode() & 0o777
}

#[test]
fn an_empty_folder_becomes_a_cluster_that_kubectl_knows() {
    let place = Place::new();
    let folder = place.folder("one");
    let running = place.up("one", &[]);
    let kubeconfig = place.kubeconfig();
    assert_eq!((mode(&kubeconfig), tree(&kubeconfig)["current-context"].as_str()), (0o600, Some("keelson")));
    let mut api = Api::of(&kubeconfig, &certificates(&folder));
    assert_eq!(api.names(NAMESPACES_PATH), NAMESPACES);
    let (_, namespace) = api.get("/api/v1/namespaces/default");
    assert_eq!(namespace["metadata"]["labels"], json!({"kubernetes.io/metadata.name": "default"}));
    let classes = api.names("/apis/scheduling.k8s.io/v1/priorityclasses");
    assert_eq!(classes, ["system-cluster-critical", "system-node-critical"]);

    // Who reads the store reads every Secret.
    let data = folder.join("keelson.data");
    assert_eq!((mode(&data), mode(&data.join("store.sock"))), (0o700, 0o600));
    for file in ["ca.key", "apiserver.key", "admin.key", "admin.crt"] {
        assert_eq!(mode(&data.join("certificates").join(file)), 0o600, "{file}");
    }
    let (signal, printed) = running.stop();
    assert_eq!((signal, printed.as_str()), (Some(15), ""), "a pipe gets no greeting");
}

#[test]
fn a_second_start_finds_everything_as_it_was() {
    let place = Place::new();
    let folder = place.folder("one");
    let running = place.up("one", &[]);
    let mut api = Api::of(&place.kubeconfig(), &certificates(&folder));
    let body = r#"{"apiVersion":"v1","kind":"ConfigMap","metadata":{"name":"kept"},"data":{"a":"b"}}"#;
    let (status, created) = api.send(Method::POST, CONFIGMAPS, body);
    assert_eq!(status, 201, "{created}");
    let authority = fs::read(certificates(&folder).join("ca.crt")).unwrap();
    assert_eq!(running.stop().0, Some(15));

    let running = place.up("one", &[]);
    assert!(running.said.contains("\"made\":0"), "a restart writes no first objects: {}", running.said);
    assert_eq!(fs::read(certificates(&folder).join("ca.crt")).unwrap(), authority);
    let mut api = Api::of(&place.kubeconfig(), &certificates(&folder));
    assert_eq!(api.get(&format!("{CONFIGMAPS}/kept")), (200, created));
    assert_eq!(tree(&place.kubeconfig())["contexts"].as_array().unwrap().len(), 1);
}

/// A kill as soon as a file is there; what it leaves must not keep the next start from beginning the cluster.
#[test]
fn a_first_start_that_was_cut_short_is_made_again() {
    for file in ["identity.json", "wal", "db/current", "store.sock"] {
        let place = Place::new();
        let folder = place.folder("one");
        let begun = Running::begin(&folder, &place.folder("home"), &["up", "--no-kubeconfig"]);
        while !folder.join("keelson.data").join(file).exists() {
            std::thread::yield_now();
        }
        drop(begun);
        let running = place.up("one", &["--no-kubeconfig"]);
        assert_eq!(running.stop().0, Some(15), "{file}");
    }
}

#[test]
fn the_context_of_a_deleted_cluster_works_with_the_next_one() {
    let place = Place::new();
    for folder in ["one", "one", "two"] {
        let running = place.up(folder, &[]);
        let found = tree(&place.kubeconfig());
        assert_eq!(found["contexts"].as_array().unwrap().len(), 1, "{found}");
        let mut api = Api::of(&place.kubeconfig(), &certificates(&place.folder(folder)));
        assert_eq!(api.names(NAMESPACES_PATH), NAMESPACES);
        running.stop();
        fs::remove_dir_all(place.folder(folder).join("keelson.data")).unwrap();
    }
}

/// The API cannot be served without a quorum, but the store beside it is a vote: if it went, there would never be one.
#[test]
fn a_server_without_a_quorum_stays_for_the_others() {
    let place = Place::new();
    let home = place.folder("home");
    let peers = ["a", "b", "c"].map(|name| (name, format!("http://127.0.0.1:{}", free_port())));
    let all: Vec<String> = peers.iter().map(|(name, url)| format!("{name}={url}")).collect();
    let begin = |(name, url): &(&str, String)| {
        let flags = [
            format!("--name={name}"),
            format!("--listen-peer-urls={url}"),
            format!("--initial-advertise-peer-urls={url}"),
            format!("--initial-cluster={}", all.join(",")),
        ];
        let own = ["server", "--secure-port=0", "--bind-address=127.0.0.1"];
        let arguments: Vec<&str> = own.into_iter().chain(flags.iter().map(String::as_str)).collect();
        Running::begin(&place.folder(name), &home, &arguments)
    };
    let mut first = begin(&peers[0]);
    first.wait_for("requesting pre-vote");
    let mut second = begin(&peers[1]);
    for server in [&mut first, &mut second] {
        server.wait_for("ready to serve client requests");
    }
    // Without the other one again, it can still be stopped.
    drop(second);
    assert_eq!(first.stop().0, Some(15));
}

#[test]
fn each_cluster_has_its_port_and_name_and_leaves_others_alone() {
    let place = Place::new();
    let others = "current-context: work\nextra: kept\nclusters:\n- name: work\n  cluster: {server: 'https://192.0.2.1', strange: 1}\n";
    fs::create_dir(place.folder("home").join(".kube")).unwrap();
    fs::write(place.kubeconfig(), others).unwrap();
    let first = place.up("one", &[]);
    assert!(first.said.contains("\"previous\":\"work\""), "{}", first.said);
    let one = server(&place.kubeconfig());
    let _second = place.up("two", &[]);
    let other = server(&place.kubeconfig());
    assert_ne!(one, other);
    let found = tree(&place.kubeconfig());
    let clusters = found["clusters"].as_array().unwrap();
    let names: Vec<&str> = clusters.iter().map(|cluster| cluster["name"].as_str().unwrap()).collect();
    assert_eq!((names, found["extra"].as_str()), (vec!["keelson", "keelson-2", "work"], Some("kept")));
    assert_eq!(clusters[2]["cluster"], json!({"server": "https://192.0.2.1", "strange": 1}));
    let mut api = Api::connect(&one, &certificates(&place.folder("one")), Some(("admin.crt", "admin.key")));
    assert_eq!(api.names(NAMESPACES_PATH), NAMESPACES);
}

#[test]
fn who_shows_nothing_sees_health_and_strangers_see_nothing() {
    let place = Place::new();
    let _running = place.up("one", &["--no-kubeconfig"]);
    let own = certificates(&place.folder("one"));
    assert!(!place.kubeconfig().exists());
    let url = server(&own.join("admin.conf"));
    let mut nobody = Api::connect(&url, &own, None);
    assert_eq!(nobody.get("/healthz"), (200, json!("ok")));
    // An anonymous client gets one request per connection.
    let (status, refusal) = Api::connect(&url, &own, None).get(NAMESPACES_PATH);
    assert_eq!(status, 403);
    assert!(refusal["message"].as_str().unwrap().contains("system:anonymous"), "{refusal}");

    // Of another cluster, but it knows this one's authority.
    let _other = place.up("two", &["--no-kubeconfig"]);
    for file in ["admin.crt", "admin.key"] {
        fs::copy(certificates(&place.folder("two")).join(file), own.join(format!("other-{file}"))).unwrap();
    }
    let mut stranger = Api::connect(&url, &own, Some(("other-admin.crt", "other-admin.key")));
    assert_eq!(stranger.get("/healthz").0, 401);
}

#[test]
fn an_api_server_can_use_a_store_elsewhere() {
    let place = Place::new();
    let home = place.folder("home");
    let (clients, members) = (free_port(), free_port());
    let address = format!("http://127.0.0.1:{clients}");
    let peers = format!("http://127.0.0.1:{members}");
    let flags = [
        format!("--listen-client-urls={address}"),
        format!("--advertise-client-urls={address}"),
        format!("--listen-peer-urls={peers}"),
        format!("--initial-advertise-peer-urls={peers}"),
        format!("--initial-cluster=default={peers}"),
    ];
    let store: Vec<&str> = ["store"].into_iter().chain(flags.iter().map(String::as_str)).collect();
    let _store = Running::start(&place.folder("store"), &home, &store);
    let elsewhere = format!("--etcd-servers={address}");
    let arguments = [
        "server",
        &elsewhere,
        "--secure-port=0",
        "--bind-address=127.0.0.1",
        "--cert-dir=keelson.data/certificates",
    ];
    let folder = place.folder("api");
    let one = Running::start(&folder, &home, &arguments);
    let own = certificates(&folder);
    let mut api = Api::of(&own.join("admin.conf"), &own);
    assert_eq!(api.names(NAMESPACES_PATH), NAMESPACES);
    // Another cluster in the same store.
    let apart: Vec<&str> = arguments.into_iter().chain(["--etcd-prefix=/apart"]).collect();
    let other = Running::start(&place.folder("apart"), &home, &apart);
    assert!(!other.said.contains("\"made\":0"), "{}", other.said);
    assert_eq!((one.stop().0, other.stop().0), (Some(15), Some(15)));
}

/// What is wrong, and what to do about it.
#[test]
fn starts_that_cannot_work_say_why() {
    let program = Program::new();
    let check = |arguments: &[&str], parts: &[&str]| {
        let outcome = program.keelson(arguments);
        assert_eq!(outcome.code, Some(1), "{arguments:?}: {outcome:?}");
        for part in parts {
            assert!(outcome.stderr.contains(part), "{part:?} is missing from {}", outcome.stderr);
        }
    };
    let taken = TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = format!("--secure-port={}", taken.local_addr().expect("its address").port());
    check(&["up", "--no-kubeconfig", &port], &["in use", "--secure-port"]);
    fs::write(program.folder().join("file"), "x").unwrap();
    check(&["up", "--no-kubeconfig", "--data-dir=file/below"], &["file/below", "--data-dir"]);
    fs::create_dir(program.folder().join("thesis")).unwrap();
    fs::write(program.folder().join("thesis/one.tex"), "x").unwrap();
    check(&["up", "--no-kubeconfig", "--data-dir=thesis"], &["files of others", "an empty folder"]);
    assert_eq!(fs::read_dir(program.folder().join("thesis")).unwrap().count(), 1);
    let open = ["--listen-client-urls=http://0.0.0.0:2379", "--advertise-client-urls=http://10.0.0.1:2379"];
    check(&["server", open[0], open[1]], &["every Secret", "--trusted-ca-file"]);

    let place = Place::new();
    let running = place.up("one", &["--no-kubeconfig"]);
    let data = format!("--data-dir={}", place.folder("one").join("keelson.data").display());
    check(&["up", "--no-kubeconfig", &data], &["a running Keelson has this folder", "--data-dir"]);
    drop(running);
}

#[test]
fn a_start_waits_for_the_folder_of_a_process_that_is_killed() {
    let place = Place::new();
    let first = place.up("one", &["--no-kubeconfig"]);
    let mut second = Running::begin(&place.folder("one"), &place.folder("home"), &["up", "--no-kubeconfig"]);
    second.wait_for("waiting for another process to release the data folder");
    drop(first);
    second.wait_for("ready to serve client requests");
}

/// A measurement; the targets are those of an optimised program on a machine with nothing else to do:
/// `cargo test --profile checked --test cli -- --ignored --nocapture fifty_first_starts`
#[test]
#[ignore = "no stage: it measures, and needs a quiet machine"]
fn fifty_first_starts_are_fast() {
    let mut times: Vec<Duration> = (0..50)
        .map(|_| {
            let place = Place::new();
            let began = clock::now();
            let running = place.up("one", &["--log-level=debug"]);
            let time = clock::now().duration_since(began);
            let phases = running.said.lines().find(|line| line.contains("phases of the start"));
            println!("{time:?} {}", phases.unwrap_or_default());
            time
        })
        .collect();
    times.sort();
    println!("median {:?}, longest {:?}", times[25], times[49]);
    assert!(times[25] <= Duration::from_millis(300) && times[49] <= Duration::from_secs(1));
}
