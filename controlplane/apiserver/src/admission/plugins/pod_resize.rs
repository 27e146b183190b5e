//! `PodResizeValidator` and `NodeDeclaredFeatureValidator`: a pod is resized only if its node supports the change.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/podresize`, `plugin/pkg/admission/nodedeclaredfeatures`;
//! k8s.io/component-helpers `nodedeclaredfeatures/features`.

use std::sync::Arc;

use async_trait::async_trait;
use keelson_kinds::quota::{Quantity, ResourceList};
use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use super::pod_resources;
use crate::StatusError;
use crate::admission::tree::{list, structs, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin};
use crate::status_error::{Qualified, StatusCause};

const NODES: Qualified<'_> = Qualified { group: "", name: "nodes" };

/// The node of a pod that changed, if it has one.
///
/// # Errors
/// There is no such node.
async fn node(
    attributes: &AdmissionAttributes<'_>,
    pod: &Object,
    old: &Object,
) -> Result<Option<Arc<Object>>, StatusError> {
    let generation = |pod: &Object| pod.at(&["metadata", "generation"]).and_then(Value::as_i64);
    let name = text(pod, &["spec", "nodeName"]);
    if name.is_empty() || generation(pod) == generation(old) {
        return Ok(None);
    }
    let found = attributes.get(NODES, "", name).await?;
    let missing = || attributes.forbidden(Some(pod), &format!("node {} not found", quoted(name)));
    found.map(|held| Some(held.object)).ok_or_else(missing)
}

/// Rejects a resize beyond the node's allocatable resources.
pub(super) struct PodResize;

#[async_trait]
impl Plugin for PodResize {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation == Operation::Update && attributes.is_for("", "pods/resize")
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: &Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        let Some(old) = old else { return Ok(()) };
        let Some(node) = node(attributes, pod, old).await? else { return Ok(()) };
        let system = node.at(&["metadata", "labels", "kubernetes.io/os"]).and_then(Value::as_str);
        let (reason, why) = if let Some(system) = system.filter(|system| *system != "linux") {
            let (name, system) = (quoted(text(&node, &["metadata", "name"])), quoted(system));
            let why = format!("pod resize is only supported on linux nodes, node {name} is {system}");
            ("UnsupportedPlatform", why)
        } else if let Some(lacking) = lacking(pod, &node) {
            ("NodeCapacity", format!("node didn't have enough allocatable resources: {lacking}"))
        } else {
            return Ok(());
        };
        let mut refusal = attributes.forbidden(Some(pod), &why);
        refusal.details.get_or_insert_default().causes.push(StatusCause { reason, ..StatusCause::default() });
        Err(refusal)
    }
}

/// The pod's requests that exceed the node's allocatable resources.
fn lacking(pod: &Object, node: &Object) -> Option<String> {
    let mut wanted = pod_resources::of_pod(pod, "requests");
    wanted.add(&ResourceList::read(pod.at(&["spec", "overhead"])));
    let number = |resource: &str, amount: Quantity| {
        if resource == "cpu" { amount.milli_value() } else { amount.value() }
    };
    let lacks = |resource: &'static str| {
        let asked = wanted.get(resource).unwrap_or_default();
        let held = Quantity::of(node.at(&["status", "allocatable", resource]));
        (asked > held).then(|| {
            let (asked, held) = (number(resource, asked), number(resource, held));
            format!("{resource}, requested: {asked}, allocatable: {held}")
        })
    };
    let lacking: Vec<String> = ["cpu", "memory"].into_iter().filter_map(lacks).collect();
    (!lacking.is_empty()).then(|| lacking.join("; "))
}

/// Rejects pod updates that need a feature which the node does not declare.
pub(super) struct DeclaredFeatures;

#[async_trait]
impl Plugin for DeclaredFeatures {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation == Operation::Update
            && (attributes.is_for("", "pods") || attributes.is_for("", "pods/resize"))
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: &Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        let Some(old) = old else { return Ok(()) };
        let needed = needed(pod, old);
        if needed.is_empty() {
            return Ok(());
        }
        let Some(node) = node(attributes, pod, old).await? else { return Ok(()) };
        let declared = list(&node, &["status", "declaredFeatures"]);
        let is_missing = |feature: &&str| !declared.iter().any(|held| held.as_str() == Some(feature));
        let missing: Vec<&str> = needed.into_iter().filter(is_missing).collect();
        if missing.is_empty() {
            return Ok(());
        }
        let (missing, name) = (missing.join(", "), quoted(text(&node, &["metadata", "name"])));
        let why = format!("pod update requires features {missing} which are not available on node {name}");
        Err(attributes.forbidden(Some(pod), &why))
    }
}

/// The node features that a pod update requires.
fn needed(pod: &Object, old: &Object) -> Vec<&'static str> {
    let both = |path: &'static [&'static str]| structs(pod, path).zip(structs(old, path));
    let is_plain = |container: &Object| text(container, &["restartPolicy"]) != "Always";
    let begins_otherwise = both(&["spec", "initContainers"])
        .any(|(new, old)| is_plain(old) && new.get("resources") != old.get("resources"));
    let has_other_memory = both(&["spec", "volumes"]).any(|(new, old)| {
        let size =
            |volume: &Object| volume.at(&["emptyDir", "sizeLimit"]).map(|size| Quantity::of(Some(size)));
        let is_memory = text(new, &["emptyDir", "medium"]) == "Memory";
        let sizes = size(new).zip(size(old));
        is_memory && new.get("name") == old.get("name") && sizes.is_some_and(|(new, old)| new != old)
    });
    let own = |pod: &Object| pod.at(&["spec", "resources"]).cloned();
    [
        ("InPlacePodLevelResourcesVerticalScaling", own(pod) != own(old)),
        ("InPlacePodVerticalScalingInitContainers", begins_otherwise),
        ("InPlacePodVerticalScalingMemoryBackedVolumes", has_other_memory),
    ]
    .into_iter()
    .filter_map(|(feature, is_needed)| is_needed.then_some(feature))
    .collect()
}
