//! The HTTPS transport, configured by a kubeconfig.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use futures::stream::{Pending, pending};
use http::{Request, Response, header};
use http_body_util::{BodyExt, Either, Full, StreamBody};
use hyper::body::{Frame, Incoming};
use hyper::server::conn::http2;
use hyper::service::service_fn;
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelson_client::{Api, Client, Https, Posted, User};
use keelson_kubeconfig::Connection;
use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls_pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use serde_json::{Value, json};
use tokio::net::{TcpListener, TcpStream};
use tokio::time::{Instant, timeout};
use tokio_rustls::TlsAcceptor;

type Answer = Either<Full<Bytes>, StreamBody<Pending<Result<Frame<Bytes>, Infallible>>>>;

/// The times of the requests to `/busy`, of which every other one is refused.
static ARRIVALS: Mutex<Vec<Instant>> = Mutex::new(Vec::new());

/// Tells what it was asked, and by whom; a watch never ends.
async fn echo(request: Request<Incoming>) -> Result<Response<Answer>, Infallible> {
    if request.uri().path().ends_with("/watch") {
        return Ok(Response::new(Either::Right(StreamBody::new(pending()))));
    }
    if request.uri().path().ends_with("/busy") {
        let mut arrivals = ARRIVALS.lock();
        arrivals.push(Instant::now());
        let answer = Response::builder().status(if arrivals.len() % 2 == 1 { 429 } else { 200 });
        return Ok(answer.header("retry-after", 2).body(Either::Left("{}".into())).expect("an answer"));
    }
    if request.uri().path().ends_with("/mirror") {
        let body = request.into_body().collect().await.expect("a body").to_bytes();
        return Ok(Response::new(Either::Left(body.into())));
    }
    if let Some((_, status)) = request.uri().path().split_once("/status/") {
        let status: u16 = status.parse().expect("a status");
        let (head, body) = request.into_parts();
        let body = body.collect().await.expect("a body").to_bytes();
        let names = ["accept", "content-type", "content-length", "user-agent", "authorization"];
        let values = names.map(|name| head.headers[name].to_str().expect("a text")).join(" ");
        let message = format!("{} {} {values} {}", head.method, head.uri, String::from_utf8_lossy(&body));
        let answer = Either::Left(json!({ "message": message }).to_string().into());
        return Ok(Response::builder().status(status).body(answer).expect("an answer"));
    }
    let token = request.headers().get(header::AUTHORIZATION).and_then(|value| value.to_str().ok());
    let answer = json!({ "path": request.uri().path(), "by": token });
    let status = if request.uri().path().ends_with("/no") { 403 } else { 200 };
    let answer = Either::Left(answer.to_string().into());
    Ok(Response::builder().status(status).body(answer).expect("an answer"))
}

/// Serves on a port of this machine; returns the port and the server's certificate, self-signed with `CA:TRUE` as by openssl.
async fn serve() -> (u16, String) {
    let mut params = rcgen::CertificateParams::new(["localhost".to_owned()]).unwrap();
    params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
    let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
    let certificate = params.self_signed(&key).unwrap();
    let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key.serialize_der()));
    let mut settings =
        ServerConfig::builder_with_provider(Arc::new(rustls::crypto::aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![certificate.der().clone()], key)
            .unwrap();
    settings.alpn_protocols = vec![b"h2".to_vec()];
    let listener = TcpListener::bind(("127.0.0.1", 0)).await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let acceptor = TlsAcceptor::from(Arc::new(settings));
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            // A client that does not trust the certificate goes away.
            let Ok(stream) = acceptor.accept(stream).await else { continue };
            let mut connection = http2::Builder::new(TokioExecutor::new());
            connection.max_concurrent_streams(100);
            tokio::spawn(async move {
                let (leaves, mut is_leaving) = tokio::sync::watch::channel(false);
                let service = service_fn(|request: Request<Incoming>| {
                    if request.uri().path().ends_with("/leave") {
                        leaves.send_replace(true);
                    }
                    echo(request)
                });
                let mut served = std::pin::pin!(connection.serve_connection(TokioIo::new(stream), service));
                tokio::select! {
                    _ = served.as_mut() => return,
                    _ = is_leaving.changed() => served.as_mut().graceful_shutdown(),
                }
                drop(served.await);
            });
        }
    });
    (port, certificate.pem())
}

fn https(port: u16, authority: &str) -> Arc<Https> {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("config");
    let authority = BASE64_STANDARD.encode(authority);
    let text = format!(
        "current-context: c\ncontexts: [{{name: c, context: {{cluster: k, user: u}}}}]\n\
         clusters: [{{name: k, cluster: {{server: 'https://127.0.0.1:{port}/below/', tls-server-name: localhost, \
         certificate-authority-data: {authority}}}}}]\nusers: [{{name: u, user: {{token: secret}}}}]\n"
    );
    std::fs::write(&file, text).unwrap();
    Arc::new(Https::new(Connection::read(&file, None).unwrap()).unwrap())
}

fn client(port: u16, authority: &str) -> Client {
    Client::new(https(port, authority), User::new("nobody asks for it", []), "test/v1")
}

#[tokio::test]
async fn a_server_elsewhere_is_asked_as_the_kubeconfig_says() {
    let (port, certificate) = serve().await;
    let client_of = |certificate: &str| client(port, certificate);
    let answer: Value = client_of(&certificate).get("/api/v1/pods").await.unwrap();
    assert_eq!(answer, json!({ "path": "/below/api/v1/pods", "by": "Bearer secret" }));
    assert_eq!(client_of(&certificate).get::<Value>("/no").await.unwrap_err().code, 403);

    let other = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
    let refused = client_of(&other.cert.pem()).get::<Value>("/api").await.unwrap_err();
    assert!(refused.code == 0 && refused.message.contains("certificate"), "{refused}");
}

#[tokio::test]
async fn watches_without_end_leave_room_for_requests() {
    let (port, certificate) = serve().await;
    let api = https(port, &certificate);
    let ask = |path: &str| api.round_trip(Request::get(path).body(Bytes::new()).unwrap());
    let mut watches = Vec::new();
    for _ in 0..250 {
        watches.push(ask("/watch").await.unwrap());
    }
    assert_eq!(ask("/api").await.unwrap().status(), 200);
}

#[tokio::test]
async fn bodies_beyond_all_windows_arrive_whole() {
    let (port, certificate) = serve().await;
    let client = client(port, &certificate);
    let large = json!("ab".repeat(3 << 20));
    assert!(client.create("/mirror", &large).await.unwrap() == large);
    let small = (0..300).map(|number| json!(number)).collect::<Vec<_>>();
    let answers = futures::future::try_join_all(small.iter().map(|body| client.create("/mirror", body)));
    assert_eq!(answers.await.unwrap(), small);
}

#[tokio::test]
async fn a_connection_that_the_server_ends_is_replaced() {
    let (port, certificate) = serve().await;
    let client = client(port, &certificate);
    for _ in 0..3 {
        client.get::<Value>("/leave").await.unwrap();
        for _ in 0..5 {
            client.get::<Value>("/api").await.unwrap();
        }
    }
}

/// Posts on the connection for small requests, as soon as that is open.
async fn post_small(api: &Https, path: &str, object: &[u8]) -> Posted {
    loop {
        match api.try_post(path, "test/v1", object) {
            Some(posted) => return posted.await,
            None => tokio::task::yield_now().await,
        }
    }
}

#[tokio::test]
async fn small_posts_arrive_and_end_as_other_requests_do() {
    let (port, certificate) = serve().await;
    let api = https(port, &certificate);
    let client = Client::new(api.clone(), User::new("a", []), "test/v1");
    // The bodies exceed the server's window for the connection several times.
    for status in (200..600).filter(|status| ![204, 304].contains(status)) {
        let (path, object) = (format!("/status/{status}"), json!("a".repeat((status - 200) * 40)));
        let expected = client.create(&path, &object).await.map(drop);
        assert_eq!(
            expected.as_ref().err().map(|error| usize::from(error.code)),
            Some(status).filter(|it| *it >= 300)
        );
        assert_eq!(post_small(&api, &path, object.to_string().as_bytes()).await, Posted::Done(expected));
    }
}

#[tokio::test]
async fn posts_succeed_beyond_the_limits_of_their_connection() {
    let (port, certificate) = serve().await;
    let api = https(port, &certificate);
    let client = Client::new(api.clone(), User::new("a", []), "test/v1");
    let post = |path, bytes| client.post(path, vec![b'1'; bytes].into());
    assert_eq!(post_small(&api, "/status/201", b"1").await, Posted::Done(Ok(())));

    let endless = || api.try_post("/watch", "test/v1", b"");
    let mut open: Vec<_> = std::iter::from_fn(endless).collect();
    assert_eq!(open.len(), 100);
    post("/status/201", 1).await.unwrap();
    open.pop();
    post("/status/201", 100_000).await.unwrap();
    assert_eq!(api.try_post("/status/201", "test/v1", b"1").unwrap().await, Posted::Done(Ok(())));
}

#[tokio::test]
async fn the_connection_for_small_posts_is_replaced_when_the_server_ends_it() {
    let (port, certificate) = serve().await;
    let api = https(port, &certificate);
    let client = Client::new(api.clone(), User::new("a", []), "test/v1");
    assert_eq!(post_small(&api, "/leave", b"").await, Posted::Done(Ok(())));
    let posts = (0..300).map(|_| client.post("/status/201", Bytes::from_static(b"1")));
    futures::future::try_join_all(posts).await.unwrap();
    assert_eq!(post_small(&api, "/status/201", b"1").await, Posted::Done(Ok(())));
}

#[tokio::test]
async fn a_throttled_request_is_repeated_after_the_pause_that_the_server_asks_for() {
    let (port, certificate) = serve().await;
    let api = https(port, &certificate);
    let client = Client::new(api.clone(), User::new("a", []), "test/v1");
    client.get::<Value>("/busy").await.unwrap();
    post_small(&api, "/status/201", b"1").await;
    client.post("/busy", Bytes::from_static(b"1")).await.unwrap();
    let pauses: Vec<Duration> = ARRIVALS.lock().chunks(2).map(|pair| pair[1] - pair[0]).collect();
    assert!(pauses.len() == 2 && pauses.iter().all(|pause| pause.as_secs() >= 2), "{pauses:?}");
}

#[tokio::test]
async fn a_connection_that_stays_silent_is_given_up_for_a_new_one() {
    let (port, certificate) = serve().await;
    let front = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let client = client(front.local_addr().unwrap().port(), &certificate);
    tokio::spawn(async move {
        let _silent = front.accept().await.unwrap();
        let (mut second, _) = front.accept().await.unwrap();
        let mut server = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        drop(tokio::io::copy_bidirectional(&mut second, &mut server).await);
    });
    let first = timeout(Duration::from_secs(60), client.get::<Value>("/api")).await.expect("it gives up");
    assert!(first.unwrap_err().message.ends_with("net/http: TLS handshake timeout"));
    client.get::<Value>("/api").await.unwrap();
}
