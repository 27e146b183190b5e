//! The `clientConfig` of an admission or conversion webhook, and its resolution to a URL and a peer.
//!
//! # Invariants
//! - A [`WebhookClient`] can outlive the request that created it, since watches call webhooks too.
//!
//! Source: k8s.io/apiserver `util/webhook/client.go`.

use std::sync::Arc;

use bytes::Bytes;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Schema, Value};

use super::{Credentials, IsSimulated, Outgoing, Peer, Route, ServiceReference};
use crate::server::{Ambient, Server};
use crate::store::Store;

/// A URL or a service.
#[derive(Clone, Debug)]
pub(crate) enum Target {
    Url(String),
    Service { namespace: String, name: String, port: u16, path: String },
}

/// The parts of the server that a webhook call needs.
#[derive(Clone)]
pub(crate) struct WebhookClient {
    pub(crate) schema: Schema,
    pub(crate) store: Arc<dyn Store>,
    pub(crate) ambient: Arc<dyn Ambient>,
    pub(crate) outgoing: Arc<Outgoing>,
    pub(super) is_simulated: IsSimulated,
    credentials: Arc<Credentials>,
}

impl Server {
    pub(crate) fn webhook_client(&self) -> WebhookClient {
        WebhookClient {
            schema: self.catalog.schema(),
            store: Arc::clone(&self.store),
            ambient: Arc::clone(&self.ambient),
            outgoing: Arc::clone(&self.outgoing),
            is_simulated: self.is_simulated,
            credentials: Arc::clone(&self.credentials),
        }
    }
}

impl Target {
    /// Reads a `clientConfig`: the target and its CA bundle.
    pub(crate) fn read(client: &Object) -> (Target, Bytes) {
        let authorities = match client.get("caBundle") {
            Some(Value::Bytes(bytes)) => bytes.clone(),
            _ => Bytes::new(),
        };
        let target = match client.object("service") {
            Some(service) => {
                let text = |name: &str| service.str(name).unwrap_or_default().to_owned();
                let port =
                    service.get("port").and_then(Value::as_i64).and_then(|port| u16::try_from(port).ok());
                let (namespace, name, path) = (text("namespace"), text("name"), text("path"));
                Target::Service { namespace, name, port: port.unwrap_or(443), path }
            }
            None => Target::Url(client.str("url").unwrap_or_default().to_owned()),
        };
        (target, authorities)
    }

    /// The URL, which ends with `query`, and the connection settings.
    ///
    /// # Errors
    /// The URL is malformed, or the service cannot be resolved.
    pub(crate) async fn resolve(
        &self,
        caller: &WebhookClient,
        authorities: &Bytes,
        query: &str,
    ) -> Result<(String, Peer), String> {
        let peer = |host: &str, port, address| Peer {
            ca_bundle: authorities.clone(),
            address,
            login: caller.credentials.login(host, port),
            ..Peer::default()
        };
        match self {
            Target::Url(url) => {
                let uri: http::Uri = url.parse().map_err(|error| format!("Unparsable URL: {error}"))?;
                let (host, port) = (uri.host().unwrap_or_default(), uri.port_u16().unwrap_or(443));
                let authority = uri.authority().map_or("", |authority| authority.as_str());
                let url = format!("https://{authority}{}{query}", tidy(uri.path()));
                Ok((url, peer(host, port, None)))
            }
            Target::Service { namespace, name, port, path } => {
                let service = ServiceReference { namespace, name, port: *port };
                let host = service.host();
                let url = format!("https://{host}:{port}{}{query}", tidy(path));
                let address = service.address(caller).await;
                let address = address.map_err(|why| format!("Post {}: {why}", quoted(&url)))?;
                // Upstream compares `NO_PROXY` with the name, the cluster IP or the endpoint, by version and flags.
                let is_exempt = |alias: &String| caller.outgoing.proxies.is_exempt(alias, *port);
                let route =
                    if address.aliases.iter().any(is_exempt) { Route::Direct } else { Route::Environment };
                Ok((url, Peer { route, ..peer(&host, *port, Some((address.host, address.port))) }))
            }
        }
    }
}

/// A path without empty parts, as upstream's client writes it.
fn tidy(path: &str) -> String {
    let parts: Vec<_> = path.split('/').filter(|part| !part.is_empty()).collect();
    format!("/{}", parts.join("/"))
}
