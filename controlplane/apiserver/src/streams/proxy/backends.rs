//! Resolves the `scheme:name:port` of a proxy path to a backend address.
//!
//! # Invariants
//! - A Service endpoint is used only if it references a pod in the same namespace that has its address.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/pod/strategy.go`, `node/strategy.go`, `service/storage/storage.go`
//! (`ResourceLocation`); k8s.io/apiserver `util/proxy/proxy.go` (`RandomEndpoint`).

use std::net::IpAddr;

use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use super::super::pods::node;
use super::super::{Peer, StreamRequest, Trust};
use crate::StatusError;
use crate::outgoing::{random_index, slices};

/// The parts of a name.
struct Name<'a> {
    scheme: &'a str,
    name: &'a str,
    port: &'a str,
}

impl<'a> Name<'a> {
    fn read(text: &'a str) -> Option<Name<'a>> {
        let (scheme, name, port) = match *text.split(':').collect::<Vec<_>>().as_slice() {
            [name] => ("", name, ""),
            [name, port] => ("", name, port),
            [scheme, name, port] => (scheme, name, port),
            _ => return None,
        };
        let fits = !name.is_empty() && matches!(scheme, "" | "http" | "https");
        fits.then_some(Name { scheme, name, port })
    }

    fn trust(&self) -> Trust {
        if self.scheme == "https" { Trust::Unverified } else { Trust::Plain }
    }

    /// The backend at a host; the port defaults to the scheme's.
    fn at(&self, host: &str, port: &str) -> Result<Peer, StatusError> {
        let usual = if self.scheme == "https" { 443 } else { 80 };
        let port = if port.is_empty() { Ok(usual) } else { port.parse() };
        let port = port.map_err(|_| {
            let why = "error trying to reach service: dial tcp: lookup tcp/";
            StatusError::unavailable(format!("{why}{}: unknown port", self.port))
        })?;
        Ok(Peer { host: host.to_owned(), port, resolved: None, trust: self.trust() })
    }
}

impl StreamRequest<'_> {
    /// The backend that the request names.
    pub(super) async fn backend(&self) -> Result<Peer, StatusError> {
        let (resource, text) = (self.info.resource.as_str(), &self.info.name);
        let one = resource.strip_suffix('s').unwrap_or(resource);
        let name = Name::read(text);
        let name =
            name.ok_or_else(|| StatusError::bad_request(format!("invalid {one} request {}", quoted(text))))?;
        match resource {
            "nodes" => self.node(&name).await,
            "pods" => self.pod(&name).await,
            _ => self.service(&name).await,
        }
    }

    async fn node(&self, name: &Name<'_>) -> Result<Peer, StatusError> {
        let kubelet = self.kubelet(name.name).await?.peer;
        let found = match kubelet.resolved {
            Some(address) => vec![address],
            None => self.network().resolve(&kubelet.host).await.map_err(StatusError::bad_request)?,
        };
        if !found.iter().all(|address| is_global_unicast(*address)) {
            return Err(StatusError::bad_request("address not allowed"));
        }
        // This server's certificate is for kubelets alone.
        let is_kubelet = name.port.is_empty() || name.port == kubelet.port.to_string();
        let peer = if is_kubelet { kubelet } else { name.at(&kubelet.host, name.port)? };
        Ok(Peer { resolved: found.first().copied(), ..peer })
    }

    async fn pod(&self, name: &Name<'_>) -> Result<Peer, StatusError> {
        let pod = self.object("pods", name.name).await?;
        let containers = pod.object("spec").map(|spec| spec.list("containers")).unwrap_or_default();
        let ports = containers.iter().filter_map(Value::as_object).map(|one| one.list("ports"));
        let first = ports.flatten().next().and_then(Value::as_object);
        let declared = first.and_then(|port| port.get("containerPort")?.as_i64());
        let port = match declared.filter(|_| name.port.is_empty()) {
            Some(port) => port.to_string(),
            None => name.port.to_owned(),
        };
        self.check_not_simulated(&pod).await?;
        let address = addresses(&pod).next().unwrap_or_default();
        if !address.parse().is_ok_and(is_global_unicast) {
            return Err(StatusError::bad_request("address not allowed"));
        }
        name.at(address, &port)
    }

    async fn service(&self, name: &Name<'_>) -> Result<Peer, StatusError> {
        let service = quoted(name.name);
        let port_name = match name.port.parse::<i64>() {
            Err(_) => name.port.to_owned(),
            Ok(number) => {
                let found = self.object("services", name.name).await?;
                let ports = found.object("spec").map(|spec| spec.list("ports")).unwrap_or_default();
                let mut ports = ports.iter().filter_map(Value::as_object);
                let port = ports.find(|port| port.get("port").and_then(Value::as_i64) == Some(number));
                let why = || {
                    StatusError::unavailable(format!("no service port {number} found for service {service}"))
                };
                port.ok_or_else(why)?.str("name").unwrap_or_default().to_owned()
            }
        };
        let lot = random_index(&*self.server.ambient);
        let slices =
            slices(self.server.catalog.schema(), &*self.server.store, &self.info.namespace, name.name).await;
        let mut slices = slices.map_err(|error| StatusError::internal(&error.to_string()))?;
        if !slices.is_empty() {
            let first = lot % slices.len();
            slices.rotate_left(first);
        }
        for slice in &slices {
            let mut ports = slice.list("ports").iter().filter_map(Value::as_object);
            let port = ports.find(|port| port.str("name").unwrap_or_default() == port_name);
            let Some(port) = port.and_then(|port| port.get("port")?.as_i64()) else { continue };
            let endpoints: Vec<&Object> =
                slice.list("endpoints").iter().filter_map(Value::as_object).collect();
            for at in 0..endpoints.len() {
                let endpoint = endpoints[(at + lot) % endpoints.len()];
                if let Some(address) = self.pod_address(endpoint).await? {
                    return name.at(&address, &port.to_string());
                }
            }
        }
        Err(StatusError::unavailable(format!("no endpoints available for service {service}")))
    }

    /// The address of an endpoint, if it is ready and matches the pod that it references.
    async fn pod_address(&self, endpoint: &Object) -> Result<Option<String>, StatusError> {
        if endpoint.at(&["conditions", "ready"]).and_then(Value::as_bool) == Some(false) {
            return Ok(None);
        }
        let target = endpoint.object("targetRef");
        let target = target.filter(|target| target.str("namespace") == Some(&*self.info.namespace));
        let Some(name) = target.and_then(|target| target.str("name")) else { return Ok(None) };
        let Ok(pod) = self.object("pods", name).await else { return Ok(None) };
        let address = endpoint.list("addresses").first().and_then(Value::as_str);
        let Some(address) = addresses(&pod).find(|known| Some(*known) == address) else { return Ok(None) };
        self.check_not_simulated(&pod).await?;
        Ok(Some(address.to_owned()))
    }

    /// Fails for a pod on a simulated node.
    async fn check_not_simulated(&self, pod: &Object) -> Result<(), StatusError> {
        let Some(node) = node(pod) else { return Ok(()) };
        self.server.webhook_client().check_node(node).await.map_err(StatusError::unavailable)
    }
}

fn addresses(pod: &Object) -> impl Iterator<Item = &str> {
    let all = pod.object("status").map(|status| status.list("podIPs")).unwrap_or_default();
    all.iter().filter_map(|one| one.as_object()?.str("ip"))
}

/// Whether an address that a node or pod reports may be called: not loopback, unspecified, link-local, broadcast or multicast.
pub fn is_global_unicast(address: IpAddr) -> bool {
    let address = address.to_canonical();
    let of_link = match address {
        IpAddr::V4(address) => address.is_link_local() || address.is_broadcast(),
        IpAddr::V6(address) => address.is_unicast_link_local(),
    };
    !(of_link || address.is_unspecified() || address.is_loopback() || address.is_multicast())
}
