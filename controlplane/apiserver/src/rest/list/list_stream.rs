//! Lists that are encoded object by object and sent in chunks.
//!
//! # Invariants
//! - At most one encoded chunk and [`HELD_BYTES_MAX`] of stored values are in memory.
//! - A chunk is small enough to be still in the CPU caches when it is sent.

use std::vec;

use bytes::Bytes;
use futures::{StreamExt, stream};
use keelson_schema::transcode::{JsonList, ProtobufList};

use crate::Refusal;
use crate::rest::from_store;
use crate::rest::read::encoding::View;
use crate::rest::read::partial_metadata;
use crate::store::{Found, Kept, Page, Pages, StoreError};

/// The size at which a chunk is sent.
pub(super) const PART_BYTES: usize = 128 << 10;
/// Stored bytes held in memory while a list is measured. A longer list is read twice.
const HELD_BYTES_MAX: usize = 64 << 20;

/// A list that is written object by object.
pub(super) struct Body {
    view: View,
    list: List,
}

pub(super) enum List {
    Json(JsonList),
    Protobuf(ProtobufList),
}

impl Body {
    pub(super) fn new(view: View, list: List) -> Body {
        Body { view, list }
    }

    pub(super) fn push(&mut self, kept: &Kept) -> Result<(), Refusal> {
        let Body { view, list } = self;
        let version = kept.revision.to_string();
        if view.straight(kept).is_some() {
            let id = view.stored_id;
            let pushed = match list {
                List::Json(list) => list.push(id, &kept.value, &version),
                List::Protobuf(list) => list.push(id, &kept.value, &version),
            };
            if pushed.is_ok() {
                return Ok(());
            }
        }
        let mut object = view.object(kept)?;
        view.prove(kept, &mut object);
        let (id, object) = match view.wanted.shape() {
            Some(_) => partial_metadata::object(view.schema, &view.wanted, &object),
            // Items of a custom resource list keep their kind and version.
            None if view.schema.table().type_of(view.id).is_open => (view.id, object),
            None => {
                object.remove("kind");
                object.remove("apiVersion");
                (view.id, object)
            }
        };
        match list {
            List::Json(list) => list.push_object(id, &object),
            List::Protobuf(list) => list.push_object(id, &object),
        }
        Ok(())
    }

    /// How many bytes an object takes in this list.
    fn measure(&mut self, kept: &Kept) -> Result<usize, Refusal> {
        self.written().clear();
        self.push(kept)?;
        Ok(self.written().len())
    }

    /// Continues as if items preceded, without the list's header.
    pub(super) fn go_on(&mut self) {
        match &mut self.list {
            List::Json(list) => list.go_on(),
            List::Protobuf(list) => list.written().clear(),
        }
    }

    /// Writes the length prefix for items of this size, in formats that have one.
    pub(super) fn begin(&mut self, bytes: usize) {
        if let List::Protobuf(list) = &mut self.list {
            let head = list.written().len();
            list.begin(head + bytes);
        }
    }

    /// The output buffer.
    pub(super) fn written(&mut self) -> &mut Vec<u8> {
        match &mut self.list {
            List::Json(list) => list.written(),
            List::Protobuf(list) => list.written(),
        }
    }

    pub(super) fn finish(self) -> Vec<u8> {
        match self.list {
            List::Json(list) => list.finish(),
            List::Protobuf(list) => list.finish(),
        }
    }
}

/// A list on its way to the client.
pub(super) struct Parts {
    /// None after the last chunk.
    body: Option<Body>,
    page: vec::IntoIter<Kept>,
    pages: Pages,
}

impl Parts {
    pub(super) fn new(body: Body, pages: Pages) -> Parts {
        Parts { body: Some(body), page: Vec::new().into_iter(), pages }
    }

    pub(super) fn is_over(&self) -> bool {
        self.body.is_none()
    }

    /// The next chunk; none after the last.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, Refusal> {
        let Some(body) = &mut self.body else { return Ok(None) };
        loop {
            for kept in self.page.by_ref() {
                body.push(&kept)?;
                if body.written().len() >= PART_BYTES {
                    let next = Vec::with_capacity(body.written().capacity());
                    return Ok(Some(std::mem::replace(body.written(), next).into()));
                }
            }
            match self.pages.next().await {
                Some(page) => self.page = page.map_err(|error| from_store(&error))?.kept.into_iter(),
                None => return Ok(self.body.take().map(|body| body.finish().into())),
            }
        }
    }

    /// The same list in protobuf, which begins with its length. `body` begins it anew; `again` reads the objects again, where
    /// they are too many to be held.
    pub(super) async fn measured(
        self,
        body: impl FnOnce() -> Body,
        again: impl AsyncFnOnce() -> Result<Found<Pages>, StoreError>,
    ) -> Result<Parts, Refusal> {
        let Parts { body: Some(mut scratch), mut pages, .. } = self else { return Ok(self) };
        let mut length = 0;
        let (mut held, mut held_bytes) = (Vec::new(), 0);
        while let Some(page) = pages.next().await {
            let page: Page = page.map_err(|error| from_store(&error))?;
            for kept in &page.kept {
                length += scratch.measure(kept)?;
                held_bytes += kept.value.len();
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
            false => again().await.map_err(|error| from_store(&error))?.found,
        };
        Ok(Parts::new(body, pages))
    }
}
