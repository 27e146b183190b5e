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

pub(crate) use custom_resources::{check_custom_route, delete_custom_resources};
pub use fence::Fence;
pub(crate) use list::ListKey;
pub(crate) use read::encoding::EventEncoding;
pub(crate) use watch::SharedWatches;
pub(crate) use write::managed_fields::manage_status_fields;
pub(crate) use write::patch::check_patch_type;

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

use crate::StatusError;
use crate::access::Identity;
use crate::access::authorize::{RbacWrite, confirm_no_escalation};
use crate::admission::{AdmissionAttributes, Operation, Reinvocation};
use crate::audit::AuditContext;
use crate::catalog::{Kind, ServedResource, StorageLocation, Version};
use crate::request::negotiation::{ResponseKind, Shape};
use crate::request::{Query, RequestInfo};
use crate::response::{self, ApiResponse, Negotiated};
use crate::server::Server;
use crate::store::{Store, StoreError};
use read::partial_metadata;
use subresources::Handler;

/// How long a read waits for this server to reach a revision, as upstream.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(3);

/// Maximum number of retries after conflicts. Each conflict means that another write succeeded, so the system makes progress;
/// after this many the client gets the conflict.
const RETRIES_MAX: usize = 1000;

/// Handles a request for a served resource or subresource. `versions` are the served versions of its group or CRD.
pub(crate) async fn handle(
    server: &Server,
    versions: &[Version],
    served: &ServedResource,
    info: &RequestInfo,
    query: Query<'_>,
    request: &Request<Bytes>,
) -> Result<ApiResponse, StatusError> {
    let shown = served.custom.as_ref().map(|custom| custom.store(server));
    let store = shown.as_ref().unwrap_or(&server.store);
    let version = versions.iter().find(|version| version.name == info.version);
    let places = Backend { server, store, versions };
    let call = subresources::target(&server.catalog, version, served, info)
        .and_then(|(whole, part)| Call::new(places, served, whole, part, info, query, request))
        .ok_or_else(|| StatusError::unavailable(format!("{} is not served yet", served.resource.name)))?;
    match call.handler() {
        Handler::Generic => call.dispatch().await,
        Handler::Eviction => call.evict().await,
        Handler::Binding => call.bind().await,
        Handler::Review => call.review().await,
    }
}

/// The server, store and versions that serve a resource.
#[derive(Clone, Copy)]
struct Backend<'a> {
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
    served: &'a ServedResource,
    /// The stored resource; the same as `served` unless that is a subresource or virtual.
    parent: &'a ServedResource,
    part: Part,
    strategy: &'static Strategy,
    stored: StorageLocation,
    /// The type of the objects.
    id: TypeId,
    info: &'a RequestInfo,
    query: Query<'a>,
    request: &'a Request<Bytes>,
}

impl<'a> Call<'a> {
    /// None unless the resource is stored and the schema has its type.
    fn new(
        places: Backend<'a>,
        served: &'a ServedResource,
        whole: &'a ServedResource,
        part: Part,
        info: &'a RequestInfo,
        query: Query<'a>,
        request: &'a Request<Bytes>,
    ) -> Option<Call<'a>> {
        let Backend { server, store, versions } = places;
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
            parent: whole,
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
    async fn dispatch(&self) -> Result<ApiResponse, StatusError> {
        match self.info.verb.as_str() {
            "get" => self.get().await,
            "list" => self.list().await,
            "watch" => self.watch().await,
            "create" => self.create().await,
            "update" => self.update().await,
            "patch" => self.patch().await,
            "deletecollection" => self.delete_collection().await,
            "delete" => self.delete().await,
            verb => Err(StatusError::unavailable(format!("{verb} is not served yet"))),
        }
    }

    fn negotiate(&self) -> Result<Negotiated, StatusError> {
        self.negotiate_as(ResponseKind::Transformable)
    }

    fn negotiate_as(&self, choice: ResponseKind) -> Result<Negotiated, StatusError> {
        let is_text = self.custom().is_some();
        Negotiated::for_objects(self.request.headers(), self.query, choice, is_text)
    }

    /// The caller's identity, from the request's extensions.
    fn user(&self) -> Result<&'a Identity, StatusError> {
        let user = self.request.extensions().get();
        user.ok_or_else(|| StatusError::bad_request("no user present on request"))
    }

    /// None if the request is not audited.
    fn audit_context(&self) -> Option<&'a AuditContext> {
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
    fn object_response(&self, negotiated: &Negotiated, code: StatusCode, object: &Object) -> ApiResponse {
        let schema = self.schema;
        match negotiated.shape() {
            None => response::object(schema, negotiated, code, self.id, object),
            Some(Shape::PartialObjectMetadata) => {
                let (id, partial) = partial_metadata::object(schema, negotiated, object);
                response::object(schema, negotiated, code, id, &partial)
            }
            Some(Shape::Table) => match self.table_converter(negotiated) {
                Ok(tables) => {
                    let (id, table) = tables.convert_object(object);
                    response::object(schema, negotiated, code, id, &table)
                }
                Err(error) => self.error_response(&error),
            },
            Some(shape) => {
                let why = format!("but the requested object is not a list (*{})", self.type_name());
                let error = StatusError::not_acceptable(format!("you requested {shape:?}, {why}"));
                self.error_response(&error)
            }
        }
    }

    /// The name of upstream's internal Go type, which some errors contain.
    fn type_name(&self) -> String {
        let Kind { group, kind, .. } = self.served.kind;
        internal_types::name(group, kind)
    }

    /// The response for a result, success or error, with warning headers.
    fn respond(&self, response: Result<ApiResponse, StatusError>, warnings: &[String]) -> ApiResponse {
        response::with_warnings(response.unwrap_or_else(|error| self.error_response(&error)), warnings)
    }

    fn error_response(&self, error: &StatusError) -> ApiResponse {
        let negotiated = Negotiated::new(self.request.headers(), self.query, ResponseKind::Plain);
        let negotiated = negotiated.unwrap_or_else(|_| Negotiated::fallback());
        response::error(self.schema, &negotiated, error)
    }

    fn admission_attributes(
        &self,
        operation: Operation,
        dry_run: bool,
    ) -> Result<AdmissionAttributes<'a>, StatusError> {
        let Call { server, versions, served, info, query, request, .. } = *self;
        let user = self.user()?;
        Ok(AdmissionAttributes {
            server,
            versions,
            caller: user,
            operation,
            served,
            info,
            query,
            request,
            dry_run,
            deletion: None,
            read_revision: AtomicU64::default(),
            reinvocation: Reinvocation::default(),
        })
    }

    fn retries_exhausted(&self) -> StatusError {
        StatusError::conflict(self.served.qualified(), &self.info.name, write::update::MODIFIED)
    }

    /// RBAC escalation prevention: the caller must hold the permissions that the object grants.
    async fn check_escalation(&self, object: &Object, old: Option<&Object>) -> Result<(), StatusError> {
        let given = RbacWrite { resource: self.served.qualified(), object, old };
        confirm_no_escalation(self.server, self.user()?, self.info, given).await
    }

    /// An Invalid error for options of this kind, if there are field errors.
    fn check_options(kind: &str, errors: &[crate::field::FieldError]) -> Result<(), StatusError> {
        let kind = crate::status_error::Qualified { group: "meta.k8s.io", name: kind };
        if errors.is_empty() { Ok(()) } else { Err(StatusError::invalid(kind, "", errors)) }
    }
}

impl Call<'_> {
    /// Runs a read. If the client has seen a newer revision on another server, waits up to `CATCH_UP_TIMEOUT` for it.
    async fn read_when_fresh<T, F>(&self, read: impl Fn() -> F) -> Result<T, StoreError>
    where
        F: Future<Output = Result<T, StoreError>>,
    {
        let error = match read().await {
            Err(error @ StoreError::FutureRevision { .. }) => error,
            response => return response,
        };
        let StoreError::FutureRevision { requested, .. } = error else { return Err(error) };
        let reached = self.store.wait_for_revision(requested);
        match future::select(reached, self.server.ambient.sleep(CATCH_UP_TIMEOUT)).await {
            Either::Left((reached, _)) => reached?,
            Either::Right(_) => return Err(error),
        }
        read().await
    }
}

/// The API error for a store error.
pub(crate) fn from_store_error(error: &StoreError) -> StatusError {
    match error {
        StoreError::Compacted { .. } => {
            StatusError::expired("The resourceVersion for the provided list is too old.")
        }
        StoreError::FutureRevision { requested, newest } => {
            StatusError::too_large_resource_version(*requested, *newest, 1)
        }
        StoreError::NoLeader(why) => StatusError::unavailable(why.as_str()).retry_after(1),
        StoreError::Timeout(why) => StatusError::timeout(why, 0),
        StoreError::Conversion(why) => StatusError::unclassified(why),
        StoreError::Unreadable(_) => StatusError::unclassified(error.to_string()),
        StoreError::Failed(why) => StatusError::internal(why),
    }
}

/// The format of the body, from `Content-Type`.
fn body_format(request: &Request<Bytes>) -> Result<Format, StatusError> {
    crate::request::negotiation::request_format(response::header_value(
        request.headers(),
        http::header::CONTENT_TYPE.as_str(),
    ))
}

#[cfg(test)]
mod generic_test;
