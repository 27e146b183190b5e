//! RBAC rule resolution: the roles that are bound to a user.
//!
//! # Invariants
//! - Every result reflects one revision, read after the request arrived, so a revocation takes effect on all servers at once.
//! - Only decoded values are cached; the store confirms on every use that they are unchanged.
//!
//! Source: k8s.io/kubernetes `pkg/registry/rbac/validation/rule.go`.

use std::collections::HashMap;
use std::fmt;
use std::sync::Arc;

use futures::{StreamExt, stream};
use keelson_schema::go::quoted;
use keelson_schema::{Object, Schema, Value};
use parking_lot::Mutex;

use super::Rule;
use crate::access::Identity;
use crate::catalog::Kind;
use crate::storage_codec::{self, ParseCache};
use crate::store::{At, Keys, Range, Store, StoreError, StoredObject};

/// The API group of roles.
pub(crate) const GROUP: &str = "rbac.authorization.k8s.io";
/// Limit on cached roles and bindings: a few hundred bytes each, far more than most clusters have.
const CACHED_MAX: usize = 50_000;
/// Limit on namespaces with cached bindings.
const LISTS_MAX: usize = 1000;
/// Roles that are read at once; the first ones are mostly enough.
const CONCURRENCY: usize = 4;
/// How often a read begins anew because its revision was compacted meanwhile.
const ATTEMPTS: usize = 3;

pub struct Roles {
    schema: Schema,
    store: Arc<dyn Store>,
    read: ParseCache<Entry>,
    /// Cached lists with their revisions, by key prefix.
    lists: Mutex<HashMap<String, Listed>>,
}

type Listed = (Arc<[Entry]>, u64);

/// A decoded role or binding.
#[derive(Clone)]
enum Entry {
    Role(Arc<Vec<Rule>>),
    Binding(Arc<Binding>),
}

impl Entry {
    /// The binding and the index of the subject that matches a user.
    fn of(&self, caller: &Identity) -> Option<(Arc<Binding>, usize)> {
        let Entry::Binding(binding) = self else { return None };
        let subject = binding.subjects.iter().position(|subject| subject.is(caller, &binding.namespace))?;
        Some((Arc::clone(binding), subject))
    }
}

struct Binding {
    /// Empty for a ClusterRoleBinding.
    namespace: String,
    name: String,
    /// The kind of its role, and the role's name.
    role: (String, String),
    subjects: Vec<Subject>,
}

struct Subject {
    kind: String,
    name: String,
    namespace: String,
}

/// A role that a binding refers to and that does not exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MissingRole {
    /// `Role` or `ClusterRole`; anything else is no role at all.
    pub kind: String,
    /// Its name.
    pub name: String,
}

/// A role that is bound to a user.
#[derive(Clone)]
pub struct BoundRole {
    binding: Arc<Binding>,
    /// Index of the matching subject.
    subject: usize,
    /// What the role allows.
    pub rules: Result<Arc<Vec<Rule>>, MissingRole>,
}

impl Roles {
    /// The roles of a store.
    pub fn new(schema: Schema, store: Arc<dyn Store>) -> Roles {
        Roles { schema, store, read: ParseCache::new(CACHED_MAX), lists: Mutex::default() }
    }

    /// A user's roles in a namespace, cluster-wide ones first; stops at the first that satisfies `is_enough`.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn bound_roles(
        &self,
        caller: &Identity,
        namespace: &str,
        is_enough: impl Fn(&BoundRole) -> bool + Send + Sync,
    ) -> Result<Vec<BoundRole>, StoreError> {
        let mut attempt = 1;
        loop {
            match self.bound_roles_at_one_revision(caller, namespace, &is_enough).await {
                Err(StoreError::Compacted { .. }) if attempt < ATTEMPTS => attempt += 1,
                done => return done,
            }
        }
    }

    async fn bound_roles_at_one_revision(
        &self,
        caller: &Identity,
        namespace: &str,
        is_enough: &(impl Fn(&BoundRole) -> bool + Send + Sync),
    ) -> Result<Vec<BoundRole>, StoreError> {
        let mut found = Vec::new();
        let (everywhere, revision) = self.values("clusterrolebindings/", At::Newest).await?;
        let here = match namespace {
            "" => Arc::default(),
            _ => self.values(&format!("rolebindings/{namespace}/"), At::Exactly(revision)).await?.0,
        };
        let applying: Vec<_> =
            everywhere.iter().chain(here.iter()).filter_map(|entry| entry.of(caller)).collect();
        let held = stream::iter(applying).map(|(binding, subject)| async move {
            let (kind, name) = &binding.role;
            let rules = self.rules(kind, &binding.namespace, name, At::Exactly(revision)).await?;
            Ok::<_, StoreError>(BoundRole { binding, subject, rules })
        });
        let mut held = held.buffered(CONCURRENCY);
        while let Some(one) = held.next().await {
            found.push(one?);
            if found.last().is_some_and(is_enough) {
                break;
            }
        }
        Ok(found)
    }

    /// The current rules of a role, for the escalation check of a binding.
    ///
    /// # Errors
    /// The store cannot be read.
    pub async fn role_rules(
        &self,
        kind: &str,
        namespace: &str,
        name: &str,
    ) -> Result<Result<Arc<Vec<Rule>>, MissingRole>, StoreError> {
        self.rules(kind, namespace, name, At::Newest).await
    }

    async fn rules(
        &self,
        kind: &str,
        namespace: &str,
        name: &str,
        at: At,
    ) -> Result<Result<Arc<Vec<Rule>>, MissingRole>, StoreError> {
        let missing = || MissingRole { kind: kind.to_owned(), name: name.to_owned() };
        let place = match kind {
            "ClusterRole" => format!("clusterroles/{name}"),
            "Role" => format!("roles/{namespace}/{name}"),
            _ => return Ok(Err(missing())),
        };
        let found = self.store.read(&format!("/registry/{place}"), at).await?.found;
        match found.and_then(|kept| self.entry(&kept)) {
            Some(Entry::Role(rules)) => Ok(Ok(rules)),
            _ => Ok(Err(missing())),
        }
    }

    /// The entries under a key prefix, and the revision read.
    async fn values(&self, place: &str, at: At) -> Result<Listed, StoreError> {
        let keys = Keys::Prefix(format!("/registry/{place}"));
        let known = self.lists.lock().get(place).cloned();
        // The cached list may be newer than the requested revision.
        let known = known.filter(|(_, revision)| !matches!(at, At::Exactly(asked) if asked < *revision));
        if let Some((entries, revision)) = known
            && let Some(changed) = self.store.changed(&keys, revision, at).await?
            && changed.found.is_empty()
        {
            return Ok(self.cache_list(place, (entries, changed.revision)));
        }
        let found = self.store.list(Range { at, ..Range::of(keys) }).await?;
        let entries = found.found.items.iter().filter_map(|kept| self.entry(kept)).collect();
        Ok(self.cache_list(place, (entries, found.revision)))
    }

    /// Caches a list, so that the next check covers later revisions only.
    fn cache_list(&self, place: &str, listed: Listed) -> Listed {
        let mut lists = self.lists.lock();
        match lists.get_mut(place) {
            Some(known) if known.1 >= listed.1 => {}
            Some(known) => known.clone_from(&listed),
            None => {
                if lists.len() >= LISTS_MAX {
                    lists.clear();
                }
                lists.insert(place.to_owned(), listed.clone());
            }
        }
        listed
    }

    /// A stored value, decoded or from the cache.
    fn entry(&self, kept: &StoredObject) -> Option<Entry> {
        self.read.get(kept, || self.decode(kept).ok_or(())).ok()
    }

    /// Decodes a stored value. An undecodable one grants nothing.
    fn decode(&self, kept: &StoredObject) -> Option<Entry> {
        let place = kept.key.strip_prefix(b"/registry/")?;
        let kind = match place.split(|byte| *byte == b'/').next()? {
            b"clusterroles" => "ClusterRole",
            b"roles" => "Role",
            b"clusterrolebindings" => "ClusterRoleBinding",
            b"rolebindings" => "RoleBinding",
            _ => return None,
        };
        let kind = Kind { group: GROUP, version: "v1", kind };
        match storage_codec::decode(self.schema, kept, kind) {
            Ok(object) if kind.kind.ends_with("Binding") => {
                Some(Entry::Binding(Arc::new(Binding::of(&object))))
            }
            Ok(object) => Some(Entry::Role(Arc::new(Rule::all_of(&object)))),
            Err(refusal) => {
                tracing::error!(why = refusal.message, "ignoring undecodable RBAC role or binding");
                None
            }
        }
    }
}

impl Binding {
    fn of(object: &Object) -> Binding {
        let text = |object: Option<&Object>, name: &str| {
            object.and_then(|object| object.str(name)).unwrap_or_default().to_owned()
        };
        let (metadata, role) = (object.object("metadata"), object.object("roleRef"));
        let subject = |subject: &Object| Subject {
            kind: text(Some(subject), "kind"),
            name: text(Some(subject), "name"),
            namespace: text(Some(subject), "namespace"),
        };
        Binding {
            namespace: text(metadata, "namespace"),
            name: text(metadata, "name"),
            role: (text(role, "kind"), text(role, "name")),
            subjects: object.list("subjects").iter().filter_map(Value::as_object).map(subject).collect(),
        }
    }
}

impl Subject {
    /// Whether the subject matches a user. A service account's namespace defaults to the binding's.
    fn is(&self, caller: &Identity, namespace: &str) -> bool {
        match self.kind.as_str() {
            "User" => caller.user == self.name,
            "Group" => caller.is_in_group(&self.name),
            "ServiceAccount" => {
                let namespace = if self.namespace.is_empty() { namespace } else { &self.namespace };
                let account = caller.user.strip_prefix("system:serviceaccount:");
                let name = account.and_then(|rest| rest.strip_prefix(namespace)?.strip_prefix(':'));
                !namespace.is_empty() && name == Some(&self.name)
            }
            _ => false,
        }
    }
}

/// The binding, the role and the subject, as reasons name them.
impl fmt::Display for BoundRole {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Binding { namespace, name, role: (kind, role), subjects } = &*self.binding;
        let subject = &subjects[self.subject];
        let binding = if namespace.is_empty() {
            format!("ClusterRoleBinding {}", quoted(name))
        } else {
            format!("RoleBinding {}", quoted(&format!("{name}/{namespace}")))
        };
        let home = if subject.namespace.is_empty() { namespace } else { &subject.namespace };
        let whom = match subject.kind.as_str() {
            "ServiceAccount" => quoted(&format!("{}/{home}", subject.name)),
            _ => quoted(&subject.name),
        };
        write!(out, "{binding} of {kind} {} to {} {whom}", quoted(role), subject.kind)
    }
}

impl MissingRole {
    /// The error message, with `role` as the name of the resource.
    pub(crate) fn message(&self, role: &str) -> String {
        match self.kind.as_str() {
            "Role" | "ClusterRole" => format!("{role} {} not found", quoted(&self.name)),
            kind => format!("unsupported role reference kind: {}", quoted(kind)),
        }
    }

    /// The error message, with the role's own kind and group.
    pub fn not_found_message(&self) -> String {
        self.message(&format!("{}.{GROUP}", self.kind.to_ascii_lowercase()))
    }
}
