//! Read-your-writes for controllers: checked before they create, update or delete the objects of an owner.
//!
//! # Invariants
//! - A controller acts only on a cache that has its own writes, however late the watch is; expectations never expire.
//! - A new leader's first action for an owner follows a live list, so the previous leader's writes are known too.
//! - Pending writes are rechecked by a live list, since an object can be created and deleted while the watch is down.
//!
//! Source: k8s.io/kubernetes `pkg/controller/util/consistency`; it takes the place of `ControllerExpectations`, too.

use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{Metadata, Uid, View};
use keelson_client::{ApiError, Cache, Client, Clock, Selector};
use parking_lot::Mutex;
use serde_json::Value;

use crate::pod_control::may_have_succeeded;

/// After this time pending writes are rechecked against the API server.
pub(crate) const RECHECKED_AFTER: Duration = Duration::from_secs(10);

pub(crate) struct ConsistencyStore<T> {
    client: Client,
    clock: Arc<dyn Clock>,
    cache: Cache<T>,
    owners: Mutex<HashMap<Uid, Expectations>>,
}

/// Writes that the cache has not observed yet.
#[derive(Debug, Default)]
struct Expectations {
    /// Whether `writes` is complete, as confirmed by a live list.
    is_known: bool,
    since: Duration,
    writes: Vec<Write>,
}

/// A change of one object.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Write {
    /// Created or updated at this resource version.
    Applied(Arc<str>, u64),
    /// Deleted or terminating.
    Deleted(Arc<str>, Uid),
}

/// Whether a cache has observed a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Observed {
    Yes,
    NotYet,
    /// The cache is newer but lacks the write: the object was deleted again, or a relist is under way.
    Unclear,
}

impl Write {
    fn observed<T: View>(&self, owner: &Metadata, cache: &Cache<T>) -> Observed {
        match self {
            Write::Applied(name, revision) => match cache.get(&owner.namespace, name) {
                Some(known) if known.metadata().resource_version >= *revision => Observed::Yes,
                _ if cache.revision() >= *revision => Observed::Unclear,
                _ => Observed::NotYet,
            },
            Write::Deleted(name, uid) => {
                let is_there = |known: &Metadata| {
                    let is_owned = known.controller().is_some_and(|by| by.uid == owner.uid);
                    known.uid == *uid && is_owned && !known.is_deleting()
                };
                match cache.get(&owner.namespace, name) {
                    Some(known) if is_there(known.metadata()) => Observed::NotYet,
                    _ => Observed::Yes,
                }
            }
        }
    }
}

impl<T: View> ConsistencyStore<T> {
    /// A store for what is written as `client` and seen in `cache`.
    pub(crate) fn new(client: &Client, clock: &Arc<dyn Clock>, cache: &Cache<T>) -> ConsistencyStore<T> {
        let (client, clock, cache) = (client.clone(), Arc::clone(clock), cache.clone());
        ConsistencyStore { client, clock, cache, owners: Mutex::default() }
    }

    /// Something was written for an owner.
    pub(crate) fn wrote(&self, owner: &Uid, write: Write) {
        let mut owners = self.owners.lock();
        let expectations = owners.entry(owner.clone()).or_default();
        if expectations.writes.is_empty() {
            expectations.since = self.clock.uptime();
        }
        expectations.writes.push(write);
    }

    /// Notes the outcome of a creation or update for an owner.
    pub(crate) fn applied(&self, owner: &Uid, response: &Result<Value, ApiError>) {
        match response {
            Ok(stored) => {
                let text = |field: &str| stored["metadata"][field].as_str().unwrap_or_default();
                let version = text("resourceVersion").parse().unwrap_or_default();
                self.wrote(owner, Write::Applied(text("name").into(), version));
            }
            Err(error) if may_have_succeeded(error) => self.invalidate(owner),
            Err(_) => {}
        }
    }

    /// Forces a live list before the next action, since a write's response was lost.
    pub(crate) fn invalidate(&self, owner: &Uid) {
        self.owners.lock().entry(owner.clone()).or_default().is_known = false;
    }

    /// The owner is gone.
    pub(crate) fn clear(&self, owner: &Uid) {
        self.owners.lock().remove(owner);
    }

    /// Whether the cache has everything that was written for an owner, whose objects `selector` matches. If not, the event of the
    /// write requeues the owner, or [`RECHECKED_AFTER`] does.
    pub(crate) async fn ensure_ready(&self, owner: &Metadata, selector: &Selector) -> Result<bool, ApiError> {
        let now = self.clock.uptime();
        if let Some(expectations) =
            self.owners.lock().get_mut(&owner.uid).filter(|expectations| expectations.is_known)
        {
            let mut is_clear = true;
            expectations.writes.retain(|write| {
                let observed = write.observed(owner, &self.cache);
                is_clear &= observed != Observed::Unclear;
                observed != Observed::Yes
            });
            if expectations.writes.is_empty() {
                return Ok(true);
            }
            if is_clear && now < expectations.since + RECHECKED_AFTER {
                return Ok(false);
            }
        }
        let listed = self.list_live(owner, selector).await?;
        let writes = self.missed(owner, selector, &listed);
        let is_ready = writes.is_empty();
        self.owners.lock().insert(owner.uid.clone(), Expectations { is_known: true, since: now, writes });
        Ok(is_ready)
    }

    /// The objects that a selector matches in an owner's namespace, from the API server.
    pub(crate) async fn list_live(
        &self,
        owner: &Metadata,
        selector: &Selector,
    ) -> Result<Vec<Metadata>, ApiError> {
        let written = selector.to_string().replace(' ', "%20");
        self.client.list_metadata(&format!("{}?labelSelector={written}", T::path(&owner.namespace, ""))).await
    }

    /// Writes for an owner that the cache has not seen. `listed` has the objects that its selector matches, and is no older than
    /// any write.
    fn missed(&self, owner: &Metadata, selector: &Selector, listed: &[Metadata]) -> Vec<Write> {
        let own = listed.iter().filter(|object| object.controller().is_some_and(|by| by.uid == owner.uid));
        let applied = own.map(|object| Write::Applied(Arc::clone(&object.name), object.resource_version));
        let known = self.cache.controlled_by(&owner.uid);
        let known = known.iter().map(|object| object.metadata());
        let there: HashSet<&Uid> = listed.iter().map(|object| &object.uid).collect();
        // Terminal pods keep their owner reference even if their labels change.
        let gone = known
            .filter(|known| selector.matches(|name| known.labels.get(name)) && !there.contains(&known.uid));
        let gone = gone.map(|known| Write::Deleted(Arc::clone(&known.name), known.uid.clone()));
        let missed = |write: &Write| write.observed(owner, &self.cache) != Observed::Yes;
        applied.chain(gone).filter(missed).collect()
    }
}
