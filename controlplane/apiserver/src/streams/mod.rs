//! The subresources that a kubelet, pod or Service answers: `log`, `exec`, `attach`, `portforward` and `proxy`.
//!
//! ```text
//! kubectl exec ── SPDY ─────────────────────> upgrade ──> the kubelet's SPDY
//!              ── WebSocket, v5 ─> translator ─> spdy ─> the same; passed through if the node supports it
//! kubectl port-forward ── SPDY in a WebSocket ─> tunnel ─> the kubelet's SPDY
//! ```
//!
//! # Invariants
//! - The caller is already authenticated and authorized.
//! - The caller's credentials are never forwarded.
//! - Bytes are forwarded unchanged, except for WebSockets, which older kubelets do not support.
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

/// The network and the kubelet settings for reaching backends.
pub struct Streams {
    network: Arc<dyn Network>,
    kubelets: Kubelets,
}

impl Streams {
    /// Reaches backends through `network`.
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

/// Whether a backend answers this subresource.
pub(crate) fn is_stream(subresource: &str) -> bool {
    matches!(subresource, "log") || is_connection(subresource)
}

/// Whether this is a CONNECT subresource, whose request body is streamed rather than read first.
pub(crate) fn is_connection(subresource: &str) -> bool {
    matches!(subresource, "attach" | "exec" | "portforward" | "proxy")
}

/// Whether a subresource allows a method. Browsers upgrade with GET.
pub(crate) fn takes(subresource: &str, method: &Method) -> bool {
    match subresource {
        "log" => *method == Method::GET,
        "proxy" => !matches!(*method, Method::CONNECT | Method::TRACE),
        _ => matches!(*method, Method::GET | Method::POST),
    }
}

/// A request to be forwarded.
#[derive(Clone, Copy)]
pub(crate) struct Call<'a> {
    pub(crate) server: &'a Server,
    pub(crate) info: &'a RequestInfo,
    pub(crate) query: Query<'a>,
    pub(crate) request: &'a Request<Bytes>,
}

/// Forwards a request to its backend.
///
/// # Errors
/// As upstream: an unreachable backend, an unknown container, or no `create` permission.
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
        // As upstream, NotFound names the requested resource, even if the missing object is the pod's node.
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
        let stored = served.stored.ok_or_else(|| Refusal::unavailable("the resource has no storage"))?;
        Ok(stored.key(namespace, name))
    }
}
