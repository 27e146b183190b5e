//! What somebody tries, as plugins see it.
//!
//! Owns [`Attempt`] and its reads of the store.
//!
//! # Invariants
//! - What one attempt reads is never older than what it read first, which shows everything acknowledged before.
//!
//! Source: k8s.io/apiserver `admission/attributes.go`, `admission/errors.go`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use http::Request;
use keelson_schema::{Object, Schema, Value};
use parking_lot::Mutex;

use super::{Companions, Rounds};
use crate::Refusal;
use crate::access::Identity;
use crate::access::authorize::{Attributes, judge};
use crate::catalog::{Kind, Served, Stored, Version};
use crate::kept;
use crate::refusal::Qualified;
use crate::request::options::DeleteOptions;
use crate::request::{Query, RequestInfo};
use crate::rest::{from_store, own_status};
use crate::server::Server;
use crate::store::{At, Filter, Found, Kept, Keys, Range, StoreError};

/// Values up to this size are remembered once they were read; larger ones would take much for what is seldom the same.
const REMEMBERED_BYTES_MAX: usize = 4096;
/// Lists up to this length are of classes, limits and quotas.
const REMEMBERED_LIST_MAX: usize = 100;

/// What is done with an object.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Operation {
    /// It is new, or something is made below an object.
    Create,
    /// It follows another.
    Update,
    /// It is to go.
    Delete,
    /// A stream to something below it begins.
    Connect,
}

impl Operation {
    /// As rules and reviews have it.
    pub(super) fn name(self) -> &'static str {
        match self {
            Operation::Create => "CREATE",
            Operation::Update => "UPDATE",
            Operation::Delete => "DELETE",
            Operation::Connect => "CONNECT",
        }
    }
}

pub(crate) struct Attempt<'a> {
    pub(crate) server: &'a Server,
    /// The versions in which the objects can be asked for.
    pub(crate) versions: &'a [Version],
    pub(crate) who: &'a Identity,
    pub(crate) operation: Operation,
    /// The resource, or what stands below it: `pods`, `deployments/scale`. Its `kind` is that of the objects.
    pub(crate) served: &'a Served,
    /// As the path says it: a new object without a path of its own has its name in its metadata.
    pub(crate) info: &'a RequestInfo,
    pub(crate) query: Query<'a>,
    pub(crate) request: &'a Request<Bytes>,
    pub(crate) dry_run: bool,
    /// The options of a deletion.
    pub(crate) deletion: Option<&'a DeleteOptions>,
    /// The revision its first read showed; 0 before.
    pub(crate) seen: AtomicU64,
    /// What policies and webhooks changed so far.
    pub(crate) rounds: Rounds,
}

/// In a request's extensions, where somebody keeps record of requests: what plugins want to have written down, by key.
#[derive(Clone, Debug, Default)]
pub struct Annotations(pub Arc<Mutex<BTreeMap<String, String>>>);

impl Attempt<'_> {
    /// Whether this is about objects of a resource, or what stands below them: `("apps", "deployments/scale")`.
    pub(crate) fn is_of(&self, group: &str, name: &str) -> bool {
        self.served.resource.group == group && self.served.resource.name == name
    }

    /// The schema, with the kinds of the group if users have defined them.
    pub(crate) fn schema(&self) -> Schema {
        self.served.schema(self.server.catalog.schema())
    }

    /// Without what stands below it.
    pub(crate) fn resource(&self) -> Qualified<'static> {
        self.served.qualified()
    }

    /// Empty for the object itself.
    pub(crate) fn subresource(&self) -> &'static str {
        self.served.resource.name.split_once('/').map_or("", |(_, below)| below)
    }

    /// Empty for what is in none.
    pub(crate) fn namespace(&self) -> &str {
        if self.served.resource.namespaced { &self.info.namespace } else { "" }
    }

    /// A refusal as plugins word it.
    pub(crate) fn forbidden(&self, object: Option<&Object>, why: &str) -> Refusal {
        let said = |field| object.and_then(|object| object.at(&["metadata", field])).and_then(Value::as_str);
        let name = Some(self.info.name.as_str()).filter(|name| !name.is_empty());
        let name = name.or_else(|| said("name")).or_else(|| said("generateName")).unwrap_or("Unknown");
        Refusal::forbidden(self.resource(), name, why)
    }

    /// The resource of a kind, whether users have defined it or not. `api_version` is a group and a version.
    pub(crate) async fn resource_of(&self, api_version: &str, kind: &str) -> Result<Option<Served>, Refusal> {
        let (group, name) = api_version.split_once('/').unwrap_or(("", api_version));
        let whole = |version: &Version| {
            let is_whole = |served: &&Served| served.kind.kind == kind && !served.resource.name.contains('/');
            version.resources.iter().find(is_whole).cloned()
        };
        if let Some(version) = self.server.catalog.version(group, name) {
            return Ok(whole(version));
        }
        let defined = self.server.definitions.of_kind(group, kind).await?;
        Ok(defined.and_then(|definition| whole(definition.version(name)?)))
    }

    /// Whether who asks may do something else as well. Who cannot be judged may not.
    pub(crate) async fn may(&self, asked: &Attributes) -> bool {
        judge(self.server, self.who, asked).await.is_ok_and(|judged| judged.allowed)
    }

    /// Whether who asks may do something in the name of a signer of certificates: a right counts for one, or for all of its
    /// domain. Source: k8s.io/kubernetes `pkg/certauthorization`.
    pub(crate) async fn may_for_signer(&self, verb: &str, signer: &str) -> bool {
        let domain = signer.split('/').next().unwrap_or_default();
        for name in [signer, &format!("{domain}/*")] {
            if self.may(&Attributes::to(verb, "certificates.k8s.io", "signers", name)).await {
                return true;
            }
        }
        false
    }

    /// Has something written down with the request, if anybody does.
    pub(crate) fn annotate(&self, key: &str, value: impl Into<String>) {
        if let Some(Annotations(kept)) = self.request.extensions().get() {
            kept.lock().insert(key.to_owned(), value.into());
        }
    }
}

/// Everybody who is to be asked, at the places of upstream's handlers.
impl Attempt<'_> {
    /// Nothing that was done counts any more.
    pub(crate) fn begin_again(&self) {
        self.look_again();
        self.rounds.clear();
    }

    /// The next read shows everything acknowledged so far.
    pub(crate) fn look_again(&self) {
        self.seen.store(0, Ordering::Relaxed);
    }

    /// Whether any plugin wants to see it: else nothing need be prepared.
    pub(crate) fn is_of_concern(&self) -> bool {
        self.server.admission.concerns(self)
    }

    /// Lets plugins change an object as its client sent it.
    pub(crate) async fn admit(
        &self,
        object: Option<&mut Object>,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        self.server.admission.admit(self, object, old, along).await
    }

    /// Gives an object what there is only once.
    pub(crate) async fn allocate(
        &self,
        object: &mut Object,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        self.server.admission.allocate(self, object, old, along).await
    }

    /// Has an object judged that is about to be written, or to go.
    pub(crate) async fn validate(
        &self,
        object: Option<&Object>,
        old: Option<&Object>,
        along: &mut Companions,
    ) -> Result<(), Refusal> {
        self.server.admission.validate(self, object, old, along).await
    }

    /// Takes back what an object had that goes.
    pub(crate) async fn release(&self, old: &Object, along: &mut Companions) -> Result<(), Refusal> {
        self.server.admission.release(self, old, along).await
    }
}

/// An object that is kept, and the key and revision a decision about it relies on.
pub(crate) struct Held {
    pub(crate) key: String,
    pub(crate) revision: u64,
    pub(crate) stored: Stored,
    pub(crate) object: Arc<Object>,
}

impl Attempt<'_> {
    /// An object, if there is such a one. `namespace` is empty for a kind without.
    pub(crate) async fn get(
        &self,
        resource: Qualified<'_>,
        namespace: &str,
        name: &str,
    ) -> Result<Option<Held>, Refusal> {
        let Some((kind, stored, key)) = self.place(resource, namespace, name) else { return Ok(None) };
        let found = self.value(&key).await?;
        found.map(|kept| self.opened(&kept, kind, stored, true)).transpose()
    }

    /// All objects of a resource, of one namespace if one is named.
    pub(crate) async fn list(&self, resource: Qualified<'_>, namespace: &str) -> Result<Vec<Held>, Refusal> {
        let Some((kind, stored, prefix)) = self.place(resource, namespace, "") else { return Ok(Vec::new()) };
        let kept = self.values(&prefix).await?;
        let are_few = kept.len() <= REMEMBERED_LIST_MAX;
        kept.iter().map(|kept| self.opened(kept, kind, stored, are_few)).collect()
    }

    /// What all keys hold that begin with `prefix`.
    pub(crate) async fn values(&self, prefix: &str) -> Result<Vec<Kept>, Refusal> {
        let Server { store, terms, .. } = self.server;
        let range = Range { filter: Some(Filter::few(terms)), ..Range::of(Keys::Under(prefix.to_owned())) };
        let of = |at| store.list(Range { at, ..range.clone() });
        let page = match of(self.at()).await {
            Err(StoreError::Ahead { .. }) => of(At::Newest).await,
            read => read,
        };
        Ok(self.see(page.map_err(|error| from_store(&error))?).kept)
    }

    /// What a key holds.
    pub(crate) async fn value(&self, key: &str) -> Result<Option<Kept>, Refusal> {
        let store = &self.server.store;
        let found = match store.read(key, self.at()).await {
            Err(StoreError::Ahead { .. }) => store.read(key, At::Newest).await,
            read => read,
        };
        Ok(self.see(found.map_err(|error| from_store(&error))?))
    }

    /// Puts another status in the place of one that was read, with the object of this attempt. The server owns what it changes.
    pub(crate) fn change_status(
        &self,
        resource: Qualified<'_>,
        held: &Held,
        mut object: Object,
        along: &mut Companions,
    ) {
        if let Some(served) = self.preferred(resource) {
            own_status(self.server, served, &held.object, &mut object);
        }
        let path = self.served.stored.map_or("", |stored| stored.path);
        along.replace(self.server.catalog.schema(), path, held, &object);
    }

    /// A resource in the version that is preferred.
    fn preferred(&self, resource: Qualified<'_>) -> Option<&Served> {
        let versions = &self.server.catalog.group(resource.group)?.versions;
        let mut all = versions.iter().flat_map(|version| &version.resources);
        all.find(|served| served.resource.name == resource.name)
    }

    /// The version of a resource that is preferred, and the key of an object or what those of all begin with.
    fn place(&self, resource: Qualified<'_>, namespace: &str, name: &str) -> Option<(Kind, Stored, String)> {
        let served = self.preferred(resource)?;
        let stored = served.stored?;
        Some((served.kind, stored, stored.key(namespace, name)))
    }

    /// `is_asked_often` is for objects on which other decisions will rest, too.
    fn opened(&self, kept: &Kept, kind: Kind, stored: Stored, is_asked_often: bool) -> Result<Held, Refusal> {
        let open = || kept::open(self.server.catalog.schema(), kept, kind).map(Arc::new);
        let is_remembered = is_asked_often && kept.value.len() <= REMEMBERED_BYTES_MAX;
        let object = if is_remembered { self.server.admission.readings.get(kept, open)? } else { open()? };
        let key = String::from_utf8_lossy(&kept.key).into_owned();
        Ok(Held { key, revision: kept.revision, stored, object })
    }

    fn at(&self) -> At {
        match self.seen.load(Ordering::Relaxed) {
            0 => At::Newest,
            revision => At::Since(revision),
        }
    }

    fn see<T>(&self, read: Found<T>) -> T {
        self.seen.fetch_max(read.revision, Ordering::Relaxed);
        read.found
    }
}
