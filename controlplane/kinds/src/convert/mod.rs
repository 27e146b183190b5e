//! Conversions between the versions of a kind.
//!
//! # Invariants
//! - Every version of a kind is turned into the one form objects are held in, and from that into any other, so that a version
//!   needs two ways and not one to each.
//! - Fields with one name in both versions need no code.
//! - What a version cannot say stands in the annotations upstream puts it in, and comes back. An object that is converted to its
//!   own version takes the same way: upstream settles some fields there.
//!
//! Source: k8s.io/kubernetes `pkg/apis/*/*/conversion.go`.

mod apps;
mod autoscaling;
mod definitions;
mod fit;
mod networking;
mod others;
mod resource;

use std::collections::HashMap;
use std::sync::OnceLock;

use keelson_schema::{Object, Schema, Value};

/// The annotation that holds the generation of a template of daemons since there is no field for it.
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
    /// Both in one word.
    pub fn api_version(self) -> String {
        if self.group.is_empty() {
            self.version.to_owned()
        } else {
            format!("{}/{}", self.group, self.version)
        }
    }
}

/// A step of a conversion: changes an object in its place.
type Step = fn(&mut Object) -> Result<(), String>;

/// What a version of a kind needs besides fields of equal names.
#[derive(Clone, Copy)]
struct Steps {
    /// From this version to the form objects are held in.
    up: Step,
    /// From that form to this version.
    down: Step,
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

/// Turns an object of a kind and version into one of another version, and says so in it.
///
/// # Errors
/// What the old version keeps in an annotation cannot be read; the text is upstream's.
pub fn convert(
    schema: Schema,
    kind: &str,
    from: Version<'_>,
    to: Version<'_>,
    object: &mut Object,
) -> Result<(), String> {
    let Some(held) = held(kind, from.group) else { return Ok(()) };
    if let Some(steps) = steps(kind, from) {
        (steps.up)(object)?;
    }
    // A version has a place for all it says itself.
    let changes = from != to;
    if changes && from != held {
        fit::fit(schema, kind, from, held, object);
    }
    settle(kind, held, object);
    if let Some(steps) = steps(kind, to) {
        (steps.down)(object)?;
    }
    if changes && to != held {
        fit::fit(schema, kind, held, to, object);
    }
    if changes {
        object.set("apiVersion", Value::from(to.api_version().as_str()));
    }
    Ok(())
}

/// Annotations of a kind that stand for fields of the form in which upstream holds it. Who is shown metadata alone does not
/// see them.
pub fn annotated(kind: &str) -> &'static [&'static str] {
    match kind {
        "DaemonSet" => &[TEMPLATE_GENERATION],
        "Deployment" => &[apps::ROLLBACK],
        "HorizontalPodAutoscaler" => &autoscaling::ANNOTATIONS,
        _ => &[],
    }
}

/// Completes an object that says nothing, as a bookmark has one: upstream holds numbers in some places, and writes them.
pub fn blank(kind: &str, object: &mut Object) {
    apps::blank(kind, object);
}

/// Kinds whose newest version says less than another.
const SAYS_MORE: [(&str, &str); 2] =
    [("CustomResourceDefinition", "v1beta1"), ("PodCertificateRequest", "v1beta1")];

/// The version whose form the objects of a kind are held in: the newest, in the group they belong to now.
fn held(kind: &str, group: &str) -> Option<Version<'static>> {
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
    versions.copied().max_by_key(|known| (SAYS_MORE.contains(&(kind, known.version)), age(known.version)))
}

/// Orders versions: stable ones are newer than beta ones, these than alpha ones.
fn age(version: &str) -> (u8, u32, u32) {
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

/// The steps of versions that differ in more than names can say.
fn steps(kind: &str, version: Version<'_>) -> Option<Steps> {
    let both = |up, down| Some(Steps { up, down });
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
        ("apiextensions.k8s.io", "v1", "CustomResourceDefinition") => {
            both(definitions::up, definitions::down)
        }
        _ => None,
    }
}

/// What upstream settles in each object, whatever its version.
fn settle(kind: &str, held: Version<'_>, object: &mut Object) {
    match (held.group, kind) {
        ("", "Node") => others::node(object),
        ("", "Secret") => others::secret(object),
        ("apps", "DaemonSet" | "Deployment") => apps::rolling(object),
        ("apps", "StatefulSet") => apps::stateful(object),
        ("apps" | "extensions", "Scale") => others::scale(object),
        ("autoscaling", "HorizontalPodAutoscaler") => autoscaling::drop_annotations(object),
        _ => {}
    }
}
