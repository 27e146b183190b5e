//! The serving information of one CRD version, shared by its resource and subresources.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/customresource_handler.go` (`getOrCreateServingInfoFor`).

use std::fmt;
use std::sync::Arc;

use keelson_custom::{Printed, Scale, Structure, Terms};
use keelson_kinds::validate::Findings;
use keelson_merge::apply::{Form, Replicas};
use keelson_schema::{Object, Schema, Value, json};

use super::convert::Conversion;
use super::definition::{says, versions};
use super::names::{fields, fixed, steps};
use super::shown::Shown;
use crate::catalog::Kind;
use crate::kept;
use crate::selector::selectable::Field;
use crate::server::Server;
use crate::store::{Kept, Store};

/// A CRD's `status.acceptedNames`.
#[derive(Debug, Default)]
pub(super) struct Names {
    pub(super) plural: &'static str,
    pub(super) singular: &'static str,
    pub(super) kind: &'static str,
    pub(super) list: &'static str,
    pub(super) short: Vec<&'static str>,
    pub(super) categories: Vec<&'static str>,
}

/// The information common to all versions of a CRD.
#[derive(Debug)]
pub(super) struct Shared {
    pub(super) schema: Schema,
    /// The CRD's name and resource version.
    pub(super) id: String,
    pub(super) revision: u64,
    /// None if conversion only changes `apiVersion`.
    pub(super) conversion: Option<Conversion>,
    said: [Option<Value>; 2],
    pub(super) group: &'static str,
    pub(super) names: Names,
    pub(super) namespaced: bool,
    /// The folder of the objects below `/registry/`.
    pub(super) path: &'static str,
    /// The kind in the storage version.
    pub(super) storage: Kind,
    /// The structural schema of each version; a version with an unreadable schema is missing.
    pub(super) structures: Vec<(&'static str, Structure)>,
    /// The `specReplicasPath` of each version.
    replicas: Vec<Replicas>,
}

impl Shared {
    pub(super) fn read(schema: Schema, definition: &Object) -> Shared {
        let text = |path: &[&str]| definition.at(path).and_then(Value::as_str).unwrap_or_default();
        let group = fixed(text(&["spec", "group"]));
        let accepted = definition.object("status").and_then(|status| status.object("acceptedNames"));
        let names = accepted.map(Names::read).unwrap_or_default();
        let name = |version: &Object| fixed(version.str("name").unwrap_or_default());
        let keeps_unknown = definition.at(&["spec", "preserveUnknownFields"]) == Some(&Value::Bool(true));
        let structure = |version: &Object| {
            let said = version.object("schema").and_then(|schema| schema.object("openAPIV3Schema"));
            Some((name(version), Structure::read(said, keeps_unknown).ok()?))
        };
        let storage =
            versions(definition).find(|version| says(version, "storage")).map(name).unwrap_or_default();
        Shared {
            schema: schema.with_custom(group),
            id: format!("{}@{}", text(&["metadata", "name"]), text(&["metadata", "resourceVersion"])),
            revision: text(&["metadata", "resourceVersion"]).parse().unwrap_or_default(),
            conversion: Conversion::read(definition),
            said: said(definition),
            group,
            namespaced: text(&["spec", "scope"]) == "Namespaced",
            path: fixed(&format!("{group}/{}", names.plural)),
            storage: Kind { group, version: storage, kind: names.kind },
            structures: versions(definition).filter_map(structure).collect(),
            replicas: versions(definition).map(|version| replicas(group, version)).collect(),
            names,
        }
    }

    /// Whether a stored CRD has the same spec and accepted names.
    pub(super) fn is_said_by(&self, kept: &Kept) -> bool {
        let schema = self.schema.with_custom("");
        kept::open(schema, kept, super::KIND).is_ok_and(|definition| said(&definition) == self.said)
    }

    /// The structural schema of a version.
    pub(super) fn structure(&self, version: &str) -> Option<&Structure> {
        self.structures.iter().find(|(name, _)| *name == version).map(|(_, structure)| structure)
    }
}

fn said(definition: &Object) -> [Option<Value>; 2] {
    [definition.get("spec").cloned(), definition.at(&["status", "acceptedNames"]).cloned()]
}

impl Names {
    fn read(accepted: &Object) -> Names {
        let text = |name| fixed(accepted.str(name).unwrap_or_default());
        let texts = |name| accepted.list(name).iter().filter_map(Value::as_str).map(fixed).collect();
        Names {
            plural: text("plural"),
            singular: text("singular"),
            kind: text("kind"),
            list: text("listKind"),
            short: texts("shortNames"),
            categories: texts("categories"),
        }
    }
}

pub struct Custom {
    pub(super) shared: Arc<Shared>,
    /// The kind in this version.
    pub(super) kind: Kind,
    /// The key of this version in the event cache.
    pub(crate) folder: &'static str,
    /// Whether the status subresource is enabled.
    pub(crate) has_status: bool,
    /// The paths of the scale subresource, if it is enabled.
    pub(crate) scale: Option<Scale>,
    /// The same as segments: spec replicas, status replicas, label selector.
    pub(crate) replicas: [&'static [&'static str]; 3],
    /// The printer columns.
    pub(crate) columns: Arc<Printed>,
    /// The selectable fields.
    pub(crate) fields: &'static [Field],
    /// Whether the CRD is being deleted, which forbids creates.
    pub(crate) is_terminating: bool,
    /// The deprecation warning.
    pub(crate) warning: Option<String>,
}

impl Custom {
    pub(super) fn read(definition: &Object, version: &Object, shared: &Arc<Shared>) -> Custom {
        let name = fixed(version.str("name").unwrap_or_default());
        let below = version.object("subresources");
        let scale = below.and_then(|below| below.object("scale")).map(|scale| Scale {
            spec_replicas: scale.str("specReplicasPath").unwrap_or_default().to_owned(),
            status_replicas: scale.str("statusReplicasPath").unwrap_or_default().to_owned(),
            label_selector: scale.str("labelSelectorPath").map(str::to_owned),
        });
        let selectable = version.list("selectableFields").iter().filter_map(Value::as_object);
        let selectable: Vec<_> = selectable
            .filter_map(|field| field.str("jsonPath"))
            .map(|path| fixed(path.strip_prefix('.').unwrap_or(path)))
            .collect();
        let is_terminating = definition.at(&["metadata", "deletionTimestamp"]).is_some()
            || super::definition::is_true(definition, "Terminating");
        Custom {
            kind: Kind { version: name, ..shared.storage },
            folder: fixed(&format!("{}@{name}", shared.path)),
            shared: Arc::clone(shared),
            has_status: below.is_some_and(|below| below.get("status").is_some()),
            replicas: scale.as_ref().map(paths).unwrap_or_default(),
            scale,
            columns: Arc::new(Printed::of_version(version)),
            fields: fields(shared.namespaced, &selectable),
            is_terminating,
            warning: says(version, "deprecated").then(|| deprecation(definition, version, shared)),
        }
    }

    /// The kind of lists.
    pub(crate) fn list_kind(&self) -> &'static str {
        self.shared.names.list
    }

    /// All versions of the CRD, each with the path to its replicas.
    pub(crate) fn all_replicas(&self) -> &[Replicas] {
        &self.shared.replicas
    }

    /// Whether versions are converted by a webhook.
    pub(crate) fn has_webhook(&self) -> bool {
        self.shared.conversion.is_some()
    }

    /// The server-side apply schema of one of the CRD's versions.
    pub(crate) fn form(&self, api_version: &str) -> Option<Arc<Form>> {
        let (group, version) = api_version.split_once('/')?;
        let structure = self.shared.structure(version).filter(|_| group == self.shared.group);
        structure.map(Structure::form)
    }

    /// A store that converts objects to and from this version.
    pub(crate) fn store(self: &Arc<Self>, server: &Server) -> Arc<dyn Store> {
        Arc::new(Shown::new(Arc::clone(self), server))
    }

    /// The structural schema of this version.
    pub(crate) fn structure(&self) -> Option<&Structure> {
        self.shared.structure(self.kind.version)
    }

    /// The errors and warnings for a new or updated object.
    pub(crate) fn judge(
        &self,
        server: &Server,
        object: &Object,
        old: Option<&Object>,
        status_alone: bool,
    ) -> Findings {
        let Some(structure) = self.structure() else { return Findings::default() };
        let api_version = self.kind.api_version();
        let terms = Terms {
            api_version: &api_version,
            kind: self.kind.kind,
            namespaced: self.shared.namespaced,
            scale: self.scale.as_ref(),
            status_alone,
        };
        let (schema, id) = (self.shared.schema, self.shared.schema.table().unstructured());
        let plain = |object: &Object| json::plain(schema, id, object);
        let Some(old) = old.map(plain) else { return structure.judge(&plain(object), None, &terms) };
        let ambient = Arc::clone(&server.ambient);
        let clock = Box::new(move || ambient.uptime());
        let (found, compared) = structure.judge_timed(&plain(object), Some(&old), &terms, clock);
        server.metrics.definitions.compared.observe_duration(compared);
        found
    }
}

impl fmt::Debug for Custom {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "Custom({} {})", self.shared.id, self.kind.version)
    }
}

/// A version with its `specReplicasPath`.
fn replicas(group: &str, version: &Object) -> Replicas {
    let path = version.at(&["subresources", "scale", "specReplicasPath"]).and_then(Value::as_str);
    (format!("{group}/{}", version.str("name").unwrap_or_default()), path.map(steps).unwrap_or_default())
}

fn paths(scale: &Scale) -> [&'static [&'static str]; 3] {
    let selector = scale.label_selector.as_deref().filter(|path| !path.is_empty());
    [steps(&scale.spec_replicas), steps(&scale.status_replicas), selector.map(steps).unwrap_or_default()]
}

/// The warning for a deprecated version: its own, or the default.
fn deprecation(definition: &Object, version: &Object, shared: &Shared) -> String {
    if let Some(said) = version.str("deprecationWarning") {
        return said.to_owned();
    }
    let text = |path: &[&str]| definition.at(path).and_then(Value::as_str).unwrap_or_default();
    let (group, kind) = (shared.group, text(&["spec", "names", "kind"]));
    let name = version.str("name").unwrap_or_default();
    let newer = versions(definition).filter(|other| says(other, "served") && !says(other, "deprecated"));
    let newer =
        newer.filter_map(|other| other.str("name")).filter(|other| super::age(other) > super::age(name));
    let mut told = format!("{group}/{name} {kind} is deprecated");
    if let Some(newest) = newer.max_by_key(|other| super::age(other)) {
        told.push_str(&format!("; use {group}/{newest} {kind}"));
    }
    told
}
