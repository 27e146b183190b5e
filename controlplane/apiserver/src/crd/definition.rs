//! A CRD, parsed once per revision.
//!
//! # Invariants
//! - Names are the accepted ones, not those of the spec.
//! - Only versions that are served have resources.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/customresource_discovery_controller.go`.

use std::sync::{Arc, OnceLock};

use keelson_openapi::V2Fragment;
use keelson_schema::table::Resource;
use keelson_schema::{Object, Schema, Value};

use super::interner::{intern, resource};
use super::serving_info::{CrdInfo, ServingInfo};
use crate::catalog::{ServedResource, Version, served};
use crate::request::RequestInfo;

const VERBS: &str = "delete,deletecollection,get,list,patch,create,update,watch";
/// The verbs of a terminating CRD.
const VERBS_TERMINATING: &str = "delete,deletecollection,get,list,watch";

#[derive(Debug)]
pub(crate) struct Crd {
    pub(crate) group: &'static str,
    /// Its resource version.
    pub(super) revision: u64,
    /// Whether discovery lists it.
    pub(crate) is_established: bool,
    /// Whether its names are accepted, so that requests are served.
    is_accepted: bool,
    namespaced: bool,
    /// The versions marked as served, whether or not the names are accepted.
    pub(crate) served: Vec<&'static str>,
    /// The versions that are served, in the order of the CRD.
    pub(crate) versions: Vec<Version>,
    /// The storage version, whether it is served or not.
    pub(crate) storage_version: Option<Version>,
    /// Its share of the OpenAPI v2 document in JSON and in protobuf, built on first use.
    pub(super) v2_fragments: [OnceLock<V2Fragment>; 2],
}

/// Whether a condition of a CRD, or of any object, is true.
pub(crate) fn is_condition_true(crd: &Object, condition: &str) -> bool {
    let conditions = crd.object("status").map_or(&[][..], |status| status.list("conditions"));
    let held =
        conditions.iter().filter_map(Value::as_object).find(|held| held.str("type") == Some(condition));
    held.is_some_and(|held| held.str("status") == Some("True"))
}

/// The versions of a CRD.
pub(super) fn versions(crd: &Object) -> impl Iterator<Item = &Object> {
    let spec = crd.object("spec");
    spec.map_or(&[][..], |spec| spec.list("versions")).iter().filter_map(Value::as_object)
}

/// Whether a boolean field of a version is true.
pub(super) fn has_flag(version: &Object, what: &str) -> bool {
    version.get(what).and_then(Value::as_bool) == Some(true)
}

impl Crd {
    /// Reads a CRD of version v1.
    pub(crate) fn read(schema: Schema, object: &Object) -> Crd {
        let is_established = is_condition_true(object, "Established");
        let shared = Arc::new(CrdInfo::read(schema, object));
        // No resource exists before the names are accepted.
        let has_names = !shared.names.plural.is_empty();
        let said = |what| versions(object).filter(move |version| has_names && has_flag(version, what));
        let resources = |version| resources(schema, object, version, &shared);
        Crd {
            group: shared.group,
            revision: shared.revision,
            is_established,
            is_accepted: is_established || is_condition_true(object, "NamesAccepted"),
            namespaced: shared.namespaced,
            served: versions(object)
                .filter(|version| has_flag(version, "served"))
                .filter_map(|version| version.str("name").map(intern))
                .collect(),
            versions: said("served").map(resources).collect(),
            storage_version: said("storage").next().map(resources),
            v2_fragments: Default::default(),
        }
    }

    /// Whether it serves the request's version and scope.
    pub(super) fn serves(&self, info: &RequestInfo) -> bool {
        let in_scope = match (self.namespaced, info.namespaced && !info.namespace.is_empty()) {
            (true, false) => matches!(info.verb.as_str(), "list" | "watch"),
            (namespaced, is_in_one) => namespaced == is_in_one,
        };
        self.is_accepted && in_scope && self.version(&info.version).is_some()
    }

    /// A version that is served.
    pub(crate) fn version(&self, name: &str) -> Option<&Version> {
        self.versions.iter().find(|version| version.name == name)
    }
}

/// The resource of a version and its subresources.
fn resources(schema: Schema, crd: &Object, version: &Object, shared: &Arc<CrdInfo>) -> Version {
    let name = intern(version.str("name").unwrap_or_default());
    let names = &shared.names;
    let custom = Arc::new(ServingInfo::read(crd, version, shared));
    let verbs = if is_condition_true(crd, "Terminating") { VERBS_TERMINATING } else { VERBS };
    let (path, storage) = (shared.path, shared.storage.version);
    let mut words = format!("singular={} verbs={verbs} path={path} storage={storage}", names.singular);
    for (word, values) in [("short", &names.short), ("categories", &names.categories)] {
        if !values.is_empty() {
            words.push_str(&format!(" {word}={}", values.join(",")));
        }
    }
    let serve = |subresource: &str, kind, words: &str| {
        let subresource = intern(&format!("{}{subresource}", names.plural));
        let line =
            Resource::custom((shared.group, name), subresource, kind, shared.namespaced, intern(words));
        ServedResource {
            custom: Some(Arc::clone(&custom)),
            ..served(schema.with_custom(shared.group), resource(line))
        }
    };
    let mut resources = vec![serve("", names.kind, &words)];
    let subresource = "verbs=get,patch,update";
    if custom.has_status {
        resources.push(serve("/status", names.kind, subresource));
    }
    if custom.scale.is_some() {
        resources.push(serve("/scale", "autoscaling/v1.Scale", subresource));
    }
    Version { name, resources, remote_discovery: None }
}
