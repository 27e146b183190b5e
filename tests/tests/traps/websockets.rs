//! The gateway over WebSockets beside etcd's: the same frames for streams, errors, tokens and refusals.

use super::*;
use futures::{SinkExt, StreamExt};
use keelson_tests::http::{raw_until, request};
use serde_json::Value;
use tokio::net::TcpStream;
use tokio_tungstenite::tungstenite::client::IntoClientRequest;
use tokio_tungstenite::tungstenite::{Error, Message};
use tokio_tungstenite::{WebSocketStream, client_async};

/// A connection and what has come over it.
struct Socket {
    stream: WebSocketStream<TcpStream>,
    transcript: Vec<String>,
}

impl Socket {
    /// Opens one, and notes the protocol the server chose.
    async fn open(cluster: &Cluster, path: &str, headers: &[(&'static str, String)]) -> Self {
        let address = cluster.member(0).client_address();
        let mut asked = format!("ws://{address}{path}").into_client_request().expect("a URL");
        for (name, value) in headers {
            asked.headers_mut().insert(*name, value.parse().expect("a header"));
        }
        let tcp = TcpStream::connect(&address).await.expect("a connection");
        let (stream, answer) = client_async(asked, tcp).await.expect("a WebSocket");
        let protocol = answer.headers().get("sec-websocket-protocol").cloned();
        Self { stream, transcript: vec![format!("{path}: {} {protocol:?}", answer.status())] }
    }

    async fn send(&mut self, text: &str) {
        self.stream.send(Message::text(text)).await.expect("a message sent");
    }

    /// The next frame, masked. `false` at the end.
    async fn next(&mut self) -> bool {
        let frame = tokio::time::timeout(READY_WAIT, self.stream.next()).await;
        let line = match frame {
            Err(_) => "nothing in time".to_owned(),
            Ok(Some(Ok(Message::Text(text)))) => {
                let mut value: Value = serde_json::from_str(&text).expect("JSON in a frame");
                super::gateway::mask(&mut value);
                self.transcript.push(value.to_string());
                return true;
            }
            // Without a closing handshake the end is an error of the protocol, or of the connection.
            Ok(None | Some(Err(Error::ConnectionClosed | Error::Protocol(_) | Error::Io(_)))) => {
                "end".to_owned()
            }
            Ok(other) => format!("{other:?}"),
        };
        self.transcript.push(line);
        false
    }

    async fn drained(mut self) -> Vec<String> {
        while self.next().await {}
        self.transcript
    }
}

async fn streams(cluster: &Cluster) -> Vec<String> {
    let client = Client::lazy(&cluster.member(0).client_url());
    let mut watch = Socket::open(cluster, "/v3/watch", &[]).await;
    watch.send(r#"{"create_request":{"key":"YQ==","watch_id":"3"}}"#).await;
    watch.next().await;
    put(&client, "a", "1").await;
    watch.next().await;
    // A message may come in pieces that are no messages, or hold two.
    watch.send(r#"{"create_request":{"#).await;
    watch.send(r#""key":"Yg==","watch_id":"4"}}{"cancel_request":{"watch_id":"3"}}"#).await;
    watch.next().await;
    watch.next().await;
    put(&client, "b", "2").await;
    watch.next().await;
    let mut lines = watch.transcript;

    let grant = pb::LeaseGrantRequest { id: 7, ttl: 600 };
    client.lease().lease_grant(grant).await.unwrap();
    let mut lease = Socket::open(cluster, "/v3/lease/keepalive", &[]).await;
    for id in ["7", "8", "7"] {
        lease.send(&format!(r#"{{"ID":"{id}"}}"#)).await;
        lease.next().await;
    }
    lines.extend(lease.transcript);
    let mut beta = Socket::open(cluster, "/v3beta/lease/keepalive?method=GET", &[]).await;
    beta.send(r#"{"ID":"7"}"#).await;
    beta.next().await;
    lines.extend(beta.transcript);
    for (path, message) in
        [("/v3/lease/keepalive", "{\"ID\":[]}"), ("/v3/lease/keepalive", "x"), ("/v3/nonsense", "{}")]
    {
        let mut wrong = Socket::open(cluster, path, &[]).await;
        wrong.send(message).await;
        lines.extend(wrong.drained().await);
    }
    lines
}

/// With authentication on, the token comes from the protocols or from a cookie.
async fn tokens(cluster: &Cluster) -> Vec<String> {
    let address = cluster.member(0).client_address();
    for (path, body) in [
        ("/v3/auth/user/add", r#"{"name":"root","password":"pw"}"#),
        ("/v3/auth/user/grant", r#"{"user":"root","role":"root"}"#),
        ("/v3/auth/enable", "{}"),
    ] {
        assert_eq!(request(&address, "POST", path, body).await.unwrap().status, 200, "{path}");
    }
    let login =
        request(&address, "POST", "/v3/auth/authenticate", r#"{"name":"root","password":"pw"}"#).await;
    let login: Value = serde_json::from_str(&login.unwrap().body).expect("JSON");
    let token = login["token"].as_str().expect("a token");
    let mut lines = Vec::new();
    for header in [
        vec![],
        vec![("sec-websocket-protocol", format!("Bearer, {token}"))],
        vec![("cookie", format!("token={token}"))],
        vec![("sec-websocket-protocol", "Bearer, nonsense".to_owned())],
    ] {
        // A client that offers protocols insists on an answer to them, which etcd gives for this one.
        let mut socket = Socket::open(cluster, "/v3/watch", &header).await;
        socket.send(r#"{"create_request":{"key":"YQ=="}}"#).await;
        socket.next().await;
        lines.extend(socket.transcript);
    }
    lines
}

/// The head of an answer is whole; the connection may stay open behind it.
fn has_head(answer: &[u8]) -> bool {
    answer.windows(4).any(|bytes| bytes == b"\r\n\r\n")
}

/// Requests for an upgrade that is not given.
async fn refusals(cluster: &Cluster) -> Vec<String> {
    let address = cluster.member(0).client_address();
    let key = "Sec-WebSocket-Key: dGhlIHNhbXBsZSBub25jZQ==\r\n";
    let mut lines = Vec::new();
    for (method, headers) in [
        ("GET", format!("Sec-WebSocket-Version: 12\r\n{key}")),
        ("GET", "Sec-WebSocket-Version: 13\r\n".to_owned()),
        ("POST", format!("Sec-WebSocket-Version: 13\r\n{key}")),
    ] {
        let head = format!(
            "{method} /v3/watch HTTP/1.1\r\nHost: {address}\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n{headers}\
             Content-Length: 0\r\n\r\n"
        );
        let answer = raw_until(&address, head.as_bytes(), has_head).await.unwrap();
        let answer = String::from_utf8_lossy(&answer).into_owned();
        lines.push(answer.lines().next().unwrap_or_default().to_owned());
    }
    // The example of the RFC.
    let head = format!(
        "GET /v3/watch HTTP/1.1\r\nHost: {address}\r\nConnection: keep-alive, Upgrade\r\nUpgrade: WebSocket\r\n\
         Sec-WebSocket-Version: 13\r\n{key}\r\n"
    );
    let answer = raw_until(&address, head.as_bytes(), has_head).await.unwrap();
    let answer = String::from_utf8_lossy(&answer).to_lowercase();
    lines.extend(answer.lines().filter(|line| line.starts_with("sec-websocket-accept")).map(str::to_owned));
    lines
}

#[tokio::test]
async fn streams_of_the_gateway_work_over_websockets_as_etcds_do() {
    let mut first: Option<Vec<String>> = None;
    for kind in Kind::each() {
        let cluster = Cluster::start(options(kind, 1).flag("--bcrypt-cost=4")).await;
        let cluster = cluster.expect("the server starts");
        let found =
            async { [refusals(&cluster).await, streams(&cluster).await, tokens(&cluster).await].concat() };
        let found = tokio::time::timeout(TEST_WAIT, found).await.expect("an end");
        assert!(found.iter().any(|line| line.contains("\"events\"")), "{found:#?}");
        match &first {
            None => {
                println!("{}", found.join("\n"));
                first = Some(found);
            }
            Some(first) => assert_eq!(first, &found),
        }
    }
}
