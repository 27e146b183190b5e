//! Conversions between the versions of a kind.
//!
//! # Invariants
//! - Every conversion goes through the kind's hub version, so that a version needs two functions and not one per other version.
//! - Fields with one name in both versions need no code.
//! - Fields that a version lacks round-trip through upstream's annotations.
//! - Conversion to the same version also goes through the hub, where upstream normalizes some fields.
//!
//! Source: k8s.io/kubernetes `pkg/apis/*/*/conversion.go`.

mod apps;
mod autoscaling;
mod by_name;
mod crd;
mod networking;
mod others;
mod resource;

use std::collections::HashMap;
use std::sync::OnceLock;

use keelson_schema::{Object, Schema, Value};

/// The annotation that holds a DaemonSet's template generation in versions without the field.
pub(crate) const TEMPLATE_GENERATION: &str = "deprecated.daemonset.template.generation";

/// A group and version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Version<'a> {
    /// API group, empty for the core one.
    pub group: &'a str,
    /// API version.
    pub version: &'a str,
}

impl Version<'_> {
    /// The `apiVersion` string.
    pub fn api_version(self) -> String {
        if self.group.is_empty() {
            self.version.to_owned()
        } else {
            format!("{}/{}", self.group, self.version)
        }
    }
}

/// A step of a conversion: changes an object in place.
type Step = fn(&mut Object) -> Result<(), String>;

/// The manual conversions of a version, besides fields of equal names.
#[derive(Clone, Copy)]
struct Steps {
    to_hub: Step,
    from_hub: Step,
}

/// Groups whose objects are those of another group.
const MOVED: [(&str, &str, &str); 6] = [
    ("events.k8s.io", "Event", ""),
    ("extensions", "DaemonSet", "apps"),
    ("extensions", "Deployment", "apps"),
    ("extensions", "ReplicaSet", "apps"),
    ("extensions", "Ingress", "networking.k8s.io"),
    ("extensions", "NetworkPolicy", "networking.k8s.io"),
];

/// Converts an object to another version and sets its `apiVersion`.
///
/// # Errors
/// Upstream's message for a round-trip annotation that does not parse.
pub fn convert(
    schema: Schema,
    kind: &str,
    from: Version<'_>,
    to: Version<'_>,
    object: &mut Object,
) -> Result<(), String> {
    let Some(hub) = hub_version(kind, from.group) else { return Ok(()) };
    if let Some(steps) = steps(kind, from) {
        (steps.to_hub)(object)?;
    }
    // Within one version, every field already fits.
    let changes = from != to;
    if changes && from != hub {
        by_name::convert_fields(schema, kind, from, hub, object);
    }
    normalize(kind, hub, object);
    if let Some(steps) = steps(kind, to) {
        (steps.from_hub)(object)?;
    }
    if changes && to != hub {
        by_name::convert_fields(schema, kind, hub, to, object);
    }
    if changes {
        object.set("apiVersion", Value::from(to.api_version().as_str()));
    }
    Ok(())
}

/// The annotations that stand for fields of upstream's internal type. PartialObjectMetadata omits them.
pub fn round_trip_annotations(kind: &str) -> &'static [&'static str] {
    match kind {
        "DaemonSet" => &[TEMPLATE_GENERATION],
        "Deployment" => &[apps::ROLLBACK],
        "HorizontalPodAutoscaler" => &autoscaling::ANNOTATIONS,
        _ => &[],
    }
}

/// Fills in the empty object of a bookmark: upstream's internal types have plain numbers in some places, which it serializes.
pub fn blank(kind: &str, object: &mut Object) {
    apps::blank(kind, object);
}

/// Kinds whose newest version expresses less than an older one.
const HUB_OVERRIDES: [(&str, &str); 2] =
    [("CustomResourceDefinition", "v1beta1"), ("PodCertificateRequest", "v1beta1")];

/// The hub version of a kind: the newest, in its current group.
fn hub_version(kind: &str, group: &str) -> Option<Version<'static>> {
    type Known = HashMap<&'static str, Vec<Version<'static>>>;
    static KNOWN: OnceLock<Known> = OnceLock::new();
    let known = KNOWN.get_or_init(|| {
        let mut known = Known::new();
        let table = Schema::current().table();
        for (group, version, id) in table.kinds() {
            known.entry(table.type_of(id).name).or_default().push(Version { group, version });
        }
        known
    });
    let moved = MOVED.iter().find(|(from, moved, _)| *from == group && *moved == kind);
    let group = moved.map_or(group, |(_, _, to)| to);
    let versions = known.get(kind)?.iter().filter(|known| known.group == group);
    versions
        .copied()
        .max_by_key(|known| (HUB_OVERRIDES.contains(&(kind, known.version)), version_priority(known.version)))
}

/// Orders versions: stable ones are newer than beta ones, these than alpha ones.
fn version_priority(version: &str) -> (u8, u32, u32) {
    let number = |text: &str| text.parse().unwrap_or_default();
    let rest = version.trim_start_matches('v');
    if let Some((major, minor)) = rest.split_once("alpha") {
        (0, number(major), number(minor))
    } else if let Some((major, minor)) = rest.split_once("beta") {
        (1, number(major), number(minor))
    } else {
        (2, number(rest), 0)
    }
}

/// The steps of versions that need more than conversion by field name.
fn steps(kind: &str, version: Version<'_>) -> Option<Steps> {
    let both = |up, down| Some(Steps { to_hub: up, from_hub: down });
    match (version.group, version.version, kind) {
        ("apps", "v1" | "v1beta2", "Deployment") => both(apps::rollback_up, apps::rollback_down),
        ("apps", _, "DaemonSet") => both(apps::generation_up, apps::generation_down),
        ("autoscaling", "v1", "HorizontalPodAutoscaler") => both(autoscaling::v1_up, autoscaling::v1_down),
        ("autoscaling", "v2beta1", "HorizontalPodAutoscaler") => {
            both(autoscaling::v2beta1_up, autoscaling::v2beta1_down)
        }
        ("autoscaling", "v2beta2", "HorizontalPodAutoscaler") => {
            both(autoscaling::v2beta2_up, autoscaling::v2beta2_down)
        }
        ("extensions" | "networking.k8s.io", "v1beta1", "Ingress") => {
            both(networking::ingress_up, networking::ingress_down)
        }
        ("discovery.k8s.io", "v1beta1", "EndpointSlice") => {
            both(networking::slice_up, networking::slice_down)
        }
        ("events.k8s.io", _, "Event") => both(others::event_up, others::event_down),
        ("flowcontrol.apiserver.k8s.io", "v1beta1" | "v1beta2", "PriorityLevelConfiguration") => {
            both(others::shares_up, others::shares_down)
        }
        ("flowcontrol.apiserver.k8s.io", "v1beta3", "PriorityLevelConfiguration") => {
            both(others::zero_shares_up, others::zero_shares_down)
        }
        ("node.k8s.io", "v1alpha1", "RuntimeClass") => both(others::class_up, others::class_down),
        ("policy", "v1beta1", "PodDisruptionBudget") => both(others::budget_up, others::budget_down),
        ("rbac.authorization.k8s.io", "v1alpha1", "RoleBinding" | "ClusterRoleBinding") => {
            both(others::subjects_up, others::subjects_down)
        }
        ("resource.k8s.io", "v1beta1", "ResourceClaim" | "ResourceClaimTemplate") => {
            both(resource::requests_up, resource::requests_down)
        }
        ("resource.k8s.io", "v1beta1", "ResourceSlice") => both(resource::slice_up, resource::slice_down),
        ("apiextensions.k8s.io", "v1", "CustomResourceDefinition") => both(crd::up, crd::down),
        _ => None,
    }
}

/// The changes that upstream's conversion makes to every object, whatever its version.
fn normalize(kind: &str, hub: Version<'_>, object: &mut Object) {
    match (hub.group, kind) {
        ("", "Node") => others::node(object),
        ("", "Secret") => others::secret(object),
        ("apps", "DaemonSet" | "Deployment") => apps::rolling(object),
        ("apps", "StatefulSet") => apps::stateful(object),
        ("apps" | "extensions", "Scale") => others::scale(object),
        ("autoscaling", "HorizontalPodAutoscaler") => autoscaling::drop_annotations(object),
        _ => {}
    }
}
