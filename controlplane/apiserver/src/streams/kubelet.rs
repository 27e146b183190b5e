//! The connection info of a node's kubelet, from the addresses and port in the Node's status.
//!
//! # Invariants
//! - If the preferred address is a name that does not resolve, the node's next address is dialed; upstream fails there.
//! - The kubelet's certificate is verified for the preferred address, whichever is dialed.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/client/kubelet_client.go` (`GetConnectionInfo`), `pkg/util/node/node.go`
//! (`GetPreferredNodeAddress`).

use std::net::IpAddr;

use bytes::Bytes;
use http::{HeaderMap, Method, Request, StatusCode};
use http_body_util::{BodyExt, Limited};
use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use super::network::{Kubelets, Network, Peer, Trust};
use super::pods::Location;
use super::{StreamRequest, call, proxied};
use crate::request::{Query, RequestInfo};
use crate::server::Server;
use crate::{StatusError, outgoing};

/// The declared feature of nodes whose kubelet supports the WebSocket protocols of current clients.
const WEBSOCKETS: &str = "ExtendWebSocketsToKubelet";

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Kubelet {
    pub(super) peer: Peer,
    /// Whether WebSockets are passed on as they are.
    pub(super) speaks_websocket: bool,
}

impl Kubelet {
    async fn of(node: &Object, known: &Kubelets, network: &dyn Network) -> Result<Kubelet, StatusError> {
        let texts = |address: &Object| {
            let text = |name| address.str(name).unwrap_or_default().to_owned();
            (text("type"), text("address"))
        };
        let status = node.object("status");
        let addresses = status.map(|status| status.list("addresses")).unwrap_or_default();
        let addresses: Vec<_> = addresses.iter().filter_map(Value::as_object).map(texts).collect();
        let of_type = |wanted: &String| addresses.iter().find(|(kind, _)| kind == wanted);
        let hosts: Vec<&str> =
            known.address_types.iter().filter_map(of_type).map(|(_, host)| &**host).collect();
        let Some((host, others)) = hosts.split_first() else {
            let addresses: Vec<_> =
                addresses.iter().map(|(kind, host)| format!("{{{kind} {host}}}")).collect();
            let why = format!("no preferred addresses found; known addresses: [{}]", addresses.join(" "));
            return Err(StatusError::unclassified(why));
        };
        let port = node.at(&["status", "daemonEndpoints", "kubeletEndpoint", "Port"]);
        let port = port.and_then(Value::as_i64).and_then(|port| u16::try_from(port).ok());
        let port = port.filter(|port| *port > 0).unwrap_or(known.port);
        let features = status.map(|status| status.list("declaredFeatures")).unwrap_or_default();
        let resolved = fallback(network, host, others).await;
        Ok(Kubelet {
            peer: Peer { host: (*host).to_owned(), port, resolved, trust: Trust::Kubelet },
            speaks_websocket: features.iter().any(|feature| feature.as_str() == Some(WEBSOCKETS)),
        })
    }
}

/// The address to dial in place of `preferred`, if that is a name that does not resolve.
async fn fallback(network: &dyn Network, preferred: &str, others: &[&str]) -> Option<IpAddr> {
    if others.is_empty() || preferred.parse::<IpAddr>().is_ok() || network.resolve(preferred).await.is_ok() {
        return None;
    }
    for other in others.iter().filter(|other| **other != preferred) {
        if let Ok(found) = network.resolve(other).await {
            return found.first().copied();
        }
    }
    None
}

impl StreamRequest<'_> {
    /// The kubelet of a node.
    pub(super) async fn kubelet(&self, node: &str) -> Result<Kubelet, StatusError> {
        let found = self.object("nodes", node).await?;
        if (self.server.is_simulated)(node, Some(&found)) {
            return Err(StatusError::unavailable(outgoing::reason(node)));
        }
        Kubelet::of(&found, &self.server.streams.kubelets, self.network()).await
    }
}

impl Server {
    /// Reads a document from the kubelet of a node, with this server's own credentials and without a time limit.
    ///
    /// # Errors
    /// The node is unknown, simulated or unreachable, or the response is not a 200 of at most `bytes_max`.
    pub async fn get_from_kubelet(&self, node: &str, path: &str, bytes_max: usize) -> Result<Bytes, String> {
        let info = RequestInfo { resource: "nodes".to_owned(), ..RequestInfo::default() };
        let request = Request::default();
        let stream = StreamRequest { server: self, info: &info, query: Query::default(), request: &request };
        let kubelet = stream.kubelet(node).await.map_err(|error| error.message)?;
        let location = Location::new(kubelet.peer, path, "");
        let failed = |why: String| format!("Get {}: {why}", quoted(&location.url()));
        let sent =
            call::send(stream.network(), &location, Method::GET, HeaderMap::new(), proxied::empty_body());
        let response = sent.await.map_err(|error| failed(error.to_string()))?;
        if response.status() != StatusCode::OK {
            return Err(failed(response.status().to_string()));
        }
        let body = Limited::new(response.into_body(), bytes_max).collect().await;
        Ok(body.map_err(|error| failed(error.to_string()))?.to_bytes())
    }
}
