//! A server on a real socket with a fake clock, and a client for it.

use std::net::SocketAddr;
use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, Request, StatusCode};
use http_body_util::{BodyExt, Full};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use keelson_apiserver::access::Identity;
use keelson_apiserver::admission::Settings;
use keelson_apiserver::edge::{Edge, Limits, Policy};
use keelson_apiserver::health::Check;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Options, Server};
use keelson_apiserver::store::Store;
use keelson_schema::Schema;
use tokio::net::TcpStream;

use crate::clock::Clock;

/// A server that listens.
#[derive(Clone)]
pub(crate) struct Loopback {
    pub(crate) server: Arc<Server>,
    pub(crate) address: SocketAddr,
    pub(crate) clock: Arc<Clock>,
    pub(crate) edge: Arc<Edge>,
    pub(crate) port: Arc<keelson_edge::listener::Server>,
}

impl Loopback {
    /// Serves a store to an administrator.
    pub(crate) async fn new(store: Arc<dyn Store>, limits: Limits) -> Loopback {
        Loopback::for_user(store, limits, Some(crate::common::admin())).await
    }

    /// Serves a store to a given user, or to an unauthenticated one.
    pub(crate) async fn for_user(store: Arc<dyn Store>, limits: Limits, who: Option<Identity>) -> Loopback {
        Loopback::with_checks(store, limits, who, Vec::new()).await
    }

    /// The same with further health checks.
    pub(crate) async fn with_checks(
        store: Arc<dyn Store>,
        limits: Limits,
        who: Option<Identity>,
        checks: Vec<Check>,
    ) -> Loopback {
        Loopback::built(store, limits, who, |server| checks.into_iter().fold(server, Server::with_check))
            .await
    }

    /// The same with whatever a server can be given.
    pub(crate) async fn built(
        store: Arc<dyn Store>,
        limits: Limits,
        who: Option<Identity>,
        build: impl FnOnce(Server) -> Server,
    ) -> Loopback {
        Loopback::with_policy(store, limits, Policy::default(), who, build)
    }

    /// The same with other settings of the optional filters.
    pub(crate) fn with_policy(
        store: Arc<dyn Store>,
        limits: Limits,
        policy: Policy,
        who: Option<Identity>,
        build: impl FnOnce(Server) -> Server,
    ) -> Loopback {
        let options = Options {
            served_versions: ServedVersions::default(),
            address: String::new(),
            version: "{}".into(),
        };
        // No controller makes the accounts that pods run as.
        let admission = Settings { disabled: vec!["ServiceAccount".to_owned()], ..Settings::default() };
        let clock = Arc::new(Clock::default());
        let server = Server::new(Schema::current(), store, clock.clone(), options).with_admission(&admission);
        let server = Arc::new(build(server));
        let edge = Edge::with_policy(Arc::clone(&server), limits, policy);
        let (address, port) = crate::port::listen(&edge, who);
        Loopback { server, edge, address, clock, port }
    }

    pub(crate) async fn stream(&self) -> TcpStream {
        TcpStream::connect(self.address).await.unwrap()
    }

    /// Sends a request on a connection of its own.
    pub(crate) async fn send(&self, request: Request<impl Into<Bytes>>) -> http::Response<Incoming> {
        let (mut sender, connection) = http1::handshake(TokioIo::new(self.stream().await)).await.unwrap();
        tokio::spawn(connection.with_upgrades());
        sender.send_request(request.map(|body| Full::new(body.into()))).await.unwrap()
    }

    /// The same, with the whole answer.
    pub(crate) async fn ask(&self, request: Request<impl Into<Bytes>>) -> (StatusCode, HeaderMap, Bytes) {
        let (parts, body) = self.send(request).await.into_parts();
        (parts.status, parts.headers, body.collect().await.unwrap().to_bytes())
    }

    pub(crate) async fn get(&self, path: &str) -> (StatusCode, String) {
        let (status, _, body) = self.ask(Request::get(path).body("").unwrap()).await;
        (status, String::from_utf8(body.into()).unwrap())
    }

    /// The same for a request that ends by timeout; advances the clock meanwhile.
    pub(crate) async fn get_to_its_end(&self, path: &str) -> (StatusCode, String) {
        self.clock.pass_until(self.get(path)).await
    }

    /// Creates an object.
    pub(crate) async fn create(&self, path: &str, object: &str) {
        let request = Request::post(path).header("Content-Type", "application/json");
        let (status, _, body) = self.ask(request.body(object.to_owned()).unwrap()).await;
        assert_eq!(status, 201, "{}", body.escape_ascii());
    }

    /// Creates the namespace `n` and a ConfigMap in it.
    pub(crate) async fn with_config_map(self, name: &str, data: &str) -> Loopback {
        if !self.get("/api/v1/namespaces/n").await.0.is_success() {
            self.create("/api/v1/namespaces", r#"{"metadata":{"name":"n"}}"#).await;
        }
        let object = format!(r#"{{"metadata":{{"name":"{name}"}},"data":{{"a":"{data}"}}}}"#);
        self.create("/api/v1/namespaces/n/configmaps", &object).await;
        self
    }

    /// An HTTP/2 connection.
    pub(crate) async fn http2(&self) -> http2::SendRequest<Full<Bytes>> {
        let stream = TokioIo::new(self.stream().await);
        let (sender, connection) = http2::handshake(TokioExecutor::new(), stream).await.unwrap();
        tokio::spawn(connection);
        sender
    }
}

/// The next piece of a body, as text; none at its end.
pub(crate) async fn piece(body: &mut Incoming) -> Option<String> {
    let piece = body.frame().await?.unwrap().into_data().unwrap();
    Some(String::from_utf8(piece.into()).unwrap())
}

/// The body of a request without one.
pub(crate) fn nothing() -> Full<Bytes> {
    Full::<Bytes>::default()
}
