//! Requests that somebody else answers: the kubelet of a node, a pod, whoever stands behind a service.
//!
//! Owns [`Streams`], how they are reached, and which request goes where.
//!
//! ```text
//! kubectl exec ── SPDY ─────────────────────> upgrade ──> the kubelet's SPDY
//!              ── WebSocket, v5 ────> shell ──> spdy ───> the same; where the node says it can, straight on
//! kubectl port-forward ── SPDY in a WebSocket ─> tunnel ─> the kubelet's SPDY
//! ```
//!
//! # Invariants
//! - Who asks was judged before.
//! - What they are known by goes no further than this server.
//! - What is said on a connection is passed on as it is, but for WebSockets, which older kubelets do not speak.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/pod/rest`, `pkg/kubelet/client`; k8s.io/apiserver `util/proxy`.

mod admitted;
mod call;
pub(crate) mod guest;
mod kubelet;
mod log;
mod messages;
mod network;
mod options;
pub(crate) mod passing;
mod pods;
mod proxy;
mod shell;
mod spdy;
mod tunnel;
pub(crate) mod upgrade;

pub(crate) use guest::Guest;
pub use guest::Origin;
pub use network::{Kubelets, Network, Nowhere, Peer, Stream, Trust};
pub(crate) use proxy::IN_PATHS;

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request};
use keelson_schema::Object;

use crate::answer::Answer;
use crate::catalog::Served;
use crate::refusal::Qualified;
use crate::request::{Query, RequestInfo};
use crate::server::Server;
use crate::{Refusal, kept, names};

/// How those are reached who answer in this server's place.
pub struct Streams {
    network: Arc<dyn Network>,
    kubelets: Kubelets,
}

impl Streams {
    /// By this network, to kubelets as they are configured.
    pub fn new(network: Arc<dyn Network>, kubelets: Kubelets) -> Streams {
        Streams { network, kubelets }
    }
}

impl Default for Streams {
    fn default() -> Streams {
        Streams::new(Arc::new(Nowhere), Kubelets::default())
    }
}

impl fmt::Debug for Streams {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.debug_struct("Streams").field("kubelets", &self.kubelets).finish_non_exhaustive()
    }
}

/// Whether what stands below an object is answered by somebody else.
pub(crate) fn is_stream(subresource: &str) -> bool {
    matches!(subresource, "log") || is_connection(subresource)
}

/// Whether what a client sends there is passed on as it comes, rather than read first.
pub(crate) fn is_connection(subresource: &str) -> bool {
    matches!(subresource, "attach" | "exec" | "portforward" | "proxy")
}

/// Whether such a request can have this method. That of an upgrade by browsers is GET.
pub(crate) fn takes(subresource: &str, method: &Method) -> bool {
    match subresource {
        "log" => *method == Method::GET,
        "proxy" => !matches!(*method, Method::CONNECT | Method::TRACE),
        _ => matches!(*method, Method::GET | Method::POST),
    }
}

/// A request that is passed on.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    pub(crate) server: &'a Server,
    pub(crate) info: &'a RequestInfo,
    pub(crate) query: Query<'a>,
    pub(crate) request: &'a Request<Bytes>,
}

/// Passes a request on.
///
/// # Errors
/// What upstream refuses: nobody there to answer, no such container, no right to create a connection.
pub(crate) async fn answer(
    server: &Server,
    served: &Served,
    info: &RequestInfo,
    query: Query<'_>,
    request: &Request<Bytes>,
) -> Result<Answer, Refusal> {
    let call = Call { server, info, query, request };
    if info.subresource == "log" {
        return call.log().await;
    }
    if query.first("dryRun").is_some() {
        return Err(Refusal::bad_request("dryRun is not supported"));
    }
    admitted::check(&call, served).await?;
    match info.subresource.as_str() {
        "exec" | "attach" => call.shell().await,
        "portforward" => call.port_forward().await,
        _ => call.proxy().await,
    }
}

impl<'a> Call<'a> {
    fn network(&self) -> &'a dyn Network {
        &*self.server.streams.network
    }

    /// An object of the core group, in the namespace of the request if its kind has any.
    async fn object(&self, resource: &str, name: &str) -> Result<Object, Refusal> {
        let catalog = &self.server.catalog;
        let found = catalog.find("", "v1", resource);
        let served = found.ok_or_else(|| Refusal::unavailable(format!("{resource} are not served")))?;
        let key = self.key(served, name)?;
        // As upstream: who asks for a pod hears that there is no such pod, also where its node is missing.
        let asked = Qualified { group: &self.info.group, name: &self.info.resource };
        let held =
            self.server.store.get(&key).await.map_err(|error| Refusal::internal(&error.to_string()))?;
        let held = held.found.ok_or_else(|| Refusal::not_found(asked, name))?;
        kept::open(catalog.schema(), &held, served.kind)
    }

    fn key(&self, served: &Served, name: &str) -> Result<String, Refusal> {
        let wrong = names::path_segment(name);
        if !wrong.is_empty() {
            let name = keelson_schema::go::quoted(name);
            return Err(Refusal::bad_request(format!("Name parameter invalid: {name}: {}", wrong.join(";"))));
        }
        let namespace = if served.resource.namespaced { self.info.namespace.as_str() } else { "" };
        let stored = served.stored.ok_or_else(|| Refusal::unavailable("no such object is kept"))?;
        Ok(stored.key(namespace, name))
    }
}
