//! The list handler.
//!
//! # Invariants
//! - Objects are encoded one by one, straight from their stored bytes where possible (`list_stream`).
//!
//! Source: k8s.io/apiserver `endpoints/handlers/get.go` (`ListResource`).

mod list_cache;
mod list_stream;
mod pagination;

pub(crate) use list_cache::LongList;

use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{Response, StatusCode};
use keelson_schema::codec::Format;
use keelson_schema::transcode::{JsonList, ListMeta, ProtobufList, Shown};
use keelson_schema::{Object, Text, Value};
use tokio::task::yield_now;

use super::Call;
use super::read::{corrupt, partial_metadata};
use crate::Refusal;
use crate::answer::{self, Answer, BrokenOff, Payload, Wanted};
use crate::kept;
use crate::request::media::{Accepted, Shape};
use crate::request::options::ListOptions;
use crate::store::{At, Found, Pages, Range};
use list_stream::{Body, List, Parts};
use pagination::Page;

impl Call<'_> {
    pub(super) async fn list(&self) -> Result<Answer, Refusal> {
        let wanted = self.wanted()?;
        let options = self.list_options()?;
        let range = self.range(&options)?;
        if range.limit > 0 || !range.from.is_empty() {
            return self.list_answer(&wanted, &self.page(&options).await?);
        }
        if let Some(answer) = self.repeated(&wanted, &range).await? {
            return Ok(answer);
        }
        let read = self.caught_up(|| self.store.scan(range.clone())).await;
        let read = read.map_err(|error| corrupt::of_list(&error, self.served.qualified()))?;
        self.long_list(&wanted, range, read).await
    }

    /// The validated list options. A name in the path was authorized for that object only, so no selector may name another.
    pub(super) fn list_options(&self) -> Result<ListOptions, Refusal> {
        let mut options = ListOptions::parse(self.query).map_err(Refusal::bad_request)?;
        Self::checked_options("ListOptions", &options.faults())?;
        self.served.selectable().check(&options.fields).map_err(Refusal::bad_request)?;
        let name = self.info.name.as_str();
        if !name.is_empty() && options.fields.is_empty() {
            options.fields.and("metadata.name", name);
        }
        if !name.is_empty() && options.fields.exact("metadata.name") != Some(name) {
            return Err(Refusal::bad_request("fieldSelector metadata.name doesn't match requested name"));
        }
        Ok(options)
    }

    /// A page in the negotiated format.
    pub(super) fn list_answer(&self, wanted: &Wanted, page: &Page) -> Result<Answer, Refusal> {
        if let Some(mut body) = self.body(wanted, page) {
            page.kept.iter().try_for_each(|kept| body.push(kept))?;
            return Ok(answer::bytes(StatusCode::OK, wanted.accepted.format.media_type(), body.finish()));
        }
        if self.custom().is_some() && wanted.shape().is_none() {
            let accepted = Accepted { format: Format::Json, pretty: false, ..wanted.accepted.clone() };
            let mut body =
                self.body(&Wanted { accepted, pretty: false }, page).expect("JSON is written piece by piece");
            page.kept.iter().try_for_each(|kept| body.push(kept))?;
            return Ok(answer::of_json(wanted, StatusCode::OK, body.finish()));
        }
        let (schema, kind) = (self.schema, self.served.kind);
        if wanted.shape() == Some(Shape::PartialObjectMetadata) {
            let why = format!("but the requested object is a list (*{}List)", self.type_name());
            return Err(Refusal::not_acceptable(format!("you requested PartialObjectMetadata, {why}")));
        }
        let list = self.list_object(page)?;
        if wanted.shape() == Some(Shape::Table) {
            let (id, table) = self.tables(wanted)?.of_list(list);
            return Ok(answer::object(schema, wanted, StatusCode::OK, id, &table));
        }
        if wanted.shape() == Some(Shape::PartialObjectMetadataList) {
            let (id, partial) = partial_metadata::list(schema, wanted, &list);
            return Ok(answer::object(schema, wanted, StatusCode::OK, id, &partial));
        }
        let id = schema.kind(kind.group, kind.version, &format!("{}List", kind.kind));
        let id = id.ok_or_else(|| Refusal::internal(&format!("there is no list of {}", kind.kind)))?;
        Ok(answer::object(schema, wanted, StatusCode::OK, id, &list))
    }

    /// Encodes and sends a list chunk by chunk, since it may be too long to hold in memory.
    async fn long_list(&self, wanted: &Wanted, range: Range, read: Found<Pages>) -> Result<Answer, Refusal> {
        let Found { found: mut pages, revision } = read;
        let mut page = Page::empty(revision);
        let Some(body) = self.body(wanted, &page) else {
            while let Some(more) = pages.next().await {
                let more = more.map_err(|error| corrupt::of_list(&error, self.served.qualified()))?;
                page.kept.extend(more.kept);
            }
            return self.list_answer(wanted, &page);
        };
        let mut parts = Parts::new(body, pages);
        if wanted.accepted.format == Format::Protobuf {
            let body = || self.body(wanted, &page).expect("as before");
            let again = async || self.store.scan(Range { at: At::Exactly(revision), ..range.clone() }).await;
            parts = parts.measured(body, again).await?;
        }
        // An error in the first chunk can still become a proper Status.
        let first = parts.next().await?.unwrap_or_default();
        let media_type = wanted.accepted.format.media_type();
        if parts.is_over() {
            return Ok(answer::bytes(StatusCode::OK, media_type, first));
        }
        self.remember(wanted, &range, revision).await;
        let head = answer::bytes(StatusCode::OK, media_type, Bytes::new()).into_parts().0;
        let rest = stream::unfold(Some(parts), |parts| async {
            let mut parts = parts?;
            // A fast client would otherwise monopolize this thread.
            yield_now().await;
            match parts.next().await {
                Ok(part) => part.map(|part| (Ok(part), Some(parts))),
                Err(refusal) => Some((Err(BrokenOff(refusal.message)), None)),
            }
        });
        Ok(Response::from_parts(head, Payload::Parts(stream::iter([Ok(first)]).chain(rest).boxed())))
    }

    /// None for formats that need all objects at once.
    fn body(&self, wanted: &Wanted, page: &Page) -> Option<Body> {
        let format = wanted.accepted.format;
        let shown = match &wanted.accepted.shape {
            None => Shown::Item,
            Some((Shape::PartialObjectMetadataList, version)) if version == "v1" => Shown::MetadataItem,
            Some(_) => return None,
        };
        if wanted.pretty || format == Format::Yaml {
            return None;
        }
        let (view, kind) = (self.view(wanted), self.served.kind);
        let meta = ListMeta {
            resource_version: page.revision.to_string(),
            continue_token: page.continue_token.clone(),
            remaining: page.left,
        };
        let (name, version) = match shown {
            Shown::Item => (format!("{}List", kind.kind), kind.api_version()),
            _ => ("PartialObjectMetadataList".to_owned(), "meta.k8s.io/v1".to_owned()),
        };
        let list = if let Some(custom) = self.custom().filter(|_| shown == Shown::Item) {
            List::Json(JsonList::of_custom(view.schema, &version, custom.list_kind(), &meta))
        } else if format == Format::Json {
            List::Json(JsonList::new(view.schema, &version, &name, &meta, shown))
        } else {
            List::Protobuf(ProtobufList::new(view.schema, &version, &name, &meta, shown))
        };
        Some(Body::new(view, list))
    }

    /// A page as a tree.
    fn list_object(&self, page: &Page) -> Result<Object, Refusal> {
        let (schema, kind) = (self.schema, self.served.kind);
        let mut list = Object::new();
        list.set("kind", Value::from(format!("{}List", kind.kind).as_str()));
        list.set("apiVersion", Value::from(kind.api_version().as_str()));
        let metadata = list.child("metadata");
        metadata.set("resourceVersion", Value::from(page.revision.to_string().as_str()));
        if !page.continue_token.is_empty() {
            metadata.set("continue", Value::from(page.continue_token.as_str()));
        }
        if let Some(left) = page.left {
            metadata.set("remainingItemCount", Value::Int(left));
        }
        let mut items = Vec::with_capacity(page.kept.len());
        for kept in &page.kept {
            let mut object = kept::open(schema, kept, kind)?;
            object.remove("kind");
            object.remove("apiVersion");
            items.push(Value::Object(object));
        }
        list.set(Text::fixed("items"), Value::List(items));
        Ok(list)
    }
}
