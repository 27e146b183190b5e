//! Tracking of `metadata.managedFields` on every write.
//!
//! Runs before the kind's strategy changes the object that the client sent.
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

use super::version_converter::{Converter, Said};
use crate::Refusal;
use crate::answer::word;
use crate::catalog::{Kind, Served, Version};
use crate::definitions::Custom;
use crate::kept;
use crate::metadata;
use crate::request::options::WriteOptions;
use crate::rest::{Call, Part};
use crate::server::Server;
use crate::store::Kept;

impl Call<'_> {
    /// Updates the managed fields of an object that a client sent. `live` is the stored object.
    pub(in crate::rest) async fn settle_owners(&self, live: Option<&Object>, object: &mut Object) {
        let options = WriteOptions::parse(self.query);
        let manager = manager_of(&options.field_manager, word(self.request.headers(), USER_AGENT.as_str()));
        let mut said = Said::default();
        if !self.custom().is_some_and(|custom| custom.has_webhook()) {
            return self.at_endpoint(&said, |endpoint| endpoint.update(live, object, &manager));
        }
        // The live object is sent to the webhook with its managed fields; the new one has none yet.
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

    /// Encodes the successor of `old`, the stored object, and returns whether it differs. If only timestamps in the managed
    /// fields differ, the old ones are restored and the update is a no-op.
    pub(super) fn sealed(&self, object: &mut Object, held: &Kept, old: &Object) -> (Bytes, bool) {
        let seal = |object: &Object| Bytes::from(kept::seal(self.schema, &self.stored, object));
        let is_as_kept = self.whole.kind == self.stored.kind && self.server.marks.has(held);
        let before = if is_as_kept { held.value.clone() } else { seal(old) };
        debug_assert!(!is_as_kept || before == seal(old), "a canonical value is the encoding of its object");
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

    /// Runs `act` with the field manager of this resource or subresource.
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
            filter: &writable(self.strategy, self.part),
            now: &self.server.ambient.now(),
        })
    }

    /// The stored object as this resource or subresource presents it, with its managed fields.
    pub(super) fn before(&self, held: &Kept) -> Result<Object, Refusal> {
        let whole = kept::open(self.schema, held, self.whole.kind)?;
        if self.part != Part::Scale {
            return Ok(whole);
        }
        let mut seen = self.scale_of(&whole)?;
        // Unreadable managed fields count as none.
        let owners = self.of_replicas(|scale| scale.of_object(owners(&whole))).unwrap_or_default();
        metadata::of(&mut seen).set(OWNERS, Value::List(owners));
        Ok(seen)
    }

    /// Makes the manager that wrote a scale the manager of the parent's replicas.
    pub(in crate::rest) fn hand_over(&self, whole: &mut Object, scale: &Object) {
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
}

/// Records the API server as the field manager of its own changes to a status.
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
        filter: &writable(strategy, Part::Status),
        now: &server.ambient.now(),
    };
    endpoint.update(Some(live), object, ITSELF);
}

const ITSELF: &str = "kube-apiserver";

pub(super) const OWNERS: &str = "managedFields";

fn owners(object: &Object) -> &[Value] {
    object.object("metadata").map(|metadata| metadata.list(OWNERS)).unwrap_or_default()
}

fn list(owners: &[Value]) -> Value {
    Value::List(owners.to_vec())
}

/// The fields that a write of `part` can own.
fn writable(strategy: &Strategy, part: Part) -> Filter {
    match strategy.reset_fields(part) {
        [] => Filter::All,
        fields => Filter::Without(Set::of(fields)),
    }
}
