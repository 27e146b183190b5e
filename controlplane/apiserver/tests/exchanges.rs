//! What a real kube-apiserver answered (`tests/fixtures/kubernetes`), and what we answer.

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use keelson_apiserver::access::{Identity, boot};
use keelson_apiserver::admission::Settings;
use keelson_apiserver::server::Server;
use keelson_apiserver::store::Store;
use keelson_apiserver::store::memory::Memory;
use serde_json::Value;

use crate::common;
use crate::replay::{agree, masked, request};

/// Requests whose answers wait for what is not there yet, and why.
const DISCOVERY_WAITING: &[(&str, &str)] = &[
    ("/api as protobuf", "the record has another port than was recorded, and the length of that"),
    ("/api as protobuf with fallback", "the same"),
    ("index of paths", "lists what is served, which is less"),
    ("/api aggregated v2beta1", "served on purpose: clients from before 1.30 ask for it"),
    ("/apis aggregated v2beta1", "served on purpose: clients from before 1.30 ask for it"),
];

/// As above; a name that ends with `*` stands for all that begin so.
const REQUESTS_WAITING: &[(&str, &str)] = &[
    ("patch: result of a wrong type", "the record has a revision inside a text"),
    ("patch: merge, of a wrong type", "the record has a revision inside a text"),
    ("patch: merge, another kind", "the record has a revision inside a text"),
    ("patch: merge, another apiVersion", "the record has a revision inside a text"),
    ("patch: merge, unknown field strict", "the record has a revision inside a text"),
];

const LISTS_WAITING: &[(&str, &str)] = &[];

const BODIES_WAITING: &[(&str, &str)] = &[];

const OBJECTS_WAITING: &[(&str, &str)] =
    &[("create certificatesigningrequests jane", "the id of the certificate that asks")];

const ADMISSION_WAITING: &[(&str, &str)] =
    &[("a request for a certificate", "the id of the certificate that asks"), ("approve it", "the same")];

const PLUGINS_WAITING: &[(&str, &str)] = &[];

const PATCHES_WAITING: &[(&str, &str)] = &[];

/// A server with the namespaces every cluster has.
async fn server(version: &str) -> Server {
    server_on(Arc::new(Memory::default()), version).await
}

async fn server_on(store: Arc<Memory>, version: &str) -> Server {
    let server = common::server(store, version);
    for name in ["default", "kube-system", "kube-public", "kube-node-lease"] {
        let body = format!(r#"{{"apiVersion":"v1","kind":"Namespace","metadata":{{"name":"{name}"}}}}"#);
        let request = Request::post("/api/v1/namespaces")
            .header("Content-Type", "application/json")
            .header("User-Agent", "kube-apiserver")
            .extension(common::admin());
        let answer = server.handle(&request.body(Bytes::from(body)).unwrap()).await;
        assert_eq!(answer.status(), 201);
    }
    common::with_addresses(&server).await;
    server
}

#[tokio::test]
async fn discovery_is_upstreams() {
    let record = include_str!("../../../tests/fixtures/kubernetes/discovery.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let version = exchanges.iter().find(|exchange| exchange["name"] == "version").unwrap();
    let server = server(version["answer"]["body"].as_str().unwrap()).await;
    boot::run(&server).await.unwrap();
    compare(&server, &exchanges, DISCOVERY_WAITING).await;
}

#[tokio::test]
async fn requests_are_answered_as_upstream() {
    let record = include_str!("../../../tests/fixtures/kubernetes/requests.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    compare(&server("{}").await, &exchanges, REQUESTS_WAITING).await;
}

const ACCESS_WAITING: &[(&str, &str)] = &[
    (
        "nobody as jane of a group",
        "upstream tells what was wrong with the way that worked last for this user",
    ),
    (
        "may i see the version",
        "two bindings allow it, and upstream's have no order; ours have that of their names",
    ),
    ("what may i", "the same"),
    ("what may a master", "the same"),
];

#[tokio::test]
async fn authorization_matches_upstream() {
    let record = include_str!("../../../tests/fixtures/kubernetes/access.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let server = server("{}").await;
    boot::run(&server).await.unwrap();
    compare(&server, &exchanges, ACCESS_WAITING).await;
}

/// Once, who ruled a namespace reached through its path what is in none; who might watch one object watched another that
/// the selector named; and who might only change objects made new ones.
#[tokio::test]
async fn rights_reach_no_further_than_upstreams() {
    let record = include_str!("../../../tests/fixtures/kubernetes/paths.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let server = server("{}").await;
    boot::run(&server).await.unwrap();
    compare(&server, &exchanges, &[]).await;
}

#[tokio::test]
async fn bodies_are_read_as_upstream() {
    let record = include_str!("../../../tests/fixtures/kubernetes/decoding.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    compare(&server("{}").await, &exchanges, BODIES_WAITING).await;
}

#[tokio::test]
async fn lists_and_watches_are_upstreams() {
    let record = include_str!("../../../tests/fixtures/kubernetes/lists.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    compare(&server("{}").await, &exchanges, LISTS_WAITING).await;
}

#[tokio::test]
async fn patches_make_what_upstreams_do() {
    let record = include_str!("../../../tests/fixtures/kubernetes/patches.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    compare(&server("{}").await, &exchanges, PATCHES_WAITING).await;
}

const COLUMNS_WAITING: &[(&str, &str)] = &[];

/// The objects are those that upstream kept, so that only their columns are in question.
#[tokio::test]
async fn columns_are_upstreams() {
    let record = include_str!("../../../tests/fixtures/kubernetes/objects.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let store = Arc::new(Memory::default());
    let server = server_on(store.clone(), "{}").await;
    let kept: Vec<_> =
        exchanges.iter().filter_map(|exchange| exchange["name"].as_str()?.strip_prefix("stored ")).collect();
    let mut columns = Vec::new();
    for (at, exchange) in exchanges.iter().enumerate() {
        let name = exchange["name"].as_str().unwrap();
        if name.starts_with("stored ") {
            let value = base64::Engine::decode(
                &base64::engine::general_purpose::STANDARD,
                exchange["answer"]["binary"].as_str().unwrap(),
            );
            store.put(exchange["request"]["path"].as_str().unwrap(), 0, value.unwrap().into()).await.unwrap();
        } else if name.strip_prefix("create ").is_some_and(|created| !kept.contains(&created)) {
            let mut request = request(&exchange["request"]);
            request.extensions_mut().insert(common::admin());
            *request.body_mut() = Bytes::from(completed(exchange["answer"]["body"].as_str().unwrap(), at));
            let answer = server.handle(&request).await;
            let (status, body) = (answer.status(), answer.into_body().collected().await);
            assert_eq!(status, 201, "{name}: {}", body.escape_ascii());
        } else if name.starts_with("status of ") {
            let mut request = request(&exchange["request"]);
            request.extensions_mut().insert(common::admin());
            assert_eq!(server.handle(&request).await.status(), 200, "{name}");
        } else if name.contains("columns") {
            columns.push(exchange.clone());
        }
    }
    assert!(columns.len() > 50, "only {} tables", columns.len());
    compare(&server, &columns, COLUMNS_WAITING).await;
}

/// An object as upstream completed it, to be created as it is.
fn completed(answer: &str, at: usize) -> String {
    let answer =
        answer.replace(r#""resourceVersion":"<revision>","#, "").replace("<time>", "2020-01-01T00:00:00Z");
    let mut answer = answer.replace("\"<any>\"", &format!("\"10.96.1.{at}\""));
    for port in 30_000 + at * 8.. {
        let next = answer.replacen("<any>", &format!("\"nodePort\":{port}"), 1);
        if next == answer {
            break;
        }
        answer = next;
    }
    answer
}

#[tokio::test]
async fn admission_and_subresources_match_upstream() {
    let record = include_str!("../../../tests/fixtures/kubernetes/admission.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let server = server("{}").await;
    boot::run(&server).await.unwrap();
    compare(&server, &exchanges, ADMISSION_WAITING).await;
}

#[tokio::test]
async fn plugins_that_are_turned_on_do_what_upstreams_do() {
    let record = include_str!("../../../tests/fixtures/kubernetes/plugins.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let names = |names: &[&str]| names.iter().map(|&name| name.to_owned()).collect();
    let settings = Settings {
        enabled: names(&[
            "AlwaysPullImages",
            "ExtendedResourceToleration",
            "LimitPodHardAntiAffinityTopology",
            "DenyServiceExternalIPs",
            "PodNodeSelector",
            "PodTolerationRestriction",
            "NodeRestriction",
            "OwnerReferencesPermissionEnforcement",
        ]),
        disabled: names(&["ServiceAccount"]),
        ..Settings::default()
    };
    let server = server("{}").await;
    boot::run(&server).await.unwrap();
    compare(&server.with_admission(&settings), &exchanges, PLUGINS_WAITING).await;
}

#[tokio::test]
async fn pods_run_as_accounts_as_upstreams_do() {
    let record = include_str!("../../../tests/fixtures/kubernetes/accounts.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let server = server("{}").await.with_admission(&Settings::default());
    compare(&server, &exchanges, &[]).await;
}

#[tokio::test]
async fn objects_begin_and_change_as_upstream() {
    let record = include_str!("../../../tests/fixtures/kubernetes/objects.json");
    let mut exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    // What is in the store is looked at in `stored.rs`, tables above.
    exchanges.retain(|exchange| {
        exchange["request"]["method"] != "STORED" && !exchange["name"].as_str().unwrap().contains("columns")
    });
    compare(&server("{}").await, &exchanges, OBJECTS_WAITING).await;
}

const REFUSALS_WAITING: &[(&str, &str)] = &[("who am I", "reviews")];

#[tokio::test]
async fn invalid_objects_are_rejected_as_upstream() {
    let record = include_str!("../../../tests/fixtures/kubernetes/validation.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    compare(&server("{}").await, &exchanges, REFUSALS_WAITING).await;
}

const POLICIES_WAITING: &[(&str, &str)] = &[];

#[tokio::test]
async fn admission_policies_match_upstream() {
    let record = include_str!("../../../tests/fixtures/kubernetes/policies.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let server = server("{}").await;
    boot::run(&server).await.unwrap();
    compare(&server, &exchanges, POLICIES_WAITING).await;
}

const MUTATIONS_WAITING: &[(&str, &str)] =
    &[("versions: another", "upstream cannot turn what it changed in another version back, and refuses it")];

#[tokio::test]
async fn policies_change_as_upstreams() {
    let record = include_str!("../../../tests/fixtures/kubernetes/mutations.json");
    let exchanges: Vec<Value> = serde_json::from_str(record).unwrap();
    let server = server("{}").await;
    boot::run(&server).await.unwrap();
    compare(&server, &exchanges, MUTATIONS_WAITING).await;
}

/// Sends all requests in their order. Every answer agrees, except those of `waiting`, which must not.
async fn compare(server: &Server, exchanges: &[Value], waiting: &[(&str, &str)]) {
    let mut wrong = Vec::new();
    for exchange in exchanges {
        let name = exchange["name"].as_str().unwrap();
        let difference = difference(server, exchange).await;
        let waits = |waiting: &str| match waiting.strip_suffix('*') {
            Some(begin) => name.starts_with(begin),
            None => name == waiting,
        };
        match (difference, waiting.iter().any(|(waiting, _)| waits(waiting))) {
            (Some(difference), false) => wrong.push(format!("{name}: {difference}")),
            (None, true) => wrong.push(format!("{name}: agrees, and is listed as waiting")),
            _ => {}
        }
    }
    assert!(wrong.is_empty(), "{} of {}:\n{}", wrong.len(), exchanges.len(), wrong.join("\n"));
}

async fn difference(server: &Server, exchange: &Value) -> Option<String> {
    let mut asked = request(&exchange["request"]);
    // A recorded token is none that anybody knows, and no certificate came with it.
    let user = match exchange["user"].as_str() {
        None if asked.headers().contains_key("Authorization") => "-",
        user => user.unwrap_or("admin"),
    };
    match user {
        "-" => {}
        "admin" => drop(asked.extensions_mut().insert(common::admin())),
        user => {
            // As a certificate says it.
            let (key, id) = ("authentication.kubernetes.io/credential-id", "X509SHA256=0");
            let mut who = Identity::new(user, []);
            who.extra.insert(key.to_owned(), vec![id.to_owned()]);
            asked.extensions_mut().insert(who);
        }
    }
    let (answer, body) = server.handle(&asked).await.into_parts();
    let body = body.collected().await;
    let expected = &exchange["answer"];
    if answer.status.as_u16() != expected["status"] {
        let body = body.escape_ascii().to_string();
        return Some(format!("{} instead of {}: {body}", answer.status, expected["status"]));
    }
    for (name, values) in expected["headers"].as_object().unwrap() {
        let found = answer.headers.get(name).map(|value| value.to_str().unwrap());
        if found != values[0].as_str() {
            return Some(format!("header {name}: {found:?} instead of {values}"));
        }
    }
    let wanted = match expected["binary"].as_str() {
        Some(binary) => base64::Engine::decode(&base64::engine::general_purpose::STANDARD, binary).unwrap(),
        None => expected["body"].as_str().unwrap_or_default().as_bytes().to_vec(),
    };
    let (found, mut wanted) = (masked(&body), wanted);
    // A time that an object says itself is masked in what we answer too.
    if let Ok(text) = std::str::from_utf8(&wanted) {
        wanted = text.replace("2020-01-01T00:00:00Z", "<time>").into_bytes();
    }
    // The answer to HEAD is cut by whoever sends it.
    if exchange["request"]["method"] == "HEAD" || agree(&found, &wanted) {
        return None;
    }
    let at = found.iter().zip(&wanted).take_while(|(one, other)| one == other).count();
    let part = |bytes: &[u8]| {
        bytes[at.saturating_sub(60).min(bytes.len())..(at + 60).min(bytes.len())].escape_ascii().to_string()
    };
    Some(format!("at byte {at}\n  found    {}\n  expected {}", part(&found), part(&wanted)))
}
