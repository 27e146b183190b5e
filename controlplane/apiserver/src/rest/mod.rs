//! The REST handlers of resources, as methods of [`Call`].
//!
//! | module | content |
//! |---|---|
//! | `read` | get; encodings, tables, partial metadata |
//! | `write` | create, update, patch, delete |
//! | `list` | list, pagination, the list cache |
//! | `watch` | watch, bookmarks, shared watches |
//! | `subresources` | binding, eviction, scale, reviews |
//! | `authorization` | permissions that depend on an object's content |
//!
//! # Invariants
//! - Each handler takes upstream's steps in upstream's order, since the client sees the first error.
//! - `read`, `write`, `list` and `watch` name no kind: they ask its [`Strategy`]. `generic_test.rs` checks that.
//!
//! Source: k8s.io/apiserver `endpoints/handlers`, `registry/generic/registry`.

mod authorization;
mod custom_resources;
mod fence;
mod list;
mod read;
mod subresources;
mod watch;
mod write;

pub(crate) use custom_resources::{check_custom_route, remove_all};
pub use fence::Fence;
pub(crate) use list::LongList;
pub(crate) use read::encoding::Form;
pub(crate) use watch::Wishes;
pub(crate) use write::managed_fields::own_status;
pub(crate) use write::patch::is_patch;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{self, Either};
use http::{Request, StatusCode};
use keelson_kinds::strategy::{Part, Strategy, internal_types};
use keelson_schema::codec::Format;
use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema};

use crate::Refusal;
use crate::access::Identity;
use crate::access::authorize::{Given, check_given};
use crate::admission::{Attempt, Operation, Rounds};
use crate::answer::{self, Answer, Wanted};
use crate::audit::Trail;
use crate::catalog::{Kind, Served, Stored, Version};
use crate::request::media::{Choice, Shape};
use crate::request::{Query, RequestInfo};
use crate::server::Server;
use crate::store::{Store, StoreError};
use read::partial_metadata;
use subresources::Handler;

/// How long a read waits for this server to reach a revision, as upstream.
const CATCH_UP: Duration = Duration::from_secs(3);

/// Maximum number of retries after conflicts. Each conflict means that another write succeeded, so the system makes progress;
/// after this many the client gets the conflict.
const ROUNDS_MAX: usize = 1000;

/// Handles a request for a served resource or subresource. `versions` are the served versions of its group or CRD.
pub(crate) async fn answer(
    server: &Server,
    versions: &[Version],
    served: &Served,
    info: &RequestInfo,
    query: Query<'_>,
    request: &Request<Bytes>,
) -> Result<Answer, Refusal> {
    let shown = served.custom.as_ref().map(|custom| custom.store(server));
    let store = shown.as_ref().unwrap_or(&server.store);
    let version = versions.iter().find(|version| version.name == info.version);
    let places = Places { server, store, versions };
    let call = subresources::target(&server.catalog, version, served, info)
        .and_then(|(whole, part)| Call::new(places, served, whole, part, info, query, request))
        .ok_or_else(|| Refusal::unavailable(format!("{} is not served yet", served.resource.name)))?;
    match call.handler() {
        Handler::Generic => call.answer().await,
        Handler::Eviction => call.evict().await,
        Handler::Binding => call.bind().await,
        Handler::Review => call.review().await,
    }
}

/// The server, store and versions that serve a resource.
#[derive(Clone, Copy)]
struct Places<'a> {
    server: &'a Server,
    store: &'a Arc<dyn Store>,
    versions: &'a [Version],
}

/// A request for objects of one resource.
#[derive(Clone, Copy)]
struct Call<'a> {
    server: &'a Server,
    /// The store with the objects, in the version of the request.
    store: &'a Arc<dyn Store>,
    /// The versions of the resource.
    versions: &'a [Version],
    /// The schema, including the group's custom kinds.
    schema: Schema,
    /// The resource or subresource of the request and response bodies.
    served: &'a Served,
    /// The stored resource; the same as `served` unless that is a subresource or virtual.
    whole: &'a Served,
    part: Part,
    strategy: &'static Strategy,
    stored: Stored,
    /// The type of the objects.
    id: TypeId,
    info: &'a RequestInfo,
    query: Query<'a>,
    request: &'a Request<Bytes>,
}

impl<'a> Call<'a> {
    /// None unless the resource is stored and the schema has its type.
    fn new(
        places: Places<'a>,
        served: &'a Served,
        whole: &'a Served,
        part: Part,
        info: &'a RequestInfo,
        query: Query<'a>,
        request: &'a Request<Bytes>,
    ) -> Option<Call<'a>> {
        let Places { server, store, versions } = places;
        let (mut stored, id, strategy) = (whole.stored?, served.id?, server.catalog.strategy(whole));
        if whole.custom.is_some() {
            // The store of a custom resource converts to and from the version of the request.
            stored.kind = whole.kind;
        }
        let schema = whole.schema(server.catalog.schema());
        Some(Call {
            server,
            store,
            versions,
            schema,
            served,
            whole,
            part,
            strategy,
            stored,
            id,
            info,
            query,
            request,
        })
    }

    /// Runs the handler of the verb.
    async fn answer(&self) -> Result<Answer, Refusal> {
        match self.info.verb.as_str() {
            "get" => self.get().await,
            "list" => self.list().await,
            "watch" => self.watch().await,
            "create" => self.create().await,
            "update" => self.update().await,
            "patch" => self.patch().await,
            "deletecollection" => self.delete_collection().await,
            "delete" => self.delete().await,
            verb => Err(Refusal::unavailable(format!("{verb} is not served yet"))),
        }
    }

    fn wanted(&self) -> Result<Wanted, Refusal> {
        self.wanted_as(Choice::Shaped)
    }

    fn wanted_as(&self, choice: Choice) -> Result<Wanted, Refusal> {
        let is_text = self.custom().is_some();
        Wanted::of_objects(self.request.headers(), self.query, choice, is_text)
    }

    /// The caller's identity, from the request's extensions.
    fn who(&self) -> Result<&'a Identity, Refusal> {
        let who = self.request.extensions().get();
        who.ok_or_else(|| Refusal::bad_request("no user present on request"))
    }

    /// None if the request is not audited.
    fn trail(&self) -> Option<&'a Trail> {
        self.request.extensions().get()
    }

    /// The request's namespace; empty for a cluster-scoped kind, whatever the path says.
    fn namespace(&self) -> &str {
        if self.served.resource.namespaced { &self.info.namespace } else { "" }
    }

    fn key(&self, name: &str) -> String {
        self.stored.key(self.namespace(), name)
    }

    /// One object in the negotiated format.
    fn object_answer(&self, wanted: &Wanted, code: StatusCode, object: &Object) -> Answer {
        let schema = self.schema;
        match wanted.shape() {
            None => answer::object(schema, wanted, code, self.id, object),
            Some(Shape::PartialObjectMetadata) => {
                let (id, partial) = partial_metadata::object(schema, wanted, object);
                answer::object(schema, wanted, code, id, &partial)
            }
            Some(Shape::Table) => match self.tables(wanted) {
                Ok(tables) => {
                    let (id, table) = tables.of_one(object);
                    answer::object(schema, wanted, code, id, &table)
                }
                Err(refusal) => self.refused(&refusal),
            },
            Some(shape) => {
                let why = format!("but the requested object is not a list (*{})", self.type_name());
                let refusal = Refusal::not_acceptable(format!("you requested {shape:?}, {why}"));
                self.refused(&refusal)
            }
        }
    }

    /// The name of upstream's internal Go type, which some errors contain.
    fn type_name(&self) -> String {
        let Kind { group, kind, .. } = self.served.kind;
        internal_types::name(group, kind)
    }

    /// The response for a result, success or error, with warning headers.
    fn told(&self, answer: Result<Answer, Refusal>, warnings: &[String]) -> Answer {
        answer::with_warnings(answer.unwrap_or_else(|refusal| self.refused(&refusal)), warnings)
    }

    fn refused(&self, refusal: &Refusal) -> Answer {
        let wanted = Wanted::new(self.request.headers(), self.query, Choice::Plain);
        let wanted = wanted.unwrap_or_else(|_| Wanted::fallback());
        answer::refusal(self.schema, &wanted, refusal)
    }

    fn attempt(&self, operation: Operation, dry_run: bool) -> Result<Attempt<'a>, Refusal> {
        let Call { server, versions, served, info, query, request, .. } = *self;
        let who = self.who()?;
        Ok(Attempt {
            server,
            versions,
            who,
            operation,
            served,
            info,
            query,
            request,
            dry_run,
            deletion: None,
            seen: AtomicU64::default(),
            rounds: Rounds::default(),
        })
    }

    fn overtaken(&self) -> Refusal {
        Refusal::conflict(self.served.qualified(), &self.info.name, write::update::MODIFIED)
    }

    /// RBAC escalation prevention: the caller must hold the permissions that the object grants.
    async fn check_rights(&self, object: &Object, old: Option<&Object>) -> Result<(), Refusal> {
        let given = Given { resource: self.served.qualified(), object, old };
        check_given(self.server, self.who()?, self.info, given).await
    }

    /// An Invalid error for options of this kind, if there are field errors.
    fn checked_options(kind: &str, faults: &[crate::field::FieldError]) -> Result<(), Refusal> {
        let kind = crate::refusal::Qualified { group: "meta.k8s.io", name: kind };
        if faults.is_empty() { Ok(()) } else { Err(Refusal::invalid(kind, "", faults)) }
    }
}

impl Call<'_> {
    /// Runs a read. If the client has seen a newer revision on another server, waits up to `CATCH_UP_TIMEOUT` for it.
    async fn caught_up<T, F>(&self, read: impl Fn() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let error = match read().await {
            Err(error @ StoreError::Ahead { .. }) => error,
            answer => return answer,
        };
        let StoreError::Ahead { requested, .. } = error else { return Err(error) };
        let reached = self.store.reached(requested);
        match future::select(reached, self.server.ambient.sleep(CATCH_UP)).await {
            Either::Left((reached, _)) => reached?,
            Either::Right(_) => return Err(error),
        }
        read().await
    }
}

/// The API error for a store error.
pub(crate) fn from_store(error: &StoreError) -> Refusal {
    match error {
        StoreError::Compacted { .. } => {
            Refusal::expired("The resourceVersion for the provided list is too old.")
        }
        StoreError::Ahead { requested, newest } => {
            Refusal::too_large_resource_version(*requested, *newest, 1)
        }
        StoreError::Leaderless(why) => Refusal::unavailable(why.as_str()).retry_after(1),
        StoreError::Late(why) => Refusal::timeout(why, 0),
        StoreError::Unconverted(why) => Refusal::unclassified(why),
        StoreError::Unreadable(_) => Refusal::unclassified(error.to_string()),
        StoreError::Failed(why) => Refusal::internal(why),
    }
}

/// The format of the body, from `Content-Type`.
fn body_format(request: &Request<Bytes>) -> Result<Format, Refusal> {
    crate::request::media::sent(answer::word(request.headers(), http::header::CONTENT_TYPE.as_str()))
}

#[cfg(test)]
mod generic_test;
