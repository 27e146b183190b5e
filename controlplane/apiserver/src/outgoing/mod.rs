//! The HTTP client for webhooks, OIDC issuers and aggregated API servers.
//!
//! # Invariants
//! - A response is bounded in size and time, unless it is streamed on to a client.
//! - Redirects are not followed, since a peer must not choose where this server connects.
//! - Requests and responses are never logged.
//!
//! Source: k8s.io/apiserver `util/webhook`.

mod connect;
mod credentials;
mod failure;
mod proxies;
mod review;
mod service;
mod simulated;
mod target;
mod tls;
mod tunnel;

pub use connect::Stream;
pub use credentials::{Credentials, CredentialsError, Login};
pub use failure::CallError;
pub use proxies::{Proxies, Proxy, ProxyScheme, Route};
pub(crate) use review::{INITIAL_BACKOFF, ReviewKind};
pub(crate) use service::{SERVICE, ServiceAddress, ServiceReference, random_index, slices};
pub use simulated::IsSimulated;
pub(crate) use simulated::{never, reason};
pub(crate) use target::{Target, WebhookClient};
pub use tls::TrustError;

use std::collections::HashMap;
use std::fmt;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{self, BoxFuture, Either};
use http::{Request, Response};
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full, Limited};
use hyper::body::Incoming;
use hyper_util::client::legacy::Client;
use hyper_util::rt::{TokioExecutor, TokioTimer};
use keelson_edge::listener::{HEAD_BYTES_MAX, HEADERS_MAX};
use parking_lot::Mutex;
use rustls_pki_types::CertificateDer;

use crate::response::ResponseAborted;
use crate::server::Ambient;
use connect::{Connector, Destination};

/// The largest response that is read: a base64 patch of the maximum request size, plus a margin.
const RESPONSE_BYTES_MAX: usize = 8 << 20;
/// Limit on peers with pooled connections, as upstream's.
const PEERS_MAX: usize = 200;
/// Limit on idle connections per peer.
const IDLE_MAX: usize = 8;
/// Idle timeout, as in Go's client.
const IDLE_TIME: Duration = Duration::from_secs(90);

/// The client's interface to the network.
pub trait Network: Send + Sync {
    /// Connects to a host, given by name or address. An unresolvable name is `NotFound`.
    fn connect(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Stream>>>;

    /// The system's root CAs, for peers without a CA bundle.
    fn system_roots(&self) -> Vec<CertificateDer<'static>>;

    /// The proxy settings of the environment.
    fn proxies(&self) -> Proxies {
        Proxies::default()
    }
}

/// A network in which every host is unreachable.
#[derive(Clone, Copy, Debug, Default)]
pub struct NoNetwork;

impl Network for NoNetwork {
    fn connect(&self, _: &str, _: u16) -> BoxFuture<'static, io::Result<Box<dyn Stream>>> {
        Box::pin(future::ready(Err(io::ErrorKind::NetworkUnreachable.into())))
    }

    fn system_roots(&self) -> Vec<CertificateDer<'static>> {
        Vec::new()
    }
}

/// The connection settings for one remote server.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Peer {
    /// CA certificates as PEM; if empty, the system's roots.
    pub ca_bundle: Bytes,
    /// TLS server name; if empty, the host of the URL.
    pub server_name: String,
    /// Host and port to connect to, where they are not those of the URL.
    pub address: Option<(String, u16)>,
    /// Whether a proxy is used.
    pub route: Route,
    /// Whether any server certificate is accepted.
    pub skip_tls_verify: bool,
    /// This server's client credentials.
    pub login: Arc<Login>,
}

/// The body of an outgoing request.
pub(crate) type OutgoingBody = UnsyncBoxBody<Bytes, ResponseAborted>;

pub struct Outgoing {
    network: Arc<dyn Network>,
    proxies: Arc<Proxies>,
    clients: Mutex<HashMap<Peer, Client<Connector, OutgoingBody>>>,
}

impl Default for Outgoing {
    fn default() -> Outgoing {
        Outgoing::new(Arc::new(NoNetwork))
    }
}

impl Outgoing {
    /// Creates a client on a network.
    pub fn new(network: Arc<dyn Network>) -> Outgoing {
        Outgoing { proxies: Arc::new(network.proxies()), network, clients: Mutex::default() }
    }

    /// Sends a request and returns the whole response, whatever its status.
    ///
    /// # Errors
    /// Connection or TLS failure, an oversized response, or a timeout.
    pub async fn send(
        &self,
        ambient: &dyn Ambient,
        peer: &Peer,
        mut request: Request<Bytes>,
        timeout: Duration,
    ) -> Result<Response<Bytes>, CallError> {
        let uri = request.uri().clone();
        let Destination { is_secure, proxy, .. } = Destination::of(&uri, peer, &self.proxies);
        // Credentials are not sent over plain HTTP; client-go omits them too.
        if is_secure {
            peer.login.add_to(request.headers_mut());
        }
        if let Some(proxy) = proxy.filter(|proxy| proxy.forwards(is_secure)) {
            proxy.authorize(request.headers_mut());
        }
        let asked = failure::RequestLabel::of(&request);
        let client = self.client(peer).map_err(|error| asked.failed(&error))?;
        let (parts, body) = request.into_parts();
        let answered = async {
            let response = client.request(Request::from_parts(parts, full_body(body))).await;
            let (parts, body) = response.map_err(|error| asked.failed(&error))?.into_parts();
            match Limited::new(body, RESPONSE_BYTES_MAX).collect().await {
                Ok(body) => Ok(Response::from_parts(parts, body.to_bytes())),
                Err(error) => Err(asked.broken(&*error)),
            }
        };
        let answered = std::pin::pin!(answered);
        match future::select(answered, ambient.sleep(timeout)).await {
            Either::Left((answered, _)) => answered,
            Either::Right(_) => Err(asked.timed_out()),
        }
    }

    /// Sends a request with a streaming body; returns as soon as the response headers arrive.
    ///
    /// # Errors
    /// The failure, with Go's message.
    /// # Cancel safety
    /// Dropping the future, or the response before its end, closes the connection.
    pub(crate) async fn send_streaming(
        &self,
        peer: &Peer,
        request: Request<OutgoingBody>,
    ) -> Result<Response<Incoming>, String> {
        let client = self.client(peer).map_err(|error| error.to_string())?;
        client.request(request).await.map_err(|error| failure::cause(&error))
    }

    /// The client for a peer, with the connections it has.
    fn client(&self, peer: &Peer) -> Result<Client<Connector, OutgoingBody>, TrustError> {
        if let Some(client) = self.clients.lock().get(peer) {
            return Ok(client.clone());
        }
        let settings = tls::settings(peer, || self.network.system_roots())?;
        let connector = Connector {
            network: Arc::clone(&self.network),
            settings: Arc::new(settings),
            proxies: Arc::clone(&self.proxies),
            peer: Arc::new(peer.clone()),
        };
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIME)
            .pool_max_idle_per_host(IDLE_MAX)
            .http1_max_headers(HEADERS_MAX)
            .http1_max_buf_size(HEAD_BYTES_MAX)
            .http2_max_header_list_size(HEAD_BYTES_MAX as u32)
            .build(connector);
        let mut clients = self.clients.lock();
        if clients.len() >= PEERS_MAX {
            clients.clear();
        }
        clients.insert(peer.clone(), client.clone());
        Ok(client)
    }
}

/// A body that is already in memory.
pub(crate) fn full_body(body: Bytes) -> OutgoingBody {
    Full::new(body).map_err(|never| match never {}).boxed_unsync()
}

impl fmt::Debug for Outgoing {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Outgoing").finish_non_exhaustive()
    }
}
