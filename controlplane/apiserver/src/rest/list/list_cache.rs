//! Serves repeated long lists from the list cache, reading only the chunks that changed.
//!
//! # Invariants
//! - The response is byte for byte that of a full read, since an item's encoding depends only on its value and revision.
//! - The caller was already authorized for the whole list.
//! - Filtered and paginated lists are not cached: they are short, or served by the index.

use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use futures::StreamExt;
use http::{Response, StatusCode};

use super::list_stream::PART_BYTES;
use super::pagination::Page;
use crate::Refusal;
use crate::answer::{self, Answer, Payload, Shared, Wanted};
use crate::catalog::Kind;
use crate::lists::{Known, List, Piece};
use crate::request::media::Accepted;
use crate::rest::{Call, from_store};
use crate::store::{At, Found, Pages, Range, StoreError};

/// The cache key: a list and its encoding.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct LongList {
    prefix: String,
    kind: Kind,
    accepted: Accepted,
}

/// The reason why the cache cannot serve a list.
enum Not {
    /// The request fails with this error.
    Refused(Refusal),
    /// The list is too long, or its revision was compacted.
    Kept,
}

impl From<Refusal> for Not {
    fn from(refusal: Refusal) -> Not {
        Not::Refused(refusal)
    }
}

impl From<StoreError> for Not {
    fn from(error: StoreError) -> Not {
        match error {
            StoreError::Compacted { .. } => Not::Kept,
            error => Not::Refused(from_store(&error)),
        }
    }
}

impl Call<'_> {
    /// Registers a long list for caching, if the store can report its changed keys.
    pub(super) async fn remember(&self, wanted: &Wanted, range: &Range, revision: u64) {
        let Some(list) = self.long(wanted, range) else { return };
        let changed = self.store.changed(&range.keys, revision, At::Any).await;
        if !matches!(changed, Ok(Some(_))) || !self.server.lists.note(list) {
            return;
        }
        let (lists, ambient) = (self.server.lists.clone(), self.server.ambient.clone());
        tokio::spawn(async move {
            while let Some(time) = lists.look() {
                ambient.sleep(time).await;
            }
        });
    }

    /// The response for a recently requested long list; none if it has to be read in full. Fails as a full read would.
    pub(super) async fn repeated(&self, wanted: &Wanted, range: &Range) -> Result<Option<Answer>, Refusal> {
        let known = self.long(wanted, range).and_then(|list| self.server.lists.find(&list));
        let Some(known) = known else { return Ok(None) };
        // Wait for the revision before taking the lock, on which other requests wait.
        let now = self.caught_up(|| self.store.read(range.keys.start(), range.at)).await;
        let now = now.map_err(|error| from_store(&error))?.revision;
        let mut held = known.list.lock().await;
        if !held.pieces.is_empty() && held.revision >= now {
            return Ok(Some(self.kept_answer(wanted, held.clone())));
        }
        let range = Range { at: At::Since(now), ..range.clone() };
        let list = match self.renewed(wanted, &range, &known, &held).await {
            Ok(list) => list,
            Err(Not::Refused(refusal)) => return Err(refusal),
            Err(Not::Kept) => {
                *held = List::default();
                return Ok(None);
            }
        };
        *held = list.clone();
        drop(held);
        Ok(Some(self.kept_answer(wanted, list)))
    }

    fn long(&self, wanted: &Wanted, range: &Range) -> Option<LongList> {
        if self.custom().is_some() {
            // Its content also depends on the CRD.
            return None;
        }
        let is_whole = range.filter.is_none() && range.limit == 0 && range.from.is_empty();
        let is_now = !matches!(range.at, At::Exactly(_));
        (is_whole && is_now).then(|| LongList {
            prefix: range.keys.start().to_owned(),
            kind: self.served.kind,
            accepted: wanted.accepted.clone(),
        })
    }

    /// Brings a cached list up to date.
    async fn renewed(
        &self,
        wanted: &Wanted,
        range: &Range,
        known: &Arc<Known<LongList>>,
        held: &List,
    ) -> Result<List, Not> {
        let store = self.store;
        if !held.pieces.is_empty()
            && let Some(found) = store.changed(&range.keys, held.revision, range.at).await?
        {
            let stale = held.stale(&found.found);
            // Each run costs a search, and reads a little more than it needs.
            if stale.iter().map(ExactSizeIterator::len).sum::<usize>() <= held.pieces.len() / 4 {
                let list = self.mended(wanted, range, held, &stale, found.revision).await?;
                let fits = self.server.lists.has_room(known, list.bytes());
                return if fits { Ok(list) } else { Err(Not::Kept) };
            }
        }
        let Found { found, revision } = store.scan(range.clone()).await?;
        let mut list = List { revision, pieces: Vec::new() };
        let mut bytes = 0;
        self.pieces(wanted, found, None, |piece| {
            bytes += piece.items.plain().len();
            list.pieces.push(piece);
            match self.server.lists.has_room(known, bytes) {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        })
        .await?;
        Ok(list)
    }

    /// The cached list with its stale runs of chunks read again.
    async fn mended(
        &self,
        wanted: &Wanted,
        range: &Range,
        held: &List,
        stale: &[std::ops::Range<usize>],
        revision: u64,
    ) -> Result<List, Not> {
        let mut list = List { revision, pieces: Vec::with_capacity(held.pieces.len() + 1) };
        let mut kept = 0;
        for run in stale {
            list.pieces.extend_from_slice(&held.pieces[kept..run.start]);
            kept = run.end;
            // The first chunk starts at the beginning of the list, whatever its first key was.
            let from = held.pieces[run.start].first.clone();
            let from = if run.start == 0 { Bytes::new() } else { from };
            let until = held.pieces.get(run.end).map(|piece| &piece.first);
            let read = Range { from, at: At::Exactly(revision), ..range.clone() };
            let pages = self.store.scan(read).await?.found;
            self.pieces(wanted, pages, until, |piece| {
                list.pieces.push(piece);
                ControlFlow::Continue(())
            })
            .await?;
        }
        list.pieces.extend_from_slice(&held.pieces[kept..]);
        Ok(list)
    }

    /// Encodes the objects of some pages up to a key.
    async fn pieces(
        &self,
        wanted: &Wanted,
        mut pages: Pages,
        until: Option<&Bytes>,
        mut found: impl FnMut(Piece) -> ControlFlow<()>,
    ) -> Result<(), Not> {
        let mut body = self.body(wanted, &Page::empty(0)).ok_or(Not::Kept)?;
        body.go_on();
        let mut first: Option<Bytes> = None;
        let mut is_over = false;
        while !is_over && let Some(page) = pages.next().await {
            for kept in page?.kept {
                if until.is_some_and(|until| kept.key >= *until) {
                    is_over = true;
                    break;
                }
                // A copy: the key shares its memory with many values.
                first.get_or_insert_with(|| Bytes::copy_from_slice(&kept.key));
                body.push(&kept)?;
                if body.written().len() >= PART_BYTES
                    && let Some(first) = first.take()
                    && found(Piece::new(first, body.written())).is_break()
                {
                    return Err(Not::Kept);
                }
            }
        }
        match first.map(|first| found(Piece::new(first, body.written()))) {
            Some(ControlFlow::Break(())) => Err(Not::Kept),
            _ => Ok(()),
        }
    }

    fn kept_answer(&self, wanted: &Wanted, list: List) -> Answer {
        let mut body =
            self.body(wanted, &Page::empty(list.revision)).expect("its pieces were written by one");
        let mut pieces: Vec<Arc<Shared>> = list.pieces.iter().map(|piece| piece.items.clone()).collect();
        // Each item of JSON is written behind a comma, and nothing in protobuf begins with this byte.
        if let Some(first) = pieces.first_mut()
            && first.plain().starts_with(b",")
        {
            *first = Arc::new(Shared::new(first.plain().slice(1..)));
        }
        body.begin(pieces.iter().map(|piece| piece.plain().len()).sum());
        let head = Shared::new(std::mem::take(body.written()).into());
        let end = Shared::new(body.finish().into());
        let pieces = [Arc::new(head)].into_iter().chain(pieces).chain([Arc::new(end)]).collect();
        let media_type = wanted.accepted.format.media_type();
        let parts = answer::bytes(StatusCode::OK, media_type, Bytes::new()).into_parts().0;
        Response::from_parts(parts, Payload::Shared(pieces))
    }
}

impl Piece {
    fn new(first: Bytes, written: &mut Vec<u8>) -> Piece {
        let items = Arc::new(Shared::new(Bytes::copy_from_slice(written)));
        written.clear();
        Piece { first, items }
    }
}
