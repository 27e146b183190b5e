//! The references between claims and volumes, by their targets.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use keelson_client::Event;
use keelson_client::views::{NamespacedName, Object};

#[derive(Default)]
pub(super) struct Links {
    /// Claims by their `volumeName`.
    claims: BTreeMap<Arc<str>, BTreeSet<NamespacedName>>,
    /// Claims without a `volumeName`, by their class.
    unbound: BTreeMap<Arc<str>, BTreeSet<NamespacedName>>,
    /// Volumes by their `claimRef`.
    volumes: BTreeMap<NamespacedName, BTreeSet<Arc<str>>>,
}

impl Links {
    pub(super) fn on_event(&mut self, event: &Event) {
        match event {
            Event::Applied { old, new } => {
                if let Some(old) = old {
                    self.set(old, false);
                }
                self.set(new, true);
            }
            Event::Deleted(old) => self.set(old, false),
            Event::Synced => {}
        }
    }

    pub(super) fn claims_naming(&self, volume: &str) -> impl Iterator<Item = &NamespacedName> {
        self.claims.get(volume).into_iter().flatten()
    }

    pub(super) fn unbound_of_class(&self, class: &str) -> impl Iterator<Item = &NamespacedName> {
        self.unbound.get(class).into_iter().flatten()
    }

    pub(super) fn volumes_naming(&self, claim: &NamespacedName) -> impl Iterator<Item = &Arc<str>> {
        self.volumes.get(claim).into_iter().flatten()
    }

    fn set(&mut self, object: &Object, is_present: bool) {
        match object {
            Object::PersistentVolumeClaim(claim) => {
                let (index, key) = match &*claim.spec.volume_name {
                    "" => (&mut self.unbound, claim.class().unwrap_or_default()),
                    volume => (&mut self.claims, volume),
                };
                set(index, key.into(), claim.metadata.key(), is_present);
            }
            Object::PersistentVolume(volume) => {
                if let Some(claim) = volume.claim_key() {
                    set(&mut self.volumes, claim, Arc::clone(&volume.metadata.name), is_present);
                }
            }
            _ => {}
        }
    }
}

fn set<K: Ord, V: Ord>(index: &mut BTreeMap<K, BTreeSet<V>>, key: K, value: V, is_present: bool) {
    if is_present {
        index.entry(key).or_default().insert(value);
    } else if let Some(values) = index.get_mut(&key) {
        values.remove(&value);
        if values.is_empty() {
            index.remove(&key);
        }
    }
}
