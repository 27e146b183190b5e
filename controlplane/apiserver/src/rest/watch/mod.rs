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

pub(crate) use shared_watch::Wishes;

use std::sync::Arc;

use bytes::Bytes;
use futures::{StreamExt, future, stream};
use http::{Response, StatusCode};
use keelson_schema::codec::Format;
use keelson_schema::go::quoted;
use tokio::runtime::Handle;

use super::read::encoding::{Form, View};
use super::{Call, from_store};
use crate::Refusal;
use crate::answer::{self, Answer, Payload, Wanted};
use crate::recent::Watching;
use crate::request::media::{Choice as Accepted, Shape};
use crate::request::options::ListOptions;
use crate::request::query::unsigned;
use crate::selector::choice::Choice;
use crate::store::{At, Change, Kept, Range, StoreError};
use events::Events;
use timer::Timer;

/// A watch without a timeout ends after 30 to 60 minutes, so that watches that began together do not end together.
const SECONDS_MIN: u64 = 1800;
/// The batch size for initial objects, which bounds the memory of a stalled client.
const STEP_BYTES: usize = 32 << 10;
/// The annotation of the bookmark after the initial events.
pub(super) const INITIAL_END: &str = "k8s.io/initial-events-end";

impl Call<'_> {
    pub(super) async fn watch(&self) -> Result<Answer, Refusal> {
        let wanted = self.wanted_as(Accepted::Stream)?;
        let options = self.list_options()?;
        let asked = options.resource_version.as_str();
        let version = unsigned(asked).map_err(|why| {
            Refusal::unclassified(format!("resourceVersion: Invalid value: {}: {why}", quoted(asked)))
        })?;
        let initial = options.initial_events.unwrap_or(version == 0);
        let seconds = match options.timeout_seconds {
            Some(seconds) if seconds > 0 => u64::try_from(seconds).unwrap_or_default(),
            _ => self.default_seconds(),
        };
        let timer = Timer::new(&self.server.ambient, seconds);
        let events = match self.events(&wanted, &options, initial, version, timer).await? {
            Ok(events) => events.boxed(),
            Err((told, error)) => stream::once(future::ready(told.failed(&error))).boxed(),
        };
        let media_type = match wanted.accepted.format {
            Format::Protobuf => "application/vnd.kubernetes.protobuf;stream=watch",
            format => format.media_type(),
        };
        let parts = answer::bytes(StatusCode::OK, media_type, Bytes::new()).into_parts().0;
        Ok(Response::from_parts(parts, Payload::Events(events)))
    }

    fn default_seconds(&self) -> u64 {
        let mut random = [0; 2];
        self.server.ambient.random(&mut random);
        SECONDS_MIN + u64::from(u16::from_be_bytes(random)) % SECONDS_MIN
    }

    /// The event stream. The inner error means that this server did not reach the resource version of the initial events;
    /// upstream reports that inside the stream.
    async fn events(
        &self,
        wanted: &Wanted,
        options: &ListOptions,
        initial: bool,
        version: u64,
        timer: Timer,
    ) -> Result<Result<Events, (Teller, StoreError)>, Refusal> {
        let store = self.store;
        let keys = self.keys(options);
        let told = self.teller(wanted, options)?;
        let (mut past, mut after) = (None, version);
        if initial || version == 0 {
            let mut range = Range::of(keys.clone());
            range.at = match version {
                0 if options.resource_version == "0" => At::Any,
                0 => At::Newest,
                version => At::Since(version),
            };
            match initial {
                true => (range.filter, range.step_bytes) = (self.filter(options), STEP_BYTES),
                false => range.limit = 1,
            }
            let read = match self.caught_up(|| store.scan(range.clone())).await {
                Err(error @ StoreError::Ahead { .. }) if initial => return Ok(Err((told, error))),
                read => read.map_err(|error| from_store(&error))?,
            };
            after = read.revision;
            past = initial.then_some(read.found);
        }
        // Under simulated time there is no runtime for a shared reader.
        let has_tasks = Handle::try_current().is_ok();
        let alike = told.view.form("").filter(|_| has_tasks).map(|form| {
            // Watches that start after a CRD changed see different objects.
            let defined = self.custom().map(Arc::as_ptr);
            let (kind, ListOptions { labels, fields, .. }) = (told.view.kind, options);
            self.server.wishes.join(&format!("{kind:?} {defined:?} {keys:?} {labels:?} {fields:?} {form:?}"))
        });
        let own = store.watch(keys.clone(), after).await.map_err(|error| from_store(&error))?;
        let anew = (Arc::clone(store), keys);
        Ok(Ok(Events::new(told, past, after, own, alike, anew, timer)))
    }

    fn teller(&self, wanted: &Wanted, options: &ListOptions) -> Result<Teller, Refusal> {
        let mut view = self.view(wanted);
        if wanted.shape() == Some(Shape::Table) {
            view.tables = Some(self.tables(wanted)?);
        }
        let choice = Choice::new(view.schema, view.kind, &self.stored, self.served.selectable(), options);
        let folder = self.custom().map_or(self.stored.path, |custom| custom.folder);
        let sharing = self.server.recent.join(folder);
        Ok(Teller { view, choice, bookmarks: options.bookmarks, sharing })
    }
}

/// Turns changes into the encoded events of a watch with its selectors.
struct Teller {
    view: View,
    choice: Option<Choice>,
    bookmarks: bool,
    sharing: Watching<Form>,
}

impl Teller {
    /// An initial event; the store has already applied the selectors.
    fn added(&self, kept: &Kept) -> Bytes {
        self.event("ADDED", kept, kept.revision).unwrap_or_else(|refusal| self.refused(&refusal))
    }

    /// The event for a change; none if the selectors match neither state.
    fn changed(&self, change: Change) -> Option<Bytes> {
        let shared = self.sharing.share(change);
        let has = |kept: &&Kept| {
            let Some(choice) = &self.choice else { return true };
            choice.has_or(&kept.value, |read| self.sharing.object(&shared, kept, read)).unwrap_or(true)
        };
        let Change { revision, now, before } = &shared.change;
        let (now, before) = (now.as_ref().filter(has), before.as_ref().filter(has));
        let (verb, kept) = match (before, now) {
            (None, Some(now)) => ("ADDED", now),
            (Some(_), Some(now)) => ("MODIFIED", now),
            (Some(before), None) => ("DELETED", before),
            (None, None) => return None,
        };
        let encode = || self.event(verb, kept, *revision);
        let event = match self.view.form(verb) {
            Some(form) => self.sharing.event(&shared, form, encode),
            None => encode(),
        };
        Some(event.unwrap_or_else(|refusal| self.refused(&refusal)))
    }

    fn event(&self, verb: &str, kept: &Kept, version: u64) -> Result<Bytes, Refusal> {
        let mut written = Ok(());
        let event = self.view.event(verb, |out| written = self.view.write(kept, version, out));
        written.map(|()| event)
    }

    fn bookmark(&self, revision: u64, ends_initial: bool) -> Bytes {
        let object = self.view.bookmark(revision, ends_initial);
        self.view.event("BOOKMARK", |out| self.view.write_object(&object, out))
    }

    fn failed(&self, error: &StoreError) -> Bytes {
        self.refused(&match error {
            StoreError::Compacted { requested, oldest } => {
                Refusal::expired(format!("too old resource version: {requested} ({oldest})"))
            }
            other => from_store(other),
        })
    }

    fn refused(&self, refusal: &Refusal) -> Bytes {
        let id = self.view.schema.kind("", "v1", "Status").expect("the schema has it");
        let status = answer::status(refusal);
        self.view.event("ERROR", |out| self.view.encode(id, &status, out))
    }
}
