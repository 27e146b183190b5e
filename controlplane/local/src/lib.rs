//! The store in this process, as the API server sees it: no second copy of the objects, no messages between the two.
//!
//! # Invariants
//! - Those of every [`Store`].
//! - A request reads one applied view.
//! - A watch is a cursor in the store's own event log, and holds nothing else.
//! - Selectors use the store's index of terms, which the first such list starts to build.

mod indexed;
mod watch;

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt;
use keelson_api::AppState;
use keelson_api::backend::View;
use keelson_api::errors;
use keelson_apiserver::store::remote::failed;
use keelson_apiserver::store::steps::{self, Read, Step};
use keelson_apiserver::store::{
    At, Committed, Found, Keys, Lease, Pages, Range, Store, StoreError, StoredObject, Watch, Write, WriteOp,
    check_writes,
};
use keelson_mvcc::types::{
    Compare, CompareResult, CompareTarget, DeleteRange, KeyRange, KeyValue, OpReply, Put, RangeOptions,
    Revision, Txn, TxnOp,
};
use tonic::Status;

/// Keys read on the serving thread at most: some hundred microseconds.
const INLINE_KEYS_MAX: usize = 64;
/// Revisions whose changed keys are read on the serving thread at most; the same time. On a busy server hundreds pass between two
/// turns of the thread, and off the thread each request of a turn would read them again, where on it only the first does.
const INLINE_REVISIONS_MAX: u64 = 1024;

/// The [`Store`] of the member in this process. Cheap to clone.
#[derive(Clone)]
pub struct LocalStore {
    state: AppState,
}

impl LocalStore {
    /// The store of a member.
    pub fn new(state: AppState) -> LocalStore {
        LocalStore { state }
    }

    /// The view a read is answered from, and the revision it shows.
    async fn view(&self, at: At) -> Result<(Arc<dyn View>, u64), StoreError> {
        let view = self.state.view_in_process(at == At::Newest).await.map_err(|status| failed(&status, 0))?;
        let newest = number(view.revision());
        match at {
            At::NotOlderThan(requested) | At::Exactly(requested) if requested > newest => {
                Err(StoreError::FutureRevision { requested, newest })
            }
            At::Exactly(revision) => Ok((view, revision)),
            _ => Ok((view, newest)),
        }
    }
}

#[async_trait]
impl Store for LocalStore {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<StoredObject>>, StoreError> {
        let (view, revision) = self.view(at).await?;
        if let At::Exactly(_) = at {
            let from = Bytes::copy_from_slice(key.as_bytes());
            let only = Step { from, end: Bytes::new(), keys: 1, at };
            let read = read_step(&*view, only, revision).map_err(|status| failed(&status, revision));
            return Ok(Found { found: read?.items.pop(), revision });
        }
        let held = view.get(key.as_bytes()).map_err(|error| failed(&errors::from_read(error), revision))?;
        Ok(Found { found: held.map(to_stored), revision })
    }

    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
        // All steps read this view, so that writes made meanwhile cost them nothing.
        let (view, revision) = self.view(range.at).await?;
        let state = self.state.clone();
        let index_query = range.filter.as_ref().and_then(|filter| filter.index_query.clone());
        let read = move |step: Step| {
            let (view, state, index_query) = (view.clone(), state.clone(), index_query.clone());
            async move {
                let (is_short, member) = (step.keys <= INLINE_KEYS_MAX, state.clone());
                let read = move || {
                    let found = index_query
                        .map(|index_query| indexed::read(&member, &*view, &step, revision, &index_query));
                    match found.transpose()?.flatten() {
                        Some(read) => Ok(read),
                        None => read_step(&*view, step, revision),
                    }
                };
                let read = if is_short { read() } else { state.read_in_process(read).await };
                read.map_err(|status| failed(&status, revision))
            }
            .boxed()
        };
        steps::scan(range, read).await
    }

    async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError> {
        check_writes(&writes)?;
        let txn = Txn {
            compare: writes.iter().map(unchanged).collect(),
            failure: writes.iter().map(read_again).collect(),
            success: writes.into_iter().filter_map(to_op).collect(),
        };
        let answer = self.state.commit_in_process(txn).await;
        let (revision, reply) = answer.map_err(|status| failed(&status, 0))?;
        if reply.succeeded {
            return Ok(Committed::Done(number(revision)));
        }
        let held = |reply| match reply {
            OpReply::Range(read) => read.kvs.into_iter().next().map(to_stored),
            _ => None,
        };
        Ok(Committed::Conflict(reply.ops.into_iter().map(held).collect()))
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        watch::open(&self.state, &keys, after)
    }

    async fn changed(
        &self,
        keys: &Keys,
        after: u64,
        at: At,
    ) -> Result<Option<Found<Vec<Bytes>>>, StoreError> {
        let (view, revision) = self.view(at).await?;
        let range = KeyRange { key: Bytes::copy_from_slice(keys.start().as_bytes()), end: keys.end() };
        let read = move || view.changed(&range, signed(after)).map_err(errors::from_read);
        let is_short = revision.saturating_sub(after) <= INLINE_REVISIONS_MAX;
        let changed = if is_short { read() } else { self.state.read_in_process(read).await };
        let changed = changed.map_err(|status| failed(&status, revision))?;
        Ok(changed.map(|found| Found { found, revision }))
    }

    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError> {
        let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
        self.state.lease_in_process(seconds).await.map_err(|status| failed(&status, 0))
    }
}

/// Reads some keys as of a revision.
fn read_step(view: &dyn View, step: Step, revision: u64) -> Result<Read, Status> {
    let options = RangeOptions {
        range: KeyRange { key: step.from, end: step.end },
        limit: i64::try_from(step.keys).unwrap_or(i64::MAX),
        revision: read_revision(view, revision),
        ..RangeOptions::default()
    };
    let reply = view.range(&options).map_err(errors::from_read)?;
    let remaining = u64::try_from(reply.count).unwrap_or_default().saturating_sub(reply.kvs.len() as u64);
    let items: Vec<StoredObject> = reply.kvs.into_iter().map(to_stored).collect();
    let last = items.last().map(|items| items.key.clone());
    Ok(Read { last, items, remaining, is_over: false, revision })
}

/// The revision argument for a view: 0 for its own revision, which is cheaper.
fn read_revision(view: &dyn View, revision: u64) -> Revision {
    if number(view.revision()) == revision { 0 } else { signed(revision) }
}

/// The comparison that guards a write.
fn unchanged(write: &Write) -> Compare {
    Compare {
        range: KeyRange::single(Bytes::copy_from_slice(write.key.as_bytes())),
        result: CompareResult::Equal,
        target: CompareTarget::Mod(signed(write.mod_revision)),
    }
}

fn read_again(write: &Write) -> TxnOp {
    let range = KeyRange::single(Bytes::copy_from_slice(write.key.as_bytes()));
    TxnOp::Range(RangeOptions { range, ..RangeOptions::default() })
}

fn to_op(write: Write) -> Option<TxnOp> {
    let key = Bytes::from(write.key);
    Some(match write.op {
        WriteOp::Put(value, lease) => TxnOp::Put(Put { key, value, lease, ..Put::default() }),
        WriteOp::Delete => {
            TxnOp::DeleteRange(DeleteRange { range: KeyRange::single(key), ..DeleteRange::default() })
        }
        WriteOp::Compare => return None,
    })
}

fn to_stored(kv: KeyValue) -> StoredObject {
    StoredObject { key: kv.key, value: kv.value, revision: number(kv.mod_revision) }
}

fn number(revision: Revision) -> u64 {
    u64::try_from(revision).unwrap_or_default()
}

fn signed(revision: u64) -> Revision {
    Revision::try_from(revision).unwrap_or(Revision::MAX)
}
