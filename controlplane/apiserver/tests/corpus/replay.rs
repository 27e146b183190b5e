//! Sends recorded requests to our server and compares its responses with the recorded ones.
//!
//! # Invariants
//! - Each scene has a server and a store of its own, with the namespaces that every cluster has.
//! - Requests go in the order they were recorded in.

use std::collections::BTreeMap;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures::FutureExt;
use keelson_apiserver::access::Identity;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Ambient, Server, Sleep};
use keelson_apiserver::store::memory::Memory;

use crate::common;
use crate::corpus::compare::{Difference, compare};
use crate::corpus::exchange::{Answer, Exchange, Request, Said};
use crate::corpus::mask;

/// The day of the recordings: tables say how many years and days ago something was.
const TODAY: &str = "2026-12-17";

/// A world where only watches take time, a second each, as long as the recorded ones lasted at least: owners of fields
/// stand in the order of their times.
#[derive(Default)]
struct Watched {
    still: common::Still,
    seconds: AtomicU64,
}

impl Ambient for Watched {
    fn now(&self) -> String {
        let seconds = self.seconds.load(Ordering::Relaxed);
        format!("{TODAY}T03:{:02}:{:02}Z", seconds / 60, seconds % 60)
    }

    fn uptime(&self) -> Duration {
        Duration::from_secs(self.seconds.load(Ordering::Relaxed))
    }

    fn sleep(&self, time: Duration) -> Sleep {
        self.still.sleep(time)
    }

    fn random(&self, bytes: &mut [u8]) {
        self.still.random(bytes);
    }
}

/// An exchange with our answer, and what is wrong with it.
pub(crate) struct Outcome<'a> {
    pub(crate) exchange: &'a Exchange,
    pub(crate) ours: Answer,
    pub(crate) difference: Option<Difference>,
}

/// Replays scenes, as many at once as there are cores; the outcomes stand in the order of the exchanges.
pub(crate) fn replay(exchanges: &[Exchange]) -> Vec<Outcome<'_>> {
    let scenes: Vec<&[Exchange]> = exchanges.chunk_by(|one, next| one.of == next.of).collect();
    let next = AtomicUsize::new(0);
    let work = || {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().expect("a runtime");
        let mut done = Vec::new();
        while let Some(scene) = scenes.get(next.fetch_add(1, Ordering::Relaxed)) {
            done.push((scene[0].of.as_str(), runtime.block_on(replayed(scene))));
        }
        done
    };
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    let mut done: BTreeMap<&str, Vec<Outcome<'_>>> = std::thread::scope(|scope| {
        let workers: Vec<_> = (0..cores).map(|_| scope.spawn(work)).collect();
        workers.into_iter().flat_map(|worker| worker.join().expect("a worker ends")).collect()
    });
    scenes.iter().flat_map(|scene| done.remove(scene[0].of.as_str()).unwrap_or_default()).collect()
}

async fn replayed(scene: &[Exchange]) -> Vec<Outcome<'_>> {
    let world = Arc::new(Watched::default());
    let server = common::within(world.clone(), ServedVersions::default(), Arc::new(Memory::default()), "{}");
    let mut said = Said::default();
    for name in ["default", "kube-system", "kube-public", "kube-node-lease"] {
        let body = serde_json::json!({ "metadata": { "name": name } });
        answer(&server, &Request::post("/api/v1/namespaces", &body), "", &mut said).await;
    }
    common::with_addresses(&server).await;
    let mut outcomes = Vec::with_capacity(scene.len());
    for exchange in scene {
        let request = exchange.request.resolved(&said);
        let ours = answer(&server, &request, &exchange.said, &mut said).await;
        if exchange.request.path.contains("watch=true") {
            world.seconds.fetch_add(1, Ordering::Relaxed);
        }
        let difference = compare(&exchange.answer, &ours);
        outcomes.push(Outcome { exchange, ours, difference });
    }
    outcomes
}

/// Who asked the real server: an administrator with a certificate.
fn recorder() -> Identity {
    let mut who = common::admin();
    let id = format!("X509SHA256={}", "0".repeat(64));
    who.extra.insert("authentication.kubernetes.io/credential-id".to_owned(), vec![id]);
    who
}

async fn answer(server: &Server, asked: &Request, name: &str, said: &mut Said) -> Answer {
    // The name of the program is the manager of fields where a request names none.
    let mut request = http::Request::builder()
        .method(asked.method.as_str())
        .uri(asked.path.as_str())
        .header("User-Agent", "fixture")
        .extension(if asked.user.is_empty() { recorder() } else { Identity::new(&asked.user, []) });
    for (name, value) in &asked.headers {
        request = request.header(name, value);
    }
    let body = match asked.binary.as_str() {
        "" => Bytes::from(asked.body.clone()),
        binary => Bytes::from(STANDARD.decode(binary).expect("base64")),
    };
    let request = request.body(body).expect("a request that was sent before");
    let answered = async {
        let (parts, payload) = server.handle(&request).await.into_parts();
        (parts, payload.collected().await)
    };
    let Ok((parts, body)) = AssertUnwindSafe(answered).catch_unwind().await else {
        return Answer { status: 0, body: format!("{} {}", asked.method, asked.path), ..Answer::default() };
    };
    said.remember(name, &String::from_utf8_lossy(&body));
    let mut headers: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (name, value) in &parts.headers {
        headers
            .entry(name.to_string())
            .or_default()
            .push(String::from_utf8_lossy(value.as_bytes()).into_owned());
    }
    mask::answer(parts.status.as_u16(), headers, &body, TODAY)
}
