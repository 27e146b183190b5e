//! Who depends on whom, in the whole cluster.
//!
//! Owns [`Graph`]: every object that was told of, and the dependents of each id, be its object known or not.
//!
//! # Invariants
//! - Pure.
//! - An object costs a few words here, since all that is said of it is shared with the caches. Whatever changes gives the ids of
//!   the objects to look at again; what the graph cannot tell for sure (an owner it does not know, or knows by another name) is
//!   to be asked of the server, and nothing is deleted on the graph's word alone.
//!
//! Source: k8s.io/kubernetes `pkg/controller/garbagecollector/graph_builder.go`; there an owner that is not known has a "virtual"
//! node, here its dependents are known without one.

use std::collections::{BTreeSet, HashMap, VecDeque};

use keelson_client::views::{Metadata, NamespacedName, Object, OwnerReference, Uid};

/// Marks an object whose dependents go before it.
pub(super) const FOREGROUND: &str = "foregroundDeletion";
/// Marks an object whose dependents stay.
pub(super) const ORPHAN: &str = "orphan";
/// Ids of owners that left dependents behind, which are remembered for dependents that are told of later.
const ORPHANED_MAX: usize = 4096;

/// Where an object is, and of what kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Place {
    /// Which of the resources that are watched.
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
    fn place(&self) -> Place {
        Place { resource: self.resource, key: self.object.metadata().key() }
    }

    fn owners(&self) -> &[OwnerReference] {
        &self.object.metadata().owner_references
    }
}

/// What becomes of an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Stays,
    /// It goes, and nobody here has to do anything for that.
    Leaves,
    /// Its dependents go first.
    Foreground,
    /// Its dependents are to forget it first.
    Orphans,
}

/// What there is to do about an object.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Duty {
    Nothing,
    /// Some of its owners may not be there: ask.
    CheckOwners(Place),
    /// Take it out of the owners of these, then let it go.
    Orphan(Place, Vec<(Uid, Place)>),
    /// It can go: nothing holds it up.
    Finish(Place),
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

    /// An object is as told.
    pub(super) fn applied(&mut self, resource: usize, object: &Object) -> Vec<Uid> {
        let metadata = object.metadata();
        let (uid, state) = (metadata.uid.clone(), State::of(metadata));
        let node = Node { resource, object: object.clone(), state };
        let old = self.nodes.insert(uid.clone(), node);
        let (old_owners, old_state) =
            old.as_ref().map_or((&[][..], State::Stays), |old| (old.owners(), old.state));
        let mut affected = Vec::new();
        for owner in old_owners.iter().filter(|owner| !metadata.owner_references.contains(owner)) {
            self.part(&uid, owner, &metadata.owner_references);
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
            // Those who named it, and meant another.
            let wrong = self.dependents_of(&uid).filter(|dependent| !self.has_solid_owners(dependent));
            affected.extend(wrong.cloned().collect::<Vec<_>>());
        }
        if state != old_state && state == State::Foreground {
            affected.extend(self.dependents_of(&uid).cloned().collect::<Vec<_>>());
            affected.push(uid);
        } else if state != old_state && state == State::Orphans {
            self.remember_orphans(&uid);
            affected.push(uid);
        }
        affected
    }

    /// An object is gone.
    pub(super) fn deleted(&mut self, uid: &Uid) -> Vec<Uid> {
        let mut affected: Vec<Uid> = self.dependents_of(uid).cloned().collect();
        for owner in self.nodes.remove(uid).iter().flat_map(Node::owners) {
            self.part(uid, owner, &[]);
            affected.extend(self.awaited_by(&owner.uid));
        }
        affected
    }

    /// All objects of a resource have been told: an owner that came and went while nobody listened is known by its dependents
    /// alone.
    pub(super) fn synced(&self) -> Vec<Uid> {
        let unknown = self.dependents.iter().filter(|(owner, _)| !self.nodes.contains_key(*owner));
        unknown.flat_map(|(_, dependents)| dependents).cloned().collect()
    }

    /// What there is to do about an object.
    pub(super) fn duty(&self, uid: &Uid) -> Duty {
        let Some(node) = self.nodes.get(uid) else { return Duty::Nothing };
        let place = node.place();
        let dependents = || self.dependents_of(uid).filter_map(|uid| Some((uid, self.nodes.get(uid)?)));
        match node.state {
            State::Leaves => Duty::Nothing,
            State::Stays if self.has_solid_owners(uid) => Duty::Nothing,
            State::Stays => Duty::CheckOwners(place),
            State::Orphans => {
                Duty::Orphan(place, dependents().map(|(uid, node)| (uid.clone(), node.place())).collect())
            }
            State::Foreground => {
                let blocks =
                    |owner: &OwnerReference| owner.uid == *uid && owner.block_owner_deletion == Some(true);
                // Those who have to go before have been looked at, and each that goes makes this one be looked at again.
                let is_held_up = dependents().any(|(_, node)| node.owners().iter().any(blocks));
                if is_held_up { Duty::Nothing } else { Duty::Finish(place) }
            }
        }
    }

    /// Whether an object went, and left what it owned.
    pub(super) fn has_left_orphans(&self, owner: &Uid) -> bool {
        self.orphaned.contains(owner)
    }

    pub(super) fn has_dependents(&self, uid: &Uid) -> bool {
        self.dependents.contains_key(uid)
    }

    /// Whether something that depends on an object waits for its own dependents, perhaps for that very object.
    pub(super) fn may_be_in_circle(&self, uid: &Uid) -> bool {
        let waits = |uid: &Uid| self.nodes.get(uid).is_some_and(|node| node.state == State::Foreground);
        self.dependents_of(uid).any(waits)
    }

    /// The namespace of an object that is known, if an object of another one cannot have it as its owner.
    pub(super) fn is_elsewhere(&self, dependent: &Uid, owner: &Uid) -> bool {
        let place = |uid| self.nodes.get(uid).map(|node| &node.object.metadata().namespace);
        matches!((place(dependent), place(owner)), (Some(own), Some(other)) if !other.is_empty() && own != other)
    }

    /// Dependents that are told of only when their owner is gone must not be taken for garbage.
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
        (self.nodes.get(owner)?.state == State::Foreground).then(|| owner.clone())
    }

    /// An object does not name an owner any more, unless it still does in `others`.
    fn part(&mut self, uid: &Uid, owner: &OwnerReference, others: &[OwnerReference]) {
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

    /// Whether an owner is known to be there, by all its names, and to wait for nobody.
    fn is_solid(&self, dependent: &Uid, owner: &OwnerReference) -> bool {
        let Some(node) = self.nodes.get(&owner.uid) else { return false };
        let (api_version, kind) = &self.kinds[node.resource];
        node.state != State::Foreground
            && node.object.metadata().name == owner.name
            && (&**api_version, &**kind) == (&*owner.api_version, &*owner.kind)
            && !self.is_elsewhere(dependent, &owner.uid)
    }
}

impl State {
    fn of(object: &Metadata) -> State {
        if !object.is_deleting() {
            State::Stays
        } else if object.has_finalizer(ORPHAN) {
            State::Orphans
        } else if object.has_finalizer(FOREGROUND) {
            State::Foreground
        } else {
            State::Leaves
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use keelson_client::views::Partial;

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
        serde_json::from_value::<Partial>(json!({ "metadata": metadata })).unwrap().into()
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
    fn who_names_somebody_unknown_is_looked_at_and_who_does_not_is_left_alone() {
        let mut graph = graph();
        assert_eq!(texts(graph.applied(0, &object("child", &["owner"], None))), ["child"]);
        assert!(matches!(graph.duty(&"child".into()), Duty::CheckOwners(_)));
        assert_eq!(graph.applied(0, &object("owner", &[], None)), []);
        assert_eq!(graph.duty(&"child".into()), Duty::Nothing);
        assert_eq!(graph.applied(0, &object("other", &["owner"], None)), []);
        assert_eq!(texts(graph.deleted(&"owner".into())), ["child", "other"]);
    }

    #[test]
    fn what_vanished_while_nobody_listened_is_found() {
        let mut graph = graph();
        for object in
            [object("a", &[], None), object("b", &["a"], None), object("c", &["never told of"], None)]
        {
            graph.applied(0, &object);
        }
        assert_eq!(texts(graph.deleted(&"a".into())), ["b"]);
        assert_eq!(texts(graph.synced()), ["b", "c"]);
        assert_eq!(graph.duty(&"a".into()), Duty::Nothing);
    }

    #[test]
    fn one_in_the_foreground_waits_for_those_who_hold_it_up() {
        let mut graph = graph();
        graph.applied(0, &object("a", &[], None));
        graph.applied(0, &object("b", &["a"], None));
        assert_eq!(texts(graph.applied(0, &object("a", &[], Some(FOREGROUND)))), ["a", "b"]);
        assert_eq!(graph.duty(&"a".into()), Duty::Nothing);
        assert!(matches!(graph.duty(&"b".into()), Duty::CheckOwners(_)), "its owner waits for it");
        assert_eq!(texts(graph.deleted(&"b".into())), ["a"]);
        assert!(matches!(graph.duty(&"a".into()), Duty::Finish(_)));
    }

    /// Upstream deletes them: its graph forgets the owner with its policy.
    #[test]
    fn orphans_that_are_told_of_late_are_known_as_such() {
        let mut graph = graph();
        graph.applied(0, &object("a", &[], None));
        graph.applied(0, &object("a", &[], Some(ORPHAN)));
        graph.deleted(&"a".into());
        assert_eq!(texts(graph.applied(0, &object("late", &["a"], None))), ["late"]);
        assert!(graph.has_left_orphans(&"a".into()) && !graph.has_left_orphans(&"late".into()));
    }
}
