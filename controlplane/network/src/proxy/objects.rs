//! Services with their EndpointSlices, and the names of those that have changed.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use keelson_client::Event;
use keelson_client::views::{EndpointSlice, NamespacedName, Object, Service};

#[derive(Default)]
pub(crate) struct Objects {
    services: BTreeMap<NamespacedName, Arc<Service>>,
    /// By the name of their Service, each list in order of its own names.
    slices: BTreeMap<NamespacedName, Vec<Arc<EndpointSlice>>>,
    changed: BTreeSet<NamespacedName>,
}

impl Objects {
    /// Ignores objects of other kinds.
    pub(crate) fn observe(&mut self, event: &Event) {
        match event {
            Event::Applied { old, new } => {
                // A slice's label can move it to another Service.
                old.iter().for_each(|old| self.set(old, false));
                self.set(new, true);
            }
            Event::Deleted(old) => self.set(old, false),
            Event::Synced => {}
        }
    }

    pub(crate) fn get(&self, name: &NamespacedName) -> (Option<&Arc<Service>>, &[Arc<EndpointSlice>]) {
        (self.services.get(name), self.slices.get(name).map_or(&[], Vec::as_slice))
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<NamespacedName> {
        std::mem::take(&mut self.changed)
    }

    /// Counts the Services that `accepts` selects as changed.
    pub(crate) fn touch(&mut self, accepts: impl Fn(&Service) -> bool) {
        let selected = self.services.iter().filter(|(_, service)| accepts(service));
        self.changed.extend(selected.map(|(name, _)| name.clone()));
    }

    fn set(&mut self, object: &Object, exists: bool) {
        match object {
            Object::Service(service) => {
                let name = service.metadata.key();
                if exists {
                    self.services.insert(name.clone(), Arc::clone(service));
                } else {
                    self.services.remove(&name);
                }
                self.changed.insert(name);
            }
            Object::EndpointSlice(slice) => {
                let Some(service) = slice.metadata.labels.get("kubernetes.io/service-name") else { return };
                let name = NamespacedName::new(&slice.metadata.namespace, service);
                let mut slices = self.slices.remove(&name).unwrap_or_default();
                slices.retain(|known| known.metadata.name != slice.metadata.name);
                slices.extend(exists.then(|| Arc::clone(slice)));
                slices.sort_by(|a, b| a.metadata.name.cmp(&b.metadata.name));
                if !slices.is_empty() {
                    self.slices.insert(name.clone(), slices);
                }
                self.changed.insert(name);
            }
            _ => {}
        }
    }
}
