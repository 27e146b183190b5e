//! Range, written by hand: its answers are the largest of all.
//!
//! # Invariants
//! - A range of many keys is read *and* encoded on the blocking pool, so that no serving thread ever copies a long list.
//! - The encoded message goes to the socket as it is.
//!
//! Unbounded lists are in `long_list`.
//!
//! Source: etcd `server/etcdserver/api/v3rpc/key.go`, `v3_server.go` (`Range`).

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Extensions, HeaderMap, Request, Response};
use keelson_mvcc::KeyValueRef;
use keelson_mvcc::auth::Access;
use keelson_mvcc::types::{KeyValue, RangeOptions, RangeReply, SortOrder, SortTarget};
use keelson_proto::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use prost::encoding::encode_varint;
use tonic::{Status, body::Body};

use super::long_list::{self, Measured};
use super::one_message::{self, OneMessage};
use super::unary::{encode, receive};
use crate::{
    backend::View,
    call::OnLearner,
    convert, errors,
    state::{AppState, Size},
    validate,
};

/// Where the method is served.
pub(super) const PATH: &str = "/etcdserverpb.KV/Range";

/// Keys read on the serving thread at most. With values of the largest size they are some 25 MB: a few milliseconds.
const KEYS_HERE: i64 = 16;
/// Ranges limited to so many keys do not wait behind unlimited ones.
const SHORT_KEYS: i64 = 1000;

/// Answers a request; never fails, as an error is a response too.
pub(super) async fn call<B>(state: AppState, request: Request<B>) -> Result<Response<Body>, Infallible>
where
    B: http_body::Body<Data = Bytes> + Send + 'static,
    B::Error: Into<Box<dyn std::error::Error + Send + Sync>> + Send + 'static,
{
    let answer = async {
        let (parts, request) = receive(&state, request).await?;
        let timed = Timed::begin(&state);
        let asked = timed.admitted(admit(&state, &parts.headers, &parts.extensions, request).await)?;
        if let Some(reply) = timed.read(|| read_here(&*asked.view, &asked.options))? {
            let message = encode(&convert::range_response(asked.header, reply))?;
            return Ok(one_message::response(OneMessage::new(message)));
        }
        if !is_long_list(&asked.options) {
            let message = timed.ended(read_aside(&state, asked, |response| encode(&response)).await)?;
            return Ok(one_message::response(OneMessage::new(message)));
        }
        let Asked { view, options, header } = asked;
        let (reader, limit) = (state.clone(), usize::try_from(options.limit).unwrap_or(0));
        let measure =
            move || long_list::measure(&reader, view, options.range, options.keys_only, limit, header);
        Ok(match timed.ended(state.read_blocking(Size::Long, measure).await)? {
            Measured::Short(message) => one_message::response(OneMessage::new(message)),
            Measured::Long(body) => one_message::response(body),
        })
    };
    Ok(answer.await.unwrap_or_else(|status: Status| status.into_http()))
}

/// A request whose time is taken: as a whole, and the read alone. A read elsewhere counts with its wait for a thread.
struct Timed<'a> {
    state: &'a AppState,
    began: Duration,
}

impl<'a> Timed<'a> {
    fn begin(state: &'a AppState) -> Self {
        Timed { state, began: state.clock.now() }
    }

    /// A refusal is the end.
    fn admitted<T>(&self, asked: Result<T, Status>) -> Result<T, Status> {
        if let (Err(_), Some(measures)) = (&asked, self.state.measures()) {
            measures.request("Range", false, self.state.clock.now().saturating_sub(self.began));
        }
        asked
    }

    /// Reads on the spot, which is the end if it gives an answer.
    fn read<T>(&self, read: impl FnOnce() -> Result<Option<T>, Status>) -> Result<Option<T>, Status> {
        match read() {
            Ok(None) => Ok(None),
            ended => self.ended(ended),
        }
    }

    fn ended<T>(&self, answer: Result<T, Status>) -> Result<T, Status> {
        if let Some(measures) = self.state.measures() {
            let took = self.state.clock.now().saturating_sub(self.began);
            measures.request("Range", answer.is_ok(), took);
            measures.range(answer.is_ok(), took);
        }
        answer
    }
}

/// The answer as a message.
pub(super) async fn answer(
    state: &AppState,
    headers: &HeaderMap,
    extensions: &Extensions,
    request: RangeRequest,
) -> Result<RangeResponse, Status> {
    let timed = Timed::begin(state);
    let asked = timed.admitted(admit(state, headers, extensions, request).await)?;
    match timed.read(|| read_here(&*asked.view, &asked.options))? {
        Some(reply) => Ok(convert::range_response(asked.header, reply)),
        None => timed.ended(read_aside(state, asked, Ok).await),
    }
}

/// A request that may be answered, and what it is answered from.
struct Asked {
    view: Arc<dyn View>,
    options: RangeOptions,
    header: ResponseHeader,
}

async fn admit(
    state: &AppState,
    headers: &HeaderMap,
    extensions: &Extensions,
    request: RangeRequest,
) -> Result<Asked, Status> {
    let learner = if request.serializable { OnLearner::Allowed } else { OnLearner::Refused };
    let (call, _) = state.admit_stream(headers, extensions, learner)?;
    validate::range(&request)?;
    if !request.serializable {
        state.linearize(&call).await?;
    }
    let options = convert::range(request);
    // Judged by what the view itself knows of users and roles: nothing can change in between.
    let (view, caller) = state.reader(&call).await?;
    view.auth().check(caller.as_ref(), Access::Read, &options.range).map_err(errors::from_auth)?;
    let header = state.header(view.revision());
    Ok(Asked { view, options, header })
}

/// Reads on the blocking pool, and hands the response to `finish` there.
async fn read_aside<T: Send + 'static>(
    state: &AppState,
    Asked { view, options, header }: Asked,
    finish: impl FnOnce(RangeResponse) -> Result<T, Status> + Send + 'static,
) -> Result<T, Status> {
    let size = if options.count_only || is_limited(&options) { Size::Short } else { Size::Long };
    let read = move || {
        let reply = view.range(&options).map_err(errors::from_read)?;
        finish(convert::range_response(header, reply))
    };
    state.read_blocking(size, read).await
}

/// True for what does not wait behind longer reads.
fn is_limited(options: &RangeOptions) -> bool {
    (1..=SHORT_KEYS).contains(&options.limit)
}

/// True for a list that may be of any length and is answered row by row.
fn is_long_list(options: &RangeOptions) -> bool {
    options.revision <= 0 && !options.count_only && !is_limited(options) && is_plain(options)
}

/// Reads on the spot what turns out to be little work, `None` if it is more. Most ranges hold a few keys, and handing
/// them to another thread costs more than reading them.
fn read_here(view: &dyn View, options: &RangeOptions) -> Result<Option<RangeReply>, Status> {
    if is_point_read(options) {
        return view.get(&options.range.key).map(|found| Some(point_reply(found))).map_err(errors::from_read);
    }
    if options.range.is_single() {
        return view.range(options).map(Some).map_err(errors::from_read);
    }
    let plain = options.revision <= 0 && !options.count_only && is_plain(options);
    if !plain {
        return Ok(None);
    }
    let whole = (1..=KEYS_HERE).contains(&options.limit);
    let attempt = RangeOptions { limit: if whole { options.limit } else { KEYS_HERE }, ..options.clone() };
    let reply = view.range(&attempt).map_err(errors::from_read)?;
    Ok((whole || !reply.more).then_some(reply))
}

/// In key order and without filters.
fn is_plain(options: &RangeOptions) -> bool {
    options.sort_order == SortOrder::None
        && options.sort_target == SortTarget::Key
        && options.min_mod_revision == 0
        && options.max_mod_revision == 0
        && options.min_create_revision == 0
        && options.max_create_revision == 0
}

/// True for the read that needs no options at all: the newest version of one key.
fn is_point_read(options: &RangeOptions) -> bool {
    options.range.is_single()
        && options.revision <= 0
        && !options.keys_only
        && !options.count_only
        && is_plain(options)
}

fn point_reply(kv: Option<KeyValue>) -> RangeReply {
    RangeReply { count: i64::from(kv.is_some()), kvs: kv.into_iter().collect(), more: false }
}

/// Appends a row of a response, `bytes` being its [`KeyValueRef::encoded_len`].
pub(super) fn put_row(row: KeyValueRef<'_>, bytes: usize, out: &mut Vec<u8>) {
    /// Tag of `RangeResponse.kvs`.
    const KVS: u8 = 2 << 3 | 2;
    out.push(KVS);
    encode_varint(bytes as u64, out);
    row.encode(out);
}
