//! The serving information of one CRD version, shared by its resource and subresources.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/customresource_handler.go` (`getOrCreateServingInfoFor`).

use std::fmt;
use std::sync::Arc;

use keelson_custom::{PrinterColumns, ScalePaths, StructuralSchema, ValidationContext};
use keelson_kinds::validate::ValidationResult;
use keelson_merge::apply::{MergeSchema, ReplicasPath};
use keelson_schema::{Object, Schema, Value, json};
use sha2::{Digest, Sha256};

use super::conversion_webhook::ConversionWebhook;
use super::definition::{has_flag, versions};
use super::interner::{fields, intern, path_segments};
use super::versioned_store::VersionedStore;
use crate::catalog::Kind;
use crate::selector::selectable::Field;
use crate::server::Server;
use crate::storage_codec;
use crate::store::{Store, StoredObject};

/// A CRD's `status.acceptedNames`.
#[derive(Debug, Default)]
pub(super) struct AcceptedNames {
    pub(super) plural: &'static str,
    pub(super) singular: &'static str,
    pub(super) kind: &'static str,
    pub(super) list: &'static str,
    pub(super) short: Vec<&'static str>,
    pub(super) categories: Vec<&'static str>,
}

/// The information common to all versions of a CRD.
#[derive(Debug)]
pub(super) struct CrdInfo {
    pub(super) schema: Schema,
    /// The CRD's name and resource version.
    pub(super) id: String,
    pub(super) revision: u64,
    /// None if conversion only changes `apiVersion`.
    pub(super) conversion: Option<ConversionWebhook>,
    /// A digest, since the spec is larger than everything else here.
    spec_and_names: [u8; 32],
    pub(super) group: &'static str,
    pub(super) names: AcceptedNames,
    pub(super) namespaced: bool,
    /// The folder of the objects below `/registry/`.
    pub(super) path: &'static str,
    /// The kind in the storage version.
    pub(super) storage: Kind,
    /// The structural schema of each version; a version with an unreadable schema is missing.
    pub(super) structures: Vec<(&'static str, StructuralSchema)>,
    /// The `specReplicasPath` of each version.
    replicas: Vec<ReplicasPath>,
}

impl CrdInfo {
    pub(super) fn read(schema: Schema, crd: &Object) -> CrdInfo {
        let text = |path: &[&str]| crd.at(path).and_then(Value::as_str).unwrap_or_default();
        let group = intern(text(&["spec", "group"]));
        let accepted = crd.object("status").and_then(|status| status.object("acceptedNames"));
        let names = accepted.map(AcceptedNames::read).unwrap_or_default();
        let name = |version: &Object| intern(version.str("name").unwrap_or_default());
        let keeps_unknown = crd.at(&["spec", "preserveUnknownFields"]) == Some(&Value::Bool(true));
        let structure = |version: &Object| {
            let said = version.object("schema").and_then(|schema| schema.object("openAPIV3Schema"));
            Some((name(version), StructuralSchema::read(said, keeps_unknown).ok()?))
        };
        let storage =
            versions(crd).find(|version| has_flag(version, "storage")).map(name).unwrap_or_default();
        CrdInfo {
            schema: schema.with_custom(group),
            id: format!("{}@{}", text(&["metadata", "name"]), text(&["metadata", "resourceVersion"])),
            revision: text(&["metadata", "resourceVersion"]).parse().unwrap_or_default(),
            conversion: ConversionWebhook::read(crd),
            spec_and_names: spec_and_names(crd),
            group,
            namespaced: text(&["spec", "scope"]) == "Namespaced",
            path: intern(&format!("{group}/{}", names.plural)),
            storage: Kind { group, version: storage, kind: names.kind },
            structures: versions(crd).filter_map(structure).collect(),
            replicas: versions(crd).map(|version| replicas(group, version)).collect(),
            names,
        }
    }

    /// Whether a stored CRD has the same spec and accepted names.
    pub(super) fn matches_stored(&self, stored: &StoredObject) -> bool {
        let schema = self.schema.with_custom("");
        storage_codec::decode(schema, stored, super::KIND)
            .is_ok_and(|crd| spec_and_names(&crd) == self.spec_and_names)
    }

    /// The structural schema of a version.
    pub(super) fn structure(&self, version: &str) -> Option<&StructuralSchema> {
        self.structures.iter().find(|(name, _)| *name == version).map(|(_, structure)| structure)
    }
}

fn spec_and_names(crd: &Object) -> [u8; 32] {
    let mut digest = Sha256::new();
    for part in [crd.get("spec"), crd.at(&["status", "acceptedNames"])].into_iter().flatten() {
        digest.update(json::encode_any(part));
    }
    digest.finalize().into()
}

impl AcceptedNames {
    fn read(accepted: &Object) -> AcceptedNames {
        let text = |name| intern(accepted.str(name).unwrap_or_default());
        let texts = |name| accepted.list(name).iter().filter_map(Value::as_str).map(intern).collect();
        AcceptedNames {
            plural: text("plural"),
            singular: text("singular"),
            kind: text("kind"),
            list: text("listKind"),
            short: texts("shortNames"),
            categories: texts("categories"),
        }
    }
}

pub struct ServingInfo {
    pub(super) shared: Arc<CrdInfo>,
    /// The kind in this version.
    pub(super) kind: Kind,
    /// The key of this version in the event cache.
    pub(crate) folder: &'static str,
    /// Whether the status subresource is enabled.
    pub(crate) has_status: bool,
    /// The paths of the scale subresource, if it is enabled.
    pub(crate) scale: Option<ScalePaths>,
    /// The same as segments: spec replicas, status replicas, label selector.
    pub(crate) replicas: [&'static [&'static str]; 3],
    /// The printer columns.
    pub(crate) columns: Arc<PrinterColumns>,
    /// The selectable fields.
    pub(crate) fields: &'static [Field],
    /// Whether the CRD is being deleted, which forbids creates.
    pub(crate) is_terminating: bool,
    /// The deprecation warning.
    pub(crate) warning: Option<String>,
}

impl ServingInfo {
    pub(super) fn read(crd: &Object, version: &Object, shared: &Arc<CrdInfo>) -> ServingInfo {
        let name = intern(version.str("name").unwrap_or_default());
        let subresource = version.object("subresources");
        let scale = subresource.and_then(|subresource| subresource.object("scale")).map(|scale| ScalePaths {
            spec_replicas: scale.str("specReplicasPath").unwrap_or_default().to_owned(),
            status_replicas: scale.str("statusReplicasPath").unwrap_or_default().to_owned(),
            label_selector: scale.str("labelSelectorPath").map(str::to_owned),
        });
        let selectable = version.list("selectableFields").iter().filter_map(Value::as_object);
        let selectable: Vec<_> = selectable
            .filter_map(|field| field.str("jsonPath"))
            .map(|path| intern(path.strip_prefix('.').unwrap_or(path)))
            .collect();
        let is_terminating = crd.at(&["metadata", "deletionTimestamp"]).is_some()
            || super::definition::is_condition_true(crd, "Terminating");
        ServingInfo {
            kind: Kind { version: name, ..shared.storage },
            folder: intern(&format!("{}@{name}", shared.path)),
            shared: Arc::clone(shared),
            has_status: subresource.is_some_and(|subresource| subresource.get("status").is_some()),
            replicas: scale.as_ref().map(paths).unwrap_or_default(),
            scale,
            columns: Arc::new(PrinterColumns::of_version(version)),
            fields: fields(shared.namespaced, &selectable),
            is_terminating,
            warning: has_flag(version, "deprecated").then(|| deprecation(crd, version, shared)),
        }
    }

    /// The kind of lists.
    pub(crate) fn list_kind(&self) -> &'static str {
        self.shared.names.list
    }

    /// All versions of the CRD, each with the path to its replicas.
    pub(crate) fn all_replicas(&self) -> &[ReplicasPath] {
        &self.shared.replicas
    }

    /// Whether versions are converted by a webhook.
    pub(crate) fn has_webhook(&self) -> bool {
        self.shared.conversion.is_some()
    }

    /// The server-side apply schema of one of the CRD's versions.
    pub(crate) fn merge_schema(&self, api_version: &str) -> Option<Arc<MergeSchema>> {
        let (group, version) = api_version.split_once('/')?;
        let structure = self.shared.structure(version).filter(|_| group == self.shared.group);
        structure.map(StructuralSchema::merge_schema)
    }

    /// A store that converts objects to and from this version.
    pub(crate) fn store(self: &Arc<Self>, server: &Server) -> Arc<dyn Store> {
        Arc::new(VersionedStore::new(Arc::clone(self), server))
    }

    /// The structural schema of this version.
    pub(crate) fn structure(&self) -> Option<&StructuralSchema> {
        self.shared.structure(self.kind.version)
    }

    /// The errors and warnings for a new or updated object.
    pub(crate) fn validate(
        &self,
        server: &Server,
        object: &Object,
        old: Option<&Object>,
        status_alone: bool,
    ) -> ValidationResult {
        let Some(structure) = self.structure() else { return ValidationResult::default() };
        let api_version = self.kind.api_version();
        let terms = ValidationContext {
            api_version: &api_version,
            kind: self.kind.kind,
            namespaced: self.shared.namespaced,
            scale: self.scale.as_ref(),
            status_only: status_alone,
        };
        let (schema, id) = (self.shared.schema, self.shared.schema.table().unstructured());
        let plain = |object: &Object| json::to_unstructured(schema, id, object);
        let Some(old) = old.map(plain) else {
            return structure.validate_with_warnings(&plain(object), None, &terms);
        };
        let ambient = Arc::clone(&server.ambient);
        let clock = Box::new(move || ambient.uptime());
        let (found, compared) = structure.validate_timed(&plain(object), Some(&old), &terms, clock);
        server.metrics.crds.ratcheting_durations.observe_duration(compared);
        found
    }
}

impl fmt::Debug for ServingInfo {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Custom({} {})", self.shared.id, self.kind.version)
    }
}

/// A version with its `specReplicasPath`.
fn replicas(group: &str, version: &Object) -> ReplicasPath {
    let path = version.at(&["subresources", "scale", "specReplicasPath"]).and_then(Value::as_str);
    (
        format!("{group}/{}", version.str("name").unwrap_or_default()),
        path.map(path_segments).unwrap_or_default(),
    )
}

fn paths(scale: &ScalePaths) -> [&'static [&'static str]; 3] {
    let selector = scale.label_selector.as_deref().filter(|path| !path.is_empty());
    [
        path_segments(&scale.spec_replicas),
        path_segments(&scale.status_replicas),
        selector.map(path_segments).unwrap_or_default(),
    ]
}

/// The warning for a deprecated version: its own, or the default.
fn deprecation(crd: &Object, version: &Object, shared: &CrdInfo) -> String {
    if let Some(said) = version.str("deprecationWarning") {
        return said.to_owned();
    }
    let text = |path: &[&str]| crd.at(path).and_then(Value::as_str).unwrap_or_default();
    let (group, kind) = (shared.group, text(&["spec", "names", "kind"]));
    let name = version.str("name").unwrap_or_default();
    let newer = versions(crd).filter(|other| has_flag(other, "served") && !has_flag(other, "deprecated"));
    let newer = newer
        .filter_map(|other| other.str("name"))
        .filter(|other| super::version_priority(other) > super::version_priority(name));
    let mut told = format!("{group}/{name} {kind} is deprecated");
    if let Some(newest) = newer.max_by_key(|other| super::version_priority(other)) {
        told.push_str(&format!("; use {group}/{newest} {kind}"));
    }
    told
}
