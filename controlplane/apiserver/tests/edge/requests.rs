//! The filter chain: size limits, timeouts, gzip and panics.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use crate::edge::loopback::Loopback;
use async_trait::async_trait;
use flate2::read::GzDecoder;
use http::Request;
use keelson_apiserver::access::Identity;
use keelson_apiserver::edge::Limits;
use keelson_apiserver::health::Check;
use keelson_apiserver::store::memory::Memory;
use keelson_apiserver::store::{
    At, Committed, Found, Keys, Lease, Pages, Range, Store, StoreError, StoredObject, Watch, Write,
};
use tokio::io::AsyncWriteExt;

/// A store in which some keys are cursed.
#[derive(Default)]
struct Cursed(Memory);

#[async_trait]
impl Store for Cursed {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<StoredObject>>, StoreError> {
        match key.rsplit('/').next() {
            Some("panics") => panic!("the key is cursed"),
            Some("hangs") => std::future::pending().await,
            _ => self.0.read(key, at).await,
        }
    }

    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
        self.0.scan(range).await
    }

    async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError> {
        self.0.commit(writes).await
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        self.0.watch(keys, after).await
    }

    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError> {
        self.0.lease(seconds).await
    }
}

async fn loopback(limits: Limits) -> Loopback {
    Loopback::new(Arc::new(Cursed::default()), limits).await
}

fn accepting(path: &str, encoding: &str) -> Request<&'static str> {
    Request::get(path).header("Accept-Encoding", encoding).body("").unwrap()
}

#[tokio::test]
async fn large_responses_are_compressed_if_gzip_is_accepted() {
    let loopback = loopback(Limits::default()).await;
    let loopback = loopback.with_config_map("small", &"a".repeat(100 << 10)).await;
    let loopback = loopback.with_config_map("large", &"abc".repeat(100 << 10)).await;
    let path = |name: &str| format!("/api/v1/namespaces/n/configmaps/{name}");
    let (_, headers, plain) = loopback.ask(accepting(&path("large"), "identity")).await;
    assert_eq!((headers.get("Content-Encoding"), headers.get("Vary")), (None, None));
    assert_eq!(headers["Content-Length"], plain.len().to_string());
    // Upstream's rules: from 128 KiB on, and only for the bare word.
    for (name, encoding, packed) in [
        ("large", "gzip", true),
        ("large", "deflate, gzip", true),
        ("large", "gzip;q=0.5", false),
        ("small", "gzip", false),
    ] {
        let (_, headers, body) = loopback.ask(accepting(&path(name), encoding)).await;
        assert_eq!(headers.contains_key("Content-Encoding"), packed, "{name} for {encoding}");
        if packed {
            assert_eq!(headers["Content-Encoding"], "gzip");
            assert_eq!(headers["Vary"], "Accept-Encoding");
            let mut unpacked = Vec::new();
            GzDecoder::new(&body[..]).read_to_end(&mut unpacked).unwrap();
            assert!(unpacked == plain, "{name} for {encoding} has other bytes");
            assert!(body.len() < plain.len() / 50);
        }
    }
}

#[tokio::test]
async fn a_request_has_an_id_and_keeps_its_own() {
    let loopback = loopback(Limits::default()).await;
    let (_, headers, _) = loopback.ask(Request::get("/version").body("").unwrap()).await;
    assert_eq!(headers["Audit-Id"].len(), 36);
    let own = Request::get("/nothing").header("Audit-ID", "mine").body("").unwrap();
    let (status, headers, _) = loopback.ask(own).await;
    assert_eq!((status.as_u16(), &headers["Audit-Id"]), (404, &http::HeaderValue::from_static("mine")));
}

#[tokio::test]
async fn head_tells_the_length_and_sends_nothing() {
    let loopback = loopback(Limits::default()).await;
    let (_, whole) = loopback.get("/apis").await;
    for version in [1, 2] {
        let request = Request::head(format!("http://{}/apis", loopback.address));
        let response = match version {
            1 => loopback.send(Request::head("/apis").body("").unwrap()).await,
            _ => {
                let mut sender = loopback.http2().await;
                sender.send_request(request.body(crate::edge::loopback::nothing()).unwrap()).await.unwrap()
            }
        };
        assert_eq!(response.headers()["Content-Length"], whole.len().to_string());
        let body = http_body_util::BodyExt::collect(response.into_body()).await.unwrap().to_bytes();
        assert!(body.is_empty(), "HTTP/{version}");
    }
}

#[tokio::test]
async fn a_body_above_the_limit_is_refused_in_upstreams_words() {
    let loopback = loopback(Limits::default()).await.with_config_map("a", "").await;
    let why = "Request entity too large: limit is 3145728";
    let path = "/api/v1/namespaces/n/configmaps";
    let request = Request::post(path).header("Accept", "application/json").body(vec![b' '; (3 << 20) + 1]);
    let (status, _, body) = loopback.ask(request.unwrap()).await;
    let expected = format!(
        r#"{{"kind":"Status","apiVersion":"v1","metadata":{{}},"status":"Failure","message":"{why}","reason":"RequestEntityTooLarge","code":413}}"#
    );
    assert_eq!((status.as_u16(), String::from_utf8(body.into()).unwrap()), (413, expected + "\n"));
    // One that says how large it is need not be sent.
    let head = format!("POST {path} HTTP/1.1\r\nHost: x\r\nContent-Length: 100000000\r\n\r\n");
    let answer = crate::edge::raw::exchange(&mut loopback.stream().await, &head).await;
    assert!(answer.starts_with("HTTP/1.1 413 Payload Too Large\r\n") && answer.contains(why), "{answer}");
}

#[tokio::test]
async fn an_unauthenticated_body_is_not_read() {
    let loopback = Loopback::for_user(Arc::new(Memory::default()), Limits::default(), None).await;
    let mut stream = loopback.stream().await;
    let head = "POST /api/v1/namespaces HTTP/1.1\r\nHost: x\r\nContent-Length: 1000\r\n\r\n";
    let answer = crate::edge::raw::exchange(&mut stream, head).await;
    assert!(answer.starts_with("HTTP/1.1 401 Unauthorized\r\n"), "{answer}");
}

#[tokio::test]
async fn a_request_that_takes_too_long_is_answered_as_upstream() {
    let limits = Limits { request_time: Duration::from_millis(300), ..Limits::default() };
    let loopback = loopback(limits).await;
    let expected = concat!(
        r#"{"metadata":{},"status":"Failure","message":"Timeout: request did not complete within the allotted timeout","#,
        r#""reason":"Timeout","details":{},"code":504}"#,
        "\n"
    );
    for query in ["", "?timeout=10ms", "?timeout=10h", "?timeout=0"] {
        let path = format!("/api/v1/namespaces/n/configmaps/hangs{query}");
        let (status, body) = loopback.get_to_its_end(&path).await;
        assert_eq!((status.as_u16(), body.as_str()), (504, expected), "{query}");
    }
    let (_, numbers) = loopback.get("/metrics").await;
    let count = r#"apiserver_request_terminations_total{code="504",component="apiserver",group="",resource="configmaps",scope="resource",subresource="",verb="GET",version="v1"} 4"#;
    assert!(numbers.contains(count), "{numbers}");
}

#[tokio::test]
async fn a_request_that_panics_is_alone_in_it() {
    let loopback = loopback(Limits::default()).await;
    let mut sender = loopback.http2().await;
    let get = |path: &str| {
        let uri = format!("http://{}{path}", loopback.address);
        Request::get(uri).body(crate::edge::loopback::nothing()).unwrap()
    };
    let broken = sender.send_request(get("/api/v1/namespaces/n/configmaps/panics")).await.unwrap();
    assert_eq!(broken.status(), 500);
    let body = http_body_util::BodyExt::collect(broken.into_body()).await.unwrap().to_bytes();
    assert_eq!(body, "This request caused apiserver to panic. Look in the logs for details.\n");
    assert_eq!(sender.send_request(get("/version")).await.unwrap().status(), 200, "the connection goes on");
}

#[tokio::test]
async fn requests_over_the_limit_get_retry_after() {
    turns_away(Limits { reads_max: 1, fair: false, ..Limits::default() }).await;
    // Without a word of the cluster there is one level for everybody, in which nobody waits.
    turns_away(Limits { reads_max: 1, writes_max: 0, ..Limits::default() }).await;
}

async fn turns_away(limits: Limits) {
    let hangs = Check::new("hangs", || Box::pin(std::future::pending()));
    let who = Some(Identity::new("someone", []));
    let store = Arc::new(Memory::default());
    let role = r#"{"apiVersion":"rbac.authorization.k8s.io/v1","kind":"ClusterRole","metadata":{"name":"r"},
        "rules":[{"verbs":["get"],"nonResourceURLs":["*"]}]}"#;
    let binding = r#"{"apiVersion":"rbac.authorization.k8s.io/v1","kind":"ClusterRoleBinding","metadata":{"name":"b"},
        "roleRef":{"kind":"ClusterRole","name":"r"},"subjects":[{"kind":"User","name":"someone"}]}"#;
    store.put("/registry/clusterroles/r", 0, role.into()).await.unwrap();
    store.put("/registry/clusterrolebindings/b", 0, binding.into()).await.unwrap();
    let loopback = Loopback::with_checks(store, limits, who, vec![hangs]).await;
    assert_eq!(loopback.get("/version").await.0, 200);
    let mut holder = loopback.stream().await;
    holder.write_all(b"GET /livez/hangs HTTP/1.1\r\nHost: x\r\n\r\n").await.unwrap();
    let refused = loop {
        let found = loopback.ask(Request::get("/version").body("").unwrap()).await;
        if found.0 != 200 {
            break found;
        }
    };
    let (status, headers, body) = refused;
    assert_eq!((status.as_u16(), &headers["Retry-After"]), (429, &http::HeaderValue::from_static("1")));
    assert_eq!(body, "Too many requests, please try again later.\n");
    // Rights take work to find out, so who has none waits for a place as well.
    assert_eq!(loopback.get("/api/v1/pods").await.0, 429);
    drop(holder);
    while loopback.get("/version").await.0 != 200 {}
}
