//! Compaction of an external store, taking turns with its other API servers, upstream's included.
//!
//! The version of the key `compact_rev_key` counts the rounds. Once per interval each server tries to write the key at the version
//! that it saw last time. The one that succeeds compacts to the revision that it saw then, and the key's value announces it.
//!
//! # Invariants
//! - Only revisions that are at least one interval old are compacted.
//! - A server that finds that another has written the key since its last round does not compact.
//!
//! Source: k8s.io/apiserver `storage/etcd3/compact.go`.

use std::time::Duration;

use bytes::Bytes;
use keelson_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use keelson_proto::etcdserverpb::request_op::Request;
use keelson_proto::etcdserverpb::{CompactionRequest, Compare, PutRequest, RangeRequest, TxnRequest};

use super::members::Call;
use super::{Remote, failed, kv, number, operation, read_by, revision};
use crate::server::Ambient;
use crate::store::StoreError;

/// Outside `--etcd-prefix`, since all clusters of a store share its history.
const KEY: Bytes = Bytes::from_static(b"compact_rev_key");

/// One server's part in the compaction of a store.
#[derive(Debug)]
pub struct Compactor {
    store: Remote,
    /// The key's version at the last round.
    version: i64,
    /// The store's revision at the last round; 0 before the first.
    revision: u64,
}

impl Compactor {
    /// A compactor that has seen no round yet.
    pub fn new(store: Remote) -> Compactor {
        Compactor { store, version: 0, revision: 0 }
    }

    /// Runs a round after each interval, until it is dropped.
    pub async fn run(mut self, interval: Duration, ambient: &dyn Ambient) {
        loop {
            ambient.sleep(interval).await;
            match self.round().await {
                Ok(Some(revision)) => tracing::debug!(revision, "compacted the store"),
                Ok(None) => {}
                Err(error) => {
                    tracing::warn!(%error, "cannot compact the store of --etcd-servers; retrying later")
                }
            }
        }
    }

    /// Returns the revision that it compacted to, if it was this server's turn.
    ///
    /// # Errors
    /// The store is unavailable, or refuses the key or the compaction.
    pub async fn round(&mut self) -> Result<Option<u64>, StoreError> {
        let target = self.revision;
        let unchanged = Compare {
            result: CompareResult::Equal as i32,
            target: CompareTarget::Version as i32,
            key: KEY,
            target_union: Some(TargetUnion::Version(self.version)),
            ..Default::default()
        };
        let announce = PutRequest { key: KEY, value: target.to_string().into(), ..Default::default() };
        let request = TxnRequest {
            compare: vec![unchanged],
            success: vec![operation(Request::RequestPut(announce))],
            failure: vec![operation(Request::RequestRange(RangeRequest { key: KEY, ..Default::default() }))],
        };
        let reply = self.store.txn(request).await?;
        self.revision = revision(reply.header.as_ref());
        if !reply.succeeded {
            let current = reply.responses.into_iter().next().map(read_by).transpose()?.flatten();
            self.version = current.map_or(0, |current| current.version);
            return Ok(None);
        }
        self.version += 1;
        if target == 0 {
            return Ok(None);
        }
        let request = CompactionRequest { revision: number(target), physical: false };
        let compact = |channel, request| async move { kv(channel).compact(request).await };
        match self.store.call(Call::Write, request, compact).await.map_err(|status| failed(&status, target)) {
            Ok(_) => Ok(Some(target)),
            // The store's own automatic compaction was there first.
            Err(StoreError::Compacted { .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }
}
