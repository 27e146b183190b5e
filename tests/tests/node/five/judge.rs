//! The verdict on the Kubernetes objects in a history of the store.
//!
//! # Invariants
//! - The objects are read from the store's own events, at every revision, and not through an API server.

use std::collections::BTreeMap;
use std::time::Duration;

use keelson_apiserver::store::{Change, StoredObject};
use keelson_checker::{EventKind, History, WatchItem};
use keelson_simulation::invariants;
use keelson_simulation::observed::{self, Observed};

use super::users::Written;

/// Holds every revision against the controllers' invariants, and returns the number of changes that they have judged.
pub(super) fn assert_invariants(history: &History) -> usize {
    let (mut observed, mut invariants) = (Observed::default(), invariants::all());
    let (seen, mut at) = (first_seen(history), Duration::ZERO);
    let (mut stored, mut judged) = (BTreeMap::new(), 0);
    for record in &history.log {
        at = at.max(seen[&record.revision]);
        let revision = record.revision as u64;
        for event in record.events.iter().filter(|event| event.kv.key.starts_with(b"/registry/")) {
            let key = event.kv.key.clone();
            let now = (event.kind == EventKind::Put).then(|| StoredObject {
                key: key.clone(),
                value: event.kv.value.clone(),
                revision,
            });
            let before = match &now {
                Some(now) => stored.insert(key, now.clone()),
                None => stored.remove(&key),
            };
            let Some(change) = observed.note(&Change { revision, now, before }, at) else { continue };
            judged += 1;
            for invariant in &mut invariants {
                if let Err(why) = invariant.check(&observed, &change) {
                    panic!(
                        "broken promise: {}: revision {revision}, after {at:.1?}: {why}",
                        invariant.name()
                    );
                }
            }
        }
    }
    judged
}

/// Checks that each write that an API server acknowledged is in the store, at the revision that it named.
pub(super) fn assert_kept(history: &History, written: &[Written]) {
    for write in written {
        let key = format!("/registry/configmaps/default/{}", write.server);
        let at = history.log.binary_search_by_key(&write.revision, |record| record.revision);
        let events = at.map_or(&[][..], |at| &history.log[at].events);
        let found = events.iter().find(|event| event.kv.key == key && event.kind == EventKind::Put);
        let mark = found.map(|event| observed::json(&event.kv.value)["data"]["mark"].clone());
        assert_eq!(mark, Some(write.mark.as_str().into()), "broken promise: {write:?} is lost");
    }
}

/// The time at which a watcher first received each revision.
fn first_seen(history: &History) -> BTreeMap<i64, Duration> {
    let mut seen = BTreeMap::new();
    for item in history.watches.iter().flat_map(|watch| &watch.items) {
        let WatchItem::Events { received, events, .. } = item else { continue };
        let received = Duration::from_nanos(*received);
        for event in events {
            let first = seen.entry(event.kv.mod_revision).or_insert(received);
            *first = received.min(*first);
        }
    }
    seen
}
