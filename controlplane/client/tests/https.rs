//! The HTTPS transport, configured by a kubeconfig.

use std::convert::Infallible;
use std::sync::Arc;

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
use keelson_client::{Api, Client, Https, User};
use keelson_kubeconfig::Connection;
use rustls::ServerConfig;
use rustls_pki_types::{PrivateKeyDer, PrivatePkcs8KeyDer};
use serde_json::{Value, json};
use tokio::net::TcpListener;
use tokio_rustls::TlsAcceptor;

type Answer = Either<Full<Bytes>, StreamBody<Pending<Result<Frame<Bytes>, Infallible>>>>;

/// Tells what it was asked, and by whom; a watch never ends.
async fn echo(request: Request<Incoming>) -> Result<Response<Answer>, Infallible> {
    if request.uri().path().ends_with("/watch") {
        return Ok(Response::new(Either::Right(StreamBody::new(pending()))));
    }
    if request.uri().path().ends_with("/mirror") {
        let body = request.into_body().collect().await.expect("a body").to_bytes();
        return Ok(Response::new(Either::Left(body.into())));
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
    let key = rcgen::KeyPair::generate().unwrap();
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
