//! The list handler.
//!
//! # Invariants
//! - Objects are encoded one by one, straight from their stored bytes where possible (`list_stream`).
//!
//! Source: k8s.io/apiserver `endpoints/handlers/get.go` (`ListResource`).

mod list_cache;
mod list_stream;
mod pagination;

pub(crate) use list_cache::ListKey;

use bytes::Bytes;
use futures::{StreamExt, stream};
use http::{Response, StatusCode};
use keelson_schema::codec::Format;
use keelson_schema::transcode::{JsonList, ListMeta, Projection, ProtobufList};
use keelson_schema::{Object, Text, Value};
use tokio::task::yield_now;

use super::Call;
use super::read::{corrupt, partial_metadata};
use crate::StatusError;
use crate::request::negotiation::{Accepted, Shape};
use crate::request::options::ListOptions;
use crate::response::{self, ApiResponse, Negotiated, Payload, ResponseAborted};
use crate::storage_codec;
use crate::store::{At, Found, Pages, Range};
use list_stream::{ListFormat, ListStream, ListWriter};
use pagination::Page;

impl Call<'_> {
    pub(super) async fn list(&self) -> Result<ApiResponse, StatusError> {
        let negotiated = self.negotiate()?;
        let options = self.list_options()?;
        let range = self.range(&options)?;
        if range.limit > 0 || !range.from.is_empty() {
            return self.list_response(&negotiated, &self.page(&options).await?);
        }
        if let Some(response) = self.list_from_cache(&negotiated, &range).await? {
            return Ok(response);
        }
        let read = self.read_when_fresh(|| self.store.scan(range.clone())).await;
        let read = read.map_err(|error| corrupt::list_error(&error, self.served.qualified()))?;
        self.stream_list(&negotiated, range, read).await
    }

    /// The validated list options. A name in the path was authorized for that object only, so no selector may name another.
    pub(super) fn list_options(&self) -> Result<ListOptions, StatusError> {
        let mut options = ListOptions::parse(self.query).map_err(StatusError::bad_request)?;
        Self::check_options("ListOptions", &options.validate())?;
        self.served.selectable().check(&options.fields).map_err(StatusError::bad_request)?;
        let name = self.info.name.as_str();
        if !name.is_empty() && options.fields.is_empty() {
            options.fields.and("metadata.name", name);
        }
        if !name.is_empty() && options.fields.exact("metadata.name") != Some(name) {
            return Err(StatusError::bad_request("fieldSelector metadata.name doesn't match requested name"));
        }
        Ok(options)
    }

    /// A page in the negotiated format.
    pub(super) fn list_response(
        &self,
        negotiated: &Negotiated,
        page: &Page,
    ) -> Result<ApiResponse, StatusError> {
        if let Some(mut body) = self.list_writer(negotiated, page) {
            page.items.iter().try_for_each(|stored| body.push(stored))?;
            return Ok(response::bytes(
                StatusCode::OK,
                negotiated.accepted.format.media_type(),
                body.finish(),
            ));
        }
        if self.custom().is_some() && negotiated.shape().is_none() {
            let accepted = Accepted { format: Format::Json, pretty: false, ..negotiated.accepted.clone() };
            let mut body = self
                .list_writer(&Negotiated { accepted, pretty: false }, page)
                .expect("JSON is written piece by piece");
            page.items.iter().try_for_each(|stored| body.push(stored))?;
            return Ok(response::from_json(negotiated, StatusCode::OK, body.finish()));
        }
        let (schema, kind) = (self.schema, self.served.kind);
        if negotiated.shape() == Some(Shape::PartialObjectMetadata) {
            let why = format!("but the requested object is a list (*{}List)", self.type_name());
            return Err(StatusError::not_acceptable(format!("you requested PartialObjectMetadata, {why}")));
        }
        let list = self.list_object(page)?;
        if negotiated.shape() == Some(Shape::Table) {
            let (id, table) = self.table_converter(negotiated)?.convert_list(list);
            return Ok(response::object(schema, negotiated, StatusCode::OK, id, &table));
        }
        if negotiated.shape() == Some(Shape::PartialObjectMetadataList) {
            let (id, partial) = partial_metadata::list(schema, negotiated, &list);
            return Ok(response::object(schema, negotiated, StatusCode::OK, id, &partial));
        }
        let id = schema.kind(kind.group, kind.version, &format!("{}List", kind.kind));
        let id = id.ok_or_else(|| StatusError::internal(&format!("there is no list of {}", kind.kind)))?;
        Ok(response::object(schema, negotiated, StatusCode::OK, id, &list))
    }

    /// Encodes and sends a list chunk by chunk, since it may be too long to hold in memory.
    async fn stream_list(
        &self,
        negotiated: &Negotiated,
        range: Range,
        read: Found<Pages>,
    ) -> Result<ApiResponse, StatusError> {
        let Found { found: mut pages, revision } = read;
        let mut page = Page::empty(revision);
        let Some(body) = self.list_writer(negotiated, &page) else {
            while let Some(more) = pages.next().await {
                let more = more.map_err(|error| corrupt::list_error(&error, self.served.qualified()))?;
                page.items.extend(more.items);
            }
            return self.list_response(negotiated, &page);
        };
        let mut parts = ListStream::new(body, pages);
        if negotiated.accepted.format == Format::Protobuf {
            let body = || self.list_writer(negotiated, &page).expect("as before");
            let again = async || self.store.scan(Range { at: At::Exactly(revision), ..range.clone() }).await;
            parts = parts.measured(body, again).await?;
        }
        // An error in the first chunk can still become a proper Status.
        let first = parts.next().await?.unwrap_or_default();
        let media_type = negotiated.accepted.format.media_type();
        if parts.is_finished() {
            return Ok(response::bytes(StatusCode::OK, media_type, first));
        }
        self.register_list(negotiated, &range, revision).await;
        let head = response::bytes(StatusCode::OK, media_type, Bytes::new()).into_parts().0;
        let rest = stream::unfold(Some(parts), |parts| async {
            let mut parts = parts?;
            // A fast client would otherwise monopolize this thread.
            yield_now().await;
            match parts.next().await {
                Ok(part) => part.map(|part| (Ok(part), Some(parts))),
                Err(refusal) => Some((Err(ResponseAborted(refusal.message)), None)),
            }
        });
        Ok(Response::from_parts(head, Payload::Chunks(stream::iter([Ok(first)]).chain(rest).boxed())))
    }

    /// None for formats that need all objects at once.
    fn list_writer(&self, negotiated: &Negotiated, page: &Page) -> Option<ListWriter> {
        let format = negotiated.accepted.format;
        let shown = match &negotiated.accepted.shape {
            None => Projection::Item,
            Some((Shape::PartialObjectMetadataList, version)) if version == "v1" => Projection::MetadataItem,
            Some(_) => return None,
        };
        if negotiated.pretty || format == Format::Yaml {
            return None;
        }
        let (view, kind) = (self.encoder(negotiated), self.served.kind);
        let meta = ListMeta {
            resource_version: page.revision.to_string(),
            continue_token: page.continue_token.clone(),
            remaining: page.remaining,
        };
        let (name, version) = match shown {
            Projection::Item => (format!("{}List", kind.kind), kind.api_version()),
            _ => ("PartialObjectMetadataList".to_owned(), "meta.k8s.io/v1".to_owned()),
        };
        let list = if let Some(custom) = self.custom().filter(|_| shown == Projection::Item) {
            ListFormat::Json(JsonList::for_custom_resources(view.schema, &version, custom.list_kind(), &meta))
        } else if format == Format::Json {
            ListFormat::Json(JsonList::new(view.schema, &version, &name, &meta, shown))
        } else {
            ListFormat::Protobuf(ProtobufList::new(view.schema, &version, &name, &meta, shown))
        };
        Some(ListWriter::new(view, list))
    }

    /// A page as a tree.
    fn list_object(&self, page: &Page) -> Result<Object, StatusError> {
        let (schema, kind) = (self.schema, self.served.kind);
        let mut list = Object::new();
        list.set("kind", Value::from(format!("{}List", kind.kind).as_str()));
        list.set("apiVersion", Value::from(kind.api_version().as_str()));
        let metadata = list.child("metadata");
        metadata.set("resourceVersion", Value::from(page.revision.to_string().as_str()));
        if !page.continue_token.is_empty() {
            metadata.set("continue", Value::from(page.continue_token.as_str()));
        }
        if let Some(left) = page.remaining {
            metadata.set("remainingItemCount", Value::Int(left));
        }
        let mut items = Vec::with_capacity(page.items.len());
        for stored in &page.items {
            let mut object = storage_codec::decode(schema, stored, kind)?;
            object.remove("kind");
            object.remove("apiVersion");
            items.push(Value::Object(object));
        }
        list.set(Text::fixed("items"), Value::List(items));
        Ok(list)
    }
}
