//! Lists and watches one resource, as an endless stream of [`Change`]s.
//!
//! # Invariants
//! - All existing objects are delivered, then every change.
//! - A closed watch resumes at its last resource version.
//! - If that has expired, everything is relisted, between [`Change::Restarted`] and [`Change::Synced`].
//! - A watch with `sendInitialEvents` that the server fails, in whatever way, is followed by a paginated list.
//!
//! Source: client-go `tools/cache/reflector.go`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::task::{Poll, ready};

use bytes::{Bytes, BytesMut};
use futures::stream::{self, BoxStream};
use futures::{StreamExt, future};
use memchr::memchr;
use serde::Deserialize;
use serde_json::Value;

use crate::api::Body;
use crate::backoff::Backoff;
use crate::client::{Client, JSON, METADATA, null_as_empty};
use crate::clock::Clock;
use crate::error::ApiError;
use crate::views::{Object, PodDecoder, Reader};

/// The annotation of the bookmark that ends the initial events.
const INITIAL_EVENTS_END: &str = "k8s.io/initial-events-end";
/// Objects of a page of a list.
const PAGE: usize = 500;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Change {
    /// A list or relist begins.
    Restarted,
    /// An object was added or updated.
    Applied(Object),
    Deleted(Object),
    /// The list is complete.
    Synced,
}

pub(crate) struct Reflector {
    client: Client,
    path: String,
    /// Selectors, each behind an `&`.
    selection: String,
    reader: Reader,
    /// The faster way for most events, in a watch of pods.
    pods: Option<Box<PodDecoder>>,
    backoff: Backoff,
    cursor: Cursor,
    /// Changes not yet delivered.
    ready: VecDeque<Change>,
    /// The events of the watch that is open.
    lines: Option<BoxStream<'static, Bytes>>,
}

/// The state of the list and watch.
#[derive(Debug, Default, PartialEq, Eq)]
enum Cursor {
    /// A watch with `sendInitialEvents` is to be opened.
    #[default]
    Relist,
    /// A paginated list, at this continue token.
    Listing(String),
    /// A watch is sending its initial events.
    Initial,
    /// All changes up to this resource version are delivered.
    Watching(u64),
}

impl Reflector {
    pub(crate) fn new(
        client: Client,
        clock: Arc<dyn Clock>,
        path: String,
        selection: String,
        reader: Reader,
    ) -> Reflector {
        Reflector {
            client,
            path,
            selection,
            reader,
            pods: (reader == Reader::Pod).then(Box::default),
            backoff: Backoff::new(clock),
            cursor: Cursor::default(),
            ready: VecDeque::new(),
            lines: None,
        }
    }

    /// The next change; retries until there is one.
    pub(crate) async fn next(&mut self) -> Change {
        loop {
            if let Some(change) = self.ready.pop_front() {
                return change;
            }
            let Some(lines) = &mut self.lines else {
                if let Err(error) = self.open().await {
                    tracing::debug!(path = self.path, %error, "cannot watch");
                }
                continue;
            };
            match lines.next().await {
                Some(line) => self.handle_line(&line),
                None => self.lines = None,
            }
        }
    }

    async fn open(&mut self) -> Result<(), ApiError> {
        if let Cursor::Listing(page) = &self.cursor
            && !page.is_empty()
        {
            return self.list().await;
        }
        // The backoff grows until a watch delivers something.
        self.backoff.wait().await;
        let begins = match &self.cursor {
            Cursor::Listing(_) => return self.list().await,
            Cursor::Relist | Cursor::Initial => {
                "&sendInitialEvents=true&resourceVersionMatch=NotOlderThan".to_owned()
            }
            Cursor::Watching(version) => format!("&resourceVersion={version}"),
        };
        let path = format!("{}?watch=1&allowWatchBookmarks=true{begins}{}", self.path, self.selection);
        match self.client.watch(&path, self.accept(METADATA)).await {
            Ok(body) => self.lines = Some(lines(body)),
            Err(error) => {
                match (&self.cursor, error.code) {
                    // A list would fare no better.
                    (_, 0 | 429) => {}
                    (Cursor::Relist | Cursor::Initial, _) | (_, 410) => self.cursor.fail(),
                    _ => {}
                }
                return Err(error);
            }
        }
        if matches!(self.cursor, Cursor::Relist | Cursor::Initial) {
            self.cursor = Cursor::Initial;
            self.ready.push_back(Change::Restarted);
        }
        Ok(())
    }

    /// Reads one page of the list.
    async fn list(&mut self) -> Result<(), ApiError> {
        let Cursor::Listing(page) = &self.cursor else { return Ok(()) };
        let mut path = format!("{}?limit={PAGE}{}", self.path, self.selection);
        if !page.is_empty() {
            path.push_str("&continue=");
            path.push_str(page);
        }
        let metadata = "application/json;as=PartialObjectMetadataList;g=meta.k8s.io;v=v1";
        let response = self.client.get_bytes(&path, self.accept(metadata)).await;
        let read =
            |response: Bytes| self.read_page(&response).map_err(|error| ApiError::new(error.to_string()));
        let List { metadata, items } = match response.and_then(read) {
            Ok(list) => list,
            Err(error) => {
                self.cursor = Cursor::Listing(String::new());
                return Err(error);
            }
        };
        if page.is_empty() {
            self.ready.push_back(Change::Restarted);
        }
        self.ready.extend(items.into_iter().map(Change::Applied));
        if metadata.r#continue.is_empty() {
            self.ready.push_back(Change::Synced);
            self.backoff.reset();
            self.cursor = Cursor::Watching(metadata.resource_version.parse().unwrap_or_default());
        } else {
            self.cursor = Cursor::Listing(metadata.r#continue);
        }
        Ok(())
    }

    /// The `Accept` header.
    fn accept(&self, metadata: &'static str) -> &'static str {
        if self.reader == Reader::Other { metadata } else { JSON }
    }

    /// Decodes a watch event. An object that does not fit its view falls back to its metadata, which typed caches skip: one
    /// malformed object hides no others.
    fn read(&self, line: &[u8]) -> serde_json::Result<WatchEvent<Object>> {
        self.reader.event(line).or_else(|error| {
            let event = Reader::Other.event(line)?;
            tracing::error!(path = self.path, %error, "cannot decode an object; skipping it");
            Ok(event)
        })
    }

    /// Decodes a list page, with the same fallback.
    fn read_page(&self, response: &[u8]) -> serde_json::Result<List<Object>> {
        self.reader.list(response).or_else(|_| {
            let List::<Value> { metadata, items } = serde_json::from_slice(response)?;
            let read = |item: Value| {
                let event = self.read(format!(r#"{{"type":"ADDED","object":{item}}}"#).as_bytes())?;
                Ok(event.object())
            };
            let items: serde_json::Result<Vec<Option<Object>>> = items.into_iter().map(read).collect();
            Ok(List { metadata, items: items?.into_iter().flatten().collect() })
        })
    }

    fn handle_line(&mut self, line: &[u8]) {
        let pod = self.pods.as_mut().and_then(|pods| pods.event(line));
        match pod.map_or_else(|| self.read(line), |event| Ok(event.shared())) {
            Ok(event) => {
                self.ready.extend(self.cursor.step(event));
                // Not during the initial events, which may end in one that cannot be decoded.
                if let Cursor::Watching(_) = self.cursor {
                    self.backoff.reset();
                }
            }
            Err(error) => {
                tracing::warn!(path = self.path, %error, "cannot decode a watch event; relisting");
                self.cursor.fail();
            }
        }
        if matches!(self.cursor, Cursor::Relist | Cursor::Listing(_)) {
            self.lines = None;
        }
    }
}

impl Cursor {
    /// Begins anew after an error: by a list if the initial events have not come to their end.
    fn fail(&mut self) {
        *self = if let Cursor::Watching(_) = self { Cursor::Relist } else { Cursor::Listing(String::new()) };
    }

    /// Advances by a watch event; returns the change to deliver.
    fn step(&mut self, event: WatchEvent<Object>) -> Option<Change> {
        let change = match event {
            WatchEvent::Added(object) | WatchEvent::Modified(object) => Change::Applied(object),
            WatchEvent::Deleted(object) => Change::Deleted(object),
            WatchEvent::Bookmark(Bookmark { metadata }) => {
                let is_end = metadata.annotations.contains_key(INITIAL_EVENTS_END);
                let was_initial = *self == Cursor::Initial;
                if !was_initial || is_end {
                    *self = metadata.resource_version.parse().map_or(Cursor::Relist, Cursor::Watching);
                }
                return (was_initial && is_end).then_some(Change::Synced);
            }
            // Mostly 410: the resource version has expired.
            WatchEvent::Error(Status { message }) => {
                tracing::debug!(message, "watch ended with an error; relisting");
                self.fail();
                return None;
            }
        };
        if let (Cursor::Watching(version), Change::Applied(object) | Change::Deleted(object)) =
            (self, &change)
        {
            *version = object.metadata().resource_version;
        }
        Some(change)
    }
}

/// A line of a watch.
#[derive(Debug, Deserialize)]
#[serde(tag = "type", content = "object", rename_all = "UPPERCASE")]
pub(crate) enum WatchEvent<T> {
    Added(T),
    Modified(T),
    Deleted(T),
    Bookmark(Bookmark),
    Error(Status),
}

#[derive(Debug, Deserialize)]
pub(crate) struct Bookmark {
    metadata: BookmarkMetadata,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
struct BookmarkMetadata {
    resource_version: String,
    #[serde(default)]
    annotations: BTreeMap<String, String>,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub(crate) struct Status {
    message: String,
}

/// A page of a list.
#[derive(Debug, Deserialize)]
#[serde(bound(deserialize = "T: Deserialize<'de>"))]
pub(crate) struct List<T> {
    metadata: ListMetadata,
    #[serde(default = "Vec::new", deserialize_with = "null_as_empty")]
    items: Vec<T>,
}

#[derive(Debug, Deserialize)]
#[serde(default, rename_all = "camelCase")]
#[derive(Default)]
struct ListMetadata {
    resource_version: String,
    r#continue: String,
}

impl<T> WatchEvent<T> {
    /// The object that it is about.
    fn object(self) -> Option<T> {
        match self {
            WatchEvent::Added(object) | WatchEvent::Modified(object) | WatchEvent::Deleted(object) => {
                Some(object)
            }
            WatchEvent::Bookmark(_) | WatchEvent::Error(_) => None,
        }
    }
}

impl<T: Into<Object>> WatchEvent<T> {
    /// The same with an object that can be shared.
    pub(crate) fn shared(self) -> WatchEvent<Object> {
        match self {
            WatchEvent::Added(object) => WatchEvent::Added(object.into()),
            WatchEvent::Modified(object) => WatchEvent::Modified(object.into()),
            WatchEvent::Deleted(object) => WatchEvent::Deleted(object.into()),
            WatchEvent::Bookmark(bookmark) => WatchEvent::Bookmark(bookmark),
            WatchEvent::Error(status) => WatchEvent::Error(status),
        }
    }
}

impl<T: Into<Object>> List<T> {
    /// The same with objects that can be shared.
    pub(crate) fn shared(self) -> List<Object> {
        List { metadata: self.metadata, items: self.items.into_iter().map(Into::into).collect() }
    }
}

/// Splits a response into lines, however it is chunked.
fn lines(body: Body) -> BoxStream<'static, Bytes> {
    let mut pieces = match body {
        Body::Full(bytes) => stream::once(future::ready(bytes)).boxed(),
        Body::Stream(pieces) => pieces,
    };
    let (mut begun, mut piece) = (BytesMut::new(), Bytes::new());
    let lines = stream::poll_fn(move |context| {
        loop {
            if let Some(end) = memchr(b'\n', &piece) {
                // A line within one piece is not copied.
                let line = piece.split_to(end + 1);
                if begun.is_empty() {
                    return Poll::Ready(Some(line));
                }
                begun.extend_from_slice(&line);
                return Poll::Ready(Some(begun.split().freeze()));
            }
            begun.extend_from_slice(&std::mem::take(&mut piece));
            let Some(next) = ready!(pieces.poll_next_unpin(context)) else { return Poll::Ready(None) };
            piece = next;
        }
    });
    lines.boxed()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt;

    use super::*;

    fn step(cursor: &mut Cursor, what: &str, version: u64, more: &str) -> Option<Change> {
        let line = format!(
            r#"{{"type":"{what}","object":{{"kind":"X","metadata":{{"name":"a","resourceVersion":"{version}"{more}}}}}}}"#
        );
        cursor.step(Reader::Other.event(line.as_bytes()).unwrap())
    }

    #[test]
    fn a_watch_resumes_and_relists_when_its_resource_version_expired() {
        let mut cursor = Cursor::Initial;
        assert!(matches!(step(&mut cursor, "ADDED", 3, ""), Some(Change::Applied(_))));
        assert!(matches!(step(&mut cursor, "DELETED", 9, ""), Some(Change::Deleted(_))));
        assert_eq!(
            (step(&mut cursor, "BOOKMARK", 9, ""), &cursor),
            (None, &Cursor::Initial),
            "that is not all there is"
        );
        let end = r#","annotations":{"k8s.io/initial-events-end":"true"}"#;
        assert_eq!(step(&mut cursor, "BOOKMARK", 10, end), Some(Change::Synced));
        assert_eq!(cursor, Cursor::Watching(10));
        assert!(matches!(step(&mut cursor, "MODIFIED", 11, ""), Some(Change::Applied(_))));
        assert_eq!(cursor, Cursor::Watching(11));
        assert_eq!((step(&mut cursor, "BOOKMARK", 15, ""), &cursor), (None, &Cursor::Watching(15)));
        assert_eq!((step(&mut cursor, "ERROR", 0, ""), &cursor), (None, &Cursor::Relist));
    }

    #[test]
    fn lines_are_whole_however_they_come() {
        let pieces = ["a\nb", "", "c\n\nd", "e\nrest"].map(|piece| Bytes::from_static(piece.as_bytes()));
        let lines: Vec<Bytes> =
            lines(Body::Stream(stream::iter(pieces).boxed())).collect::<Vec<_>>().now_or_never().unwrap();
        assert_eq!(lines, ["a\n", "bc\n", "\n", "de\n"]);
    }
}
