//! RangeStream: one range in several messages, all read at one revision.
//!
//! # Invariants
//! - All messages show one revision, by a view that is held or by reading the past.
//! - A compaction in between is noticed and ends the stream (rule 11).
//! - Only the last message has a header, a count and `more`.
//! - Rows are encoded where they are read, once, and the next ones when the connection asks for them.
//! - With a sort target the rows are those of Range, read at once. etcd sorts each chunk and continues behind its last key,
//!   so that beyond one chunk it repeats and skips keys.
//!
//! Source: etcd 3.7 `server/etcdserver/v3_server.go` (`rangeStream`, `adjustChunkLimit`).

use std::convert::Infallible;
use std::ops::ControlFlow;
use std::pin::Pin;
use std::sync::Arc;

use bytes::Bytes;
use futures::{Stream, stream};
use http::{Extensions, HeaderMap, Request, Response};
use keelson_mvcc::KeyValueRef;
use keelson_mvcc::auth::Access;
use keelson_mvcc::types::{KeyRange, KeyValue, RangeOptions, ReadError, Revision};
use keelson_proto::etcdserverpb::range_request::SortTarget;
use keelson_proto::etcdserverpb::{RangeRequest, RangeResponse, RangeStreamResponse, ResponseHeader};
use prost::Message;
use prost::encoding::{encode_varint, encoded_len_varint};
use tonic::{Status, body::Body};

use super::one_message::{self, PREFIX_BYTES};
use super::pieces::{Pieces, Rest};
use super::range::put_row;
use super::unary::receive;
use crate::{
    backend::View,
    call::OnLearner,
    convert, errors,
    state::{AppState, Size},
    validate,
};

/// Where the method is served.
pub(super) const PATH: &str = "/etcdserverpb.KV/RangeStream";

/// Keys in the first message.
const FIRST_CHUNK_KEYS: usize = 10;
/// Room in front of the rows: gRPC's prefix, the tag and length of the response, its header.
const FRONT_BYTES: usize = 64;
/// Tag of `RangeStreamResponse.range_response`.
const RANGE_RESPONSE: u8 = 1 << 3 | 2;

/// Answers a request; never fails, as an error is a response too.
pub(super) async fn call<B>(state: AppState, request: Request<B>) -> Result<Response<Body>, Infallible>
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>> + Send + 'static,
{
    let answer = async {
        let (parts, request) = receive(&state, request).await?;
        let cursor = begin(&state, &parts.headers, &parts.extensions, request).await?;
        Ok(one_message::response(Pieces::new(state, cursor)))
    };
    Ok(answer.await.unwrap_or_else(|status: Status| status.into_http()))
}

/// Checks the request and takes the view it is answered from.
pub(super) async fn begin(
    state: &AppState,
    headers: &HeaderMap,
    extensions: &Extensions,
    request: RangeRequest,
) -> Result<Cursor, Status> {
    let (call, _) = state.admit_stream(headers, extensions, OnLearner::Refused)?;
    validate::range_stream(&request)?;
    if !request.serializable {
        state.linearize(&call).await?;
    }
    let (view, caller) = state.reader(&call).await?;
    let range = KeyRange { key: convert::owned(&request.key), end: convert::owned(&request.range_end) };
    view.auth().check(caller.as_ref(), Access::Read, &range).map_err(errors::from_auth)?;
    let sorted = if request.sort_target() == SortTarget::Key || request.count_only {
        None
    } else {
        let (view, options) = (view.clone(), convert::range(request.clone()));
        let reply =
            state.read_blocking(Size::Long, move || view.range(&options).map_err(errors::from_read)).await?;
        Some(Sorted { rows: reply.kvs.into_iter(), count: reply.count, more: reply.more })
    };
    Ok(Cursor {
        range,
        sorted,
        header: state.header(view.revision()),
        at: if request.revision > 0 { At::Past(request.revision) } else { At::Held(view) },
        judged_at: caller.map(|caller| caller.auth_revision),
        keys_only: request.keys_only,
        count_only: request.count_only,
        left: usize::try_from(request.limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX),
        chunk_keys: FIRST_CHUNK_KEYS,
        room_bytes: 0,
        sent: 0,
    })
}

/// The stream of the trait that tonic generates.
pub(super) type RangeMessages = Pin<Box<dyn Stream<Item = Result<RangeStreamResponse, Status>> + Send>>;

/// The messages of a stream, for a caller who comes past the router.
pub(super) fn messages(state: AppState, cursor: Cursor) -> RangeMessages {
    Box::pin(stream::try_unfold(Some(cursor), move |cursor| {
        let state = state.clone();
        async move {
            let Some(cursor) = cursor else { return Ok(None) };
            let reader = state.clone();
            let (piece, rest) = state.read_blocking(Cursor::SIZE, move || cursor.piece(&reader)).await?;
            let message = RangeStreamResponse::decode(&piece[PREFIX_BYTES..]).expect("encoded here");
            Ok(Some((message, rest)))
        }
    }))
}

/// What the rows are read from.
enum At {
    /// The view that was the newest when the stream began.
    Held(Arc<dyn View>),
    /// A revision that was asked for, in whatever view is the newest.
    Past(Revision),
}

/// The unsent part of a range that is sorted by another target than the key.
struct Sorted {
    rows: std::vec::IntoIter<KeyValue>,
    count: i64,
    more: bool,
}

/// Where the stream stands.
pub(super) struct Cursor {
    range: KeyRange,
    sorted: Option<Sorted>,
    at: At,
    header: ResponseHeader,
    /// Auth revision at which the caller was allowed to read the range, while authentication is on.
    judged_at: Option<u64>,
    keys_only: bool,
    count_only: bool,
    /// Keys still wanted.
    left: usize,
    chunk_keys: usize,
    /// A guess of what the next rows need.
    room_bytes: usize,
    sent: i64,
}

/// Rows, encoded behind room for what stands in front of them.
struct Chunk {
    bytes: Vec<u8>,
    rows: usize,
    /// Key of the first row behind them.
    next: Option<Vec<u8>>,
}

impl Rest for Cursor {
    const SIZE: Size = Size::Short;

    fn piece(mut self, state: &AppState) -> Result<(Bytes, Option<Self>), Status> {
        let newest = state.view();
        // As etcd ends a stream whose caller may have lost the right meanwhile.
        if self.judged_at.is_some_and(|revision| revision != newest.auth().revision()) {
            return Err(errors::AUTH_OLD_REVISION.into());
        }
        if self.count_only {
            let count = self.count(&*newest)?;
            return Ok((self.last(Chunk::with_room(0), count, false)?, None));
        }
        if let Some(sorted) = self.sorted.take() {
            check_compaction(&*newest, self.revision())?;
            return self.sorted_piece(sorted, state);
        }
        let chunk = self.read(&*newest)?;
        self.sent += chunk.rows as i64;
        self.left -= chunk.rows;
        let Some(next) = chunk.next.clone() else {
            let count = self.sent;
            return Ok((self.last(chunk, count, false)?, None));
        };
        self.range.key = next.into();
        if self.left == 0 {
            let count = self.sent + self.count(&*newest)?;
            return Ok((self.last(chunk, count, true)?, None));
        }
        self.advance(chunk, state)
    }
}

impl Cursor {
    fn sorted_piece(mut self, mut sorted: Sorted, state: &AppState) -> Result<(Bytes, Option<Self>), Status> {
        let mut chunk = Chunk::with_room(self.room_bytes);
        sorted.rows.by_ref().take(self.chunk_keys).for_each(|row| chunk.push((&row).into()));
        if sorted.rows.as_slice().is_empty() {
            return Ok((self.last(chunk, sorted.count, sorted.more)?, None));
        }
        self.sorted = Some(sorted);
        self.advance(chunk, state)
    }

    /// Finishes a message that is not the last, and sizes the next one by it.
    fn advance(mut self, chunk: Chunk, state: &AppState) -> Result<(Bytes, Option<Self>), Status> {
        let bytes = chunk.bytes.len() - FRONT_BYTES;
        self.chunk_keys = next_chunk_keys(chunk.rows, bytes, state.options.request_bytes_max);
        self.room_bytes = bytes / chunk.rows.max(1) * self.chunk_keys;
        Ok((chunk.finish(&[], &[])?, Some(self)))
    }

    fn revision(&self) -> Revision {
        match &self.at {
            At::Held(view) => view.revision(),
            At::Past(revision) => *revision,
        }
    }

    /// The next rows.
    fn read(&self, newest: &dyn View) -> Result<Chunk, Status> {
        let limit = self.chunk_keys.min(self.left);
        let mut chunk = Chunk::with_room(self.room_bytes);
        match &self.at {
            At::Held(view) => {
                let row = &mut |row: KeyValueRef<'_>| chunk.row(row, limit);
                view.visit(&self.range, self.keys_only, row).map_err(errors::from_read)?;
                check_compaction(newest, view.revision())?;
            }
            At::Past(revision) => {
                let options = RangeOptions {
                    range: self.range.clone(),
                    limit: limit.saturating_add(1) as i64,
                    revision: *revision,
                    keys_only: self.keys_only,
                    ..Default::default()
                };
                let reply = newest.range(&options).map_err(errors::from_read)?;
                for row in &reply.kvs {
                    if chunk.row(row.into(), limit).is_break() {
                        break;
                    }
                }
            }
        }
        Ok(chunk)
    }

    /// Number of keys from here on.
    fn count(&self, newest: &dyn View) -> Result<i64, Status> {
        match &self.at {
            At::Held(view) => view.count(&self.range, 0),
            At::Past(revision) => newest.count(&self.range, *revision),
        }
        .map_err(errors::from_read)
    }

    fn last(&self, chunk: Chunk, count: i64, more: bool) -> Result<Bytes, Status> {
        let head = RangeResponse { header: Some(self.header), ..Default::default() }.encode_to_vec();
        let tail = RangeResponse { more, count, ..Default::default() }.encode_to_vec();
        chunk.finish(&head, &tail)
    }
}

/// A held view would answer from rows that a reader of the past no longer gets.
fn check_compaction(newest: &dyn View, revision: Revision) -> Result<(), Status> {
    let mark = newest.compacted();
    if mark > revision {
        return Err(errors::from_read(ReadError::Compacted { requested: revision, mark }));
    }
    Ok(())
}

impl Chunk {
    fn with_room(bytes: usize) -> Self {
        let mut room = Vec::with_capacity(FRONT_BYTES + bytes);
        room.resize(FRONT_BYTES, 0);
        Chunk { bytes: room, rows: 0, next: None }
    }

    /// Appends a row; the one behind the last is only remembered.
    fn row(&mut self, row: KeyValueRef<'_>, limit: usize) -> ControlFlow<()> {
        if self.rows == limit {
            self.next = Some(row.key.to_vec());
            return ControlFlow::Break(());
        }
        self.push(row);
        ControlFlow::Continue(())
    }

    fn push(&mut self, row: KeyValueRef<'_>) {
        self.rows += 1;
        put_row(row, row.encoded_len(), &mut self.bytes);
    }

    /// The whole message, `head` and `tail` being the encoded fields before and behind the rows.
    fn finish(mut self, head: &[u8], tail: &[u8]) -> Result<Bytes, Status> {
        self.bytes.extend_from_slice(tail);
        let response_bytes = head.len() + self.bytes.len() - FRONT_BYTES;
        let message_bytes = 1 + encoded_len_varint(response_bytes as u64) + response_bytes;
        let mut front = Vec::with_capacity(PREFIX_BYTES + FRONT_BYTES);
        one_message::put_prefix(message_bytes, &mut front)?;
        front.push(RANGE_RESPONSE);
        encode_varint(response_bytes as u64, &mut front);
        front.extend_from_slice(head);
        assert!(front.len() <= FRONT_BYTES, "a header is four numbers");
        let begin = FRONT_BYTES - front.len();
        self.bytes[begin..FRONT_BYTES].copy_from_slice(&front);
        Ok(Bytes::from(self.bytes).slice(begin..))
    }
}

/// Doubles small chunks and halves large ones; in between nothing changes, so that sizes near the target stay put.
fn next_chunk_keys(keys: usize, bytes: usize, bytes_target: usize) -> usize {
    if bytes < bytes_target / 2 {
        keys.saturating_mul(2)
    } else if bytes > bytes_target * 2 {
        (keys / 2).max(1)
    } else {
        keys
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chunks_grow_and_shrink_towards_the_target() {
        assert_eq!(next_chunk_keys(10, 49, 100), 20);
        assert_eq!(next_chunk_keys(10, 50, 100), 10);
        assert_eq!(next_chunk_keys(10, 200, 100), 10);
        assert_eq!(next_chunk_keys(10, 201, 100), 5);
        assert_eq!(next_chunk_keys(1, 201, 100), 1);
    }

    #[test]
    fn a_message_begins_right_before_its_rows() {
        let header = ResponseHeader {
            cluster_id: u64::MAX,
            member_id: u64::MAX,
            revision: i64::MAX,
            raft_term: u64::MAX,
        };
        for header in [None, Some(header)] {
            let row = KeyValueRef {
                key: b"k",
                value: b"v",
                create_revision: 1,
                mod_revision: 2,
                version: 3,
                lease: 4,
            };
            let mut chunk = Chunk::with_room(0);
            assert!(chunk.row(row, 1).is_continue());
            assert!(chunk.row(row, 1).is_break());
            let head = RangeResponse { header, ..Default::default() }.encode_to_vec();
            let tail = RangeResponse { count: 7, ..Default::default() }.encode_to_vec();
            let message = chunk.finish(&head, &tail).unwrap();
            assert_eq!(message[0], 0);
            assert_eq!(message[1..PREFIX_BYTES], (message.len() as u32 - PREFIX_BYTES as u32).to_be_bytes());
            let decoded = RangeStreamResponse::decode(&message[PREFIX_BYTES..]).unwrap();
            let response = decoded.range_response.unwrap();
            assert_eq!((response.header, response.kvs.len(), response.count), (header, 1, 7));
            assert_eq!(response.kvs[0].lease, 4);
        }
    }
}
