//! Events in a store of their own: `--etcd-servers-overrides=/events#...`.
//!
//! Other resources cannot be moved. Authorization, allocation and admission read several of them at one revision, and a leader's
//! Lease is compared in the transaction that it guards.
//!
//! # Invariants
//! - Events have the keys that kube-apiserver gives them there, and the revisions of their store.
//! - The conditions and the quota charge of an Event's write are committed just before it, not atomically with it.
//!
//! Source: k8s.io/apiserver `server/storage/storage_factory.go`.

use async_trait::async_trait;
use keelson_proto::etcdserverpb::lease_client::LeaseClient;
use keelson_proto::etcdserverpb::{LeaseGrantRequest, LeaseTimeToLiveRequest};

use super::members::Call;
use super::{Remote, failed};
use crate::store::{
    At, Committed, Found, Keys, Lease, Pages, Range, Store, StoreError, StoredObject, Watch, Write, WriteOp,
    check_writes,
};

/// Two stores as one.
#[derive(Debug)]
pub struct EventsApart {
    main: Remote,
    events: Remote,
    /// The prefix of the Events' keys.
    folder: String,
}

impl EventsApart {
    /// `prefix` is that of `--etcd-prefix`.
    pub fn new(main: Remote, events: Remote, prefix: &str) -> EventsApart {
        EventsApart { main, events, folder: format!("/{}/events/", prefix.trim_matches('/')) }
    }

    fn is_event(&self, key: &str) -> bool {
        key.starts_with(&self.folder)
    }

    fn store_of(&self, key: &str) -> &Remote {
        if self.is_event(key) { &self.events } else { &self.main }
    }

    /// Commits writes that all belong to one store.
    async fn commit_in_one(&self, writes: Vec<Write>) -> Result<Committed, StoreError> {
        if !writes.first().is_some_and(|write| self.is_event(&write.key)) {
            return self.main.commit(writes).await;
        }
        match self.events.commit(writes.clone()).await {
            Err(StoreError::Failed(why)) if why.ends_with("requested lease not found") => {
                for write in &writes {
                    if let WriteOp::Put(_, lease) = write.op {
                        self.copy_lease(lease).await?;
                    }
                }
                self.events.commit(writes).await
            }
            committed => committed,
        }
    }

    /// Grants a lease of the main store in the Events' store too: [`Store::lease`] does not say which keys it is for.
    async fn copy_lease(&self, id: Lease) -> Result<(), StoreError> {
        let ask =
            |channel, request| async move { LeaseClient::new(channel).lease_time_to_live(request).await };
        let lease = self.main.call(Call::Read, LeaseTimeToLiveRequest { id, keys: false }, ask).await;
        let ttl = lease.map_err(|status| failed(&status, 0))?.granted_ttl;
        if ttl <= 0 {
            return Ok(());
        }
        match self.events.grant(LeaseGrantRequest { id, ttl }).await {
            Err(StoreError::Failed(why)) if why.ends_with("lease already exists") => Ok(()),
            granted => granted.map(drop),
        }
    }
}

#[async_trait]
impl Store for EventsApart {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<StoredObject>>, StoreError> {
        self.store_of(key).read(key, at).await
    }

    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
        self.store_of(range.keys.start()).scan(range).await
    }

    /// The first write is that of the object, whose store gives the revision.
    async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError> {
        let is_event = writes.first().is_some_and(|write| self.is_event(&write.key));
        let is_own = |write: &Write| self.is_event(&write.key) == is_event;
        if writes.iter().all(is_own) {
            return self.commit_in_one(writes).await;
        }
        check_writes(&writes)?;
        let (own, others): (Vec<_>, Vec<_>) = writes.iter().cloned().partition(is_own);
        if let Committed::Done(_) = self.commit_in_one(others).await?
            && let done @ Committed::Done(_) = self.commit_in_one(own).await?
        {
            return Ok(done);
        }
        let mut current = Vec::with_capacity(writes.len());
        for write in &writes {
            current.push(self.get(&write.key).await?.found);
        }
        Ok(Committed::Conflict(current))
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        self.store_of(keys.start()).watch(keys, after).await
    }

    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError> {
        self.main.lease(seconds).await
    }
}
