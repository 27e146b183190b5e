//! Abusive clients next to a polite one: every request of the polite one is answered, and memory stays bounded.
//!
//! Latency depends on the machine and is not asserted: `bench/compare.sh --profile kubernetes` measures it against a real
//! kube-apiserver (rows `kube-beside-*`). `KEELSON_TEST_ATTACK` selects one attack by a part of its name.
//!
//! Attackers are separate processes that get only the CPU time left by the server and the polite client: real ones run on other
//! machines, and their own work should not be measured.
//!
//! Source: the list of attacks in CVE-2023-44487 (resets), CVE-2019-11253 (deep documents, aliases), CVE-2007-6750 (slow heads).

use std::env;
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::Request;
use http_body_util::{BodyExt, Full};
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelson_apiserver::access::Identity;
use keelson_apiserver::edge::{Edge, Limits};
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Options, Server};
use keelson_apiserver::store::memory::Memory;
use keelson_schema::Schema;
use serde_json::{Value, json};
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;

use crate::common;
use crate::port;

/// What all attacks together may add to the memory of the process.
const GROWTH_BYTES_MAX: u64 = 256 << 20;
/// Attackers of each kind at once.
const ATTACKERS: usize = 32;
/// Requests of the polite client during each attack, and the time between two.
const REQUESTS: usize = 100;
const BETWEEN_MILLISECONDS: u64 = 8;
const OBJECTS: usize = 300;
const PATH: &str = "/api/v1/namespaces/n/configmaps";
/// Longer than anything takes that is waited for, on a machine with other work.
const PATIENCE: Duration = Duration::from_secs(120);

/// Sends a request on a connection of its own; gives the status, or nothing if the server closed.
async fn ask(address: SocketAddr, method: &str, path: &str, media_type: &str, body: Bytes) -> Option<u16> {
    Some(answer(address, method, path, media_type, body).await?.0)
}

/// The same with the body of the answer.
async fn answer(
    address: SocketAddr,
    method: &str,
    path: &str,
    media_type: &str,
    body: Bytes,
) -> Option<(u16, Bytes)> {
    let stream = TokioIo::new(TcpStream::connect(address).await.ok()?);
    let (mut sender, connection) = http1::handshake(stream).await.ok()?;
    tokio::spawn(connection);
    let request =
        Request::builder().method(method).uri(path).header("Host", "x").header("Content-Type", media_type);
    let answer = sender.send_request(request.body(Full::new(body)).unwrap()).await.ok()?;
    let status = answer.status().as_u16();
    Some((status, answer.into_body().collect().await.ok()?.to_bytes()))
}

/// Resident memory of this process.
fn memory() -> u64 {
    let pages = std::fs::read_to_string("/proc/self/statm").unwrap();
    pages.split(' ').nth(1).unwrap().parse::<u64>().unwrap() * 4096
}

type Attack = fn(SocketAddr) -> BoxFuture<'static, ()>;

const ATTACKS: &[(&str, Attack)] = &[
    ("nobody else", |_| Box::pin(std::future::pending())),
    ("heads that never end", |address| {
        Box::pin(async move {
            let mut stream = TcpStream::connect(address).await.unwrap();
            let _ = stream.write_all(b"GET /version HTTP/1.1\r\nHost: x\r\nA: ").await;
            while stream.write_all(b"a").await.is_ok() {
                pause(10).await;
            }
        })
    }),
    ("bodies that never end", |address| {
        Box::pin(async move {
            let mut stream = TcpStream::connect(address).await.unwrap();
            let head = format!("POST {PATH} HTTP/1.1\r\nHost: x\r\nContent-Length: 3000000\r\n\r\n{{");
            let _ = stream.write_all(head.as_bytes()).await;
            while stream.write_all(b" ").await.is_ok() {
                pause(10).await;
            }
        })
    }),
    ("deep documents", |address| {
        Box::pin(async move {
            let body = Bytes::from(format!("{{\"data\":{}", "[".repeat(2_000_000)));
            ask(address, "POST", PATH, "application/json", body).await;
        })
    }),
    ("documents of aliases", |address| {
        Box::pin(async move {
            let mut text = "a0: &a0 [x, x, x, x, x, x, x, x, x]\n".to_owned();
            for at in 1..40 {
                let one = format!("*a{}", at - 1);
                text.push_str(&format!("a{at}: &a{at} [{}]\n", [one.as_str(); 9].join(", ")));
            }
            ask(address, "POST", PATH, "application/yaml", text.into()).await;
        })
    }),
    ("lists of everything", |address| {
        Box::pin(async move {
            ask(address, "GET", "/api/v1/configmaps", "application/json", Bytes::new()).await;
        })
    }),
    ("watches that nobody reads", |address| {
        Box::pin(async move {
            let stream = TokioIo::new(TcpStream::connect(address).await.unwrap());
            let Ok((mut sender, connection)) = http2::handshake(TokioExecutor::new(), stream).await else {
                return;
            };
            let connection = tokio::spawn(connection);
            let mut held = Vec::new();
            for _ in 0..100 {
                let request = Request::get(format!("http://{address}/api/v1/configmaps?watch=true"));
                let request = request.body(Full::<Bytes>::default()).unwrap();
                let Ok(answer) = sender.send_request(request).await else { break };
                held.push(answer);
            }
            pause(300).await;
            connection.abort();
        })
    }),
    ("requests that are taken back", |address| {
        Box::pin(async move {
            let stream = TcpStream::connect(address).await.unwrap();
            let Ok((mut sender, connection)) = h2::client::handshake(stream).await else { return };
            let connection = tokio::spawn(connection);
            for _ in 0..2_000 {
                let Ok(mut ready) = sender.ready().await else { break };
                let request = Request::get(format!("http://{address}/api/v1/configmaps")).body(()).unwrap();
                let Ok((_, mut stream)) = ready.send_request(request, true) else { break };
                stream.send_reset(h2::Reason::CANCEL);
                sender = ready;
            }
            connection.abort();
        })
    }),
];

/// Says to this program that it is to attack: which way, and whom.
const ATTACK: &str = "ATTACK";

/// Another process that attacks until it is dropped.
struct Attackers(Child);

impl Attackers {
    fn new(at: usize, address: SocketAddr) -> Attackers {
        let program = env::current_exe().unwrap();
        let mut command = Command::new("nice");
        command.args(["-n", "10"]).arg(program).args(["--ignored", "--exact", "abuse::attackers"]);
        command.env(ATTACK, format!("{at} {address}")).stdout(Stdio::null()).stderr(Stdio::null());
        Attackers(command.spawn().unwrap())
    }
}

impl Drop for Attackers {
    fn drop(&mut self) {
        self.0.kill().and_then(|()| self.0.wait()).unwrap();
    }
}

#[tokio::test]
#[ignore = "no stage: the test below starts it"]
async fn attackers() {
    let said = env::var(ATTACK).expect("an attack and its address");
    let (at, address) = said.split_once(' ').unwrap();
    let (attack, address) = (ATTACKS[at.parse::<usize>().unwrap()].1, address.parse().unwrap());
    let one = || async move {
        loop {
            attack(address).await;
        }
    };
    futures::future::join_all((0..ATTACKERS).map(|_| one())).await;
}

async fn pause(milliseconds: u64) {
    let _ = tokio::time::timeout(Duration::from_millis(milliseconds), std::future::pending::<()>()).await;
}

/// Waits until something is so.
async fn until(what: &str, is_so: impl AsyncFn() -> bool) {
    let wait = async {
        while !is_so().await {
            pause(10).await;
        }
    };
    tokio::time::timeout(PATIENCE, wait).await.unwrap_or_else(|_| panic!("waited in vain until {what}"));
}

/// Whether the server follows all priorities of the cluster: it says of each FlowSchema whether its level is there.
async fn follows_priorities(master: SocketAddr) -> bool {
    let path = "/apis/flowcontrol.apiserver.k8s.io/v1/flowschemas";
    let (_, list) = answer(master, "GET", path, "application/json", Bytes::new()).await.expect("a list");
    let list: Value = serde_json::from_slice(&list).unwrap();
    let schemas = list["items"].as_array().expect("a list");
    schemas.iter().all(|schema| schema["status"]["conditions"][0]["reason"] == "Found")
}

async fn polite(address: SocketAddr) {
    for at in 0..REQUESTS {
        let path = format!("{PATH}/a{}", at % OBJECTS);
        let status = ask(address, "GET", &path, "application/json", Bytes::new()).await;
        assert_eq!(status, Some(200), "{path}");
        pause(BETWEEN_MILLISECONDS).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[allow(clippy::disallowed_methods, reason = "the world of this test")]
async fn a_polite_client_is_answered_whatever_others_do() {
    // The memory of other tests would count too.
    let Some(()) = keelson_testkit::rerun::alone() else { return };
    let options =
        Options { served_versions: ServedVersions::default(), address: String::new(), version: "{}".into() };
    let server = Arc::new(Server::new(
        Schema::current(),
        Arc::new(Memory::default()),
        Arc::new(common::World::default()),
        options,
    ));
    let edge = Edge::new(server, Limits::default());
    tokio::spawn(Arc::clone(&edge).sync_flow_control());
    let (master, _) = port::listen(&edge, Some(common::admin()));
    let create = |path: &'static str, object: serde_json::Value| async move {
        ask(master, "POST", path, "application/json", object.to_string().into()).await
    };
    assert_eq!(create("/api/v1/namespaces", json!({"metadata": {"name": "n"}})).await, Some(201));
    for at in 0..OBJECTS {
        let object = json!({"metadata": {"name": format!("a{at}")}, "data": {"a": "b".repeat(4_000)}});
        assert_eq!(create(PATH, object).await, Some(201));
    }
    // Both may everything, and neither is a master: they are flows of one level.
    let role = json!({"metadata": {"name": "all"}, "rules": [{"verbs": ["*"], "apiGroups": ["*"], "resources": ["*"]}]});
    let everybody =
        json!({"kind": "Group", "apiGroup": "rbac.authorization.k8s.io", "name": "system:authenticated"});
    let binding = json!({
        "metadata": {"name": "all"}, "subjects": [everybody],
        "roleRef": {"kind": "ClusterRole", "apiGroup": "rbac.authorization.k8s.io", "name": "all"},
    });
    assert_eq!(create("/apis/rbac.authorization.k8s.io/v1/clusterroles", role).await, Some(201));
    assert_eq!(create("/apis/rbac.authorization.k8s.io/v1/clusterrolebindings", binding).await, Some(201));
    let (good, _) = port::listen(&edge, Some(Identity::new("polite", [])));
    let (bad, attacks) = port::listen(&edge, Some(Identity::new("greedy", [])));

    // The priorities that every cluster begins with.
    for line in include_str!("../../boot/objects.txt").lines().filter(|line| line.contains(" {")) {
        let (place, object) = line.split_once(" {").unwrap();
        let path = place.split(' ').next().unwrap();
        if path.starts_with("/apis/flowcontrol") {
            let object = format!("{{{object}").replace("<time>", "2026-01-02T03:04:05Z");
            let created = ask(master, "POST", path, "application/json", object.into()).await;
            assert_eq!(created, Some(201), "{line}");
        }
    }
    until("the server follows the priorities", async || follows_priorities(master).await).await;

    polite(good).await;
    let before = memory();
    let wanted = env::var("KEELSON_TEST_ATTACK").unwrap_or_default();
    for (at, (name, _)) in ATTACKS.iter().enumerate().filter(|(_, (name, _))| name.contains(&wanted)) {
        // The first attack is none.
        let begun = attacks.stats().accepted() + if at == 0 { 0 } else { ATTACKERS as u64 };
        let attackers = Attackers::new(at, bad);
        until("all attack", async || attacks.stats().accepted() >= begun).await;
        polite(good).await;
        let growth = memory().saturating_sub(before);
        drop(attackers);
        println!("{name:30} +{} MB", growth >> 20);
        assert!(growth <= GROWTH_BYTES_MAX, "{name}: {growth} bytes more");
    }
}
