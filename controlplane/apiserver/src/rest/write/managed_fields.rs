//! Tracking of `metadata.managedFields` on every write.
//!
//! Runs before the kind's strategy changes the object that the client sent.
//!
//! Source: k8s.io/apiserver `endpoints/installer.go`, `endpoints/handlers/fieldmanager`; k8s.io/kubernetes `pkg/registry`
//! (`GetResetFields`).

use bytes::Bytes;
use http::header::USER_AGENT;
use keelson_custom::StructuralSchema;
use keelson_kinds::strategy::Strategy;
use keelson_merge::apply::{
    ApplyError, FieldManager, Filter, ReplicasPath, ScaleHandler, Set, TypedValue, manager_or_user_agent,
    with_old_timestamps,
};
use keelson_schema::{Object, Value};

use super::version_converter::{ConversionCache, Converter};
use crate::StatusError;
use crate::catalog::{Kind, ServedResource, Version};
use crate::crd::ServingInfo;
use crate::metadata;
use crate::request::options::WriteOptions;
use crate::response::header_value;
use crate::rest::{Call, Part};
use crate::server::Server;
use crate::storage_codec;
use crate::store::StoredObject;

impl Call<'_> {
    /// Updates the managed fields of an object that a client sent. `live` is the stored object.
    pub(in crate::rest) async fn update_managed_fields(&self, live: Option<&Object>, object: &mut Object) {
        let options = WriteOptions::parse(self.query);
        let manager = manager_or_user_agent(
            &options.field_manager,
            header_value(self.request.headers(), USER_AGENT.as_str()),
        );
        let mut said = ConversionCache::default();
        if !self.custom().is_some_and(|custom| custom.has_webhook()) {
            return self.with_field_manager(&said, |endpoint| endpoint.update(live, object, &manager));
        }
        // The live object is sent to the webhook with its managed fields; the new one has none yet.
        let old = live.map(|live| (TypedValue::new(self.schema, self.id, live).value, managed_fields(live)));
        let owned = |asked: &Value| old.as_ref().filter(|old| old.0 == *asked).map(|old| list(old.1));
        loop {
            let mut owned_object = object.clone();
            self.with_field_manager(&said, |endpoint| endpoint.update(live, &mut owned_object, &manager));
            if !said.fetch_missing(self, owned).await {
                *object = owned_object;
                return;
            }
        }
    }

    /// The object after an apply: see [`FieldManager::apply`].
    pub(super) async fn server_side_apply(
        &self,
        live: Option<&Object>,
        applied: &Object,
        options: &WriteOptions,
    ) -> Result<Object, ApplyError> {
        let (manager, force) = (&options.field_manager, options.force.unwrap_or_default());
        let mut said = ConversionCache::default();
        loop {
            let done =
                self.with_field_manager(&said, |endpoint| endpoint.apply(live, applied, manager, force));
            if !said.fetch_missing(self, |_| live.map(|live| list(managed_fields(live)))).await {
                return done;
            }
        }
    }

    /// Encodes the successor of `old`, the stored object, and returns whether it differs. If only timestamps in the managed
    /// fields differ, the old ones are restored and the update is a no-op.
    pub(super) fn encode_update(
        &self,
        object: &mut Object,
        current: &StoredObject,
        old: &Object,
    ) -> (Bytes, bool) {
        let seal = |object: &Object| Bytes::from(storage_codec::encode(self.schema, &self.stored, object));
        let is_as_kept = self.parent.kind == self.stored.kind && self.server.canonical.contains(current);
        let before = if is_as_kept { current.value.clone() } else { seal(old) };
        debug_assert!(!is_as_kept || before == seal(old), "a canonical value is the encoding of its object");
        let value = seal(object);
        if value != before
            && let Some(same) = with_old_timestamps(old, object)
            && seal(&same) == before
        {
            *object = same;
            return (before, false);
        }
        let is_new = value != before;
        (value, is_new)
    }

    /// Runs `act` with the field manager of this resource or subresource.
    fn with_field_manager<T>(&self, said: &ConversionCache, act: impl FnOnce(&FieldManager<'_>) -> T) -> T {
        let kind = self.served.kind;
        let custom = self.custom().map(|custom| &**custom);
        act(&FieldManager {
            schema: self.schema,
            id: self.id,
            merge_schema: custom.and_then(ServingInfo::structure).map(StructuralSchema::merge_schema),
            converter: &Converter { catalog: &self.server.catalog, custom, cache: said },
            api_version: &kind.api_version(),
            kind: kind.kind,
            subresource: &self.info.subresource,
            filter: &writable(self.strategy, self.part),
            now: &self.server.ambient.now(),
        })
    }

    /// The stored object as this resource or subresource presents it, with its managed fields.
    pub(super) fn live_object(&self, current: &StoredObject) -> Result<Object, StatusError> {
        let whole = storage_codec::decode(self.schema, current, self.parent.kind)?;
        if self.part != Part::Scale {
            return Ok(whole);
        }
        let mut seen = self.scale_of(&whole)?;
        // Unreadable managed fields count as none.
        let owners =
            self.with_scale_handler(|scale| scale.to_subresource(managed_fields(&whole))).unwrap_or_default();
        metadata::of(&mut seen).set(MANAGED_FIELDS, Value::List(owners));
        Ok(seen)
    }

    /// Makes the manager that wrote a scale the manager of the parent's replicas.
    pub(in crate::rest) fn transfer_replicas_manager(&self, whole: &mut Object, scale: &Object) {
        let version = self.parent.kind.api_version();
        let after = self.with_scale_handler(|known| {
            known.to_parent(managed_fields(whole), managed_fields(scale), &version)
        });
        match after {
            Ok(after) if !after.is_empty() => metadata::of(whole).set(MANAGED_FIELDS, Value::List(after)),
            _ => drop(metadata::of(whole).remove(MANAGED_FIELDS)),
        }
    }

    fn with_scale_handler<T>(&self, act: impl FnOnce(&ScaleHandler<'_>) -> T) -> T {
        if let Some(custom) = &self.parent.custom {
            return act(&ScaleHandler { versions: custom.all_replicas() });
        }
        let group = self.parent.resource.group;
        let versions =
            self.server.catalog.group(group).map(|group| group.versions.as_slice()).unwrap_or_default();
        let replicas = |version: &Version| -> ReplicasPath {
            (Kind { version: version.name, ..self.parent.kind }.api_version(), &["spec", "replicas"])
        };
        let versions: Vec<_> = versions.iter().map(replicas).collect();
        act(&ScaleHandler { versions: &versions })
    }
}

/// Records the API server as the field manager of its own changes to a status.
pub(crate) fn manage_status_fields(
    server: &Server,
    served: &ServedResource,
    live: &Object,
    object: &mut Object,
) {
    let (kind, strategy) = (served.kind, server.catalog.strategy(served));
    let Some(id) = served.id else { return };
    let endpoint = FieldManager {
        schema: server.catalog.schema(),
        id,
        merge_schema: None,
        converter: &Converter { catalog: &server.catalog, custom: None, cache: &ConversionCache::default() },
        api_version: &kind.api_version(),
        kind: kind.kind,
        subresource: "status",
        filter: &writable(strategy, Part::Status),
        now: &server.ambient.now(),
    };
    endpoint.update(Some(live), object, APISERVER_MANAGER);
}

const APISERVER_MANAGER: &str = "kube-apiserver";

pub(super) const MANAGED_FIELDS: &str = "managedFields";

fn managed_fields(object: &Object) -> &[Value] {
    object.object("metadata").map(|metadata| metadata.list(MANAGED_FIELDS)).unwrap_or_default()
}

fn list(owners: &[Value]) -> Value {
    Value::List(owners.to_vec())
}

/// The fields that a write of `part` can own.
fn writable(strategy: &Strategy, part: Part) -> Filter {
    match strategy.reset_fields(part) {
        [] => Filter::All,
        fields => Filter::Exclude(Set::from_paths(fields)),
    }
}
