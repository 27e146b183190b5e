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

use super::list_stream::CHUNK_BYTES;
use super::pagination::Page;
use crate::StatusError;
use crate::cached_lists::{CacheEntry, CachedList, Chunk};
use crate::catalog::Kind;
use crate::request::negotiation::Accepted;
use crate::response::{self, ApiResponse, Negotiated, Payload, SharedChunk};
use crate::rest::{Call, from_store_error};
use crate::store::{At, Found, Pages, Range, StoreError};

/// The cache key: a list and its encoding.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ListKey {
    prefix: String,
    kind: Kind,
    accepted: Accepted,
}

/// The reason why the cache cannot serve a list.
enum CacheError {
    /// The request fails with this error.
    Failed(StatusError),
    /// The list is too long, or its revision was compacted.
    Uncacheable,
}

impl From<StatusError> for CacheError {
    fn from(error: StatusError) -> CacheError {
        CacheError::Failed(error)
    }
}

impl From<StoreError> for CacheError {
    fn from(error: StoreError) -> CacheError {
        match error {
            StoreError::Compacted { .. } => CacheError::Uncacheable,
            error => CacheError::Failed(from_store_error(&error)),
        }
    }
}

impl Call<'_> {
    /// Registers a long list for caching, if the store can report its changed keys.
    pub(super) async fn register_list(&self, negotiated: &Negotiated, range: &Range, revision: u64) {
        let Some(list) = self.list_key(negotiated, range) else { return };
        let changed = self.store.changed(&range.keys, revision, At::Any).await;
        if !matches!(changed, Ok(Some(_))) || !self.server.list_cache.register(list) {
            return;
        }
        let (lists, ambient) = (self.server.list_cache.clone(), self.server.ambient.clone());
        tokio::spawn(async move {
            while let Some(time) = lists.sweep() {
                ambient.sleep(time).await;
            }
        });
    }

    /// The response for a recently requested long list; none if it has to be read in full. Fails as a full read would.
    pub(super) async fn list_from_cache(
        &self,
        negotiated: &Negotiated,
        range: &Range,
    ) -> Result<Option<ApiResponse>, StatusError> {
        let known = self.list_key(negotiated, range).and_then(|list| self.server.list_cache.find(&list));
        let Some(known) = known else { return Ok(None) };
        // Wait for the revision before taking the lock, on which other requests wait.
        let now = self.read_when_fresh(|| self.store.read(range.keys.start(), range.at)).await;
        let now = now.map_err(|error| from_store_error(&error))?.revision;
        let mut held = known.list.lock().await;
        if !held.chunks.is_empty() && held.revision >= now {
            return Ok(Some(self.cached_response(negotiated, held.clone())));
        }
        let range = Range { at: At::NotOlderThan(now), ..range.clone() };
        let list = match self.refresh_list(negotiated, &range, &known, &held).await {
            Ok(list) => list,
            Err(CacheError::Failed(refusal)) => return Err(refusal),
            Err(CacheError::Uncacheable) => {
                *held = CachedList::default();
                return Ok(None);
            }
        };
        *held = list.clone();
        drop(held);
        Ok(Some(self.cached_response(negotiated, list)))
    }

    fn list_key(&self, negotiated: &Negotiated, range: &Range) -> Option<ListKey> {
        if self.custom().is_some() {
            // Its content also depends on the CRD.
            return None;
        }
        let is_whole = range.filter.is_none() && range.limit == 0 && range.from.is_empty();
        let is_now = !matches!(range.at, At::Exactly(_));
        (is_whole && is_now).then(|| ListKey {
            prefix: range.keys.start().to_owned(),
            kind: self.served.kind,
            accepted: negotiated.accepted.clone(),
        })
    }

    /// Brings a cached list up to date.
    async fn refresh_list(
        &self,
        negotiated: &Negotiated,
        range: &Range,
        known: &Arc<CacheEntry<ListKey>>,
        held: &CachedList,
    ) -> Result<CachedList, CacheError> {
        let store = self.store;
        if !held.chunks.is_empty()
            && let Some(found) = store.changed(&range.keys, held.revision, range.at).await?
        {
            let stale = held.stale(&found.found);
            // Each run costs a search, and reads a little more than it needs.
            if stale.iter().map(ExactSizeIterator::len).sum::<usize>() <= held.chunks.len() / 4 {
                let list = self.reread_stale(negotiated, range, held, &stale, found.revision).await?;
                let fits = self.server.list_cache.reserve(known, list.bytes());
                return if fits { Ok(list) } else { Err(CacheError::Uncacheable) };
            }
        }
        let Found { found, revision } = store.scan(range.clone()).await?;
        let mut list = CachedList { revision, chunks: Vec::new() };
        let mut bytes = 0;
        self.encode_chunks(negotiated, found, None, |chunk| {
            bytes += chunk.items.plain().len();
            list.chunks.push(chunk);
            match self.server.list_cache.reserve(known, bytes) {
                true => ControlFlow::Continue(()),
                false => ControlFlow::Break(()),
            }
        })
        .await?;
        Ok(list)
    }

    /// The cached list with its stale runs of chunks read again.
    async fn reread_stale(
        &self,
        negotiated: &Negotiated,
        range: &Range,
        held: &CachedList,
        stale: &[std::ops::Range<usize>],
        revision: u64,
    ) -> Result<CachedList, CacheError> {
        let mut list = CachedList { revision, chunks: Vec::with_capacity(held.chunks.len() + 1) };
        let mut stored = 0;
        for run in stale {
            list.chunks.extend_from_slice(&held.chunks[stored..run.start]);
            stored = run.end;
            // The first chunk starts at the beginning of the list, whatever its first key was.
            let from = held.chunks[run.start].first.clone();
            let from = if run.start == 0 { Bytes::new() } else { from };
            let until = held.chunks.get(run.end).map(|chunk| &chunk.first);
            let read = Range { from, at: At::Exactly(revision), ..range.clone() };
            let pages = self.store.scan(read).await?.found;
            self.encode_chunks(negotiated, pages, until, |chunk| {
                list.chunks.push(chunk);
                ControlFlow::Continue(())
            })
            .await?;
        }
        list.chunks.extend_from_slice(&held.chunks[stored..]);
        Ok(list)
    }

    /// Encodes the objects of some pages up to a key.
    async fn encode_chunks(
        &self,
        negotiated: &Negotiated,
        mut pages: Pages,
        until: Option<&Bytes>,
        mut found: impl FnMut(Chunk) -> ControlFlow<()>,
    ) -> Result<(), CacheError> {
        let mut body = self.list_writer(negotiated, &Page::empty(0)).ok_or(CacheError::Uncacheable)?;
        body.skip_header();
        let mut first: Option<Bytes> = None;
        let mut is_over = false;
        while !is_over && let Some(page) = pages.next().await {
            for stored in page?.items {
                if until.is_some_and(|until| stored.key >= *until) {
                    is_over = true;
                    break;
                }
                // A copy: the key shares its memory with many values.
                first.get_or_insert_with(|| Bytes::copy_from_slice(&stored.key));
                body.push(&stored)?;
                if body.written().len() >= CHUNK_BYTES
                    && let Some(first) = first.take()
                    && found(Chunk::new(first, body.written())).is_break()
                {
                    return Err(CacheError::Uncacheable);
                }
            }
        }
        match first.map(|first| found(Chunk::new(first, body.written()))) {
            Some(ControlFlow::Break(())) => Err(CacheError::Uncacheable),
            _ => Ok(()),
        }
    }

    fn cached_response(&self, negotiated: &Negotiated, list: CachedList) -> ApiResponse {
        let mut body = self
            .list_writer(negotiated, &Page::empty(list.revision))
            .expect("its pieces were written by one");
        let mut chunks: Vec<Arc<SharedChunk>> = list.chunks.iter().map(|chunk| chunk.items.clone()).collect();
        // Each item of JSON is written behind a comma, and nothing in protobuf begins with this byte.
        if let Some(first) = chunks.first_mut()
            && first.plain().starts_with(b",")
        {
            *first = Arc::new(SharedChunk::new(first.plain().slice(1..)));
        }
        body.begin(chunks.iter().map(|chunk| chunk.plain().len()).sum());
        let head = SharedChunk::new(std::mem::take(body.written()).into());
        let end = SharedChunk::new(body.finish().into());
        let chunks = [Arc::new(head)].into_iter().chain(chunks).chain([Arc::new(end)]).collect();
        let media_type = negotiated.accepted.format.media_type();
        let parts = response::bytes(StatusCode::OK, media_type, Bytes::new()).into_parts().0;
        Response::from_parts(parts, Payload::Shared(chunks))
    }
}

impl Chunk {
    fn new(first: Bytes, written: &mut Vec<u8>) -> Chunk {
        let items = Arc::new(SharedChunk::new(Bytes::copy_from_slice(written)));
        written.clear();
        Chunk { first, items }
    }
}
