//! The subresources that a kubelet, pod or Service answers: `log`, `exec`, `attach`, `portforward` and `proxy`.
//!
//! ```text
//! kubectl exec ── SPDY ─────────────────────> upgrade ──> the kubelet's SPDY
//!              ── WebSocket, v5 ─> translator ─> spdy ─> the same; passed through if the node supports it
//! kubectl port-forward ── SPDY in a WebSocket ─> tunnel ─> the kubelet's SPDY
//! ```
//!
//! The protocols are in [`keelson_streams`].
//!
//! # Invariants
//! - The caller is already authenticated and authorized.
//! - The caller's credentials are never forwarded.
//! - Bytes are forwarded unchanged, except for WebSockets, which older kubelets do not support.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/pod/rest`, `pkg/kubelet/client`; k8s.io/apiserver `util/proxy`.

mod call;
mod connect_admission;
pub(crate) mod forwarding;
mod kubelet;
mod log;
mod log_websocket;
mod network;
mod options;
mod pods;
pub(crate) mod proxied;
mod proxy;
mod throttled;
mod translator;
mod tunnel;
pub(crate) mod upgrade;

pub use network::{Kubelets, Network, Nowhere, Peer, Stream, Trust};
pub use proxied::ClientAddress;
pub(crate) use proxied::ProxiedRequest;
pub(crate) use proxy::PATH_ESCAPES;
pub use proxy::backends::is_global_unicast;

use std::fmt;
use std::num::NonZeroU64;
use std::sync::Arc;

use bytes::Bytes;
use http::{Method, Request};
use keelson_schema::Object;

use crate::catalog::ServedResource;
use crate::request::{Query, RequestInfo};
use crate::response::ApiResponse;
use crate::server::{Ambient, Server};
use crate::status_error::Qualified;
use crate::{StatusError, names, storage_codec};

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

    /// Limits each direction of each upgraded connection to `rate` bytes per second.
    #[must_use]
    pub fn throttled(mut self, rate: NonZeroU64, ambient: Arc<dyn Ambient>) -> Streams {
        self.network = Arc::new(throttled::Throttled { network: self.network, ambient, rate });
        self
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
pub(crate) fn allows_method(subresource: &str, method: &Method) -> bool {
    match subresource {
        "log" => *method == Method::GET,
        "proxy" => !matches!(*method, Method::CONNECT | Method::TRACE),
        _ => matches!(*method, Method::GET | Method::POST),
    }
}

/// A request to be forwarded.
#[derive(Clone, Copy)]
pub(crate) struct StreamRequest<'a> {
    pub(crate) server: &'a Server,
    pub(crate) info: &'a RequestInfo,
    pub(crate) query: Query<'a>,
    pub(crate) request: &'a Request<Bytes>,
}

/// Forwards a request to its backend.
///
/// # Errors
/// As upstream: an unreachable backend, an unknown container, or no `create` permission.
pub(crate) async fn handle(
    server: &Server,
    served: &ServedResource,
    info: &RequestInfo,
    query: Query<'_>,
    request: &Request<Bytes>,
) -> Result<ApiResponse, StatusError> {
    let call = StreamRequest { server, info, query, request };
    if info.subresource == "log" {
        return call.log().await;
    }
    if query.first("dryRun").is_some() {
        return Err(StatusError::bad_request("dryRun is not supported"));
    }
    connect_admission::check(&call, served).await?;
    match info.subresource.as_str() {
        "exec" | "attach" => call.exec_or_attach().await,
        "portforward" => call.port_forward().await,
        _ => call.proxy().await,
    }
}

impl<'a> StreamRequest<'a> {
    fn network(&self) -> &'a dyn Network {
        &*self.server.streams.network
    }

    /// An object of the core group, in the namespace of the request if its kind has any.
    async fn object(&self, resource: &str, name: &str) -> Result<Object, StatusError> {
        let catalog = &self.server.catalog;
        let found = catalog.find("", "v1", resource);
        let served = found.ok_or_else(|| StatusError::unavailable(format!("{resource} are not served")))?;
        let key = self.key(served, name)?;
        // As upstream, NotFound names the requested resource, even if the missing object is the pod's node.
        let asked = Qualified { group: &self.info.group, name: &self.info.resource };
        let held =
            self.server.store.get(&key).await.map_err(|error| StatusError::internal(&error.to_string()))?;
        let held = held.found.ok_or_else(|| StatusError::not_found(asked, name))?;
        storage_codec::decode(catalog.schema(), &held, served.kind)
    }

    fn key(&self, served: &ServedResource, name: &str) -> Result<String, StatusError> {
        let wrong = names::path_segment(name);
        if !wrong.is_empty() {
            let name = keelson_schema::go::quoted(name);
            return Err(StatusError::bad_request(format!(
                "Name parameter invalid: {name}: {}",
                wrong.join(";")
            )));
        }
        let namespace = if served.resource.namespaced { self.info.namespace.as_str() } else { "" };
        let stored = served.stored.ok_or_else(|| StatusError::unavailable("the resource has no storage"))?;
        Ok(stored.key(namespace, name))
    }
}
