//! A watch of the API server as a cursor in the store's event log.
//!
//! # Invariants
//! - Keys and values are shared with the log.
//! - Events are pulled on demand, so a slow client holds only its cursor.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use futures::{Stream, StreamExt};
use keelson_api::AppState;
use keelson_apiserver::store::{Change, Keys, StoreError, StoreEvent, Watch};
use keelson_mvcc::types::{Event, EventKind, KeyRange};
use keelson_watch::{Frame, StreamEnd, WatchRequest, WatchStream};

use super::{number, signed, to_stored};

/// Opens a watch of the changes after a revision.
pub(super) fn open(state: &AppState, keys: &Keys, after: u64) -> Result<Watch, StoreError> {
    let stream = state.hub.open();
    let control = stream.control();
    let request = WatchRequest {
        range: KeyRange { key: keys.start().to_owned().into(), end: keys.end() },
        start: signed(after.saturating_add(1)),
        prev_kv: true,
        ..WatchRequest::default()
    };
    control.try_create(&request).map_err(|error| StoreError::Failed(error.to_string()))?;
    let cursor = Cursor { stream, after, pending: VecDeque::new(), is_over: false };
    // Fails only if the watch has ended.
    let request_progress = move || {
        let _ = control.progress();
    };
    Ok(Watch { changes: cursor.boxed(), request_progress: Box::new(request_progress) })
}

/// The changes of one watch. `Stream` is implemented directly, since each change may poll a thousand watches.
struct Cursor {
    stream: WatchStream,
    after: u64,
    /// Events taken from the log and not yet delivered.
    pending: VecDeque<Result<StoreEvent, StoreError>>,
    /// An error ends the stream.
    is_over: bool,
}

impl Stream for Cursor {
    type Item = Result<StoreEvent, StoreError>;

    fn poll_next(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let cursor = &mut *self;
        while !cursor.is_over {
            if let Some(event) = cursor.pending.pop_front() {
                cursor.is_over = event.is_err();
                return Poll::Ready(Some(event));
            }
            match ready!(cursor.stream.poll_next(context)) {
                Ok(frames) => frames.into_iter().for_each(|frame| cursor.take(frame)),
                Err(StreamEnd::Closed) => cursor.is_over = true,
                Err(StreamEnd::Source(why)) => cursor.pending.push_back(Err(StoreError::Failed(why))),
            }
        }
        Poll::Ready(None)
    }
}

impl Cursor {
    fn take(&mut self, frame: Frame) {
        let after = self.after;
        let told = match frame {
            Frame::Created { .. } => return,
            Frame::Events { events, .. } => {
                self.pending
                    .extend(events.events().map(|event| change(event, after).map(StoreEvent::Change)));
                return;
            }
            Frame::Progress { revision, .. } => Ok(StoreEvent::Progress(number(revision))),
            Frame::Canceled { compact_revision: 0, reason, .. } => {
                Err(StoreError::Failed(format!("the watch was cancelled: {reason}")))
            }
            Frame::Canceled { compact_revision, .. } => {
                Err(StoreError::Compacted { requested: after, oldest: number(compact_revision) })
            }
        };
        self.pending.push_back(told);
    }
}

fn change(event: &Event, after: u64) -> Result<Change, StoreError> {
    let is_put = event.kind == EventKind::Put;
    let is_new = is_put && event.kv.create_revision == event.kv.mod_revision;
    if event.prev.is_none() && !is_new {
        // The previous value is already compacted, so it is unknown which watchers the change concerns.
        return Err(StoreError::Compacted { requested: after, oldest: 0 });
    }
    Ok(Change {
        revision: number(event.kv.mod_revision),
        now: is_put.then(|| to_stored(event.kv.clone())),
        before: event.prev.clone().map(to_stored),
    })
}
