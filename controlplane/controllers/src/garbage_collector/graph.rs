//! The ownership graph of the cluster: every observed object, and the dependents of each UID, observed or not.
//!
//! # Invariants
//! - Pure.
//! - Each change returns the UIDs to requeue.
//! - Nothing is deleted on the graph's word alone: an unknown or mismatched owner is checked with the API server.
//!
//! An object costs a few words, since its data is shared with the caches.
//!
//! Source: k8s.io/kubernetes `pkg/controller/garbagecollector/graph_builder.go`; there an owner that is not known has a "virtual"
//! node, here its dependents are known without one.

use std::collections::{BTreeSet, HashMap, VecDeque};

use keelson_client::views::{Metadata, NamespacedName, Object, OwnerReference, Uid};

/// The finalizer of foreground deletion.
pub(super) const FOREGROUND: &str = "foregroundDeletion";
/// The finalizer of a deletion that orphans dependents.
pub(super) const ORPHAN: &str = "orphan";
/// How many orphaning owners are remembered, for dependents that are observed late.
const ORPHANED_MAX: usize = 4096;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct ObjectRef {
    /// An index into the watched resources.
    pub(super) resource: usize,
    pub(super) key: NamespacedName,
}

#[derive(Debug)]
struct Node {
    resource: usize,
    object: Object,
    state: State,
}

impl Node {
    fn object_ref(&self) -> ObjectRef {
        ObjectRef { resource: self.resource, key: self.object.metadata().key() }
    }

    fn owners(&self) -> &[OwnerReference] {
        &self.object.metadata().owner_references
    }
}

/// The deletion state of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Active,
    /// Terminating, without a finalizer of the garbage collector.
    Deleting,
    DeletingDependents,
    Orphaning,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    Nothing,
    /// Some owners may be missing: check with the API server.
    CheckOwners(ObjectRef),
    /// Remove its owner reference from these dependents, then its finalizer.
    Orphan(ObjectRef, Vec<(Uid, ObjectRef)>),
    /// No dependent blocks its foreground deletion any more.
    RemoveFinalizer(ObjectRef),
}

#[derive(Debug, Default)]
pub(super) struct Graph {
    /// Group and version, and kind, of the resources that are watched.
    kinds: Vec<(String, String)>,
    nodes: HashMap<Uid, Node>,
    dependents: HashMap<Uid, BTreeSet<Uid>>,
    orphaned: VecDeque<Uid>,
}

impl Graph {
    pub(super) fn new(kinds: Vec<(String, String)>) -> Graph {
        Graph { kinds, ..Graph::default() }
    }

    /// An object was added or updated.
    pub(super) fn applied(&mut self, resource: usize, object: &Object) -> Vec<Uid> {
        let metadata = object.metadata();
        let (uid, state) = (metadata.uid.clone(), State::of(metadata));
        let node = Node { resource, object: object.clone(), state };
        let old = self.nodes.insert(uid.clone(), node);
        let (old_owners, old_state) =
            old.as_ref().map_or((&[][..], State::Active), |old| (old.owners(), old.state));
        let mut affected = Vec::new();
        for owner in old_owners.iter().filter(|owner| !metadata.owner_references.contains(owner)) {
            self.remove_edge(&uid, owner, &metadata.owner_references);
            affected.extend(self.awaited_by(&owner.uid));
        }
        let mut is_doubtful = false;
        for owner in metadata.owner_references.iter().filter(|owner| !old_owners.contains(owner)) {
            self.dependents.entry(owner.uid.clone()).or_default().insert(uid.clone());
            is_doubtful |= !self.is_solid(&uid, owner);
        }
        if is_doubtful {
            affected.push(uid.clone());
        }
        if old.is_none() {
            // Dependents whose reference has this UID but does not match the object.
            let wrong = self.dependents_of(&uid).filter(|dependent| !self.has_solid_owners(dependent));
            affected.extend(wrong.cloned().collect::<Vec<_>>());
        }
        if state != old_state && state == State::DeletingDependents {
            affected.extend(self.dependents_of(&uid).cloned().collect::<Vec<_>>());
            affected.push(uid);
        } else if state != old_state && state == State::Orphaning {
            self.remember_orphans(&uid);
            affected.push(uid);
        }
        affected
    }

    pub(super) fn deleted(&mut self, uid: &Uid) -> Vec<Uid> {
        let mut affected: Vec<Uid> = self.dependents_of(uid).cloned().collect();
        for owner in self.nodes.remove(uid).iter().flat_map(Node::owners) {
            self.remove_edge(uid, owner, &[]);
            affected.extend(self.awaited_by(&owner.uid));
        }
        affected
    }

    /// After a list, the dependents of unknown owners: an owner created and deleted while the watch was down left no event.
    pub(super) fn synced(&self) -> Vec<Uid> {
        let unknown = self.dependents.iter().filter(|(owner, _)| !self.nodes.contains_key(*owner));
        let ordered: BTreeSet<&Uid> = unknown.flat_map(|(_, dependents)| dependents).collect();
        ordered.into_iter().cloned().collect()
    }

    pub(super) fn action(&self, uid: &Uid) -> Action {
        let Some(node) = self.nodes.get(uid) else { return Action::Nothing };
        let place = node.object_ref();
        let dependents = || self.dependents_of(uid).filter_map(|uid| Some((uid, self.nodes.get(uid)?)));
        match node.state {
            State::Deleting => Action::Nothing,
            State::Active if self.has_solid_owners(uid) => Action::Nothing,
            State::Active => Action::CheckOwners(place),
            State::Orphaning => Action::Orphan(
                place,
                dependents().map(|(uid, node)| (uid.clone(), node.object_ref())).collect(),
            ),
            State::DeletingDependents => {
                let blocks =
                    |owner: &OwnerReference| owner.uid == *uid && owner.block_owner_deletion == Some(true);
                // Blocking dependents were enqueued already, and each deletion requeues this owner.
                let is_held_up = dependents().any(|(_, node)| node.owners().iter().any(blocks));
                if is_held_up { Action::Nothing } else { Action::RemoveFinalizer(place) }
            }
        }
    }

    /// Whether an owner was deleted with the `Orphan` policy.
    pub(super) fn has_left_orphans(&self, owner: &Uid) -> bool {
        self.orphaned.contains(owner)
    }

    pub(super) fn has_dependents(&self, uid: &Uid) -> bool {
        self.dependents.contains_key(uid)
    }

    /// Whether a dependent is in foreground deletion itself, perhaps waiting for this very object.
    pub(super) fn may_be_in_cycle(&self, uid: &Uid) -> bool {
        let waits =
            |uid: &Uid| self.nodes.get(uid).is_some_and(|node| node.state == State::DeletingDependents);
        self.dependents_of(uid).any(waits)
    }

    /// Whether the owner is in another namespace, which makes the reference invalid.
    pub(super) fn is_cross_namespace(&self, dependent: &Uid, owner: &Uid) -> bool {
        let place = |uid| self.nodes.get(uid).map(|node| &node.object.metadata().namespace);
        matches!((place(dependent), place(owner)), (Some(own), Some(other)) if !other.is_empty() && own != other)
    }

    /// Dependents observed only after their owner's deletion must not be taken for garbage.
    fn remember_orphans(&mut self, owner: &Uid) {
        self.orphaned.push_back(owner.clone());
        if self.orphaned.len() > ORPHANED_MAX {
            self.orphaned.pop_front();
        }
    }

    fn dependents_of(&self, uid: &Uid) -> impl Iterator<Item = &Uid> {
        self.dependents.get(uid).into_iter().flatten()
    }

    /// The owner, if it may have waited for a dependent.
    fn awaited_by(&self, owner: &Uid) -> Option<Uid> {
        (self.nodes.get(owner)?.state == State::DeletingDependents).then(|| owner.clone())
    }

    /// Removes the edge to an owner, unless `others` still reference it.
    fn remove_edge(&mut self, uid: &Uid, owner: &OwnerReference, others: &[OwnerReference]) {
        if others.iter().any(|other| other.uid == owner.uid) {
            return;
        }
        if let Some(dependents) = self.dependents.get_mut(&owner.uid) {
            dependents.remove(uid);
            if dependents.is_empty() {
                self.dependents.remove(&owner.uid);
            }
        }
    }

    fn has_solid_owners(&self, uid: &Uid) -> bool {
        self.nodes.get(uid).is_none_or(|node| node.owners().iter().all(|owner| self.is_solid(uid, owner)))
    }

    /// Whether the owner exists, matches the reference, and is not in foreground deletion.
    fn is_solid(&self, dependent: &Uid, owner: &OwnerReference) -> bool {
        let Some(node) = self.nodes.get(&owner.uid) else { return false };
        let (api_version, kind) = &self.kinds[node.resource];
        node.state != State::DeletingDependents
            && node.object.metadata().name == owner.name
            && (&**api_version, &**kind) == (&*owner.api_version, &*owner.kind)
            && !self.is_cross_namespace(dependent, &owner.uid)
    }
}

impl State {
    fn of(object: &Metadata) -> State {
        if !object.is_deleting() {
            State::Active
        } else if object.has_finalizer(ORPHAN) {
            State::Orphaning
        } else if object.has_finalizer(FOREGROUND) {
            State::DeletingDependents
        } else {
            State::Deleting
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use keelson_client::views::PartialObjectMetadata;

    fn object(uid: &str, owners: &[&str], finalizer: Option<&str>) -> Object {
        let owner = |uid: &&str| json!({ "apiVersion": "v1", "kind": "ConfigMap", "name": uid, "uid": uid, "blockOwnerDeletion": true });
        let metadata = json!({
            "name": uid,
            "namespace": "n",
            "uid": uid,
            "deletionTimestamp": finalizer.map(|_| "2026-01-02T03:04:05Z"),
            "finalizers": Vec::from_iter(finalizer),
            "ownerReferences": owners.iter().map(owner).collect::<Vec<_>>(),
        });
        serde_json::from_value::<PartialObjectMetadata>(json!({ "metadata": metadata })).unwrap().into()
    }

    fn graph() -> Graph {
        Graph::new(vec![("v1".to_owned(), "ConfigMap".to_owned())])
    }

    fn texts(uids: Vec<Uid>) -> Vec<String> {
        let mut texts: Vec<String> = uids.iter().map(Uid::to_string).collect();
        texts.sort();
        texts.dedup();
        texts
    }

    #[test]
    fn only_dependents_of_unknown_owners_are_checked() {
        let mut graph = graph();
        assert_eq!(texts(graph.applied(0, &object("child", &["owner"], None))), ["child"]);
        assert!(matches!(graph.action(&"child".into()), Action::CheckOwners(_)));
        assert_eq!(graph.applied(0, &object("owner", &[], None)), []);
        assert_eq!(graph.action(&"child".into()), Action::Nothing);
        assert_eq!(graph.applied(0, &object("other", &["owner"], None)), []);
        assert_eq!(texts(graph.deleted(&"owner".into())), ["child", "other"]);
    }

    #[test]
    fn dependents_of_missed_owners_are_found() {
        let mut graph = graph();
        for object in
            [object("a", &[], None), object("b", &["a"], None), object("c", &["never told of"], None)]
        {
            graph.applied(0, &object);
        }
        assert_eq!(texts(graph.deleted(&"a".into())), ["b"]);
        assert_eq!(texts(graph.synced()), ["b", "c"]);
        assert_eq!(graph.action(&"a".into()), Action::Nothing);
    }

    #[test]
    fn foreground_deletion_waits_for_blocking_dependents() {
        let mut graph = graph();
        graph.applied(0, &object("a", &[], None));
        graph.applied(0, &object("b", &["a"], None));
        assert_eq!(texts(graph.applied(0, &object("a", &[], Some(FOREGROUND)))), ["a", "b"]);
        assert_eq!(graph.action(&"a".into()), Action::Nothing);
        assert!(matches!(graph.action(&"b".into()), Action::CheckOwners(_)), "its owner waits for it");
        assert_eq!(texts(graph.deleted(&"b".into())), ["a"]);
        assert!(matches!(graph.action(&"a".into()), Action::RemoveFinalizer(_)));
    }

    /// Upstream deletes them: its graph forgets the owner with its policy.
    #[test]
    fn orphans_observed_late_are_recognized() {
        let mut graph = graph();
        graph.applied(0, &object("a", &[], None));
        graph.applied(0, &object("a", &[], Some(ORPHAN)));
        graph.deleted(&"a".into());
        assert_eq!(texts(graph.applied(0, &object("late", &["a"], None))), ["late"]);
        assert!(graph.has_left_orphans(&"a".into()) && !graph.has_left_orphans(&"late".into()));
    }
}
