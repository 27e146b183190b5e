//! Follows the stored objects of one resource for a controller: one list, then a watch.
//!
//! # Invariants
//! - Changes are delivered in the order of their revisions, so the controllers of several servers see one order.
//! - The list after a broken watch delivers only the objects that differ.
//!
//! Cost: a name and a revision per object. Nothing is decoded here.
//!
//! Source: client-go `tools/cache/reflector.go`.

use std::collections::BTreeMap;
use std::mem;
use std::time::Duration;

use futures::{FutureExt, StreamExt};

use crate::StatusError;
use crate::rest::from_store_error;
use crate::server::Server;
use crate::store::{Found, Keys, Range, StoreError, StoreEvent, StoredObject, Watch};

/// The delay between the end of a watch and the next list.
const RELIST_DELAY: Duration = Duration::from_millis(100);

pub(crate) struct Reflector {
    prefix: &'static str,
    /// The last revision received of each existing object.
    revisions: BTreeMap<String, u64>,
    /// None if a list is due.
    watch: Option<Watch>,
    /// Received and not yet taken.
    deltas: Vec<Delta>,
}

/// A change of one object.
pub(crate) struct Delta {
    pub(crate) name: String,
    /// None after a deletion.
    pub(crate) stored: Option<StoredObject>,
    /// Whether it comes from a list, and so may be old.
    pub(crate) is_listed: bool,
}

impl Reflector {
    /// Follows the cluster-scoped objects under a key prefix.
    pub(crate) fn new(prefix: &'static str) -> Reflector {
        Reflector { prefix, revisions: BTreeMap::new(), watch: None, deltas: Vec::new() }
    }

    /// The changes that have arrived since the last call; at first, all objects.
    ///
    /// # Errors
    /// The store failed. No change is lost.
    pub(crate) async fn take(&mut self, server: &Server) -> Result<Vec<Delta>, StatusError> {
        if self.watch.is_none() {
            self.list_and_watch(server).await.map_err(|error| from_store_error(&error))?;
        }
        while let Some(event) = self.watch.as_mut().and_then(|watch| watch.changes.next().now_or_never()) {
            self.receive(event);
        }
        Ok(mem::take(&mut self.deltas))
    }

    /// Completes when [`Self::take`] is due. Cancel safe.
    pub(crate) async fn changed(&mut self, server: &Server) {
        while self.deltas.is_empty() {
            let Some(watch) = &mut self.watch else { return server.ambient.sleep(RELIST_DELAY).await };
            let event = watch.changes.next().await;
            self.receive(event);
        }
    }

    async fn list_and_watch(&mut self, server: &Server) -> Result<(), StoreError> {
        let keys = Keys::Prefix(self.prefix.to_owned());
        let Found { found: mut page, revision } = server.store.list(Range::of(keys.clone())).await?;
        self.watch = Some(server.store.watch(keys, revision).await?);
        page.items.sort_by_key(|stored| stored.revision);
        let mut before = mem::take(&mut self.revisions);
        for stored in page.items {
            let name = self.name(&stored.key);
            self.revisions.insert(name.clone(), stored.revision);
            if before.remove(&name) != Some(stored.revision) {
                self.deltas.push(Delta { name, stored: Some(stored), is_listed: true });
            }
        }
        self.deltas.extend(before.into_keys().map(|name| Delta { name, stored: None, is_listed: true }));
        Ok(())
    }

    fn receive(&mut self, event: Option<Result<StoreEvent, StoreError>>) {
        match event {
            Some(Ok(StoreEvent::Change(change))) => {
                let name = self.name(change.key());
                match &change.now {
                    Some(stored) => self.revisions.insert(name.clone(), stored.revision),
                    None => self.revisions.remove(&name),
                };
                self.deltas.push(Delta { name, stored: change.now, is_listed: false });
            }
            Some(Ok(StoreEvent::Progress(_))) => {}
            Some(Err(_)) | None => self.watch = None,
        }
    }

    fn name(&self, key: &[u8]) -> String {
        String::from_utf8_lossy(key.get(self.prefix.len()..).unwrap_or_default()).into_owned()
    }
}
