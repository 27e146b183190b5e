//! Services, EndpointSlices and Namespaces, indexed by name and by address.
//!
//! # Invariants
//! - An event costs time in proportion to its own object.
//! - Nothing remains of a deleted object.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;

use keelson_client::Event;
use keelson_client::views::{Endpoint, EndpointSlice, NamespacedName, Object, Service};

#[derive(Debug, Default)]
pub(crate) struct Index {
    pub(crate) namespaces: HashSet<Arc<str>>,
    pub(crate) services: HashMap<NamespacedName, Arc<Service>>,
    /// By the key of their Service.
    slices: HashMap<NamespacedName, Vec<Arc<EndpointSlice>>>,
    /// The Services that have an address as ClusterIP or as a ready endpoint, once for each mention.
    by_address: HashMap<IpAddr, Vec<NamespacedName>>,
}

/// A ready endpoint.
pub(crate) struct Backend<'a> {
    pub(crate) address: IpAddr,
    pub(crate) slice: &'a EndpointSlice,
    endpoint: &'a Endpoint,
}

impl Backend<'_> {
    /// The endpoint's label below its Service: its host name, or else its address with dashes.
    pub(crate) fn label(&self) -> String {
        match self.endpoint.hostname.as_deref() {
            Some(hostname) if !hostname.is_empty() => hostname.to_owned(),
            _ => {
                let dashed = self.address.to_string().replace(['.', ':'], "-");
                if dashed.ends_with('-') { dashed + "0" } else { dashed }
            }
        }
    }
}

impl Index {
    pub(crate) fn apply(&mut self, event: &Event) {
        match event {
            Event::Applied { old, new } => {
                old.iter().for_each(|old| self.remove(old));
                self.add(new);
            }
            Event::Deleted(gone) => self.remove(gone),
            Event::Synced => {}
        }
    }

    /// The ready endpoints of a Service.
    pub(crate) fn backends(&self, service: &NamespacedName) -> impl Iterator<Item = Backend<'_>> {
        self.slices.get(service).into_iter().flatten().flat_map(|slice| backends(slice))
    }

    /// The Services that have an address as ClusterIP or as a ready endpoint.
    pub(crate) fn services_at(&self, address: IpAddr) -> impl Iterator<Item = &Arc<Service>> {
        self.by_address.get(&address).into_iter().flatten().filter_map(|key| self.services.get(key))
    }

    fn add(&mut self, object: &Object) {
        let Some((key, addresses)) = mentions(object) else { return };
        for address in addresses {
            self.by_address.entry(address).or_default().push(key.clone());
        }
        match object {
            Object::Service(service) => drop(self.services.insert(key, Arc::clone(service))),
            Object::EndpointSlice(slice) => self.slices.entry(key).or_default().push(Arc::clone(slice)),
            _ => drop(self.namespaces.insert(key.name)),
        }
    }

    fn remove(&mut self, object: &Object) {
        let Some((key, addresses)) = mentions(object) else { return };
        for address in addresses {
            remove_one(&mut self.by_address, &address, |service| *service == key);
        }
        match object {
            Object::Service(_) => drop(self.services.remove(&key)),
            Object::EndpointSlice(gone) => {
                remove_one(&mut self.slices, &key, |slice| slice.metadata.name == gone.metadata.name);
            }
            _ => drop(self.namespaces.remove(&key.name)),
        }
    }
}

/// The ClusterIPs of a Service; a headless one has none.
pub(crate) fn cluster_ips(service: &Service) -> impl Iterator<Item = IpAddr> {
    service.spec.cluster_ips.iter().filter_map(|address| address.parse().ok())
}

fn backends(slice: &EndpointSlice) -> impl Iterator<Item = Backend<'_>> {
    let ready = slice.endpoints.iter().filter(|endpoint| endpoint.conditions.ready != Some(false));
    ready.flat_map(move |endpoint| {
        let addresses = endpoint.addresses.iter().filter_map(|address| address.parse().ok());
        addresses.map(move |address| Backend { address, slice, endpoint })
    })
}

/// The key under which an object is indexed, and its addresses. A slice without a Service is not indexed.
fn mentions(object: &Object) -> Option<(NamespacedName, Vec<IpAddr>)> {
    match object {
        Object::Service(service) => Some((service.metadata.key(), cluster_ips(service).collect())),
        Object::EndpointSlice(slice) => {
            let service = slice.metadata.labels.get("kubernetes.io/service-name")?;
            let key = NamespacedName::new(&slice.metadata.namespace, service);
            Some((key, backends(slice).map(|backend| backend.address).collect()))
        }
        namespace => Some((namespace.metadata().key(), Vec::new())),
    }
}

fn remove_one<K: Eq + std::hash::Hash, V>(map: &mut HashMap<K, Vec<V>>, key: &K, is_it: impl Fn(&V) -> bool) {
    let Some(values) = map.get_mut(key) else { return };
    if let Some(at) = values.iter().position(is_it) {
        values.remove(at);
    }
    if values.is_empty() {
        map.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::objects;

    #[test]
    fn nothing_remains_of_updated_and_deleted_objects() {
        let mut index = Index::default();
        for object in objects() {
            index.apply(&Event::Applied { old: None, new: object.clone() });
            index.apply(&Event::Applied { old: Some(object.clone()), new: object });
        }
        assert_eq!(index.by_address[&IpAddr::from([10, 96, 0, 20])].len(), 1);
        objects().into_iter().for_each(|object| index.apply(&Event::Deleted(object)));
        assert_eq!(format!("{index:?}"), format!("{:?}", Index::default()));
    }
}
