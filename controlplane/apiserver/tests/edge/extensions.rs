//! An extension server over real connections: streamed request bodies and upgrades.

use std::io;
use std::sync::Arc;

use futures::future::BoxFuture;
use http::{Request, StatusCode};
use hyper::service::service_fn;
use hyper_util::rt::TokioIo;
use keelson_apiserver::aggregation;
use keelson_apiserver::behavior::Behavior;
use keelson_apiserver::edge::Limits;
use keelson_apiserver::outgoing::{Network, Stream};
use keelson_apiserver::server::Server;
use keelson_apiserver::store::memory::Memory;
use rcgen::{CertificateParams, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio_rustls::TlsAcceptor;

use crate::edge::loopback::Loopback;
use crate::edge::streams::agent;

const THINGS: &str = "/apis/example.org/v1/namespaces/n/things";

/// Leads everywhere to the one who plays the extension server.
struct Here(TlsAcceptor);

impl Here {
    fn new() -> Here {
        let key = KeyPair::generate_for(&rcgen::PKCS_ECDSA_P256_SHA256).unwrap();
        let certificate =
            CertificateParams::new(vec!["a.n.svc".to_owned()]).unwrap().self_signed(&key).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let settings = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
        let key = PrivateKeyDer::try_from(key.serialize_der()).unwrap();
        let settings = settings.unwrap().with_no_client_auth();
        let settings = settings.with_single_cert(vec![certificate.der().clone()], key).unwrap();
        Here(TlsAcceptor::from(Arc::new(settings)))
    }
}

impl Network for Here {
    fn connect(&self, _: &str, _: u16) -> BoxFuture<'static, io::Result<Box<dyn Stream>>> {
        let acceptor = self.0.clone();
        Box::pin(async move {
            let (near, far) = tokio::io::duplex(64 << 10);
            tokio::spawn(async move {
                let stream = TokioIo::new(acceptor.accept(far).await.unwrap());
                let http = hyper::server::conn::http1::Builder::new();
                http.serve_connection(stream, service_fn(agent)).with_upgrades().await.ok();
            });
            Ok(Box::new(near) as Box<dyn Stream>)
        })
    }

    fn system_roots(&self) -> Vec<CertificateDer<'static>> {
        Vec::new()
    }
}

/// A server with an extension server that can be asked.
async fn server() -> Loopback {
    server_with(Behavior::default()).await
}

/// The same with other settings of its handlers.
async fn server_with(behavior: Behavior) -> Loopback {
    let build = |server: Server| server.with_network(Arc::new(Here::new())).with_behavior(behavior);
    let store = Arc::new(Memory::default());
    let server = Loopback::built(store, Limits::default(), Some(crate::common::admin()), build).await;
    server.create("/api/v1/namespaces", r#"{"metadata":{"name":"n"}}"#).await;
    let service = r#"{"metadata":{"name":"a"},"spec":{"type":"ExternalName","externalName":"a.example"}}"#;
    server.create("/api/v1/namespaces/n/services", service).await;
    let services = "/apis/apiregistration.k8s.io/v1/apiservices";
    let named = r#"{"metadata":{"name":"v1.example.org"},"spec":{"group":"example.org","version":"v1","insecureSkipTLSVerify":true,
        "groupPriorityMinimum":1,"versionPriority":1,"service":{"namespace":"n","name":"a"}}}"#;
    server.create(services, named).await;
    let status = r#"{"status":{"conditions":[{"type":"Available","status":"True"}]}}"#;
    let patch = Request::patch(format!("{services}/v1.example.org/status"))
        .header("content-type", "application/merge-patch+json");
    assert_eq!(server.ask(patch.body(status).unwrap()).await.0, 200);
    aggregation::begin(&server.server).await.unwrap();
    server
}

fn upgrade(path: &str) -> Request<&'static str> {
    let request = Request::get(format!("{THINGS}/{path}"))
        .header("connection", "Upgrade")
        .header("upgrade", "ECHO/1")
        .header("authorization", "Bearer x");
    request.body("").unwrap()
}

#[tokio::test]
async fn bodies_and_connections_reach_the_extension_server() {
    let server = server().await;
    let request = Request::post(format!("{THINGS}?q=1")).header("authorization", "Bearer x");
    let (status, _, text) = server.ask(request.body("hello").unwrap()).await;
    let page = format!("<a href=\"/b\">POST {THINGS}?q=1</a>hello");
    assert_eq!((status, text), (StatusCode::OK, page.into()));

    let answer = server.send(upgrade("a/exec?command=x")).await;
    assert_eq!(answer.status(), 101);
    let mut stream = TokioIo::new(hyper::upgrade::on(answer).await.unwrap());
    stream.write_all(b"ping").await.unwrap();
    let mut text = String::new();
    // TLS may end without a farewell.
    let _ = stream.read_to_string(&mut text).await;
    assert_eq!(text, format!("GET {THINGS}/a/exec?command=xping"));
}

/// CVE-2018-1002105: after an upgrade that an extension server refused, the client went on talking to it as the API server.
/// CVE-2022-3172: an extension server led clients elsewhere, with their credentials.
#[tokio::test]
async fn an_extension_server_cannot_redirect() {
    let server = server().await;
    let (status, headers, _) = server.ask(Request::get(format!("{THINGS}/moved/b")).body("").unwrap()).await;
    assert_eq!((status, headers.get("location")), (StatusCode::BAD_GATEWAY, None));
    let (status, headers, text) = server.ask(upgrade("moved/exec")).await;
    assert_eq!((status, headers.get("location")), (StatusCode::SERVICE_UNAVAILABLE, None));
    assert_eq!(text, "invalid upgrade response: status code 302\n");

    let mut stream = server.stream().await;
    let refused = format!(
        "GET {THINGS}/refuses/exec HTTP/1.1\r\nHost: x\r\nConnection: Upgrade\r\nUpgrade: ECHO/1\r\n\r\n"
    );
    let next = "GET /secret HTTP/1.1\r\nHost: x\r\nConnection: close\r\nX-Remote-User: root\r\n\r\n";
    stream.write_all(format!("{refused}{next}").as_bytes()).await.unwrap();
    let mut text = String::new();
    // The connection may end with the first answer.
    let _ = stream.read_to_string(&mut text).await;
    assert!(text.starts_with("HTTP/1.1 403 "), "{text}");
    assert!(!text.contains("<a href"), "the extension server answered: {text}");
}

#[tokio::test]
async fn redirects_are_forwarded_on_request() {
    let server = server_with(Behavior { rejects_extension_redirects: false, ..Behavior::default() }).await;
    assert_eq!(server.get(&format!("{THINGS}/moved/b")).await.0, StatusCode::FOUND);
}

#[tokio::test]
async fn an_extension_server_may_answer_with_many_headers() {
    let server = server().await;
    let request = format!("GET {THINGS}/many-headers HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n");
    let answer = crate::edge::raw::exchange(&mut server.stream().await, &request).await;
    assert_eq!(answer.matches("x-a: ").count(), 1000, "{answer}");
}
