//! A store behind etcd's protocol: Keelson's own, or a real etcd.
//!
//! # Invariants
//! - A write is one transaction that compares the revisions of its keys.
//! - A serializable read is never older than an earlier response, whichever member gave that.
//!
//! Source: etcd `api/etcdserverpb/rpc.proto`; k8s.io/apiserver `storage/storagebackend/factory/etcd3.go`.

mod compactor;
mod events_apart;
mod members;
mod watch;

pub use compactor::Compactor;
pub use events_apart::EventsApart;

use std::error::Error;
use std::iter::successors;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt;
use keelson_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use keelson_proto::etcdserverpb::kv_client::KvClient;
use keelson_proto::etcdserverpb::lease_client::LeaseClient;
use keelson_proto::etcdserverpb::request_op::Request;
use keelson_proto::etcdserverpb::response_op::Response;
use keelson_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RangeResponse, RequestOp,
    ResponseHeader, ResponseOp, TxnRequest, TxnResponse,
};
use keelson_proto::mvccpb::KeyValue;
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::steps::{self, Read};
use super::{
    At, Committed, Found, Keys, Lease, Pages, Range, Store, StoreError, StoredObject, Watch, Write, WriteOp,
    check_writes,
};
use crate::server::Ambient;
use members::{Call, Members};

/// The maximum size of a response; values may be large.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

/// A client of the members of one store.
#[derive(Clone, Debug)]
pub struct Remote {
    members: Arc<Members>,
    /// The highest revision of a read or a write so far.
    seen: Arc<AtomicU64>,
}

/// The HTTP/2 pings that find a dead connection. They are sent only while calls are open, as etcd demands.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Keepalive {
    /// The silence before a ping.
    pub time: Duration,
    /// The wait for its answer.
    pub timeout: Duration,
}

/// kube-apiserver's.
impl Default for Keepalive {
    fn default() -> Keepalive {
        Keepalive { time: Duration::from_secs(30), timeout: Duration::from_secs(10) }
    }
}

impl Keepalive {
    /// The endpoint with these pings.
    pub fn apply(self, endpoint: Endpoint) -> Endpoint {
        // All requests share a connection, and the unread events of a watch whose client is slow count against its window. The
        // library's has room for two such watches, the largest for a thousand.
        const WINDOW_BYTES: u32 = (1 << 31) - 1;
        endpoint
            .initial_connection_window_size(WINDOW_BYTES)
            .http2_keep_alive_interval(self.time)
            .keep_alive_timeout(self.timeout)
    }
}

impl Remote {
    /// A store whose members have these addresses, e.g. `http://127.0.0.1:2379`. Nothing is connected yet.
    ///
    /// # Errors
    /// A malformed address.
    pub fn new(addresses: &[String]) -> Result<Remote, tonic::transport::Error> {
        let mut members = Vec::new();
        for address in addresses {
            let endpoint = Keepalive::default().apply(Endpoint::from_shared(address.clone())?);
            members.push((address.clone(), endpoint.connect_lazy()));
        }
        Ok(Remote::of_members(members))
    }

    /// A store behind one channel.
    pub fn over(channel: Channel) -> Remote {
        Remote::of_members([(String::new(), channel)])
    }

    /// A store with a channel to each member; the URLs are for the log.
    pub fn of_members(members: impl IntoIterator<Item = (String, Channel)>) -> Remote {
        Remote { members: Arc::new(Members::new(members)), seen: Arc::default() }
    }

    /// Waits some seconds at most for a member that has a leader, so that the first call does not go to one that is cut off.
    pub async fn connect(&self, ambient: &dyn Ambient) {
        self.members.connect(ambient).await;
    }

    /// Probes the members until it is dropped, so that silent ones get no calls and recovered ones get their share again.
    pub async fn monitor(&self, ambient: &dyn Ambient) {
        self.members.monitor(ambient).await;
    }

    /// A unary call.
    async fn call<Q: Clone, A, F>(
        &self,
        call: Call,
        message: Q,
        send: impl Fn(Channel, tonic::Request<Q>) -> F,
    ) -> Result<A, Status>
    where
        F: Future<Output = Result<tonic::Response<A>, Status>>,
    {
        let sent = self
            .members
            .call(call, |member, leader| send(member.channel.clone(), leader.request(message.clone())));
        sent.await.map(tonic::Response::into_inner)
    }

    async fn txn(&self, request: TxnRequest) -> Result<TxnResponse, StoreError> {
        let send = |channel, request| async move { kv(channel).txn(request).await };
        let reply = self.call(Call::Write, request, send).await.map_err(|status| failed(&status, 0))?;
        self.seen.fetch_max(revision(reply.header.as_ref()), Ordering::Relaxed);
        Ok(reply)
    }

    async fn grant(&self, request: LeaseGrantRequest) -> Result<Lease, StoreError> {
        let send = |channel, request| async move { LeaseClient::new(channel).lease_grant(request).await };
        Ok(self.call(Call::Write, request, send).await.map_err(|status| failed(&status, 0))?.id)
    }

    /// A serializable read that reaches a lagging member is repeated as a linearizable one.
    async fn send_range(&self, request: RangeRequest) -> Result<RangeResponse, Status> {
        let send = |channel, request| async move { kv(channel).range(request).await };
        let seen = self.seen.load(Ordering::Relaxed);
        let mut response = self.call(Call::Read, request.clone(), send).await?;
        if request.serializable && revision(response.header.as_ref()) < seen {
            response = self.call(Call::Read, RangeRequest { serializable: false, ..request }, send).await?;
        }
        self.seen.fetch_max(revision(response.header.as_ref()), Ordering::Relaxed);
        Ok(response)
    }

    /// Reads a range at `at`.
    async fn range(&self, request: RangeRequest, at: At) -> Result<(RangeResponse, u64), StoreError> {
        let exactly = if let At::Exactly(revision) = at { revision } else { 0 };
        let request = RangeRequest { serializable: at == At::Any, revision: number(exactly), ..request };
        let response = self.send_range(request).await;
        let response = match response.map_err(|status| failed(&status, exactly)) {
            // etcd's error does not include the current revision.
            Err(StoreError::FutureRevision { requested, .. }) => {
                let newest = self.newest().await?;
                return Err(StoreError::FutureRevision { requested, newest });
            }
            response => response?,
        };
        let newest = revision(response.header.as_ref());
        match at {
            At::NotOlderThan(requested) if requested > newest => {
                Err(StoreError::FutureRevision { requested, newest })
            }
            At::Exactly(revision) => Ok((response, revision)),
            _ => Ok((response, newest)),
        }
    }

    async fn newest(&self) -> Result<u64, StoreError> {
        let any = RangeRequest { key: Bytes::from_static(b"\0"), count_only: true, ..Default::default() };
        let response = self.send_range(any).await.map_err(|status| failed(&status, 0))?;
        Ok(revision(response.header.as_ref()))
    }
}

#[async_trait]
impl Store for Remote {
    async fn read(&self, key: &str, at: At) -> Result<Found<Option<StoredObject>>, StoreError> {
        let request = RangeRequest { key: Bytes::copy_from_slice(key.as_bytes()), ..Default::default() };
        let (response, revision) = self.range(request, at).await?;
        Ok(Found { found: response.kvs.into_iter().next().map(to_stored), revision })
    }

    async fn scan(&self, range: Range) -> Result<Found<Pages>, StoreError> {
        let store = self.clone();
        let read = move |step: steps::Step| {
            let store = store.clone();
            async move {
                let limit = i64::try_from(step.keys).unwrap_or(i64::MAX);
                let request =
                    RangeRequest { key: step.from, range_end: step.end, limit, ..Default::default() };
                let (response, revision) = store.range(request, step.at).await?;
                let left = u64::try_from(response.count).unwrap_or_default();
                let left = left.saturating_sub(response.kvs.len() as u64);
                let stored: Vec<StoredObject> = response.kvs.into_iter().map(to_stored).collect();
                let last = stored.last().map(|stored| stored.key.clone());
                Ok(Read { last, items: stored, remaining: left, is_over: false, revision })
            }
            .boxed()
        };
        steps::scan(range, read).await
    }

    async fn commit(&self, writes: Vec<Write>) -> Result<Committed, StoreError> {
        check_writes(&writes)?;
        let request = TxnRequest {
            compare: writes.iter().map(unchanged).collect(),
            failure: writes.iter().map(|write| operation(read_again(write))).collect(),
            success: writes.into_iter().filter_map(to_request).map(operation).collect(),
        };
        let reply = self.txn(request).await?;
        if reply.succeeded {
            return Ok(Committed::Done(revision(reply.header.as_ref())));
        }
        let current = |response| read_by(response).map(|found| found.map(to_stored));
        reply.responses.into_iter().map(current).collect::<Result<_, _>>().map(Committed::Conflict)
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        watch::open(Arc::clone(&self.members), keys, after).await
    }

    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError> {
        self.grant(LeaseGrantRequest { id: 0, ttl: number(seconds) }).await
    }
}

fn kv(channel: Channel) -> KvClient<Channel> {
    KvClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX)
}

/// The value that a transaction's read of one key found.
fn read_by(response: ResponseOp) -> Result<Option<KeyValue>, StoreError> {
    match response.response {
        Some(Response::ResponseRange(read)) => Ok(read.kvs.into_iter().next()),
        _ => Err(StoreError::Failed("unexpected response to a range request in a txn".to_owned())),
    }
}

/// The comparison that guards a write.
fn unchanged(write: &Write) -> Compare {
    Compare {
        result: CompareResult::Equal as i32,
        target: CompareTarget::Mod as i32,
        key: Bytes::copy_from_slice(write.key.as_bytes()),
        target_union: Some(TargetUnion::ModRevision(number(write.mod_revision))),
        ..Default::default()
    }
}

fn read_again(write: &Write) -> Request {
    let key = Bytes::copy_from_slice(write.key.as_bytes());
    Request::RequestRange(RangeRequest { key, ..Default::default() })
}

fn to_request(write: Write) -> Option<Request> {
    let key = Bytes::from(write.key);
    Some(match write.op {
        WriteOp::Put(value, lease) => {
            Request::RequestPut(PutRequest { key, value, lease, ..Default::default() })
        }
        WriteOp::Delete => Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() }),
        WriteOp::Compare => return None,
    })
}

fn operation(request: Request) -> RequestOp {
    RequestOp { request: Some(request) }
}

fn to_stored(kv: KeyValue) -> StoredObject {
    StoredObject {
        key: kv.key,
        value: kv.value,
        revision: u64::try_from(kv.mod_revision).unwrap_or_default(),
    }
}

fn revision(header: Option<&ResponseHeader>) -> u64 {
    header.map_or(0, |header| u64::try_from(header.revision).unwrap_or_default())
}

fn number(revision: u64) -> i64 {
    i64::try_from(revision).unwrap_or(i64::MAX)
}

/// Converts a gRPC status. Compacted and future revisions are told apart by the message, as in every etcd client.
pub fn failed(status: &Status, requested: u64) -> StoreError {
    match (status.code(), describe(status).as_str()) {
        (Code::OutOfRange, text) if text.contains("compacted") => {
            StoreError::Compacted { requested, oldest: 0 }
        }
        (Code::OutOfRange, text) if text.contains("future") => {
            StoreError::FutureRevision { requested, newest: 0 }
        }
        (Code::Unavailable, text) if text.ends_with("no leader") => StoreError::NoLeader(text.to_owned()),
        (Code::Unavailable, text) if text.contains("timed out") => StoreError::Timeout(text.to_owned()),
        (_, text) => StoreError::Failed(text.to_owned()),
    }
}

/// The message of a status, with the innermost cause: the transport's own message is as short as `http2 error`.
fn describe(status: &Status) -> String {
    let cause = successors(status.source(), |&cause| cause.source()).last().map(ToString::to_string);
    match cause.filter(|cause| !status.message().contains(cause)) {
        Some(cause) => format!("{}: {cause}", status.message()),
        None => status.message().to_owned(),
    }
}
