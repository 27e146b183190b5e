//! A watch on an external store.
//!
//! # Invariants
//! - It requires a leader, so a member that is cut off from its quorum ends it instead of falling silent.
//! - When its member fails, it resumes on another after the last revision delivered.
//! - Progress is requested only from members whose version answers rightly; others send their periodic notifications.
//!
//! Source: k8s.io/apiserver `storage/etcd3/watcher.go`; etcd client/v3 `watch.go`.

use std::sync::Arc;

use bytes::Bytes;
use futures::channel::mpsc::{self, UnboundedSender};
use futures::{StreamExt, stream};
use keelson_proto::etcdserverpb::watch_client::WatchClient;
use keelson_proto::etcdserverpb::watch_request::RequestUnion;
use keelson_proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use keelson_proto::mvccpb::Event;
use keelson_proto::mvccpb::event::EventType;
use parking_lot::Mutex;
use tonic::{Status, Streaming};

use super::members::{Call, Fault, Leader, Member, Members};
use super::{RESPONSE_BYTES_MAX, failed, number, revision, to_stored};
use crate::store::{Change, Keys, StoreError, StoreEvent, Watch, until_error};

/// Resumptions in a row without an event, after which the watch ends rather than spin.
const RESUMPTIONS_MAX: usize = 8;

pub(super) async fn open(members: Arc<Members>, keys: Keys, after: u64) -> Result<Watch, StoreError> {
    let session = Session::open(&members, &keys, after).await?;
    let progress = Arc::new(Mutex::new(session.progress()));
    let watcher = Watcher { members, keys, after, session, progress: Arc::clone(&progress), resumptions: 0 };
    let events = stream::unfold(watcher, |mut watcher| async move {
        let events = watcher.next().await.unwrap_or_else(|error| vec![Err(error)]);
        Some((stream::iter(events), watcher))
    });
    let ask = move || {
        if let Some(requests) = &*progress.lock() {
            send(requests, RequestUnion::ProgressRequest(WatchProgressRequest {}));
        }
    };
    Ok(Watch { changes: until_error(events.flatten()), request_progress: Box::new(ask) })
}

struct Watcher {
    members: Arc<Members>,
    keys: Keys,
    /// All changes up to this revision are delivered.
    after: u64,
    session: Session,
    /// The request stream of the current session, if progress may be requested on it.
    progress: Arc<Mutex<Option<UnboundedSender<WatchRequest>>>>,
    resumptions: usize,
}

/// The stream to one member.
struct Session {
    member: Arc<Member>,
    /// Keeps the request stream open.
    requests: UnboundedSender<WatchRequest>,
    responses: Streaming<WatchResponse>,
    answers_progress: bool,
}

impl Watcher {
    /// The events of the next response.
    async fn next(&mut self) -> Result<Vec<Result<StoreEvent, StoreError>>, StoreError> {
        loop {
            let status = match self.session.responses.message().await {
                Ok(Some(response)) => return Ok(self.deliver(response)),
                Ok(None) => Status::unavailable("the store closed the watch"),
                Err(status) => status,
            };
            self.session.member.note_failure(&status);
            if Fault::of(&status).is_none() || self.resumptions == RESUMPTIONS_MAX {
                return Err(failed(&status, self.after));
            }
            self.resumptions += 1;
            self.session = Session::open(&self.members, &self.keys, self.after).await?;
            *self.progress.lock() = self.session.progress();
        }
    }

    /// A response holds whole revisions, since fragments are not asked for.
    fn deliver(&mut self, response: WatchResponse) -> Vec<Result<StoreEvent, StoreError>> {
        let events = to_events(response, self.after);
        if let Some(Ok(StoreEvent::Change(Change { revision, .. }) | StoreEvent::Progress(revision))) =
            events.last()
        {
            (self.after, self.resumptions) = (*revision, 0);
        }
        events
    }
}

impl Session {
    async fn open(members: &Members, keys: &Keys, after: u64) -> Result<Session, StoreError> {
        let create = WatchCreateRequest {
            key: Bytes::copy_from_slice(keys.start().as_bytes()),
            range_end: keys.end(),
            start_revision: number(after.saturating_add(1)),
            prev_kv: true,
            ..Default::default()
        };
        let opened =
            members.call(Call::Watch, |member, leader| Session::on(member, leader, create.clone())).await;
        opened.map_err(|status| failed(&status, after))
    }

    async fn on(member: Arc<Member>, leader: Leader, create: WatchCreateRequest) -> Result<Session, Status> {
        let answers_progress = member.answers_progress().await?;
        let (requests, sent) = mpsc::unbounded();
        let create = WatchCreateRequest { progress_notify: !answers_progress, ..create };
        send(&requests, RequestUnion::CreateRequest(create));
        let mut client =
            WatchClient::new(member.channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX);
        let responses = client.watch(leader.request(sent)).await?.into_inner();
        Ok(Session { member, requests, responses, answers_progress })
    }

    fn progress(&self) -> Option<UnboundedSender<WatchRequest>> {
        self.answers_progress.then(|| self.requests.clone())
    }
}

/// A closed stream shows in its responses.
fn send(requests: &UnboundedSender<WatchRequest>, request: RequestUnion) {
    let _ = requests.unbounded_send(WatchRequest { request_union: Some(request) });
}

/// The events of a watch response.
fn to_events(response: WatchResponse, after: u64) -> Vec<Result<StoreEvent, StoreError>> {
    if response.canceled {
        return vec![Err(match response.compact_revision {
            0 => StoreError::Failed(format!("the watch was cancelled: {}", response.cancel_reason)),
            oldest => StoreError::Compacted { requested: after, oldest: oldest.unsigned_abs() },
        })];
    }
    let reached = revision(response.header.as_ref());
    // A member that lags behind the watch has no progress to report.
    if response.events.is_empty() && !response.created && reached >= after {
        return vec![Ok(StoreEvent::Progress(reached))];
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
