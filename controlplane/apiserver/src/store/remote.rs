//! A store behind etcd's protocol: Keelson's own, or a real etcd.
//!
//! # Invariants
//! - A write is one transaction that compares the revisions of its keys.
//!
//! Source: etcd `api/etcdserverpb/rpc.proto`.

use async_trait::async_trait;
use bytes::Bytes;
use futures::channel::mpsc;
use futures::{FutureExt, StreamExt, stream};
use keelson_proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use keelson_proto::etcdserverpb::kv_client::KvClient;
use keelson_proto::etcdserverpb::lease_client::LeaseClient;
use keelson_proto::etcdserverpb::request_op::Request;
use keelson_proto::etcdserverpb::response_op::Response;
use keelson_proto::etcdserverpb::watch_client::WatchClient;
use keelson_proto::etcdserverpb::watch_request::RequestUnion;
use keelson_proto::etcdserverpb::{
    Compare, DeleteRangeRequest, LeaseGrantRequest, PutRequest, RangeRequest, RangeResponse, RequestOp,
    ResponseHeader, ResponseOp, TxnRequest, WatchCreateRequest, WatchProgressRequest, WatchRequest,
    WatchResponse,
};
use keelson_proto::mvccpb::event::EventType;
use keelson_proto::mvccpb::{Event, KeyValue};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};

use super::steps::{self, Read};
use super::{
    At, Change, Committed, Found, Keys, Lease, Pages, Range, Store, StoreError, StoreEvent, StoredObject,
    Watch, Write, WriteOp, check_writes, until_error,
};

/// The maximum size of a response; values may be large.
const RESPONSE_BYTES_MAX: usize = 1 << 30;

#[derive(Clone, Debug)]
pub struct Remote {
    client: KvClient<Channel>,
    watches: WatchClient<Channel>,
    leases: LeaseClient<Channel>,
}

impl Remote {
    /// A store at one of several addresses, e.g. `http://127.0.0.1:2379`. Nothing is connected yet.
    ///
    /// # Errors
    /// A malformed address.
    pub fn new(addresses: &[String]) -> Result<Remote, tonic::transport::Error> {
        let endpoints: Result<Vec<_>, _> = addresses.iter().cloned().map(Endpoint::from_shared).collect();
        Ok(Remote::over(Channel::balance_list(endpoints?.into_iter())))
    }

    /// A store behind a channel that is configured with its endpoints and TLS.
    pub fn over(channel: Channel) -> Remote {
        let watches = WatchClient::new(channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX);
        let leases = LeaseClient::new(channel.clone());
        let client = KvClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
        Remote { client, watches, leases }
    }

    /// Reads a range at `at`.
    async fn range(&self, request: RangeRequest, at: At) -> Result<(RangeResponse, u64), StoreError> {
        let exactly = if let At::Exactly(revision) = at { revision } else { 0 };
        let request = RangeRequest { serializable: at == At::Any, revision: number(exactly), ..request };
        let response = self.client.clone().range(request).await;
        let response = match response.map_err(|status| failed(&status, exactly)) {
            // etcd's error does not include the current revision.
            Err(StoreError::FutureRevision { requested, .. }) => {
                let newest = self.newest().await?;
                return Err(StoreError::FutureRevision { requested, newest });
            }
            response => response?.into_inner(),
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
        let response = self.client.clone().range(any).await.map_err(|status| failed(&status, 0))?;
        Ok(revision(response.into_inner().header.as_ref()))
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
        let reply = self.client.clone().txn(request).await.map_err(|status| failed(&status, 0))?.into_inner();
        if reply.succeeded {
            return Ok(Committed::Done(revision(reply.header.as_ref())));
        }
        let current = |response: ResponseOp| match response.response {
            Some(Response::ResponseRange(read)) => Ok(read.kvs.into_iter().next().map(to_stored)),
            _ => Err(StoreError::Failed("unexpected response to a range request in a txn".to_owned())),
        };
        reply.responses.into_iter().map(current).collect::<Result<_, _>>().map(Committed::Conflict)
    }

    async fn watch(&self, keys: Keys, after: u64) -> Result<Watch, StoreError> {
        let create = WatchCreateRequest {
            key: Bytes::copy_from_slice(keys.start().as_bytes()),
            range_end: keys.end(),
            start_revision: number(after.saturating_add(1)),
            prev_kv: true,
            ..Default::default()
        };
        let request = |union| WatchRequest { request_union: Some(union) };
        // The event stream holds a sender too, which keeps the request stream open for as long as it lives.
        let (requests, sent) = mpsc::unbounded();
        let _ = requests.unbounded_send(request(RequestUnion::CreateRequest(create)));
        let events =
            self.watches.clone().watch(sent).await.map_err(|status| failed(&status, after))?.into_inner();
        let open = requests.clone();
        let events = events.flat_map(move |response| {
            let _ = &open;
            stream::iter(match response {
                Ok(response) => to_events(response, after),
                Err(status) => vec![Err(failed(&status, after))],
            })
        });
        let ask = move || {
            let progress = RequestUnion::ProgressRequest(WatchProgressRequest {});
            let _ = requests.unbounded_send(request(progress));
        };
        Ok(Watch { changes: until_error(events), request_progress: Box::new(ask) })
    }

    async fn lease(&self, seconds: u64) -> Result<Lease, StoreError> {
        let request = LeaseGrantRequest { id: 0, ttl: number(seconds) };
        let granted = self.leases.clone().lease_grant(request).await.map_err(|status| failed(&status, 0))?;
        Ok(granted.into_inner().id)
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

/// The events of a watch response.
fn to_events(response: WatchResponse, after: u64) -> Vec<Result<StoreEvent, StoreError>> {
    if response.canceled {
        return vec![Err(match response.compact_revision {
            0 => StoreError::Failed(format!("the watch was cancelled: {}", response.cancel_reason)),
            oldest => StoreError::Compacted { requested: after, oldest: oldest.unsigned_abs() },
        })];
    }
    if response.events.is_empty() && !response.created {
        return vec![Ok(StoreEvent::Progress(revision(response.header.as_ref())))];
    }
    response.events.into_iter().map(|event| change(event, after).map(StoreEvent::Change)).collect()
}

fn change(event: Event, after: u64) -> Result<Change, StoreError> {
    let now = event.kv.unwrap_or_default();
    let is_put = event.r#type == EventType::Put as i32;
    let is_new = is_put && now.create_revision == now.mod_revision;
    if event.prev_kv.is_none() && !is_new {
        // The previous value is already compacted, so it is unknown which watchers the change concerns.
        return Err(StoreError::Compacted { requested: after, oldest: 0 });
    }
    let now = to_stored(now);
    Ok(Change { revision: now.revision, now: is_put.then_some(now), before: event.prev_kv.map(to_stored) })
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
    match (status.code(), status.message()) {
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
