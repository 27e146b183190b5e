//! The limits of connections. The numbers are those that kube-apiserver 1.37 sends and enforces.

use std::collections::BTreeMap;

use http::Request;
use serde_json::json;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpStream;

use super::server::{Answer, Client, Store, get, soon, until};

const SETTINGS: u8 = 4;
const PING: u8 = 6;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;
const MAX_CONCURRENT_STREAMS: u16 = 3;
const INITIAL_WINDOW_SIZE: u16 = 4;
const MAX_HEADER_LIST_SIZE: u16 = 6;

/// An HTTP/2 connection without a request.
async fn http2(client: &Client) -> impl AsyncRead + AsyncWrite + Unpin {
    let mut stream = client.connect(true).await.unwrap();
    stream.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").await.unwrap();
    stream
}

/// The payload of the next frame of a kind.
async fn frame(stream: &mut (impl AsyncRead + Unpin), kind: u8) -> Vec<u8> {
    loop {
        let mut head = [0; 9];
        soon("a frame", stream.read_exact(&mut head)).await.unwrap();
        let mut payload = vec![0; usize::from(head[1]) << 8 | usize::from(head[2])];
        stream.read_exact(&mut payload).await.unwrap();
        assert_ne!(head[3], GOAWAY, "{}", payload.escape_ascii());
        if head[3] == kind {
            return payload;
        }
    }
}

/// The streams, the window of each, the size of a header list, and the window of the connection.
async fn limits(client: &Client) -> [u32; 4] {
    let mut stream = http2(client).await;
    let number = |bytes: &[u8]| u32::from_be_bytes(bytes.try_into().unwrap());
    let settings = frame(&mut stream, SETTINGS).await;
    let settings: BTreeMap<u16, u32> =
        settings.chunks(6).map(|one| (u16::from_be_bytes([one[0], one[1]]), number(&one[2..]))).collect();
    let setting = |name| settings.get(&name).copied().unwrap_or_default();
    let window = 65_535 + number(&frame(&mut stream, WINDOW_UPDATE).await);
    [setting(MAX_CONCURRENT_STREAMS), setting(INITIAL_WINDOW_SIZE), setting(MAX_HEADER_LIST_SIZE), window]
}

#[tokio::test]
async fn http2_has_upstreams_limits() {
    let store = Store::start();
    assert_eq!(limits(&store.serve("").admin).await, [100, 262_144, 1_048_896, 26_214_400]);
    let server = store.serve("--http2-max-streams-per-connection=1000");
    assert_eq!(limits(&server.admin).await, [1000, 262_144, 1_048_896, 262_144_000]);
}

#[tokio::test]
async fn a_client_may_ping_as_often_as_it_likes() {
    let store = Store::start();
    let server = store.serve("");
    let mut stream = http2(&server.admin).await;
    for _ in 0..20 {
        stream.write_all(b"\0\0\x08\x06\0\0\0\0\x0012345678").await.unwrap();
        assert_eq!(frame(&mut stream, PING).await, b"12345678");
    }
}

/// The status line of the response to a request with these header lines.
async fn status_line(mut stream: impl AsyncRead + AsyncWrite + Unpin, headers: &str) -> String {
    let request = format!("GET /version HTTP/1.1\r\nHost: localhost\r\n{headers}\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut line = [0; 12];
    soon("a response", stream.read_exact(&mut line)).await.unwrap();
    line.escape_ascii().to_string()
}

#[tokio::test]
async fn a_head_may_have_a_mebibyte_in_thousands_of_lines() {
    let store = Store::start();
    let server = store.serve("");
    let reviews = "/apis/authentication.k8s.io/v1/selfsubjectreviews";
    let request = Request::post(reviews).header("impersonate-user", "jane");
    let request =
        (0..500).fold(request, |request, group| request.header("impersonate-group", format!("g{group}")));
    let review = server.admin.ask(request, &json!({}).to_string()).await;
    assert_eq!(review.status, 201, "{}", review.text);
    assert_eq!(review.json()["status"]["userInfo"]["groups"].as_array().unwrap().len(), 501);

    let lines = format!("X-A: {}\r\n", "a".repeat(93)).repeat(10_000);
    assert_eq!(status_line(server.admin.connect(false).await.unwrap(), &lines).await, "HTTP/1.1 200");
    let of_store = TcpStream::connect(("127.0.0.1", store.port)).await.unwrap();
    assert_eq!(status_line(of_store, &lines).await, "HTTP/1.1 200", "etcd's port");

    let mut sender = server.admin.http2().await;
    let mut request = get("/version");
    for _ in 0..900 {
        request.headers_mut().append("x-a", "X".repeat(1000).parse().unwrap());
    }
    assert_eq!(sender.send_request(request).await.unwrap().status(), 200);
}

#[tokio::test]
async fn an_anonymous_client_loses_its_http2_connection() {
    let store = Store::start();
    let server = store.serve("");
    let mut sender = server.anonymous.http2().await;
    assert_eq!(Answer::of(sender.send_request(get("/version")).await.unwrap()).await.status, 200);
    until("GOAWAY", async || sender.is_closed()).await;

    let server = store.serve("--feature-gates=UnauthenticatedHTTP2DOSMitigation=false");
    let mut sender = server.anonymous.http2().await;
    for _ in 0..20 {
        assert_eq!(sender.send_request(get("/version")).await.unwrap().status(), 200);
    }
}

#[tokio::test]
async fn goaway_chance_moves_clients_and_leaves_their_watches() {
    let store = Store::start();
    let server = store.serve("--goaway-chance=0.02");
    let mut sender = server.admin.http2().await;
    let watch = sender.send_request(get("/api/v1/namespaces?watch=true")).await.unwrap();
    // The chance that none of these is drawn is below 1 in 10^17.
    let mut sent = 0;
    while sender.send_request(get("/version")).await.is_ok() {
        sent += 1;
        assert!(sent < 2000, "no GOAWAY");
    }
    assert_eq!(
        server.admin.create("/api/v1/namespaces", &json!({"metadata": {"name": "later"}})).await.status,
        201
    );
    let mut events = watch.into_body();
    until("the event", async || {
        let frame = http_body_util::BodyExt::frame(&mut events).await.expect("the watch goes on").unwrap();
        frame.data_ref().is_some_and(|event| String::from_utf8_lossy(event).contains("\"later\""))
    })
    .await;
}

#[tokio::test]
async fn two_servers_can_share_a_port() {
    let store = Store::start();
    let first = store.serve("--permit-port-sharing");
    let _second = store.serve(&format!("--permit-port-sharing --secure-port={}", first.admin.port));
    let client = first.admin.clone();
    drop(first);
    assert_eq!(client.get("/version").await.status, 200);
}
