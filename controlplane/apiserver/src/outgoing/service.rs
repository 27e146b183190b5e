//! Resolves a Service to an endpoint address.
//!
//! # Invariants
//! - A request goes straight to a ready endpoint, preferably of the first IP family, so the cluster IP need not be routable.
//! - Without a ready endpoint the call fails at once.
//!
//! Source: k8s.io/apiserver `util/proxy` (`ResolveEndpoint`).

use keelson_schema::{Object, Schema, Value};

use super::WebhookClient;
use crate::catalog::Kind;
use crate::server::Ambient;
use crate::storage_codec;
use crate::store::{Filter, Keys, Range, Store, StoreError};

pub(crate) const SERVICE: Kind = Kind { group: "", version: "v1", kind: "Service" };
const SLICE: Kind = Kind { group: "discovery.k8s.io", version: "v1", kind: "EndpointSlice" };

/// A service that a webhook names.
#[derive(Clone, Copy, Debug)]
pub(crate) struct ServiceReference<'a> {
    pub(crate) namespace: &'a str,
    pub(crate) name: &'a str,
    pub(crate) port: u16,
}

/// The address at which a service is called.
#[derive(Clone, Debug)]
pub(crate) struct ServiceAddress {
    pub(crate) host: String,
    pub(crate) port: u16,
    /// The service's DNS name and cluster IP, if `host` is one of its endpoints.
    pub(super) aliases: Vec<String>,
}

impl ServiceReference<'_> {
    /// The DNS name that its certificate must have.
    pub(crate) fn host(&self) -> String {
        format!("{}.{}.svc", self.name, self.namespace)
    }

    /// The address of a ready endpoint.
    ///
    /// # Errors
    /// Upstream's message for a missing service, port or endpoint.
    pub(crate) async fn address(&self, caller: &WebhookClient) -> Result<ServiceAddress, String> {
        let ServiceReference { namespace, name, port } = *self;
        let key = format!("/registry/services/specs/{namespace}/{name}");
        let found = caller.store.get(&key).await.map_err(|error| error.to_string())?.found;
        let found = found.ok_or_else(|| format!("service {} not found", keelson_schema::go::quoted(name)))?;
        let service =
            storage_codec::decode(caller.schema, &found, SERVICE).map_err(|refusal| refusal.message)?;
        let spec = service.object("spec").cloned().unwrap_or_default();
        if spec.str("type") == Some("ExternalName") {
            let host = spec.str("externalName").unwrap_or_default().to_owned();
            return Ok(ServiceAddress { host, port, aliases: Vec::new() });
        }
        let ports = spec.list("ports").iter().filter_map(Value::as_object);
        let wanted = ports.clone().find(|known| number(known, "port") == Some(port));
        let quoted = keelson_schema::go::quoted(name);
        let wanted = wanted.ok_or_else(|| format!("no service port {port} found for service {quoted}"))?;
        let port_name = wanted.str("name").unwrap_or_default();

        let mut slices = slices(caller.schema, &*caller.store, namespace, name)
            .await
            .map_err(|error| error.to_string())?;
        let family = spec.list("ipFamilies").first().and_then(Value::as_str).unwrap_or_default();
        slices.sort_by_key(|slice| slice.str("addressType") != Some(family));
        let lot = random_index(&*caller.ambient);
        let found = slices.iter().find_map(|slice| endpoint(slice, port_name, lot));
        let Endpoint { address, port, node } =
            found.ok_or_else(|| format!("no endpoints available for service {quoted}"))?;
        if let Some(node) = node {
            caller.check_node(node).await?;
        }
        let aliases = vec![self.host(), spec.str("clusterIP").unwrap_or_default().to_owned()];
        Ok(ServiceAddress { host: address.to_owned(), port, aliases })
    }
}

/// The EndpointSlices of a service.
pub(crate) async fn slices(
    schema: Schema,
    store: &dyn Store,
    namespace: &str,
    service: &str,
) -> Result<Vec<Object>, StoreError> {
    let keys = Keys::Prefix(format!("/registry/endpointslices/{namespace}/"));
    let range = Range { filter: Some(Filter::containing(&[service])), ..Range::of(keys) };
    let found = store.list(range).await?.found.items;
    let of_service = |slice: &Object| {
        let owner = slice.at(&["metadata", "labels", "kubernetes.io/service-name"]);
        owner.and_then(Value::as_str) == Some(service)
    };
    Ok(found
        .iter()
        .filter_map(|kept| storage_codec::decode(schema, kept, SLICE).ok())
        .filter(of_service)
        .collect())
}

/// A random number for choosing an endpoint.
pub(crate) fn random_index(ambient: &dyn Ambient) -> usize {
    let mut lot = [0; 4];
    ambient.random(&mut lot);
    u32::from_le_bytes(lot) as usize
}

/// A ready endpoint of a service.
struct Endpoint<'a> {
    address: &'a str,
    port: u16,
    node: Option<&'a str>,
}

/// One of the endpoints of a slice that are ready, if it has the port.
fn endpoint<'a>(slice: &'a Object, port_name: &str, lot: usize) -> Option<Endpoint<'a>> {
    let ports = slice.list("ports").iter().filter_map(Value::as_object);
    let port = ports
        .filter(|port| port.str("name").unwrap_or_default() == port_name)
        .find_map(|port| number(port, "port"))?;
    let ready: Vec<Endpoint<'_>> = slice
        .list("endpoints")
        .iter()
        .filter_map(Value::as_object)
        .filter(|endpoint| endpoint.at(&["conditions", "ready"]).and_then(Value::as_bool) != Some(false))
        .filter_map(|endpoint| {
            let address = endpoint.list("addresses").first()?.as_str()?;
            Some(Endpoint { address, port, node: endpoint.str("nodeName") })
        })
        .collect();
    let chosen = lot.checked_rem(ready.len())?;
    ready.into_iter().nth(chosen)
}

fn number(object: &Object, name: &str) -> Option<u16> {
    object.get(name).and_then(Value::as_i64).and_then(|number| u16::try_from(number).ok())
}
