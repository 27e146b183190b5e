//! The get handler.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/get.go`.

use http::StatusCode;
use keelson_schema::Object;
use keelson_schema::codec::Format;
use keelson_schema::go::quoted;
use keelson_schema::json;

use super::corrupt;
use crate::StatusError;
use crate::names;
use crate::request::negotiation::Shape;
use crate::request::query::unsigned;
use crate::response::{self, ApiResponse};
use crate::rest::{Call, Part, from_store_error};
use crate::storage_codec;
use crate::store::{At, StoreError, StoredObject};

impl Call<'_> {
    pub(in crate::rest) async fn get(&self) -> Result<ApiResponse, StatusError> {
        let negotiated = self.negotiate()?;
        let asked = self.query.first("resourceVersion").unwrap_or_default();
        let version = unsigned(asked).map_err(|why| {
            let why = format!("resourceVersion: Invalid value: {}: {why}", quoted(asked));
            if self.strategy.has_watch_cache {
                StatusError::unclassified(why)
            } else {
                StatusError::bad_request(format!("invalid resource version: {why}"))
            }
        })?;
        let at = match version {
            0 if asked == "0" => At::Any,
            0 => At::Newest,
            version => At::NotOlderThan(version),
        };
        let key = self.checked_key(&self.info.name)?;
        let found = self.read_when_fresh(|| self.store.read(&key, at)).await;
        let found = found.map_err(|error| corrupt::get_error(&error))?;
        let held =
            found.found.ok_or_else(|| StatusError::not_found(self.served.qualified(), &self.info.name))?;
        let view = self.encoder(&negotiated);
        let is_list = negotiated.shape() == Some(Shape::PartialObjectMetadataList);
        if self.part == Part::Scale || view.passthrough(&held).is_none() || is_list {
            let mut object = self.decode_stored(&held)?;
            if self.part != Part::Scale {
                view.record_if_canonical(&held, &mut object);
            }
            return Ok(self.object_response(&negotiated, StatusCode::OK, &object));
        }
        let mut body = Vec::with_capacity(2 * held.value.len());
        view.write(&held, held.revision, &mut body)?;
        let format = negotiated.accepted.format;
        if format == Format::Json {
            body = if negotiated.pretty { json::indent(&body) } else { with_line_end(body) };
        }
        Ok(response::bytes(StatusCode::OK, format.media_type(), body))
    }

    /// The stored object, or its scale for that subresource.
    pub(in crate::rest) fn decode_stored(&self, held: &StoredObject) -> Result<Object, StatusError> {
        let object = storage_codec::decode(self.schema, held, self.parent.kind)?;
        if self.part == Part::Scale { self.scale_of(&object) } else { Ok(object) }
    }

    /// The key of an object, after validating its name and namespace.
    fn checked_key(&self, name: &str) -> Result<String, StatusError> {
        if self.served.resource.namespaced && self.namespace().is_empty() {
            return Err(StatusError::bad_request("Namespace parameter required."));
        }
        let wrong = names::path_segment(name);
        if !wrong.is_empty() {
            let why = format!("Name parameter invalid: {}: {}", quoted(name), wrong.join(";"));
            return Err(StatusError::bad_request(why));
        }
        Ok(self.key(name))
    }

    /// The newest stored value, as the basis of a write.
    pub(in crate::rest) async fn get_stored(&self, name: &str) -> Result<StoredObject, StatusError> {
        self.get_stored_or(name, from_store_error).await
    }

    /// The same, with another mapping of store errors.
    pub(in crate::rest) async fn get_stored_or(
        &self,
        name: &str,
        why: fn(&StoreError) -> StatusError,
    ) -> Result<StoredObject, StatusError> {
        let found = self.store.get(&self.checked_key(name)?).await.map_err(|error| why(&error))?;
        found.found.ok_or_else(|| StatusError::not_found(self.served.qualified(), name))
    }
}

fn with_line_end(mut body: Vec<u8>) -> Vec<u8> {
    body.push(b'\n');
    body
}
