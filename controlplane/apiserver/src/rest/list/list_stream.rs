//! Lists that are encoded object by object and sent in chunks.
//!
//! # Invariants
//! - At most one encoded chunk and [`HELD_BYTES_MAX`] of stored values are in memory.
//! - A chunk is small enough to be still in the CPU caches when it is sent.

use std::vec;

use bytes::Bytes;
use futures::{StreamExt, stream};
use keelson_schema::transcode::{JsonList, ProtobufList};

use crate::StatusError;
use crate::rest::from_store_error;
use crate::rest::read::encoding::Encoder;
use crate::rest::read::partial_metadata;
use crate::store::{Found, Page, Pages, StoreError, StoredObject};

/// The size at which a chunk is sent.
pub(super) const CHUNK_BYTES: usize = 128 << 10;
/// Stored bytes held in memory while a list is measured. A longer list is read twice.
const HELD_BYTES_MAX: usize = 64 << 20;

/// A list that is written object by object.
pub(super) struct ListWriter {
    encoder: Encoder,
    list: ListFormat,
}

pub(super) enum ListFormat {
    Json(JsonList),
    Protobuf(ProtobufList),
}

impl ListWriter {
    pub(super) fn new(view: Encoder, list: ListFormat) -> ListWriter {
        ListWriter { encoder: view, list }
    }

    pub(super) fn push(&mut self, stored: &StoredObject) -> Result<(), StatusError> {
        let ListWriter { encoder: view, list } = self;
        let version = stored.revision.to_string();
        if view.passthrough(stored).is_some() {
            let id = view.stored_id;
            let pushed = match list {
                ListFormat::Json(list) => list.push(id, &stored.value, &version),
                ListFormat::Protobuf(list) => list.push(id, &stored.value, &version),
            };
            if pushed.is_ok() {
                return Ok(());
            }
        }
        let mut object = view.object(stored)?;
        view.record_if_canonical(stored, &mut object);
        let (id, object) = match view.negotiated.shape() {
            Some(_) => partial_metadata::object(view.schema, &view.negotiated, &object),
            // Items of a custom resource list keep their kind and version.
            None if view.schema.table().type_of(view.id).is_open => (view.id, object),
            None => {
                object.remove("kind");
                object.remove("apiVersion");
                (view.id, object)
            }
        };
        match list {
            ListFormat::Json(list) => list.push_object(id, &object),
            ListFormat::Protobuf(list) => list.push_object(id, &object),
        }
        Ok(())
    }

    /// How many bytes an object takes in this list.
    fn measure(&mut self, stored: &StoredObject) -> Result<usize, StatusError> {
        self.written().clear();
        self.push(stored)?;
        Ok(self.written().len())
    }

    /// Continues as if items preceded, without the list's header.
    pub(super) fn skip_header(&mut self) {
        match &mut self.list {
            ListFormat::Json(list) => list.skip_header(),
            ListFormat::Protobuf(list) => list.buffer().clear(),
        }
    }

    /// Writes the length prefix for items of this size, in formats that have one.
    pub(super) fn begin(&mut self, bytes: usize) {
        if let ListFormat::Protobuf(list) = &mut self.list {
            let head = list.buffer().len();
            list.begin(head + bytes);
        }
    }

    /// The output buffer.
    pub(super) fn written(&mut self) -> &mut Vec<u8> {
        match &mut self.list {
            ListFormat::Json(list) => list.buffer(),
            ListFormat::Protobuf(list) => list.buffer(),
        }
    }

    pub(super) fn finish(self) -> Vec<u8> {
        match self.list {
            ListFormat::Json(list) => list.finish(),
            ListFormat::Protobuf(list) => list.finish(),
        }
    }
}

/// A list on its way to the client.
pub(super) struct ListStream {
    /// None after the last chunk.
    body: Option<ListWriter>,
    page: vec::IntoIter<StoredObject>,
    pages: Pages,
}

impl ListStream {
    pub(super) fn new(body: ListWriter, pages: Pages) -> ListStream {
        ListStream { body: Some(body), page: Vec::new().into_iter(), pages }
    }

    pub(super) fn is_finished(&self) -> bool {
        self.body.is_none()
    }

    /// The next chunk; none after the last.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, StatusError> {
        let Some(body) = &mut self.body else { return Ok(None) };
        loop {
            for stored in self.page.by_ref() {
                body.push(&stored)?;
                if body.written().len() >= CHUNK_BYTES {
                    let next = Vec::with_capacity(body.written().capacity());
                    return Ok(Some(std::mem::replace(body.written(), next).into()));
                }
            }
            match self.pages.next().await {
                Some(page) => self.page = page.map_err(|error| from_store_error(&error))?.items.into_iter(),
                None => return Ok(self.body.take().map(|body| body.finish().into())),
            }
        }
    }

    /// The same list in protobuf, which begins with its length. `body` begins it anew; `again` reads the objects again, where
    /// they are too many to be held.
    pub(super) async fn measured(
        self,
        body: impl FnOnce() -> ListWriter,
        again: impl AsyncFnOnce() -> Result<Found<Pages>, StoreError>,
    ) -> Result<ListStream, StatusError> {
        let ListStream { body: Some(mut scratch), mut pages, .. } = self else { return Ok(self) };
        let mut length = 0;
        let (mut held, mut held_bytes) = (Vec::new(), 0);
        while let Some(page) = pages.next().await {
            let page: Page = page.map_err(|error| from_store_error(&error))?;
            for stored in &page.items {
                length += scratch.measure(stored)?;
                held_bytes += stored.value.len();
            }
            if held_bytes <= HELD_BYTES_MAX {
                held.push(Ok(page));
            } else {
                held = Vec::new();
            }
        }
        let mut body = body();
        body.begin(length);
        let pages = match held_bytes <= HELD_BYTES_MAX {
            true => stream::iter(held).boxed(),
            false => again().await.map_err(|error| from_store_error(&error))?.found,
        };
        Ok(ListStream::new(body, pages))
    }
}
