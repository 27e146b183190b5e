//! A request as admission plugins see it, and their reads of the store.
//!
//! # Invariants
//! - The first read of an attempt sees every acknowledged write; later reads are never older than it.
//!
//! Source: k8s.io/apiserver `admission/attributes.go`, `admission/errors.go`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use http::Request;
use keelson_schema::{Object, Schema, Value};
use parking_lot::Mutex;

use super::{Reinvocation, TxnExtras};
use crate::StatusError;
use crate::access::Identity;
use crate::access::authorize::{Attributes, authorize};
use crate::catalog::{Kind, ServedResource, StorageLocation, Version};
use crate::request::options::DeleteOptions;
use crate::request::{Query, RequestInfo};
use crate::rest::{from_store_error, manage_status_fields};
use crate::server::Server;
use crate::status_error::Qualified;
use crate::storage_codec;
use crate::store::{At, Filter, Found, Keys, Range, StoreError, StoredObject};

/// Largest value that is cached decoded; larger ones would cost much memory for few hits.
const CACHED_BYTES_MAX: usize = 4096;
/// Longest list whose objects are cached: enough for classes, limit ranges and quotas.
const CACHED_LIST_MAX: usize = 100;

/// The operation being admitted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// Creation of an object, or a POST to a subresource.
    Create,
    /// Update or patch.
    Update,
    /// Deletion.
    Delete,
    /// A connection to a streaming subresource.
    Connect,
}

impl Operation {
    /// The name in rules and AdmissionReviews.
    pub(super) fn name(self) -> &'static str {
        match self {
            Operation::Create => "CREATE",
            Operation::Update => "UPDATE",
            Operation::Delete => "DELETE",
            Operation::Connect => "CONNECT",
        }
    }
}

pub(crate) struct AdmissionAttributes<'a> {
    pub(crate) server: &'a Server,
    /// The versions in which the resource is served.
    pub(crate) versions: &'a [Version],
    pub(crate) caller: &'a Identity,
    pub(crate) operation: Operation,
    /// The resource or subresource: `pods`, `deployments/scale`. Its `kind` is that of the objects.
    pub(crate) served: &'a ServedResource,
    /// Parsed from the path. On create the name is only in the object's metadata.
    pub(crate) info: &'a RequestInfo,
    pub(crate) query: Query<'a>,
    pub(crate) request: &'a Request<Bytes>,
    pub(crate) dry_run: bool,
    /// The options of a deletion.
    pub(crate) deletion: Option<&'a DeleteOptions>,
    /// The newest revision read so far; 0 before the first read.
    pub(crate) read_revision: AtomicU64,
    /// Reinvocation state of mutating policies and webhooks.
    pub(crate) reinvocation: Reinvocation,
}

/// Request extension, present when auditing is on: the plugins' audit annotations.
#[derive(Clone, Debug, Default)]
pub struct Annotations(pub Arc<Mutex<BTreeMap<String, String>>>);

impl AdmissionAttributes<'_> {
    /// Whether the request is for this resource or subresource: `("apps", "deployments/scale")`.
    pub(crate) fn is_for(&self, group: &str, name: &str) -> bool {
        self.served.resource.group == group && self.served.resource.name == name
    }

    /// The schema, including the group's custom kinds.
    pub(crate) fn schema(&self) -> Schema {
        self.served.schema(self.server.catalog.schema())
    }

    /// The resource, without the subresource.
    pub(crate) fn resource(&self) -> Qualified<'static> {
        self.served.qualified()
    }

    /// Empty for the object itself.
    pub(crate) fn subresource(&self) -> &'static str {
        self.served.resource.name.split_once('/').map_or("", |(_, below)| below)
    }

    /// Empty for cluster-scoped resources.
    pub(crate) fn namespace(&self) -> &str {
        if self.served.resource.namespaced { &self.info.namespace } else { "" }
    }

    /// A Forbidden error, as upstream's `admission.NewForbidden`.
    pub(crate) fn forbidden(&self, object: Option<&Object>, why: &str) -> StatusError {
        let said = |field| object.and_then(|object| object.at(&["metadata", field])).and_then(Value::as_str);
        let name = Some(self.info.name.as_str()).filter(|name| !name.is_empty());
        let name = name.or_else(|| said("name")).or_else(|| said("generateName")).unwrap_or("Unknown");
        StatusError::forbidden(self.resource(), name, why)
    }

    /// The resource of a built-in or custom kind. `api_version` is a group and a version.
    pub(crate) async fn resource_of(
        &self,
        api_version: &str,
        kind: &str,
    ) -> Result<Option<ServedResource>, StatusError> {
        let (group, name) = api_version.split_once('/').unwrap_or(("", api_version));
        let whole = |version: &Version| {
            let is_whole =
                |served: &&ServedResource| served.kind.kind == kind && !served.resource.name.contains('/');
            version.resources.iter().find(is_whole).cloned()
        };
        if let Some(version) = self.server.catalog.version(group, name) {
            return Ok(whole(version));
        }
        let defined = self.server.crds.find_by_kind(group, kind).await?;
        Ok(defined.and_then(|definition| whole(definition.version(name)?)))
    }

    /// Whether the caller is authorized for another action; false if authorization fails.
    pub(crate) async fn is_authorized(&self, asked: &Attributes) -> bool {
        authorize(self.server, self.caller, asked).await.is_ok_and(|judged| judged.allowed)
    }

    /// Whether the caller has a verb on a certificate signer, by its name or by `domain/*`.
    /// Source: k8s.io/kubernetes `pkg/certauthorization`.
    pub(crate) async fn is_authorized_for_signer(&self, verb: &str, signer: &str) -> bool {
        let domain = signer.split('/').next().unwrap_or_default();
        for name in [signer, &format!("{domain}/*")] {
            if self
                .is_authorized(&Attributes::for_resource(verb, "certificates.k8s.io", "signers", name))
                .await
            {
                return true;
            }
        }
        false
    }

    /// Adds an audit annotation, if auditing is on.
    pub(crate) fn annotate(&self, key: &str, value: impl Into<String>) {
        if let Some(Annotations(kept)) = self.request.extensions().get() {
            kept.lock().insert(key.to_owned(), value.into());
        }
    }
}

/// The admission steps, at the same points as in upstream's handlers.
impl AdmissionAttributes<'_> {
    /// Clears all state for a retry.
    pub(crate) fn reset(&self) {
        self.refresh();
        self.reinvocation.clear();
    }

    /// The next read shows everything acknowledged so far.
    pub(crate) fn refresh(&self) {
        self.read_revision.store(0, Ordering::Relaxed);
    }

    /// Whether any plugin handles the request; if not, nothing needs to be prepared.
    pub(crate) fn is_handled(&self) -> bool {
        self.server.admission.handles(self)
    }

    /// Runs mutating admission.
    pub(crate) async fn admit(
        &self,
        object: Option<&mut Object>,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        self.server.admission.admit(self, object, old, extras).await
    }

    /// Allocates unique values for the object, such as addresses.
    pub(crate) async fn allocate(
        &self,
        object: &mut Object,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        self.server.admission.allocate(self, object, old, extras).await
    }

    /// Runs validating admission, just before the write or deletion.
    pub(crate) async fn validate(
        &self,
        object: Option<&Object>,
        old: Option<&Object>,
        extras: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        self.server.admission.validate(self, object, old, extras).await
    }

    /// Releases the allocations of a deleted object.
    pub(crate) async fn release(&self, old: &Object, extras: &mut TxnExtras) -> Result<(), StatusError> {
        self.server.admission.release(self, old, extras).await
    }
}

/// A decoded stored object, with the key and revision that a decision relies on.
pub(crate) struct ReadObject {
    pub(crate) key: String,
    pub(crate) revision: u64,
    pub(crate) stored: StorageLocation,
    pub(crate) object: Arc<Object>,
}

impl AdmissionAttributes<'_> {
    /// Reads an object. `namespace` is empty for a cluster-scoped kind.
    pub(crate) async fn get(
        &self,
        resource: Qualified<'_>,
        namespace: &str,
        name: &str,
    ) -> Result<Option<ReadObject>, StatusError> {
        let Some((kind, stored, key)) = self.locate(resource, namespace, name) else { return Ok(None) };
        let found = self.value(&key).await?;
        found.map(|kept| self.decode(&kept, kind, stored, true)).transpose()
    }

    /// All objects of a resource, of one namespace if one is named.
    pub(crate) async fn list(
        &self,
        resource: Qualified<'_>,
        namespace: &str,
    ) -> Result<Vec<ReadObject>, StatusError> {
        let Some((kind, stored, prefix)) = self.locate(resource, namespace, "") else {
            return Ok(Vec::new());
        };
        let kept = self.values(&prefix).await?;
        let are_few = kept.len() <= CACHED_LIST_MAX;
        kept.iter().map(|kept| self.decode(kept, kind, stored, are_few)).collect()
    }

    /// The stored values under `prefix`.
    pub(crate) async fn values(&self, prefix: &str) -> Result<Vec<StoredObject>, StatusError> {
        let Server { store, terms, .. } = self.server;
        let range =
            Range { filter: Some(Filter::sparse(terms)), ..Range::of(Keys::Prefix(prefix.to_owned())) };
        let of = |at| store.list(Range { at, ..range.clone() });
        let page = match of(self.at()).await {
            Err(StoreError::FutureRevision { .. }) => of(At::Newest).await,
            read => read,
        };
        Ok(self.observe(page.map_err(|error| from_store_error(&error))?).items)
    }

    /// The stored value of a key.
    pub(crate) async fn value(&self, key: &str) -> Result<Option<StoredObject>, StatusError> {
        let store = &self.server.store;
        let found = match store.read(key, self.at()).await {
            Err(StoreError::FutureRevision { .. }) => store.read(key, At::Newest).await,
            read => read,
        };
        Ok(self.observe(found.map_err(|error| from_store_error(&error))?))
    }

    /// Writes another object's status along with this request's object. The server is the field manager of the change.
    pub(crate) fn change_status(
        &self,
        resource: Qualified<'_>,
        held: &ReadObject,
        mut object: Object,
        extras: &mut TxnExtras,
    ) {
        if let Some(served) = self.preferred(resource) {
            manage_status_fields(self.server, served, &held.object, &mut object);
        }
        let path = self.served.stored.map_or("", |stored| stored.path);
        extras.replace(self.server.catalog.schema(), path, held, &object);
    }

    /// A resource in its preferred version.
    fn preferred(&self, resource: Qualified<'_>) -> Option<&ServedResource> {
        let versions = &self.server.catalog.group(resource.group)?.versions;
        let mut all = versions.iter().flat_map(|version| &version.resources);
        all.find(|served| served.resource.name == resource.name)
    }

    /// A resource's preferred kind, its storage, and the object's key (the key prefix if `name` is empty).
    fn locate(
        &self,
        resource: Qualified<'_>,
        namespace: &str,
        name: &str,
    ) -> Option<(Kind, StorageLocation, String)> {
        let served = self.preferred(resource)?;
        let stored = served.stored?;
        Some((served.kind, stored, stored.key(namespace, name)))
    }

    /// `is_cacheable` is for objects that other requests will read too.
    fn decode(
        &self,
        kept: &StoredObject,
        kind: Kind,
        stored: StorageLocation,
        is_cacheable: bool,
    ) -> Result<ReadObject, StatusError> {
        let open = || storage_codec::decode(self.server.catalog.schema(), kept, kind).map(Arc::new);
        let is_remembered = is_cacheable && kept.value.len() <= CACHED_BYTES_MAX;
        let object = if is_remembered { self.server.admission.decoded.get(kept, open)? } else { open()? };
        let key = String::from_utf8_lossy(&kept.key).into_owned();
        Ok(ReadObject { key, revision: kept.revision, stored, object })
    }

    fn at(&self) -> At {
        match self.read_revision.load(Ordering::Relaxed) {
            0 => At::Newest,
            revision => At::NotOlderThan(revision),
        }
    }

    fn observe<T>(&self, read: Found<T>) -> T {
        self.read_revision.fetch_max(read.revision, Ordering::Relaxed);
        read.found
    }
}
