//! The watch handler: the initial events, if requested, and every later change.
//!
//! # Invariants
//! - Events come in the order of their revisions, none twice and none left out.
//! - An object that stops matching the selector is sent as deleted, with its last matching state and the revision of the change.
//!
//! Source: k8s.io/apiserver `endpoints/handlers/get.go`, `watch.go`, `storage/etcd3/watcher.go`.

mod events;
mod shared_watch;
mod timer;

pub(crate) use shared_watch::SharedWatches;

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, future, stream};
use http::{Response, StatusCode};
use keelson_schema::codec::Format;
use keelson_schema::go::quoted;
use tokio::runtime::Handle;

use super::read::encoding::{Encoder, EventEncoding};
use super::{Call, from_store_error};
use crate::StatusError;
use crate::event_cache::Subscription;
use crate::request::negotiation::{ResponseKind, Shape};
use crate::request::options::ListOptions;
use crate::request::query::unsigned;
use crate::response::{self, ApiResponse, Negotiated, Payload};
use crate::selector::predicate::SelectionPredicate;
use crate::store::{At, Change, Range, StoreError, StoredObject};
use events::Events;
use timer::Timer;

/// The batch size for initial objects, which bounds the memory of a stalled client.
const STEP_BYTES: usize = 32 << 10;
/// The annotation of the bookmark after the initial events.
pub(super) const INITIAL_EVENTS_END: &str = "k8s.io/initial-events-end";

impl Call<'_> {
    pub(super) async fn watch(&self) -> Result<ApiResponse, StatusError> {
        let negotiated = self.negotiate_as(ResponseKind::Stream)?;
        let options = self.list_options()?;
        let asked = options.resource_version.as_str();
        let version = unsigned(asked).map_err(|why| {
            StatusError::unclassified(format!("resourceVersion: Invalid value: {}: {why}", quoted(asked)))
        })?;
        let initial = options.initial_events.unwrap_or(version == 0);
        let seconds = match options.timeout_seconds {
            Some(seconds) if seconds > 0 => u64::try_from(seconds).unwrap_or_default(),
            _ => self.default_seconds(),
        };
        let timer = Timer::new(&self.server.ambient, seconds);
        let events = match self.events(&negotiated, &options, initial, version, timer).await? {
            Ok(events) => events.boxed(),
            Err((told, error)) => stream::once(future::ready(told.failed(&error))).boxed(),
        };
        let media_type = match negotiated.accepted.format {
            Format::Protobuf => "application/vnd.kubernetes.protobuf;stream=watch",
            format => format.media_type(),
        };
        let parts = response::bytes(StatusCode::OK, media_type, Bytes::new()).into_parts().0;
        Ok(Response::from_parts(parts, Payload::Events(events)))
    }

    fn default_seconds(&self) -> u64 {
        let mut random = [0; 2];
        self.server.ambient.random(&mut random);
        let least = self.server.behavior.watch_seconds_min;
        least.saturating_add(least.saturating_mul(u16::from_be_bytes(random).into()) >> u16::BITS)
    }

    /// The event stream. The inner error means that this server did not reach the resource version of the initial events;
    /// upstream reports that inside the stream.
    async fn events(
        &self,
        negotiated: &Negotiated,
        options: &ListOptions,
        initial: bool,
        version: u64,
        timer: Timer,
    ) -> Result<Result<Events, (EventEncoder, StoreError)>, StatusError> {
        let store = self.store;
        let keys = self.keys(options);
        let told = self.event_encoder(negotiated, options)?;
        let (mut past, mut after) = (None, version);
        if initial || version == 0 {
            let mut range = Range::of(keys.clone());
            range.at = match version {
                0 if options.resource_version == "0" => At::Any,
                0 => At::Newest,
                version => At::NotOlderThan(version),
            };
            match initial {
                true => (range.filter, range.step_bytes) = (self.filter(options), STEP_BYTES),
                false => range.limit = 1,
            }
            let read = match self.read_when_fresh(|| store.scan(range.clone())).await {
                Err(error @ StoreError::FutureRevision { .. }) if initial => return Ok(Err((told, error))),
                read => read.map_err(|error| from_store_error(&error))?,
            };
            after = read.revision;
            past = initial.then_some(read.found);
        }
        // Under simulated time there is no runtime for a shared reader.
        let has_tasks = Handle::try_current().is_ok();
        let group = told.encoder.event_encoding("").filter(|_| has_tasks).map(|form| {
            // Watches that start after a CRD changed see different objects.
            let defined = self.custom().map(Arc::as_ptr);
            let (kind, ListOptions { labels, fields, .. }) = (told.encoder.kind, options);
            self.server
                .shared_watches
                .join(&format!("{kind:?} {defined:?} {keys:?} {labels:?} {fields:?} {form:?}"))
        });
        let own = store.watch(keys.clone(), after).await.map_err(|error| from_store_error(&error))?;
        let anew = (Arc::clone(store), keys);
        Ok(Ok(Events::new(told, past, after, own, group, anew, timer)))
    }

    fn event_encoder(
        &self,
        negotiated: &Negotiated,
        options: &ListOptions,
    ) -> Result<EventEncoder, StatusError> {
        let mut view = self.encoder(negotiated);
        if negotiated.shape() == Some(Shape::Table) {
            view.tables = Some(self.table_converter(negotiated)?);
        }
        let choice =
            SelectionPredicate::new(view.schema, view.kind, &self.stored, self.served.selectable(), options);
        let folder = self.custom().map_or(self.stored.path, |custom| custom.folder);
        let sharing = self.server.event_cache.subscribe(folder);
        Ok(EventEncoder {
            encoder: view,
            predicate: choice,
            bookmarks: options.bookmarks,
            subscription: sharing,
        })
    }
}

/// Turns changes into the encoded events of a watch with its selectors.
struct EventEncoder {
    encoder: Encoder,
    predicate: Option<SelectionPredicate>,
    bookmarks: bool,
    subscription: Subscription<EventEncoding>,
}

impl EventEncoder {
    /// An initial event; the store has already applied the selectors.
    fn added(&self, stored: &StoredObject) -> Bytes {
        self.event("ADDED", stored, stored.revision).unwrap_or_else(|error| self.error_event(&error))
    }

    /// The event for a change; none if the selectors match neither state.
    fn changed(&self, change: Change) -> Option<Bytes> {
        let shared = self.subscription.share(change);
        let has = |stored: &&StoredObject| {
            let Some(choice) = &self.predicate else { return true };
            choice
                .matches_cached(&stored.value, |read| self.subscription.object(&shared, stored, read))
                .unwrap_or(true)
        };
        let Change { revision, now, before } = &shared.change;
        let (now, before) = (now.as_ref().filter(has), before.as_ref().filter(has));
        let (verb, stored) = match (before, now) {
            (None, Some(now)) => ("ADDED", now),
            (Some(_), Some(now)) => ("MODIFIED", now),
            (Some(before), None) => ("DELETED", before),
            (None, None) => return None,
        };
        let encode = || self.event(verb, stored, *revision);
        let event = match self.encoder.event_encoding(verb) {
            Some(form) => self.subscription.event(&shared, form, encode),
            None => encode(),
        };
        Some(event.unwrap_or_else(|error| self.error_event(&error)))
    }

    fn event(&self, verb: &str, stored: &StoredObject, version: u64) -> Result<Bytes, StatusError> {
        let mut written = Ok(());
        let event = self.encoder.event(verb, |out| written = self.encoder.write(stored, version, out));
        written.map(|()| event)
    }

    fn bookmark(&self, revision: u64, ends_initial: bool) -> Bytes {
        let object = self.encoder.bookmark(revision, ends_initial);
        self.encoder.event("BOOKMARK", |out| self.encoder.write_object(&object, out))
    }

    fn failed(&self, error: &StoreError) -> Bytes {
        self.error_event(&match error {
            StoreError::Compacted { requested, oldest } => {
                StatusError::expired(format!("too old resource version: {requested} ({oldest})"))
            }
            other => from_store_error(other),
        })
    }

    fn error_event(&self, error: &StatusError) -> Bytes {
        let id = self.encoder.schema.kind("", "v1", "Status").expect("the schema has it");
        let status = response::status(error);
        self.encoder.event("ERROR", |out| self.encoder.encode(id, &status, out))
    }
}
