//! The indexed cache of one resource.
//!
//! # Invariants
//! - Pure.
//! - Results come in slot order, which depends on the changes alone and on no hash, so a simulation can be replayed.
//!
//! Indexes hold an object's slot, four bytes, not its key.

use std::collections::HashSet;
use std::hash::{BuildHasher, Hash};
use std::sync::Arc;

use hashbrown::hash_table::Entry;
use hashbrown::{DefaultHashBuilder, HashMap, HashTable};
use keelson_schema::selector::labels::Selector;
use slab::Slab;
use smallvec::SmallVec;

use crate::views::{Labels, Metadata, NamespacedName, Object, Uid};

#[derive(Debug, Default)]
pub(crate) struct Store {
    objects: Slab<Object>,
    hasher: DefaultHashBuilder,
    /// By namespace and name.
    keys: HashTable<u32>,
    /// By controller reference.
    owners: HashMap<Uid, Slots>,
    /// By their node.
    nodes: HashMap<Arc<str>, Slots>,
    /// By the PersistentVolumeClaims that they mount.
    claims: HashMap<NamespacedName, Slots>,
    /// By namespace and labels: a selector is compared with each set of labels once.
    labels: HashMap<Arc<str>, HashMap<Arc<Labels>, Slots>>,
    /// During a relist: the objects not seen again yet.
    not_relisted: HashSet<u32>,
    /// The newest resource version observed.
    revision: u64,
}

/// Sorted slots of objects.
type Slots = SmallVec<[u32; 4]>;

/// The outcome of [`Store::apply`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Applied {
    Added,
    /// With the previous object.
    Replaced(Object),
    /// This version was cached already.
    Same,
}

impl Store {
    pub(crate) fn get(&self, namespace: &str, name: &str) -> Option<&Object> {
        let hash = hash(&self.hasher, namespace, name);
        let is_it = |slot: &u32| is(self.objects[*slot as usize].metadata(), namespace, name);
        self.keys.find(hash, is_it).map(|slot| &self.objects[*slot as usize])
    }

    pub(crate) fn iter(&self) -> impl ExactSizeIterator<Item = &Object> {
        self.objects.iter().map(|(_, object)| object)
    }

    pub(crate) fn controlled_by(&self, owner: &Uid) -> impl Iterator<Item = &Object> {
        self.at(self.owners.get(owner).cloned().unwrap_or_default())
    }

    pub(crate) fn on_node(&self, node: &str) -> impl Iterator<Item = &Object> {
        self.at(self.nodes.get(node).cloned().unwrap_or_default())
    }

    pub(crate) fn using_claim(&self, namespace: &str, claim: &str) -> impl Iterator<Item = &Object> {
        let key = NamespacedName::new(namespace, claim);
        self.at(self.claims.get(&key).cloned().unwrap_or_default())
    }

    /// Those of a namespace whose labels a selector matches.
    pub(crate) fn select(&self, namespace: &str, selector: &Selector) -> impl Iterator<Item = &Object> {
        let sets = self.labels.get(namespace).into_iter().flatten();
        let matching = sets.filter(|(labels, _)| selector.matches(|name| labels.get(name)));
        let mut slots: Slots = matching.flat_map(|(_, slots)| slots.iter().copied()).collect();
        slots.sort_unstable();
        self.at(slots)
    }

    fn at(&self, slots: Slots) -> impl Iterator<Item = &Object> {
        slots.into_iter().map(|slot| &self.objects[slot as usize])
    }

    pub(crate) fn revision(&self) -> u64 {
        self.revision
    }

    pub(crate) fn begin_relist(&mut self) {
        self.not_relisted = self.objects.iter().map(|(slot, _)| to_slot(slot)).collect();
    }

    /// Removes and returns the objects that the relist did not contain.
    pub(crate) fn finish_relist(&mut self) -> Vec<Object> {
        let mut gone: Vec<u32> = std::mem::take(&mut self.not_relisted).into_iter().collect();
        gone.sort_unstable();
        gone.into_iter().map(|slot| self.take(slot)).collect()
    }

    /// Adds or updates an object.
    pub(crate) fn apply(&mut self, object: Object) -> Applied {
        let metadata = object.metadata();
        self.revision = self.revision.max(metadata.resource_version);
        let (objects, hasher) = (&mut self.objects, &self.hasher);
        let hash_of = |slot: &u32| {
            let metadata = objects[*slot as usize].metadata();
            hash(hasher, &metadata.namespace, &metadata.name)
        };
        let is_it = |slot: &u32| is(objects[*slot as usize].metadata(), &metadata.namespace, &metadata.name);
        let found = self.keys.entry(hash(hasher, &metadata.namespace, &metadata.name), is_it, hash_of);
        let (slot, old) = match found {
            Entry::Occupied(entry) => {
                let slot = *entry.get();
                self.not_relisted.remove(&slot);
                let held = objects[slot as usize].metadata();
                if held.uid == metadata.uid
                    && held.resource_version == metadata.resource_version
                    && held.resource_version != 0
                {
                    return Applied::Same;
                }
                (slot, Some(std::mem::replace(&mut objects[slot as usize], object.clone())))
            }
            Entry::Vacant(entry) => {
                let slot = to_slot(objects.vacant_key());
                entry.insert(slot);
                objects.insert(object.clone());
                (slot, None)
            }
        };
        match &old {
            Some(old) if has_same_keys(old, &object) => {
                if old.node_name() != object.node_name() {
                    self.unindex_node(slot, old);
                    self.index_node(slot, &object);
                }
            }
            _ => {
                old.iter().for_each(|old| self.unindex(slot, old));
                self.index(slot, &object);
            }
        }
        old.map_or(Applied::Added, Applied::Replaced)
    }

    /// Removes an object; returns its cached state.
    pub(crate) fn remove(&mut self, gone: &Metadata) -> Option<Object> {
        self.revision = self.revision.max(gone.resource_version);
        let hash = hash(&self.hasher, &gone.namespace, &gone.name);
        let is_it = |slot: &u32| is(self.objects[*slot as usize].metadata(), &gone.namespace, &gone.name);
        let slot = *self.keys.find(hash, is_it)?;
        self.not_relisted.remove(&slot);
        Some(self.take(slot))
    }

    fn take(&mut self, slot: u32) -> Object {
        let object = self.objects.remove(slot as usize);
        let metadata = object.metadata();
        let hash = hash(&self.hasher, &metadata.namespace, &metadata.name);
        if let Ok(entry) = self.keys.find_entry(hash, |held| *held == slot) {
            entry.remove();
        }
        self.unindex(slot, &object);
        object
    }

    fn index(&mut self, slot: u32, object: &Object) {
        let metadata = object.metadata();
        if let Some(owner) = metadata.controller() {
            add(self.owners.entry(owner.uid.clone()).or_default(), slot);
        }
        self.index_node(slot, object);
        for claim in claims(object) {
            add(self.claims.entry(claim).or_default(), slot);
        }
        let sets = self.labels.entry(Arc::clone(&metadata.namespace)).or_default();
        add(sets.entry(Arc::clone(&metadata.labels)).or_default(), slot);
    }

    fn index_node(&mut self, slot: u32, object: &Object) {
        if let Some(node) = object.node_name() {
            add(self.nodes.entry(Arc::clone(node)).or_default(), slot);
        }
    }

    fn unindex_node(&mut self, slot: u32, object: &Object) {
        if let Some(node) = object.node_name() {
            drop_from(&mut self.nodes, node, slot);
        }
    }

    fn unindex(&mut self, slot: u32, object: &Object) {
        let metadata = object.metadata();
        if let Some(owner) = metadata.controller() {
            drop_from(&mut self.owners, &owner.uid, slot);
        }
        self.unindex_node(slot, object);
        for claim in claims(object) {
            drop_from(&mut self.claims, &claim, slot);
        }
        if let Some(sets) = self.labels.get_mut(&metadata.namespace) {
            drop_from(sets, &metadata.labels, slot);
            if sets.is_empty() {
                self.labels.remove(&metadata.namespace);
            }
        }
    }
}

/// Whether two states of an object have the same keys in all indexes but that of nodes.
fn has_same_keys(old: &Object, new: &Object) -> bool {
    let (before, after) = (old.metadata(), new.metadata());
    before.labels == after.labels
        && before.owner_references == after.owner_references
        && claims(old).eq(claims(new))
}

fn claims(object: &Object) -> impl Iterator<Item = NamespacedName> {
    let pod = match object {
        Object::Pod(pod) => Some(pod),
        _ => None,
    };
    pod.into_iter().flat_map(|pod| pod.claim_keys())
}

fn hash(hasher: &DefaultHashBuilder, namespace: &str, name: &str) -> u64 {
    hasher.hash_one((namespace, name))
}

fn is(metadata: &Metadata, namespace: &str, name: &str) -> bool {
    *metadata.name == *name && *metadata.namespace == *namespace
}

fn to_slot(slot: usize) -> u32 {
    u32::try_from(slot).expect("a cluster has fewer objects of a resource than 2^32")
}

fn add(slots: &mut Slots, slot: u32) {
    if let Err(at) = slots.binary_search(&slot) {
        slots.insert(at, slot);
    }
}

fn drop_from<K: Eq + Hash>(index: &mut HashMap<K, Slots>, key: &K, slot: u32) {
    let Some(slots) = index.get_mut(key) else { return };
    if let Ok(at) = slots.binary_search(&slot) {
        slots.remove(at);
    }
    if slots.is_empty() {
        index.remove(key);
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::views::Pod;

    fn pod(name: &str, version: u64, more: Value) -> Object {
        let mut pod = json!({ "metadata": { "name": name, "namespace": "n", "uid": name, "resourceVersion": version.to_string() } });
        for (field, value) in more.as_object().unwrap() {
            pod["metadata"][field] = value.clone();
        }
        pod["spec"]["nodeName"] = json!("one");
        serde_json::from_str::<Pod>(&pod.to_string()).unwrap().into()
    }

    fn names<'a>(found: impl Iterator<Item = &'a Object>) -> String {
        found.map(|object| object.metadata().name.to_string()).collect()
    }

    #[test]
    fn objects_are_found_by_every_index() {
        let mut store = Store::default();
        let owned =
            json!({ "ownerReferences": [{ "uid": "o", "controller": true }], "labels": { "app": "x" } });
        let free = json!({ "labels": { "app": "y" } });
        assert_eq!(store.apply(pod("b", 1, owned.clone())), Applied::Added);
        assert_eq!(store.apply(pod("a", 2, owned.clone())), Applied::Added);
        assert_eq!(store.apply(pod("a", 2, owned.clone())), Applied::Same);
        let selected = |store: &Store, text: &str| names(store.select("n", &Selector::parse(text).unwrap()));
        assert_eq!(
            (names(store.controlled_by(&"o".into())), selected(&store, "app=x")),
            ("ba".into(), "ba".into())
        );
        assert!(matches!(store.apply(pod("b", 3, free)), Applied::Replaced(_)));
        assert_eq!(
            (names(store.controlled_by(&"o".into())), selected(&store, "app!=x")),
            ("a".into(), "b".into())
        );
        assert_eq!((selected(&store, ""), names(store.on_node("one"))), ("ba".into(), "ba".into()));
        assert!(store.get("n", "b").is_some() && store.get("m", "b").is_none());

        let gone = pod("b", 4, json!({}));
        assert_eq!(store.remove(gone.metadata()).unwrap().metadata().resource_version, 3);
        assert_eq!((store.remove(gone.metadata()), store.revision()), (None, 4));
        store.remove(pod("a", 5, json!({})).metadata()).unwrap();
        assert!(
            store.keys.is_empty()
                && store.owners.is_empty()
                && store.nodes.is_empty()
                && store.labels.is_empty()
        );
    }

    #[test]
    fn a_pod_is_found_on_the_node_that_it_has_now() {
        let mut store = Store::default();
        for (version, node, expected) in [(1, "", ["", ""]), (2, "one", ["a", ""]), (3, "two", ["", "a"])] {
            let metadata = json!({ "name": "a", "resourceVersion": version.to_string() });
            let pod = json!({ "metadata": metadata, "spec": { "nodeName": node } });
            store.apply(serde_json::from_value::<Pod>(pod).unwrap().into());
            assert_eq!(["one", "two"].map(|node| names(store.on_node(node))), expected);
        }
    }

    #[test]
    fn a_relist_finds_missed_deletions() {
        let mut store = Store::default();
        for name in ["a", "b", "c"] {
            store.apply(pod(name, 1, json!({})));
        }
        store.begin_relist();
        store.apply(pod("b", 1, json!({})));
        store.apply(pod("d", 2, json!({})));
        assert_eq!(names(store.finish_relist().iter()), "ac");
        assert_eq!((names(store.iter()), store.finish_relist()), ("bd".into(), Vec::new()));
    }
}
