//! A CRD, parsed once per revision.
//!
//! # Invariants
//! - Names are the accepted ones, not those of the spec.
//! - Only versions that are served have resources.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apiserver/customresource_discovery_controller.go`.

use std::sync::Arc;

use keelson_schema::table::Resource;
use keelson_schema::{Object, Schema, Value};

use super::custom::{Custom, Shared};
use super::names::{fixed, resource};
use crate::catalog::{Served, Version, served};
use crate::request::RequestInfo;

const VERBS: &str = "delete,deletecollection,get,list,patch,create,update,watch";
/// The verbs of a terminating CRD.
const VERBS_AT_THE_END: &str = "delete,deletecollection,get,list,watch";

#[derive(Debug)]
pub(crate) struct Definition {
    pub(crate) group: &'static str,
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
    pub(crate) kept: Option<Version>,
}

/// Whether a condition of a CRD, or of any object, is true.
pub(crate) fn is_true(definition: &Object, condition: &str) -> bool {
    let conditions = definition.object("status").map_or(&[][..], |status| status.list("conditions"));
    let held =
        conditions.iter().filter_map(Value::as_object).find(|held| held.str("type") == Some(condition));
    held.is_some_and(|held| held.str("status") == Some("True"))
}

/// The versions of a CRD.
pub(super) fn versions(definition: &Object) -> impl Iterator<Item = &Object> {
    let spec = definition.object("spec");
    spec.map_or(&[][..], |spec| spec.list("versions")).iter().filter_map(Value::as_object)
}

/// Whether a boolean field of a version is true.
pub(super) fn says(version: &Object, what: &str) -> bool {
    version.get(what).and_then(Value::as_bool) == Some(true)
}

impl Definition {
    /// Reads a CRD of version v1.
    pub(crate) fn read(schema: Schema, object: &Object) -> Definition {
        let is_established = is_true(object, "Established");
        let shared = Arc::new(Shared::read(schema, object));
        // No resource exists before the names are accepted.
        let has_names = !shared.names.plural.is_empty();
        let said = |what| versions(object).filter(move |version| has_names && says(version, what));
        let resources = |version| resources(schema, object, version, &shared);
        Definition {
            group: shared.group,
            is_established,
            is_accepted: is_established || is_true(object, "NamesAccepted"),
            namespaced: shared.namespaced,
            served: versions(object)
                .filter(|version| says(version, "served"))
                .filter_map(|version| version.str("name").map(fixed))
                .collect(),
            versions: said("served").map(resources).collect(),
            kept: said("storage").next().map(resources),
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
fn resources(schema: Schema, definition: &Object, version: &Object, shared: &Arc<Shared>) -> Version {
    let name = fixed(version.str("name").unwrap_or_default());
    let names = &shared.names;
    let custom = Arc::new(Custom::read(definition, version, shared));
    let verbs = if is_true(definition, "Terminating") { VERBS_AT_THE_END } else { VERBS };
    let (path, storage) = (shared.path, shared.storage.version);
    let mut words = format!("singular={} verbs={verbs} path={path} storage={storage}", names.singular);
    for (word, values) in [("short", &names.short), ("categories", &names.categories)] {
        if !values.is_empty() {
            words.push_str(&format!(" {word}={}", values.join(",")));
        }
    }
    let serve = |below: &str, kind, words: &str| {
        let below = fixed(&format!("{}{below}", names.plural));
        let line = Resource::custom((shared.group, name), below, kind, shared.namespaced, fixed(words));
        Served {
            custom: Some(Arc::clone(&custom)),
            ..served(schema.with_custom(shared.group), resource(line))
        }
    };
    let mut resources = vec![serve("", names.kind, &words)];
    let below = "verbs=get,patch,update";
    if custom.has_status {
        resources.push(serve("/status", names.kind, below));
    }
    if custom.scale.is_some() {
        resources.push(serve("/scale", "autoscaling/v1.Scale", below));
    }
    Version { name, resources, elsewhere: None }
}
