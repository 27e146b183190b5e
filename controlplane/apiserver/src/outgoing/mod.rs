//! Requests that the server sends to others: to webhooks, to whoever issues tokens, and those that extension servers answer.
//!
//! Owns [`Network`], what they take from the world, [`Peer`], who is asked, and [`Outgoing`], the client.
//!
//! # Invariants
//! - An answer is bounded in size and time, unless it is passed on to a client as it comes.
//! - A redirection is an answer like any other, since whoever is asked must not choose whom this server talks to.
//! - What is sent and what comes back stands in no log.
//!
//! Source: k8s.io/apiserver `util/webhook`.

mod connect;
mod credentials;
mod failure;
mod review;
mod service;
mod simulated;
mod target;
mod trust;

pub use connect::Stream;
pub use credentials::{Credentials, CredentialsError, Login};
pub use failure::CallError;
pub(crate) use review::{Form, PAUSE};
pub(crate) use service::{Reference, SERVICE, lot, slices};
pub use simulated::IsSimulated;
pub(crate) use simulated::{never, reason};
pub(crate) use target::{Caller, Target};
pub use trust::TrustError;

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
use parking_lot::Mutex;
use rustls_pki_types::CertificateDer;

use crate::answer::BrokenOff;
use crate::server::Ambient;
use connect::Connector;

/// The largest answer that is read: a patch of all that a request may carry, in base64, and some words.
const ANSWER_BYTES_MAX: usize = 8 << 20;
/// Peers whose connections are kept at most, as upstream's.
const PEERS_MAX: usize = 200;
/// Connections to one peer that are kept while nobody needs them.
const IDLE_MAX: usize = 8;
/// How long they are kept; Go's client has the same.
const IDLE_TIME: Duration = Duration::from_secs(90);

/// What the client takes from the world.
pub trait Network: Send + Sync {
    /// Connects to a port of a host, which is a name or an address. A name that nobody knows is `NotFound`.
    fn connect(&self, host: &str, port: u16) -> BoxFuture<'static, io::Result<Box<dyn Stream>>>;

    /// The authorities that this machine trusts, for peers that nobody names any for.
    fn authorities(&self) -> Vec<CertificateDer<'static>>;
}

/// A world without others.
#[derive(Clone, Copy, Debug, Default)]
pub struct Nowhere;

impl Network for Nowhere {
    fn connect(&self, _: &str, _: u16) -> BoxFuture<'static, io::Result<Box<dyn Stream>>> {
        Box::pin(future::ready(Err(io::ErrorKind::NetworkUnreachable.into())))
    }

    fn authorities(&self) -> Vec<CertificateDer<'static>> {
        Vec::new()
    }
}

/// How somebody is reached, and known to be the one.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Peer {
    /// Who may have signed the certificate, as PEM; without any, those whom the machine trusts.
    pub authorities: Bytes,
    /// What the certificate must be for, where it is not the host of the URL.
    pub name: String,
    /// Host and port to connect to, where they are not those of the URL.
    pub address: Option<(String, u16)>,
    /// Whether anybody there is taken for the one.
    pub is_unchecked: bool,
    /// Who this server says it is.
    pub login: Arc<Login>,
}

/// The body of a request on its way to somebody else.
pub(crate) type Rest = UnsyncBoxBody<Bytes, BrokenOff>;

pub struct Outgoing {
    network: Arc<dyn Network>,
    clients: Mutex<HashMap<Peer, Client<Connector, Rest>>>,
}

impl Default for Outgoing {
    fn default() -> Outgoing {
        Outgoing::new(Arc::new(Nowhere))
    }
}

impl Outgoing {
    /// A client in a world.
    pub fn new(network: Arc<dyn Network>) -> Outgoing {
        Outgoing { network, clients: Mutex::default() }
    }

    /// Sends a request and gives the whole answer, whatever its status.
    ///
    /// # Errors
    /// Nobody there, somebody else there, an answer that is too long or comes too late.
    pub async fn send(
        &self,
        ambient: &dyn Ambient,
        peer: &Peer,
        mut request: Request<Bytes>,
        within: Duration,
    ) -> Result<Response<Bytes>, CallError> {
        // What is secret is not told in the open; client-go leaves it out, too.
        if request.uri().scheme_str() != Some("http") {
            peer.login.add_to(request.headers_mut());
        }
        let asked = failure::Asked::of(&request);
        let client = self.client(peer).map_err(|error| asked.failed(&error))?;
        let (parts, body) = request.into_parts();
        let answered = async {
            let answer = client.request(Request::from_parts(parts, whole(body))).await;
            let (parts, body) = answer.map_err(|error| asked.failed(&error))?.into_parts();
            match Limited::new(body, ANSWER_BYTES_MAX).collect().await {
                Ok(body) => Ok(Response::from_parts(parts, body.to_bytes())),
                Err(error) => Err(asked.broken(&*error)),
            }
        };
        let answered = std::pin::pin!(answered);
        match future::select(answered, ambient.sleep(within)).await {
            Either::Left((answered, _)) => answered,
            Either::Right(_) => Err(asked.late()),
        }
    }

    /// Sends a request whose body may still be on its way, and gives the answer as soon as it begins.
    ///
    /// # Errors
    /// Why there is none, in Go's words.
    /// # Cancel safety
    /// Dropping it, or the answer before its end, ends the connection.
    pub(crate) async fn pass(
        &self,
        peer: &Peer,
        request: Request<Rest>,
    ) -> Result<Response<Incoming>, String> {
        let client = self.client(peer).map_err(|error| error.to_string())?;
        client.request(request).await.map_err(|error| failure::cause(&error))
    }

    /// The client for a peer, with the connections it has.
    fn client(&self, peer: &Peer) -> Result<Client<Connector, Rest>, TrustError> {
        if let Some(client) = self.clients.lock().get(peer) {
            return Ok(client.clone());
        }
        let settings = trust::settings(peer, || self.network.authorities())?;
        let connector = Connector {
            network: Arc::clone(&self.network),
            settings: Arc::new(settings),
            name: peer.name.clone(),
            address: peer.address.clone(),
        };
        let client = Client::builder(TokioExecutor::new())
            .pool_timer(TokioTimer::new())
            .pool_idle_timeout(IDLE_TIME)
            .pool_max_idle_per_host(IDLE_MAX)
            .build(connector);
        let mut clients = self.clients.lock();
        if clients.len() >= PEERS_MAX {
            clients.clear();
        }
        clients.insert(peer.clone(), client.clone());
        Ok(client)
    }
}

/// A body that is there.
pub(crate) fn whole(body: Bytes) -> Rest {
    Full::new(body).map_err(|never| match never {}).boxed_unsync()
}

impl fmt::Debug for Outgoing {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Outgoing").finish_non_exhaustive()
    }
}
