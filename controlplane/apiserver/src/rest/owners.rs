//! Who owns which fields of an object, kept with every write.
//!
//! Owns which fields a path of the API can write, and how objects look in other versions.
//!
//! Source: k8s.io/apiserver `endpoints/installer.go`, `endpoints/handlers/fieldmanager`; k8s.io/kubernetes `pkg/registry`
//! (`GetResetFields`).

use bytes::Bytes;
use http::header::USER_AGENT;
use keelson_custom::Structure;
use keelson_kinds::strategy::Strategy;
use keelson_merge::apply::{
    ApplyError, Endpoint, Filter, Replicas, Scale, Set, Typed, manager_of, with_old_times,
};
use keelson_schema::{Object, Value};

use super::versions::{Converter, Said};
use super::{Call, Part};
use crate::Refusal;
use crate::answer::word;
use crate::catalog::{Kind, Served, Version};
use crate::definitions::Custom;
use crate::kept;
use crate::metadata;
use crate::request::options::WriteOptions;
use crate::server::Server;
use crate::store::Kept;

impl Call<'_> {
    /// Writes into an object as a client sent it who owns its fields. `live` is what is there.
    pub(super) async fn settle_owners(&self, live: Option<&Object>, object: &mut Object) {
        let options = WriteOptions::parse(self.query);
        let manager = manager_of(&options.field_manager, word(self.request.headers(), USER_AGENT.as_str()));
        let mut said = Said::default();
        if !self.custom().is_some_and(|custom| custom.has_webhook()) {
            return self.at_endpoint(&said, |endpoint| endpoint.update(live, object, &manager));
        }
        // The object that is there goes with its owners, the new one has none yet.
        let old = live.map(|live| (Typed::new(self.schema, self.id, live).value, owners(live)));
        let owned = |asked: &Value| old.as_ref().filter(|old| old.0 == *asked).map(|old| list(old.1));
        loop {
            let mut owned_object = object.clone();
            self.at_endpoint(&said, |endpoint| endpoint.update(live, &mut owned_object, &manager));
            if !said.learn(self, owned).await {
                *object = owned_object;
                return;
            }
        }
    }

    /// The object after an apply: see [`Endpoint::apply`].
    pub(super) async fn after_apply(
        &self,
        live: Option<&Object>,
        applied: &Object,
        options: &WriteOptions,
    ) -> Result<Object, ApplyError> {
        let (manager, force) = (&options.field_manager, options.force.unwrap_or_default());
        let mut said = Said::default();
        loop {
            let done = self.at_endpoint(&said, |endpoint| endpoint.apply(live, applied, manager, force));
            if !said.learn(self, |_| live.map(|live| list(owners(live)))).await {
                return done;
            }
        }
    }

    /// The value of an object that follows `old`, which `held` is, and whether it is another. Owners whose times alone are new
    /// are left as they were: nothing has changed.
    pub(super) fn sealed(&self, object: &mut Object, held: &Kept, old: &Object) -> (Bytes, bool) {
        let seal = |object: &Object| Bytes::from(kept::seal(self.schema, &self.stored, object));
        let is_as_kept = self.whole.kind == self.stored.kind && self.server.marks.has(held);
        let before = if is_as_kept { held.value.clone() } else { seal(old) };
        debug_assert!(!is_as_kept || before == seal(old), "what is marked is what its object gives");
        let value = seal(object);
        if value != before
            && let Some(same) = with_old_times(old, object)
            && seal(&same) == before
        {
            *object = same;
            return (before, false);
        }
        let is_new = value != before;
        (value, is_new)
    }

    /// Does something with what is known of the path's owners.
    fn at_endpoint<T>(&self, said: &Said, act: impl FnOnce(&Endpoint<'_>) -> T) -> T {
        let kind = self.served.kind;
        let custom = self.custom().map(|custom| &**custom);
        act(&Endpoint {
            schema: self.schema,
            id: self.id,
            form: custom.and_then(Custom::structure).map(Structure::form),
            versions: &Converter { catalog: &self.server.catalog, custom, said },
            api_version: &kind.api_version(),
            kind: kind.kind,
            subresource: &self.info.subresource,
            filter: &self.writable(),
            now: &self.server.ambient.now(),
        })
    }

    /// What is kept, as a write through this path finds it: with its owners.
    pub(super) fn before(&self, held: &Kept) -> Result<Object, Refusal> {
        let whole = kept::open(self.schema, held, self.whole.kind)?;
        if self.part != Part::Scale {
            return Ok(whole);
        }
        let mut seen = self.scale_of(&whole)?;
        // A list that cannot be read is none.
        let owners = self.of_replicas(|scale| scale.of_object(owners(&whole))).unwrap_or_default();
        metadata::of(&mut seen).set(OWNERS, Value::List(owners));
        Ok(seen)
    }

    /// Makes who wrote a scale the owner of the replicas.
    pub(super) fn hand_over(&self, whole: &mut Object, scale: &Object) {
        let version = self.whole.kind.api_version();
        let after = self.of_replicas(|known| known.to_object(owners(whole), owners(scale), &version));
        match after {
            Ok(after) if !after.is_empty() => metadata::of(whole).set(OWNERS, Value::List(after)),
            _ => drop(metadata::of(whole).remove(OWNERS)),
        }
    }

    fn of_replicas<T>(&self, act: impl FnOnce(&Scale<'_>) -> T) -> T {
        if let Some(custom) = &self.whole.custom {
            return act(&Scale { versions: custom.all_replicas() });
        }
        let group = self.whole.resource.group;
        let versions =
            self.server.catalog.group(group).map(|group| group.versions.as_slice()).unwrap_or_default();
        let replicas = |version: &Version| -> Replicas {
            (Kind { version: version.name, ..self.whole.kind }.api_version(), &["spec", "replicas"])
        };
        let versions: Vec<_> = versions.iter().map(replicas).collect();
        act(&Scale { versions: &versions })
    }

    /// The fields that can be written at this path.
    fn writable(&self) -> Filter {
        // Users may name a kind like a built-in one.
        let kind = if self.custom().is_some() { "" } else { self.served.kind.kind };
        match self.part {
            // Of pods' parts upstream means to say which fields they write, and does not.
            Part::Scale | Part::EphemeralContainers | Part::Resources => Filter::All,
            Part::Finalizers => Filter::Without(Set::of(&[&["status"]])),
            Part::Approval => Filter::Without(Set::of(&[&["spec"], &["status", "certificate"]])),
            Part::Main if kind == "CertificateSigningRequest" => {
                Filter::Without(Set::of(&[&["spec"], &["status"]]))
            }
            // The status of a new node counts, and yet belongs to nobody.
            Part::Main if self.strategy.has_status || kind == "Node" => {
                Filter::Without(Set::of(&[&["status"]]))
            }
            Part::Main => Filter::All,
            Part::Status => Filter::Without(Set::of(beside_status(kind, self.strategy))),
        }
    }
}

/// Makes the API server the owner of what it changes in the status of an object by itself.
pub(crate) fn own_status(server: &Server, served: &Served, live: &Object, object: &mut Object) {
    let (kind, strategy) = (served.kind, server.catalog.strategy(served));
    let Some(id) = served.id else { return };
    let endpoint = Endpoint {
        schema: server.catalog.schema(),
        id,
        form: None,
        versions: &Converter { catalog: &server.catalog, custom: None, said: &Said::default() },
        api_version: &kind.api_version(),
        kind: kind.kind,
        subresource: "status",
        filter: &Filter::Without(Set::of(beside_status(kind.kind, strategy))),
        now: &server.ambient.now(),
    };
    endpoint.update(Some(live), object, ITSELF);
}

/// The name of the API server among owners.
const ITSELF: &str = "kube-apiserver";

/// Where objects have the list of their owners.
pub(super) const OWNERS: &str = "managedFields";

fn owners(object: &Object) -> &[Value] {
    object.object("metadata").map(|metadata| metadata.list(OWNERS)).unwrap_or_default()
}

fn list(owners: &[Value]) -> Value {
    Value::List(owners.to_vec())
}

/// What a write of a kind's status leaves as it is.
fn beside_status(kind: &str, strategy: &Strategy) -> &'static [&'static [&'static str]] {
    match kind {
        "CertificateSigningRequest" => &[&["spec"], &["status", "conditions"]],
        "Deployment" => &[&["spec"], &["metadata", "labels"]],
        "Pod" => &[&["spec"], &["metadata", "deletionTimestamp"], &["metadata", "ownerReferences"]],
        // It says so and takes them nevertheless, as upstream.
        "CustomResourceDefinition" => &[&["spec"], &["metadata"]],
        _ if strategy.status_keeps_metadata() => &[&["spec"], &["metadata"]],
        _ => &[&["spec"]],
    }
}
