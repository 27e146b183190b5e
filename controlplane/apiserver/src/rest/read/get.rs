//! The get handler.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/get.go`.

use http::StatusCode;
use keelson_schema::Object;
use keelson_schema::codec::Format;
use keelson_schema::go::quoted;
use keelson_schema::json;

use super::corrupt;
use crate::Refusal;
use crate::answer::{self, Answer};
use crate::kept;
use crate::names;
use crate::request::media::Shape;
use crate::request::query::unsigned;
use crate::rest::{Call, Part, from_store};
use crate::store::{At, Kept, StoreError};

impl Call<'_> {
    pub(in crate::rest) async fn get(&self) -> Result<Answer, Refusal> {
        let wanted = self.wanted()?;
        let asked = self.query.first("resourceVersion").unwrap_or_default();
        let version = unsigned(asked).map_err(|why| {
            let why = format!("resourceVersion: Invalid value: {}: {why}", quoted(asked));
            if self.strategy.has_watch_cache {
                Refusal::unclassified(why)
            } else {
                Refusal::bad_request(format!("invalid resource version: {why}"))
            }
        })?;
        let at = match version {
            0 if asked == "0" => At::Any,
            0 => At::Newest,
            version => At::Since(version),
        };
        let key = self.place(&self.info.name)?;
        let found = self.caught_up(|| self.store.read(&key, at)).await;
        let found = found.map_err(|error| corrupt::of_one(&error))?;
        let held = found.found.ok_or_else(|| Refusal::not_found(self.served.qualified(), &self.info.name))?;
        let view = self.view(&wanted);
        let is_list = wanted.shape() == Some(Shape::PartialObjectMetadataList);
        if self.part == Part::Scale || view.straight(&held).is_none() || is_list {
            let mut object = self.seen(&held)?;
            if self.part != Part::Scale {
                view.prove(&held, &mut object);
            }
            return Ok(self.object_answer(&wanted, StatusCode::OK, &object));
        }
        let mut body = Vec::with_capacity(2 * held.value.len());
        view.write(&held, held.revision, &mut body)?;
        let format = wanted.accepted.format;
        if format == Format::Json {
            body = if wanted.pretty { json::indent(&body) } else { with_line_end(body) };
        }
        Ok(answer::bytes(StatusCode::OK, format.media_type(), body))
    }

    /// The stored object, or its scale for that subresource.
    pub(in crate::rest) fn seen(&self, held: &Kept) -> Result<Object, Refusal> {
        let object = kept::open(self.schema, held, self.whole.kind)?;
        if self.part == Part::Scale { self.scale_of(&object) } else { Ok(object) }
    }

    /// The key of an object, after validating its name and namespace.
    fn place(&self, name: &str) -> Result<String, Refusal> {
        if self.served.resource.namespaced && self.namespace().is_empty() {
            return Err(Refusal::bad_request("Namespace parameter required."));
        }
        let wrong = names::path_segment(name);
        if !wrong.is_empty() {
            let why = format!("Name parameter invalid: {}: {}", quoted(name), wrong.join(";"));
            return Err(Refusal::bad_request(why));
        }
        Ok(self.key(name))
    }

    /// The newest stored value, as the basis of a write.
    pub(in crate::rest) async fn held(&self, name: &str) -> Result<Kept, Refusal> {
        self.held_or(name, from_store).await
    }

    /// The same, with another mapping of store errors.
    pub(in crate::rest) async fn held_or(
        &self,
        name: &str,
        why: fn(&StoreError) -> Refusal,
    ) -> Result<Kept, Refusal> {
        let found = self.store.get(&self.place(name)?).await.map_err(|error| why(&error))?;
        found.found.ok_or_else(|| Refusal::not_found(self.served.qualified(), name))
    }
}

fn with_line_end(mut body: Vec<u8>) -> Vec<u8> {
    body.push(b'\n');
    body
}
