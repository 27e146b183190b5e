//! The cached objects of one kind as dependents: the candidates for an owner, and the owners that an event concerns.
//!
//! Source: k8s.io/kubernetes `pkg/controller` (`FilterPodsByOwner`, and the event handlers of the workload controllers).

use std::sync::Arc;

use keelson_client::views::{Metadata, View};
use keelson_client::{Cache, Event, Selector};

use crate::controller_ref::Orphans;

/// A kind that finds its dependents by their labels.
pub(crate) trait Selecting: View {
    /// None if the selector is absent or invalid.
    fn selector(&self) -> Option<&Selector>;
}

/// A cache, with an index of its orphans.
pub(crate) struct Dependents<T> {
    cache: Cache<T>,
    orphans: Orphans,
}

impl<T: View> Dependents<T> {
    /// The index fills through [`Self::on_event`].
    pub(crate) fn new(cache: Cache<T>) -> Dependents<T> {
        Dependents { cache, orphans: Orphans::default() }
    }

    /// The objects of an owner, and the orphans of its namespace.
    pub(crate) fn candidates(&self, owner: &Metadata) -> Vec<Arc<T>> {
        // In this order an object that is adopted between the two reads is found twice, rather than not at all.
        let mut found = self.orphans.of(&owner.namespace, &self.cache);
        let owned = self.cache.controlled_by(&owner.uid);
        found.retain(|orphan| owned.iter().all(|one| one.metadata().uid != orphan.metadata().uid));
        found.extend(owned);
        found
    }

    /// Notes an event; returns the former and present controllers of its object, and for a new orphan those that may adopt it.
    pub(crate) fn on_event<O: Selecting>(&self, event: &Event, owners: &Cache<O>) -> Vec<Arc<O>> {
        let (old, new) = match event {
            Event::Applied { old, new } => {
                self.orphans.applied(new.metadata());
                (old.as_ref().map(|old| old.metadata()), Some(new.metadata()))
            }
            Event::Deleted(gone) => {
                self.orphans.deleted(gone.metadata());
                (Some(gone.metadata()), None)
            }
            Event::Synced => return Vec::new(),
        };
        // By name, not by UID: a recreated owner waits for the names of its predecessor's dependents.
        let controller = |object: &Metadata| {
            let reference = object.controller().filter(|by| *by.kind == *O::RESOURCE[3])?;
            owners.get(&object.namespace, &reference.name)
        };
        let mut concerned: Vec<Arc<O>> = old.into_iter().chain(new).filter_map(controller).collect();
        concerned.dedup_by(|one, other| Arc::ptr_eq(one, other));
        if let Some(orphan) = new.filter(|new| new.controller().is_none())
            && old.is_none_or(|old| old.controller().is_some() || old.labels != orphan.labels)
        {
            let mut all = owners.select(&orphan.namespace, &Selector::default());
            all.retain(|owner| owner.selector().is_some_and(|by| by.matches(|name| orphan.labels.get(name))));
            concerned.extend(all);
        }
        concerned
    }
}
