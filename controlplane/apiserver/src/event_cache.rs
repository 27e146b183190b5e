//! A cache of recent changes with their decoded objects and encoded events, shared between watches.
//!
//! # Invariants
//! - An object is encoded once per encoding and decoded at most once, however many watches see it.
//! - Memory is bounded by [`BYTES_MAX`]; the oldest changes are evicted first, and a slower watch encodes for itself.
//! - The changes of a resource are dropped as soon as it has only one watch.

use std::collections::{BTreeMap, HashMap};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use keelson_schema::Object;
use parking_lot::Mutex;

use crate::store::{Change, StoredObject};

/// Several times the batch that the store hands to a watch, so that in a burst every watch finds the first one's results.
const BYTES_MAX: usize = 16 << 20;
/// The overhead of a change besides its values.
const CHANGE_BYTES: usize = 512;
/// How much larger an object is once it is decoded, about.
const DECODED: usize = 8;

/// `F` identifies the encoding of an event.
pub(crate) struct EventCache<F> {
    changes: Mutex<Changes<F>>,
    /// The number of watches per resource: the controllers watch every resource, and most have no other watch.
    watches: Mutex<HashMap<&'static str, Arc<AtomicUsize>>>,
}

struct Changes<F> {
    /// By revision, key and folder.
    shared: BTreeMap<(u64, Bytes, &'static str), Entry<F>>,
    bytes: usize,
}

struct Entry<F> {
    shared: Arc<CachedChange<F>>,
    bytes: usize,
}

/// A change with its decoded objects and encoded events.
pub(crate) struct CachedChange<F> {
    pub(crate) change: Change,
    now: OnceLock<Option<Object>>,
    before: OnceLock<Option<Object>>,
    events: Mutex<Vec<(F, Bytes)>>,
}

/// A watch's handle on the cache.
pub(crate) struct Subscription<F> {
    cache: Arc<EventCache<F>>,
    folder: &'static str,
    /// The number of watches of the same resource.
    watches: Arc<AtomicUsize>,
}

impl<F> Default for EventCache<F> {
    fn default() -> EventCache<F> {
        let changes = Changes { shared: BTreeMap::new(), bytes: 0 };
        EventCache { changes: Mutex::new(changes), watches: Mutex::default() }
    }
}

impl<F> EventCache<F> {
    /// Begins to watch a folder below `/registry/`, or one version of what is in it.
    pub(crate) fn subscribe(self: &Arc<Self>, folder: &'static str) -> Subscription<F> {
        let watches = self.watches.lock().entry(folder).or_default().clone();
        watches.fetch_add(1, Ordering::Relaxed);
        Subscription { cache: self.clone(), folder, watches }
    }

    /// Adds to a change's size, evicting the oldest changes if needed.
    fn charge(&self, folder: &'static str, change: &Change, bytes: usize) {
        let mut changes = self.changes.lock();
        let Some(entry) = changes.shared.get_mut(&(change.revision, change.key().clone(), folder)) else {
            return;
        };
        entry.bytes += bytes;
        changes.bytes += bytes;
        changes.shrink();
    }
}

impl<F> Changes<F> {
    fn shrink(&mut self) {
        while self.bytes > BYTES_MAX
            && let Some((_, oldest)) = self.shared.pop_first()
        {
            self.bytes -= oldest.bytes;
        }
    }

    fn forget(&mut self, folder: &str) {
        self.shared.retain(|(_, _, known), _| *known != folder);
        self.bytes = self.shared.values().map(|entry| entry.bytes).sum();
    }
}

impl<F: PartialEq> Subscription<F> {
    /// The shared entry of a change.
    pub(crate) fn share(&self, change: Change) -> Arc<CachedChange<F>> {
        let shared = |change| {
            let (now, before, events) = (OnceLock::new(), OnceLock::new(), Mutex::default());
            Arc::new(CachedChange { change, now, before, events })
        };
        // Nobody to share with.
        if self.watches.load(Ordering::Relaxed) < 2 {
            return shared(change);
        }
        let mut changes = self.cache.changes.lock();
        let key = (change.revision, change.key().clone(), self.folder);
        if let Some(found) = changes.shared.get(&key) {
            return found.shared.clone();
        }
        let values = [&change.now, &change.before].into_iter().flatten().map(|stored| stored.value.len());
        let bytes = CHANGE_BYTES + values.sum::<usize>();
        let shared = shared(change);
        changes.shared.insert(key, Entry { shared: shared.clone(), bytes });
        changes.bytes += bytes;
        changes.shrink();
        shared
    }

    /// The encoded event of a change; calls `encode` on a miss.
    pub(crate) fn event<E>(
        &self,
        shared: &CachedChange<F>,
        form: F,
        encode: impl FnOnce() -> Result<Bytes, E>,
    ) -> Result<Bytes, E> {
        // Held while encoding, so that concurrent watches wait instead of encoding too.
        let mut events = shared.events.lock();
        if let Some((_, event)) = events.iter().find(|(known, _)| *known == form) {
            return Ok(event.clone());
        }
        let event = encode()?;
        events.push((form, event.clone()));
        drop(events);
        self.cache.charge(self.folder, &shared.change, event.len());
        Ok(event)
    }

    /// The old or new object of a change; calls `decode` on a miss.
    pub(crate) fn object<'a>(
        &self,
        shared: &'a CachedChange<F>,
        stored: &StoredObject,
        decode: impl FnOnce() -> Option<Object>,
    ) -> Option<&'a Object> {
        let is_now = shared.change.now.as_ref().is_some_and(|now| now.revision == stored.revision);
        let cell = if is_now { &shared.now } else { &shared.before };
        if cell.get().is_none() {
            cell.get_or_init(decode);
            self.cache.charge(self.folder, &shared.change, stored.value.len() * DECODED);
        }
        cell.get().and_then(Option::as_ref)
    }
}

impl<F> Drop for Subscription<F> {
    fn drop(&mut self) {
        if self.watches.fetch_sub(1, Ordering::Relaxed) == 2 {
            self.cache.changes.lock().forget(self.folder);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn change(revision: u64, bytes: usize) -> Change {
        let stored = StoredObject { key: "/registry/pods/k".into(), value: vec![0; bytes].into(), revision };
        Change { revision, now: Some(stored), before: None }
    }

    #[test]
    fn an_event_is_encoded_once_and_dropped_when_unshared() {
        let recent = Arc::<EventCache<u8>>::default();
        let (one, other) = (recent.subscribe("pods"), recent.subscribe("pods"));
        let mut made = 0;
        for (watch, form) in [(&one, 1), (&other, 1), (&other, 2), (&one, 2)] {
            let shared = watch.share(change(7, 10));
            let event = watch.event(&shared, form, || {
                made += 1;
                Ok::<_, ()>(Bytes::from(vec![form]))
            });
            assert_eq!(event, Ok(Bytes::from(vec![form])));
        }
        assert_eq!(made, 2, "once for each form");
        drop(other);
        assert!(recent.changes.lock().shared.is_empty());
        let _elsewhere = recent.subscribe("leases");
        one.share(change(8, 10));
        assert!(recent.changes.lock().shared.is_empty(), "who watches alone keeps nothing");
    }

    #[test]
    fn memory_is_bounded_and_the_oldest_go_first() {
        let recent = Arc::<EventCache<u8>>::default();
        let (one, _other) = (recent.subscribe("pods"), recent.subscribe("pods"));
        for revision in 1..=40 {
            let shared = one.share(change(revision, 1 << 19));
            drop(one.event(&shared, 1, || Ok::<_, ()>(vec![0; 1 << 19].into())));
        }
        let changes = recent.changes.lock();
        assert!(changes.bytes <= BYTES_MAX && changes.shared.len() > 10, "{}", changes.bytes);
        assert_eq!(changes.bytes, changes.shared.values().map(|entry| entry.bytes).sum::<usize>());
        assert_eq!(changes.shared.last_key_value().unwrap().0.0, 40);
    }
}
