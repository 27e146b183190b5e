//! Requests that are forwarded to a fake kubelet or pod.

use std::convert::Infallible;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use futures::{SinkExt, StreamExt};
use http::{HeaderMap, Request, Response, StatusCode, header};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use keelson_apiserver::edge::Limits;
use keelson_apiserver::server::{Ambient, Server};
use keelson_apiserver::store::memory::Memory;
use keelson_apiserver::streams::{Kubelets, Network, Peer, Stream, Streams, Trust};
use keelson_schema::{Object, Value};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::protocol::{Message, Role};

use crate::clock::Clock;
use crate::edge::loopback::Loopback;

const PODS: &str = "/api/v1/namespaces/n/pods";

/// Leads everywhere to one port of this machine.
struct Here(u16);

impl Network for Here {
    fn connect(&self, peer: &Peer) -> BoxFuture<'static, Result<Box<dyn Stream>, String>> {
        let (port, refused) = (self.0, format!("dial tcp {}: connect: connection refused", peer.address()));
        let is_there = peer.port != 1 && matches!(peer.trust, Trust::Kubelet | Trust::Plain);
        // A name that was judged is not looked up again.
        let is_there =
            is_there && (peer.host != "moves.example" || peer.resolved == Some([192, 0, 2, 9].into()));
        let is_unknown = peer.host.ends_with(".invalid") && peer.resolved != Some([192, 0, 2, 7].into());
        let unknown = format!("dial tcp: lookup {}: no such host", peer.host);
        Box::pin(async move {
            if is_unknown {
                return Err(unknown);
            }
            if !is_there {
                return Err(refused);
            }
            let stream = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
            Ok(Box::new(stream) as Box<dyn Stream>)
        })
    }

    fn resolve(&self, host: &str) -> BoxFuture<'static, Result<Vec<IpAddr>, String>> {
        if host.ends_with(".invalid") {
            return Box::pin(std::future::ready(Err(format!("lookup {host}: no such host"))));
        }
        let found = vec![match host {
            "moves.example" => [192, 0, 2, 9].into(),
            "localhost" => [127, 0, 0, 1].into(),
            host => host.parse().unwrap(),
        }];
        Box::pin(async move { Ok(found) })
    }
}

/// Says what it was asked; what asks for another protocol gets its own words back, after a greeting.
pub(crate) async fn agent(mut request: Request<Incoming>) -> Result<Response<Full<Bytes>>, Infallible> {
    let asked = format!("{} {}", request.method(), request.uri());
    let headers = request.headers().clone();
    if headers.contains_key("authorization") {
        let refused = Response::builder().status(500).body("it was told a secret".into());
        return Ok(refused.unwrap());
    }
    if asked.contains("many-headers") {
        let many = (0..1000).fold(Response::builder(), |response, _| response.header("x-a", "a".repeat(500)));
        return Ok(many.body(Full::default()).unwrap());
    }
    if asked.contains("/moved/") {
        let elsewhere = Response::builder().status(302).header("location", "https://192.0.2.9/secrets");
        return Ok(elsewhere.body("elsewhere".into()).unwrap());
    }
    if asked.contains("/refuses/") {
        return Ok(Response::builder().status(403).body("no".into()).unwrap());
    }
    if let Some(protocol) = headers.get(header::UPGRADE) {
        let upgrade = hyper::upgrade::on(&mut request);
        tokio::spawn(async move {
            let mut stream = TokioIo::new(upgrade.await.unwrap());
            stream.write_all(asked.as_bytes()).await.unwrap();
            let mut said = [0; 4];
            stream.read_exact(&mut said).await.unwrap();
            stream.write_all(&said).await.unwrap();
        });
        let agreed =
            Response::builder().status(101).header("connection", "Upgrade").header("upgrade", protocol);
        let version = headers.get("x-stream-protocol-version").cloned();
        let agreed = agreed.header("x-stream-protocol-version", version.unwrap_or("none".parse().unwrap()));
        return Ok(agreed.body(Full::default()).unwrap());
    }
    let said = request.into_body().collect().await.unwrap().to_bytes();
    let page = format!("<a href=\"/b\">{asked}</a>{}", said.escape_ascii());
    let answer =
        Response::builder().header("content-type", "text/html").header("access-control-allow-origin", "*");
    Ok(answer.body(page.into()).unwrap())
}

/// A server whose pod `a` is on a node with such an agent, and `b` on one without.
async fn server() -> Loopback {
    server_with(|streams| streams).await
}

/// The same with other settings of its streams.
async fn server_with(change: impl FnOnce(Streams) -> Streams) -> Loopback {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let streams = Streams::new(Arc::new(Here(listener.local_addr().unwrap().port())), Kubelets::default());
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            let connection = hyper::server::conn::http1::Builder::new()
                .serve_connection(TokioIo::new(stream), service_fn(agent))
                .with_upgrades();
            tokio::spawn(connection);
        }
    });
    let build = |server: Server| server.with_streams(change(streams));
    let server =
        Loopback::built(Arc::new(Memory::default()), Limits::default(), Some(crate::common::admin()), build)
            .await;
    server.create("/api/v1/namespaces", r#"{"metadata":{"name":"n"}}"#).await;
    for (name, port) in [("a", 10250), ("b", 1)] {
        let node = format!(
            r#"{{"metadata":{{"name":"{name}"}},"status":{{"addresses":[{{"type":"InternalIP","address":"192.0.2.7"}}],
            "daemonEndpoints":{{"kubeletEndpoint":{{"Port":{port}}}}}}}}}"#
        );
        server.create("/api/v1/nodes", &node).await;
        let pod = format!(
            r#"{{"metadata":{{"name":"{name}"}},"spec":{{"nodeName":"{name}","containers":[{{"name":"c","image":"i"}}]}}}}"#
        );
        server.create(PODS, &pod).await;
    }
    for name in ["moved", "refuses"] {
        let pod = format!(
            r#"{{"metadata":{{"name":"{name}"}},"spec":{{"nodeName":"a","containers":[{{"name":"c","image":"i"}}]}}}}"#
        );
        server.create(PODS, &pod).await;
    }
    let status = r#"{"status":{"podIPs":[{"ip":"192.0.2.8"}]}}"#;
    let patch =
        Request::patch(format!("{PODS}/a/status")).header("content-type", "application/merge-patch+json");
    assert_eq!(server.ask(patch.body(status).unwrap()).await.0, 200);
    server
}

fn upgrade(path: &str, protocol: &str) -> http::request::Builder {
    Request::get(format!("{PODS}/{path}"))
        .header("connection", "Upgrade")
        .header("upgrade", protocol)
        .header("authorization", "Bearer x")
}

fn websocket(path: &str, protocol: &str) -> Request<&'static str> {
    let request = upgrade(path, "websocket")
        .header("sec-websocket-key", "dGhlIHNhbXBsZSBub25jZQ==")
        .header("sec-websocket-version", "13")
        .header("sec-websocket-protocol", protocol);
    request.body("").unwrap()
}

#[tokio::test]
async fn a_log_comes_from_the_kubelet_of_the_pods_node() {
    let server = server().await;
    let (status, text) = server.get(&format!("{PODS}/a/log?tailLines=3")).await;
    assert_eq!(
        (status, text.as_str()),
        (StatusCode::OK, "<a href=\"/b\">GET /containerLogs/n/a/c?tailLines=3</a>")
    );
    let answer = server.send(websocket("a/log", "base64.binary.k8s.io")).await;
    let stream = TokioIo::new(hyper::upgrade::on(answer).await.unwrap());
    let socket = WebSocketStream::from_raw_socket(stream, Role::Client, None).await;
    let messages: Vec<_> = socket.filter_map(async |message| message.ok()?.into_text().ok()).collect().await;
    assert_eq!(messages[..2], ["", "PGEgaHJlZj0iL2IiPkdFVCAvY29udGFpbmVyTG9ncy9uL2EvYzwvYT4="]);
    let (status, text) = server.get(&format!("{PODS}/b/log")).await;
    let why = r#"Get \"https://192.0.2.7:1/containerLogs/n/b/c\": dial tcp 192.0.2.7:1: connect: connection refused"#;
    assert!(status == 500 && text.contains(why), "{text}");
}

#[tokio::test]
async fn a_backend_may_answer_with_many_headers() {
    let server = server().await;
    let request = format!("GET {PODS}/a/proxy/many-headers HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    let answer = crate::edge::raw::exchange(&mut server.stream().await, &request).await;
    assert_eq!(answer.matches("x-a: ").count(), 1000, "{answer}");
}

#[tokio::test]
async fn an_upgraded_connection_keeps_to_its_rate() {
    let clock = Arc::new(Clock::default());
    let server = server_with(|streams| streams.throttled(100.try_into().unwrap(), clock.clone())).await;
    let exchange = async {
        let answer = server.send(upgrade("a/exec?command=x&stdout=1", "SPDY/3.1").body("").unwrap()).await;
        let mut stream = TokioIo::new(hyper::upgrade::on(answer).await.unwrap());
        stream.write_all(b"ping").await.unwrap();
        let mut text = String::new();
        stream.read_to_string(&mut text).await.unwrap();
        text
    };
    assert!(clock.pass_until(exchange).await.ends_with("ping"));
    // Each direction carries more than a hundred bytes of headers.
    assert!(clock.uptime() >= Duration::from_secs(2), "{:?}", clock.uptime());
    assert_eq!(server.get(&format!("{PODS}/a/log")).await.0, 200, "other requests need no time");
}

#[tokio::test]
async fn upgraded_connections_pass_through_unread() {
    let server = server().await;
    let answer = server.send(upgrade("a/exec?command=x&stdout=1", "SPDY/3.1").body("").unwrap()).await;
    assert_eq!(answer.status(), 101);
    let mut stream = TokioIo::new(hyper::upgrade::on(answer).await.unwrap());
    stream.write_all(b"ping").await.unwrap();
    let mut text = String::new();
    stream.read_to_string(&mut text).await.unwrap();
    assert_eq!(text, "GET /exec/n/a/c?command=x&output=1ping");
    let (status, _, text) = server.ask(upgrade("b/exec?command=x", "SPDY/3.1").body("").unwrap()).await;
    assert!(status == 500 && text.ends_with(b"refused\",\"code\":500}\n"), "{}", text.escape_ascii());
    let (status, text) = server.get(&format!("{PODS}/a/exec?command=x")).await;
    assert!(status == 400 && text.contains("Upgrade request required"), "{text}");
}

#[tokio::test]
async fn ports_are_forwarded_through_websockets() {
    let server = server().await;
    let answer = server.send(websocket("a/portforward?ports=80", "SPDY/3.1+portforward.k8s.io")).await;
    assert_eq!(answer.status(), 101);
    assert_eq!(answer.headers()["sec-websocket-protocol"], "SPDY/3.1+portforward.k8s.io");
    let stream = TokioIo::new(hyper::upgrade::on(answer).await.unwrap());
    let mut socket = WebSocketStream::from_raw_socket(stream, Role::Client, None).await;
    socket.send(Message::binary("ping")).await.unwrap();
    let mut text = Vec::new();
    while let Some(Ok(Message::Binary(bytes))) = socket.next().await {
        text.extend_from_slice(&bytes);
    }
    assert_eq!(text, b"POST /portForward/n/a?port=80ping");
}

#[tokio::test]
async fn a_command_that_cannot_be_reached_says_so_through_the_websocket() {
    let server = server().await;
    let answer = server.send(websocket("b/exec?command=x&stdout=1", "v5.channel.k8s.io")).await;
    assert_eq!(answer.status(), 101);
    let stream = TokioIo::new(hyper::upgrade::on(answer).await.unwrap());
    let mut socket = WebSocketStream::from_raw_socket(stream, Role::Client, None).await;
    assert_eq!(socket.next().await.unwrap().unwrap(), Message::binary(vec![1]), "it stands");
    let status = socket.next().await.unwrap().unwrap().into_data();
    assert!(status.starts_with(b"\x03{\"metadata\":{},\"status\":\"Failure\""), "{}", status.escape_ascii());
    assert!(matches!(socket.next().await, Some(Ok(Message::Close(Some(_))))));
}

#[tokio::test]
async fn a_proxy_passes_on_bodies_and_leads_links_back() {
    let server = server().await;
    let request = Request::post(format!("{PODS}/a:80/proxy/x/y?q=1")).header("authorization", "Bearer x");
    let (status, headers, text): (_, HeaderMap, _) = server.ask(request.body("hello").unwrap()).await;
    let page = format!("<a href=\"{PODS}/a:80/proxy/b\">POST /x/y?q=1</a>hello");
    assert_eq!((status, text), (StatusCode::OK, page.into()));
    assert!(!headers.contains_key("access-control-allow-origin"));
    let (status, headers, _) =
        server.ask(Request::get(format!("{PODS}/a:80/proxy?q=1")).body("").unwrap()).await;
    assert_eq!(
        (status, headers["location"].to_str().unwrap()),
        (StatusCode::MOVED_PERMANENTLY, &*format!("{PODS}/a:80/proxy/?q=1"))
    );
    assert_eq!(server.get(&format!("{PODS}/b/proxy/")).await.0, 400, "it has no address");
}

#[tokio::test]
async fn a_proxy_sends_an_empty_path_as_the_root() {
    let server = server().await;
    for method in ["POST", "PUT", "PATCH", "DELETE", "OPTIONS"] {
        for query in ["", "?q=1"] {
            let request = Request::builder().method(method).uri(format!("{PODS}/a:80/proxy{query}"));
            let (status, _, text) = server.ask(request.body("").unwrap()).await;
            let page = format!("<a href=\"{PODS}/a:80/proxy/b\">{method} /{query}</a>");
            assert_eq!((status, text), (StatusCode::OK, page.into()));
        }
    }
}

/// CVE-2018-1002102, CVE-2020-8559: a kubelet led the server, or its client, to somebody else.
#[tokio::test]
async fn a_kubelet_cannot_redirect() {
    let server = server().await;
    let (status, text) = server.get(&format!("{PODS}/moved/log")).await;
    assert!(status == 500 && text.contains("redirects forbidden"), "{text}");
    let exec = upgrade("moved/exec?command=x", "SPDY/3.1").body("").unwrap();
    let (status, headers, text) = server.ask(exec).await;
    let why = b"invalid upgrade response: status code 302";
    assert!(status == 500 && text.windows(why.len()).any(|part| part == why), "{}", text.escape_ascii());
    assert!(!headers.contains_key("location"));
}

/// CVE-2018-1002105: after an upgrade that a kubelet refused, the client went on talking to it as the API server.
#[tokio::test]
async fn after_a_refused_upgrade_nobody_talks_to_the_kubelet() {
    let server = server().await;
    let mut stream = server.stream().await;
    let exec = format!(
        "GET {PODS}/refuses/exec?command=x HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: SPDY/3.1\r\n\r\n"
    );
    let next = "GET /containerLogs/n/a/c HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n";
    stream.write_all(format!("{exec}{next}").as_bytes()).await.unwrap();
    let mut text = String::new();
    // The connection may end with the first answer.
    let _ = stream.read_to_string(&mut text).await;
    assert!(text.starts_with("HTTP/1.1 403 "), "{text}");
    assert!(!text.contains("<a href"), "the kubelet answered: {text}");
}

/// CVE-2020-8555, CVE-2022-3294, CVE-2020-8562: nodes and pods that say they are at the server's own address, or were when it was
/// looked up. The words are those of a kube-apiserver 1.37.
#[tokio::test]
async fn the_proxy_rejects_loopback_and_link_local_addresses() {
    let server = server().await;
    let status = async |path: String, status: String| {
        let patch =
            Request::patch(format!("{path}/status")).header("content-type", "application/merge-patch+json");
        assert_eq!(server.ask(patch.body(status).unwrap()).await.0, 200);
    };
    for address in ["127.0.0.1", "169.254.169.254", "localhost", "::1", "0.0.0.0", "moves.example"] {
        let name = format!("node{}", address.replace([':', '.'], "-"));
        server.create("/api/v1/nodes", &format!(r#"{{"metadata":{{"name":"{name}"}}}}"#)).await;
        let kind = if address.contains("l") { "Hostname" } else { "InternalIP" };
        let said = format!(r#"{{"status":{{"addresses":[{{"type":"{kind}","address":"{address}"}}]}}}}"#);
        status(format!("/api/v1/nodes/{name}"), said).await;
        for port in ["", ":80"] {
            let (code, text) = server.get(&format!("/api/v1/nodes/{name}{port}/proxy/")).await;
            let is_refused = code == 400 && text.contains("\"message\":\"address not allowed\"");
            assert_eq!(is_refused, address != "moves.example", "{address}: {code} {text}");
            assert!(is_refused || code == 200, "{text}");
        }
    }
    for address in ["127.0.0.1", "169.254.169.254"] {
        status(format!("{PODS}/b"), format!(r#"{{"status":{{"podIPs":[{{"ip":"{address}"}}]}}}}"#)).await;
        assert_eq!(server.get(&format!("{PODS}/b:80/proxy/")).await.0, 400);
    }
}

/// Gives the node of pod `a` these addresses.
async fn set_addresses(server: &Loopback, addresses: &[(&str, &str)]) {
    let addresses =
        addresses.iter().map(|(kind, address)| serde_json::json!({ "type": kind, "address": address }));
    let status = serde_json::json!({ "status": { "addresses": addresses.collect::<Vec<_>>() } });
    let patch =
        Request::patch("/api/v1/nodes/a/status").header("content-type", "application/merge-patch+json");
    assert_eq!(server.ask(patch.body(status.to_string()).unwrap()).await.0, 200);
}

#[tokio::test]
async fn a_kubelet_whose_name_does_not_resolve_is_reached_at_its_next_address() {
    let server = server().await;
    let names = [("InternalDNS", "b.invalid"), ("Hostname", "a.invalid")];
    set_addresses(&server, &[("ExternalIP", "192.0.2.99"), ("InternalIP", "192.0.2.7"), names[0], names[1]])
        .await;
    for path in ["namespaces/n/pods/a/log", "nodes/a/proxy/", "nodes/a:80/proxy/"] {
        let (status, text) = server.get(&format!("/api/v1/{path}")).await;
        assert_eq!(status, 200, "{path}: {text}");
    }
    for path in ["a/exec?command=x&stdout=1", "a/attach?stdout=1", "a/portforward"] {
        assert_eq!(server.send(upgrade(path, "SPDY/3.1").body("").unwrap()).await.status(), 101, "{path}");
    }
    let log = async || server.get(&format!("{PODS}/a/log")).await.1;
    // The first name stays the one that the certificate must have.
    set_addresses(&server, &[("InternalIP", "192.0.2.99"), names[1]]).await;
    assert!(log().await.contains("https://a.invalid:10250/"));
    set_addresses(&server, &names).await;
    assert!(log().await.contains("lookup a.invalid: no such host"));
    set_addresses(&server, &[("InternalIP", "192.0.2.7"), ("Hostname", "moves.example")]).await;
    assert!(log().await.contains("connection refused"), "a name that resolves is not replaced");
    set_addresses(&server, &[("InternalIP", "127.0.0.1"), names[1]]).await;
    let (status, text) = server.get("/api/v1/nodes/a/proxy/").await;
    assert!(status == 400 && text.contains("address not allowed"), "{text}");
}

/// A node named `played`, also once it is gone.
fn is_played(name: &str, node: Option<&Object>) -> bool {
    assert!(node.is_none_or(|node| node.at(&["metadata", "name"]).and_then(Value::as_str) == Some(name)));
    name == "played"
}

/// Counts connections and lookups, and leads nowhere.
#[derive(Default)]
struct Counted(AtomicUsize);

impl Network for Counted {
    fn connect(&self, _: &Peer) -> BoxFuture<'static, Result<Box<dyn Stream>, String>> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Box::pin(async { Err("somebody was dialled".to_owned()) })
    }

    fn resolve(&self, host: &str) -> BoxFuture<'static, Result<Vec<IpAddr>, String>> {
        self.0.fetch_add(1, Ordering::Relaxed);
        let found = host.parse().map(|address| vec![address]).map_err(|_| "no such host".to_owned());
        Box::pin(async move { found })
    }
}

/// Every way to a pod or node, none of which may dial: a stranger may have the address.
#[tokio::test]
async fn nobody_connects_to_a_simulated_node_or_its_pods() {
    let network = Arc::new(Counted::default());
    let streams = Streams::new(network.clone(), Kubelets::default());
    let build = |server: Server| server.with_streams(streams).with_simulated_nodes(is_played);
    let server =
        Loopback::built(Arc::new(Memory::default()), Limits::default(), Some(crate::common::admin()), build)
            .await;
    server.create("/api/v1/namespaces", r#"{"metadata":{"name":"n"}}"#).await;
    let addresses = r#"{"addresses":[{"type":"InternalIP","address":"192.0.2.7"},{"type":"Hostname","address":"played"}]}"#;
    server
        .create("/api/v1/nodes", &format!(r#"{{"metadata":{{"name":"played"}},"status":{addresses}}}"#))
        .await;
    let pod =
        r#"{"metadata":{"name":"a"},"spec":{"nodeName":"played","containers":[{"name":"c","image":"i"}]}}"#;
    server.create(PODS, pod).await;
    let patch =
        Request::patch(format!("{PODS}/a/status")).header("content-type", "application/merge-patch+json");
    let status = r#"{"status":{"podIPs":[{"ip":"192.0.2.8"}]}}"#;
    assert_eq!(server.ask(patch.body(status).unwrap()).await.0, 200);
    let service = r#"{"metadata":{"name":"s"},"spec":{"clusterIP":"None","ports":[{"port":443}]}}"#;
    server.create("/api/v1/namespaces/n/services", service).await;
    let slice = r#"{"metadata":{"name":"s","labels":{"kubernetes.io/service-name":"s"}},"addressType":"IPv4","ports":[{"name":"","port":443}],
        "endpoints":[{"addresses":["192.0.2.8"],"nodeName":"played","targetRef":{"kind":"Pod","namespace":"n","name":"a"}}]}"#;
    server.create("/apis/discovery.k8s.io/v1/namespaces/n/endpointslices", slice).await;
    let hook = r#"{"metadata":{"name":"h"},"webhooks":[{"name":"h.example.com","admissionReviewVersions":["v1"],"sideEffects":"None",
        "clientConfig":{"service":{"namespace":"n","name":"s"}},
        "rules":[{"apiGroups":[""],"apiVersions":["v1"],"operations":["CREATE"],"resources":["configmaps"]}]}]}"#;
    server.create("/apis/admissionregistration.k8s.io/v1/validatingwebhookconfigurations", hook).await;

    let configmap =
        Request::post("/api/v1/namespaces/n/configmaps").header("content-type", "application/json");
    let mut requests = vec![
        configmap.body(r#"{"metadata":{"name":"c"}}"#).unwrap(),
        websocket("a/exec?command=ls", "v5.channel.k8s.io"),
    ];
    let paths =
        ["namespaces/n/pods/a/log", "namespaces/n/pods/a/proxy/", "namespaces/n/services/s:443/proxy/"];
    for path in paths.into_iter().chain(["nodes/played/proxy/"]) {
        requests.push(Request::get(format!("/api/v1/{path}")).body("").unwrap());
    }
    for request in requests {
        let uri = request.uri().clone();
        let (status, _, body) = server.ask(request).await;
        let text = body.escape_ascii().to_string();
        assert!(status.is_server_error() && text.contains("is simulated"), "{uri}: {status} {text}");
    }
    assert_eq!(network.0.load(Ordering::Relaxed), 0);
}
