//! What can be done with the objects of a resource.
//!
//! Owns [`Call`], what all operations know, and which operation a verb is.
//!
//! # Invariants
//! - Each operation takes upstream's steps in upstream's order, since the first thing that is wrong is what the client is told.
//!
//! Source: k8s.io/apiserver `endpoints/handlers`, `registry/generic/registry`.

mod binding;
mod body;
mod budget;
mod commit;
mod conditions;
mod create;
mod defined;
mod delete;
mod devices;
mod events;
mod eviction;
mod form;
mod list;
mod owners;
mod pages;
mod part;
mod partial;
mod parting;
mod parts;
mod patch;
mod read;
mod repeated;
mod review;
mod scale;
mod table;
mod timer;
mod together;
mod unreadable;
mod update;
mod valid;
mod versions;
mod watch;

pub use commit::Fence;
pub(crate) use defined::{is_routed as is_custom_routed, remove_all};
pub(crate) use form::Form;
pub(crate) use owners::own_status;
pub(crate) use patch::is_patch;
pub(crate) use repeated::LongList;
pub(crate) use together::Wishes;

use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::Duration;

use bytes::Bytes;
use futures::future::{self, Either};
use http::{Request, StatusCode};
use keelson_kinds::strategy::{Part, Strategy};
use keelson_schema::codec::Format;
use keelson_schema::table::TypeId;
use keelson_schema::{Object, Schema};

use crate::Refusal;
use crate::access::Identity;
use crate::access::authorize::{Given, check_given};
use crate::access::review::is_question;
use crate::admission::{Attempt, Operation, Rounds};
use crate::answer::{self, Answer, Wanted};
use crate::audit::Trail;
use crate::catalog::{Kind, Served, Stored, Version};
use crate::request::media::{Choice, Shape};
use crate::request::{Query, RequestInfo};
use crate::server::Server;
use crate::store::{Store, StoreError};

/// How long a read waits for a revision that is not here yet, as upstream's.
const CATCH_UP: Duration = Duration::from_secs(3);

/// How long an Event is kept, as upstream does unless it is told otherwise.
const EVENT_SECONDS: u64 = 3600;

/// How often a write begins again because others were faster. Each time one of them was done, so nobody stands still; who
/// has lost so often had better tell the client.
const ROUNDS_MAX: usize = 1000;

/// Answers a request for a resource that is served, or for something below its objects. `versions` are those in which its objects
/// can be asked for.
///
/// # Errors
/// What upstream refuses, and what is not served yet.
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
    let find = |name: &str| version?.find(name);
    let places = Places { server, store, versions };
    let call = |whole: Option<_>, part| Call::new(places, served, whole?, part, info, query, request);
    let below = info.subresource.as_str();
    let found = match (info.resource.as_str(), below) {
        ("bindings", "") | ("pods", "binding" | "eviction") => call(find("pods"), Part::Main),
        // They are about accounts, mostly; none is kept.
        _ if is_question(served) => call(server.catalog.find("", "v1", "serviceaccounts"), Part::Main),
        _ => Part::of(below).and_then(|part| call(find(&info.resource), part)),
    };
    match (found, below) {
        (Some(call), "eviction") => call.evict().await,
        (Some(call), _) if served.kind.kind == "Binding" && served.custom.is_none() => call.bind().await,
        (Some(call), _) if is_question(served) => call.review().await,
        (Some(call), _) => call.answer().await,
        (None, _) => Err(Refusal::unavailable(format!("{} is not served yet", served.resource.name))),
    }
}

/// Where objects are.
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
    /// The schema, with the kinds of the group if users have defined them.
    schema: Schema,
    /// What is sent and answered: the resource, or what stands below it.
    served: &'a Served,
    /// The resource whose objects are kept.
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
    /// A call, if the resource is one that is kept and that the schema knows.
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
            // Its store shows and takes the version of the request.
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

    /// Does what is asked.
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

    /// Who asks.
    fn who(&self) -> Result<&'a Identity, Refusal> {
        let who = self.request.extensions().get();
        who.ok_or_else(|| Refusal::bad_request("no user present on request"))
    }

    /// What is written down of the request, if anything is.
    fn trail(&self) -> Option<&'a Trail> {
        self.request.extensions().get()
    }

    /// The namespace of the objects; empty for a kind without, whatever the path says.
    fn namespace(&self) -> &str {
        if self.served.resource.namespaced { &self.info.namespace } else { "" }
    }

    fn key(&self, name: &str) -> String {
        self.stored.key(self.namespace(), name)
    }

    /// One object in the form and shape that is wanted.
    fn object_answer(&self, wanted: &Wanted, code: StatusCode, object: &Object) -> Answer {
        let schema = self.schema;
        match wanted.shape() {
            None => answer::object(schema, wanted, code, self.id, object),
            Some(Shape::PartialObjectMetadata) => {
                let (id, partial) = partial::object(schema, wanted, object);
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

    /// The type of an object as upstream's program names it, which some refusals tell.
    fn type_name(&self) -> String {
        let Kind { group, kind, .. } = self.served.kind;
        let package = match group.split('.').next().unwrap_or_default() {
            // Events of both groups are the same.
            "" | "events" => "core",
            package => package,
        };
        format!("{package}.{kind}")
    }

    /// An answer, be it a refusal, with what its client may want to know.
    fn told(&self, answer: Result<Answer, Refusal>, warnings: &[String]) -> Answer {
        answer::with_warnings(answer.unwrap_or_else(|refusal| self.refused(&refusal)), warnings)
    }

    /// A refusal that comes after the work is done.
    fn refused(&self, refusal: &Refusal) -> Answer {
        let wanted = Wanted::new(self.request.headers(), self.query, Choice::Plain);
        let wanted = wanted.unwrap_or_else(|_| Wanted::fallback());
        answer::refusal(self.schema, &wanted, refusal)
    }

    /// What admission sees of this call.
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

    /// Others were faster each time.
    fn overtaken(&self) -> Refusal {
        Refusal::conflict(self.served.qualified(), &self.info.name, update::MODIFIED)
    }

    /// Nobody gives rights they do not have: checks an object before it is written in the place of `old`.
    async fn check_rights(&self, object: &Object, old: Option<&Object>) -> Result<(), Refusal> {
        let given = Given { resource: self.served.qualified(), object, old };
        check_given(self.server, self.who()?, self.info, given).await
    }

    /// An invalid option, named by its kind.
    fn checked_options(kind: &str, faults: &[crate::field::FieldError]) -> Result<(), Refusal> {
        let kind = crate::refusal::Qualified { group: "meta.k8s.io", name: kind };
        if faults.is_empty() { Ok(()) } else { Err(Refusal::invalid(kind, "", faults)) }
    }
}

impl Call<'_> {
    /// What a read gives. Where this server is behind what the client has seen elsewhere, it is given some time to catch up.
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

/// What the store could not do, as a client is told.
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

/// The form of the body.
fn body_format(request: &Request<Bytes>) -> Result<Format, Refusal> {
    crate::request::media::sent(answer::word(request.headers(), http::header::CONTENT_TYPE.as_str()))
}
