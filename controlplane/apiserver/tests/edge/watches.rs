//! Watches on the wire: chunks, gzip members, WebSockets, and how they end.

use std::io::Read;
use std::sync::Arc;
use std::time::Duration;

use crate::edge::loopback::{Loopback, piece};
use bytes::Bytes;
use flate2::read::MultiGzDecoder;
use futures::stream::{BoxStream, FuturesUnordered};
use futures::{FutureExt, StreamExt};
use http::Request;
use keelson_apiserver::edge::{Limits, Policy};
use keelson_apiserver::response::Payload;
use keelson_apiserver::server::Ambient;
use keelson_apiserver::store::Store;
use keelson_apiserver::store::memory::Memory;
use keelson_schema::Schema;
use keelson_schema::codec::{self, Format};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

const WATCH: &str = "/api/v1/namespaces/n/configmaps?watch=true";

async fn loopback() -> Loopback {
    let loopback = Loopback::new(Arc::new(Memory::default()), Limits::default()).await;
    loopback.with_config_map("first", "1").await
}

fn told(event: &str) -> (String, String) {
    let event: Value = serde_json::from_str(event).unwrap();
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    (text(&event["type"]), text(&event["object"]["metadata"]["name"]))
}

fn event(verb: &str, name: &str) -> (String, String) {
    (verb.to_owned(), name.to_owned())
}

#[tokio::test]
async fn each_event_is_there_when_it_happens() {
    let loopback = loopback().await;
    for path in [WATCH, "/api/v1/watch/namespaces/n/configmaps"] {
        let response = loopback.send(Request::get(path).body("").unwrap()).await;
        assert_eq!(response.headers()["Transfer-Encoding"], "chunked");
        let mut body = response.into_body();
        assert_eq!(told(&piece(&mut body).await.unwrap()), event("ADDED", "first"));
        let loopback = loopback.clone().with_config_map("second", "2").await;
        assert_eq!(told(&piece(&mut body).await.unwrap()), event("ADDED", "second"));
        let request = Request::delete("/api/v1/namespaces/n/configmaps/second").body("").unwrap();
        assert_eq!(loopback.ask(request).await.0, 200);
        assert_eq!(told(&piece(&mut body).await.unwrap()), event("DELETED", "second"));
    }
}

#[tokio::test]
async fn a_watch_ends_with_its_time_and_with_the_server() {
    let loopback = loopback().await;
    let (status, body) = loopback.get_to_its_end(&format!("{WATCH}&timeoutSeconds=1")).await;
    assert_eq!((status.as_u16(), body.lines().count()), (200, 1));
    let mut body = loopback.send(Request::get(WATCH).body("").unwrap()).await.into_body();
    assert!(piece(&mut body).await.is_some());
    loopback.server.begin_shutdown();
    assert_eq!(piece(&mut body).await, None);
}

#[tokio::test]
async fn a_watch_list_is_compressed_event_by_event() {
    let loopback = loopback().await;
    let path =
        format!("{WATCH}&sendInitialEvents=true&resourceVersionMatch=NotOlderThan&allowWatchBookmarks=true");
    let ask = |path: &str| Request::get(path).header("Accept-Encoding", "gzip").body("").unwrap();
    let response = loopback.send(ask(&path)).await;
    assert_eq!(response.headers()["Content-Encoding"], "gzip");
    let mut body = response.into_body();
    let mut next = async || {
        let frame = http_body_util::BodyExt::frame(&mut body).await.unwrap().unwrap().into_data().unwrap();
        let mut text = String::new();
        MultiGzDecoder::new(&frame[..]).read_to_string(&mut text).unwrap();
        text
    };
    let first = next().await;
    assert_eq!(first.lines().map(|line| told(line).0).collect::<Vec<_>>(), ["ADDED", "BOOKMARK"]);
    loopback.with_config_map("second", "2").await;
    assert_eq!(told(&next().await), event("ADDED", "second"));
    let loopback = self::loopback().await;
    let plain = loopback.send(ask(WATCH)).await;
    assert_eq!(plain.headers().get("Content-Encoding"), None, "upstream packs no other watch");
}

/// Two objects that are written together, `number` times before.
fn write_pair(store: &Memory, number: u64) {
    let value = |name: &str| {
        let value = format!(
            r#"{{"apiVersion":"v1","kind":"ConfigMap","metadata":{{"name":"{name}{number}","namespace":"n"}}}}"#
        );
        (format!("/registry/configmaps/n/{name}{number}").into(), value.into())
    };
    store.write_together(vec![value("a"), value("b")]);
}

/// Watches of the same, which have all caught up and hear one reader.
async fn joined(loopback: &Loopback, path: &str, number: usize) -> Vec<BoxStream<'static, Bytes>> {
    let mut request = Request::get(path).body(Bytes::new()).unwrap();
    request.extensions_mut().insert(crate::common::admin());
    let mut watches = Vec::new();
    for _ in 0..number {
        let Payload::Events(events) = loopback.server.handle(&request).await.into_body() else {
            panic!("a watch is answered by events")
        };
        watches.push(events);
    }
    for watch in &mut watches {
        assert!(futures::poll!(watch.next()).is_pending());
    }
    watches
}

#[tokio::test]
async fn a_slow_reader_of_a_shared_watch_gets_the_same_events() {
    /// More than a common reader keeps.
    const PAIRS: u64 = 700;
    let store = Arc::new(Memory::default());
    let loopback = Loopback::new(store.clone(), Limits::default()).await;
    let version = store.get("/registry/x").await.unwrap().revision;
    let mut watches = joined(&loopback, &format!("{WATCH}&resourceVersion={version}"), 4).await;
    let mut late = [watches.pop().unwrap(), watches.pop().unwrap()];
    let mut heard = [const { Vec::new() }; 2];
    let mut expected = Vec::new();
    for pair in 0..PAIRS {
        write_pair(&store, pair);
        for name in ["a", "b"] {
            let first = watches[0].next().await.unwrap();
            assert_eq!(watches[1].next().await.unwrap(), first);
            assert_eq!(told(std::str::from_utf8(&first).unwrap()), event("ADDED", &format!("{name}{pair}")));
            expected.push(first);
        }
        if pair < 2 {
            // One stops behind a pair, the other between two that were written together.
            heard[0].push(late[0].next().await.unwrap());
            heard[0].push(late[0].next().await.unwrap());
            heard[1].push(late[1].next().await.unwrap());
        }
    }
    for (watch, heard) in late.iter_mut().zip(&mut heard) {
        while heard.len() < expected.len() {
            heard.push(watch.next().await.unwrap());
        }
        assert!(*heard == expected);
        assert!(futures::poll!(watch.next()).is_pending());
    }
}

/// Its reader has asked how far the store is and was left behind before the answer came; then the others went away. The cursor that it
/// got instead was once not asked.
#[tokio::test]
async fn a_lagging_watcher_gets_bookmarks_after_the_others_leave() {
    /// More than a common reader keeps.
    const PAIRS: u64 = 700;
    let store = Arc::new(Memory::default());
    let loopback = Loopback::new(store.clone(), Limits::default()).await;
    let version = store.get("/registry/x").await.unwrap().revision;
    // It asks after a second, and ends two seconds later.
    let path = format!("{WATCH}&resourceVersion={version}&allowWatchBookmarks=true&timeoutSeconds=3");
    let mut watches = joined(&loopback, &path, 3).await;
    let mut late = watches.pop().unwrap();
    loopback.clock.advance(Duration::from_secs(1));
    assert!(futures::poll!(late.next()).is_pending(), "it has asked, and nobody has answered yet");
    let verb = |event: &Bytes| told(std::str::from_utf8(event).unwrap()).0;
    for pair in 0..PAIRS {
        write_pair(&store, pair);
        let mut added = 0;
        while added < 2 {
            added += usize::from(verb(&watches[0].next().await.unwrap()) == "ADDED");
        }
    }
    drop(watches);
    let verbs: Vec<String> = loopback.clock.pass_until(late.map(|event| verb(&event)).collect()).await;
    assert_eq!(verbs.iter().filter(|verb| *verb == "ADDED").count() as u64, 2 * PAIRS);
    assert_eq!(verbs.last().unwrap(), "BOOKMARK");
}

#[tokio::test]
async fn every_watcher_of_a_shared_watch_gets_bookmarks() {
    let loopback = loopback().await;
    let path = format!("{WATCH}&allowWatchBookmarks=true&timeoutSeconds=3");
    let all = futures::future::join_all([loopback.get(&path), loopback.get(&path), loopback.get(&path)]);
    for (_, body) in loopback.clock.pass_until(all).await {
        let verbs: Vec<String> = body.lines().map(|line| self::told(line).0).collect();
        assert_eq!(
            verbs,
            ["ADDED", "BOOKMARK", "BOOKMARK"],
            "behind what existed, and before the end: {body}"
        );
    }
}

/// Asks for a WebSocket with some headers.
async fn open(
    loopback: &Loopback,
    headers: &[(&'static str, &str)],
) -> Result<(WebSocketStream<TcpStream>, http::HeaderMap), u16> {
    let mut request = format!("ws://{}{WATCH}", loopback.address).into_client_request().unwrap();
    for (name, value) in headers {
        request.headers_mut().insert(*name, value.parse().unwrap());
    }
    match client_async(request, loopback.stream().await).await {
        Ok((socket, answer)) => Ok((socket, answer.headers().clone())),
        Err(Error::Http(answer)) => Err(answer.status().as_u16()),
        Err(error) => panic!("{error}"),
    }
}

const ORIGIN: (&str, &str) = ("Origin", "http://x");

#[tokio::test]
async fn over_a_websocket_an_event_is_a_message() {
    let loopback = loopback().await;
    let (mut socket, answer) = open(&loopback, &[ORIGIN, ("Sec-WebSocket-Protocol", "own")]).await.unwrap();
    assert_eq!(answer["Sec-WebSocket-Protocol"], "own");
    let first = socket.next().await.unwrap().unwrap();
    assert!(matches!(&first, Message::Text(text) if told(text) == event("ADDED", "first")), "{first:?}");
    futures::SinkExt::send(&mut socket, Message::Ping("p".into())).await.unwrap();
    assert_eq!(socket.next().await.unwrap().unwrap(), Message::Pong("p".into()));
    let (_, numbers) = loopback.get("/metrics").await;
    let count = r#"apiserver_longrunning_requests{component="apiserver",group="",resource="configmaps",scope="namespace",subresource="",verb="WATCH",version="v1"} 1"#;
    assert!(numbers.contains(count), "{numbers}");
    loopback.server.begin_shutdown();
    let last = socket.next().await.unwrap().unwrap();
    assert!(matches!(&last, Message::Close(Some(frame)) if u16::from(frame.code) == 1000), "{last:?}");
}

#[tokio::test]
async fn protobuf_comes_in_binary_messages_without_lengths() {
    let loopback = loopback().await;
    let accept = ("Accept", "application/vnd.kubernetes.protobuf");
    let (mut socket, _) = open(&loopback, &[ORIGIN, accept]).await.unwrap();
    let first = socket.next().await.unwrap().unwrap();
    let Message::Binary(bytes) = first else { panic!("{first:?}") };
    // The object stands inside the event, whole, behind its type.
    let at = bytes.windows(4).position(|window| window == b"k8s\0").unwrap();
    let object = codec::decode(Schema::current(), Format::Protobuf, &bytes.slice(at..), None, false);
    assert_eq!(object.unwrap().object.kind(), "ConfigMap");
}

#[tokio::test]
async fn a_handshake_is_refused_as_upstream_refuses_it() {
    let loopback = loopback().await;
    assert_eq!(open(&loopback, &[]).await.unwrap_err(), 403, "who does not say its origin");
    assert_eq!(open(&loopback, &[ORIGIN, ("Sec-WebSocket-Protocol", "a, b")]).await.unwrap_err(), 400);
    assert_eq!(open(&loopback, &[ORIGIN, ("Sec-WebSocket-Version", "8")]).await.unwrap_err(), 400);
}

#[tokio::test]
async fn an_idle_connection_ends_and_one_with_a_watch_does_not() {
    let loopback = loopback().await;
    let get = |path: &str| {
        Request::get(format!("http://localhost{path}")).body(crate::edge::loopback::nothing()).unwrap()
    };
    let (mut idle, mut watching) = (loopback.http2().await, loopback.http2().await);
    assert_eq!(idle.send_request(get("/version")).await.unwrap().status(), 200);
    let _watch = watching.send_request(get(WATCH)).await.unwrap();
    let is_closed = async {
        while !idle.is_closed() {
            tokio::task::yield_now().await;
        }
    };
    loopback.clock.pass_until(is_closed).await;
    assert!(loopback.clock.uptime() >= Duration::from_secs(90));
    for _ in 0..10 {
        loopback.clock.advance(Duration::from_secs(60));
        crate::clock::settle().await;
    }
    assert_eq!(watching.send_request(get("/version")).await.unwrap().status(), 200);
}

#[tokio::test]
async fn with_a_grace_period_watches_end_one_by_one() {
    let policy = Policy { watch_grace: Duration::from_secs(10), ..Policy::default() };
    let admin = Some(crate::common::admin());
    let loopback =
        Loopback::with_policy(Arc::new(Memory::default()), Limits::default(), policy, admin, |server| server);
    let mut ends = FuturesUnordered::new();
    for _ in 0..3 {
        let mut body = loopback.send(Request::get(WATCH).body("").unwrap()).await.into_body();
        ends.push(async move { piece(&mut body).await });
    }
    let edge = Arc::clone(&loopback.edge);
    let drained = tokio::spawn(async move { edge.drain().await });
    assert_eq!(ends.next().await, Some(None));
    let (status, text) = loopback.get(WATCH).await;
    assert!(status == 503 && text.contains("apiserver is shutting down"), "{text}");
    crate::clock::settle().await;
    assert!(ends.next().now_or_never().is_none(), "the turn of the others has not come");
    loopback.clock.pass_until(drained).await.unwrap();
    assert_eq!(ends.collect::<Vec<_>>().await, [None, None]);
}
