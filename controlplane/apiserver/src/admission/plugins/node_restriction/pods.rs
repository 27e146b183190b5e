//! Restrictions on a kubelet's writes to pods.
//!
//! # Invariants
//! - A kubelet creates only mirror pods for its own node, and they reference no API objects.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/noderestriction` (`admitPod`), `pkg/api/pod/util.go`
//! (`HasAPIObjectReference`).

use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use super::NodeRequest;
use crate::StatusError;
use crate::admission::Operation;
use crate::admission::attributes::ReadObject;
use crate::admission::plugins::service_account::{MIRROR, is_mirror, secrets};
use crate::admission::tree::{is_true, list, structs, text};
use crate::status_error::Qualified;

pub(super) const PODS: Qualified<'_> = Qualified { group: "", name: "pods" };
const NODES: Qualified<'_> = Qualified { group: "", name: "nodes" };
/// Status fields that a kubelet may not change, with their names in errors.
const STATUSES: [(&str, &str); 3] = [
    ("resourceClaimStatuses", "resource claim statues"),
    ("extendedResourceClaimStatus", "extended resource claim status"),
    ("nodeAllocatableResourceClaimStatuses", "node allocatable resource claim statuses"),
];

impl NodeRequest<'_, '_> {
    pub(super) async fn pod(&self) -> Result<(), StatusError> {
        let node = quoted(self.node);
        match (self.attributes.subresource(), self.attributes.operation) {
            ("", Operation::Create) => self.new_pod().await,
            ("", Operation::Delete) => {
                self.runs_here(&format!("node {node} can only delete pods with spec.nodeName set to itself"))
                    .await
            }
            ("", _) => self.forbid(&format!(
                "unexpected operation \"UPDATE\", node {node} can only create and delete mirror pods"
            )),
            ("status", Operation::Update) => self.pod_status(),
            ("eviction", Operation::Create) => {
                let node = self.node;
                self.runs_here(&format!("node {node} can only evict pods with spec.nodeName set to itself"))
                    .await
            }
            (below, _) => self.forbid(&format!(
                "unexpected pod subresource {}, only 'status' and 'eviction' are allowed",
                quoted(below)
            )),
        }
    }

    /// Rejects a request for a pod of another node.
    async fn runs_here(&self, why: &str) -> Result<(), StatusError> {
        let name = self.name();
        let found;
        let pod = match self.old {
            Some(old) => old,
            None => {
                found = self.attributes.get(PODS, self.attributes.namespace(), name).await?;
                &found.as_ref().ok_or_else(|| StatusError::not_found(PODS, name))?.object
            }
        };
        if text(pod, &["spec", "nodeName"]) == self.node { Ok(()) } else { self.forbid(why) }
    }

    async fn new_pod(&self) -> Result<(), StatusError> {
        let Some(pod) = self.object else { return Ok(()) };
        let node = quoted(self.node);
        if !is_mirror(pod) {
            let mark = quoted(MIRROR);
            return self.forbid(&format!(
                "pod does not have {mark} annotation, node {node} can only create mirror pods"
            ));
        }
        if text(pod, &["spec", "nodeName"]) != self.node {
            return self
                .forbid(&format!("node {node} can only create pods with spec.nodeName set to itself"));
        }
        let owners: Vec<&Object> = structs(pod, &["metadata", "ownerReferences"]).collect();
        let begin = format!("node {node} can only create pods with");
        let owner = match owners.as_slice() {
            [] => return self.forbid(&format!("{begin} an owner reference set to itself")),
            [owner] => *owner,
            _ => return self.forbid(&format!("{begin} a single owner reference set to itself")),
        };
        let is = [("apiVersion", "v1"), ("kind", "Node"), ("name", self.node)];
        if !is.iter().all(|(field, value)| text(owner, &[field]) == *value) {
            return self.forbid(&format!("{begin} an owner reference set to itself"));
        }
        if !is_true(owner, &["controller"]) {
            return self.forbid(&format!("{begin} a controller owner reference set to itself"));
        }
        if is_true(owner, &["blockOwnerDeletion"]) {
            return self
                .forbid(&format!("node {node} must not set blockOwnerDeletion on an owner reference"));
        }
        let found = self.attributes.get(NODES, "", self.node).await?;
        let ReadObject { object, .. } = found.ok_or_else(|| StatusError::not_found(NODES, self.node))?;
        let (held, said) = (text(&object, &["metadata", "uid"]), text(owner, &["uid"]));
        if held != said {
            let node = self.node;
            return self.forbid(&format!("node {node} UID mismatch: expected {said} got {held}"));
        }
        match api_object_reference(pod) {
            Some(what) => self.forbid(&format!("node {node} can not create pods that reference {what}")),
            None => Ok(()),
        }
    }

    fn pod_status(&self) -> Result<(), StatusError> {
        let (Some(new), Some(old)) = (self.object, self.old) else { return Ok(()) };
        let node = quoted(self.node);
        if text(old, &["spec", "nodeName"]) != self.node {
            return self.forbid(&format!(
                "node {node} can only update pod status for pods with spec.nodeName set to itself"
            ));
        }
        let labels = |pod: &Object| {
            let labels = pod.at(&["metadata", "labels"]).and_then(Value::as_object).cloned();
            labels.filter(|labels| !labels.is_empty())
        };
        if labels(new) != labels(old) {
            return self.forbid(&format!("node {node} cannot update labels through pod status"));
        }
        for (field, called) in STATUSES {
            let said = |pod: &Object| {
                let said = pod.at(&["status", field]).cloned();
                said.filter(|said| *said != Value::List(Vec::new()))
            };
            if said(new) != said(old) {
                return self.forbid(&format!("node {node} cannot update {called}"));
            }
        }
        Ok(())
    }
}

/// The first kind of API object that a pod references, as upstream's error names it.
fn api_object_reference(pod: &Object) -> Option<&'static str> {
    if !text(pod, &["spec", "serviceAccountName"]).is_empty() {
        return Some("serviceaccounts");
    }
    if secrets::has_any(pod) {
        return Some("secrets");
    }
    let containers = ["initContainers", "containers", "ephemeralContainers"];
    let mut containers = containers.iter().flat_map(|list| structs(pod, &["spec", list]));
    let takes_map = |container: &Object| {
        let is_named = |found: &Object, path: &[&str]| !text(found, path).is_empty();
        structs(container, &["envFrom"]).any(|source| is_named(source, &["configMapRef", "name"]))
            || structs(container, &["env"])
                .any(|one| is_named(one, &["valueFrom", "configMapKeyRef", "name"]))
    };
    let mut volumes = structs(pod, &["spec", "volumes"]);
    let has_map = |volume: &Object| {
        let mut sources = structs(volume, &["projected", "sources"]);
        !text(volume, &["configMap", "name"]).is_empty()
            || sources.any(|source| !text(source, &["configMap", "name"]).is_empty())
    };
    if containers.any(takes_map) || volumes.any(has_map) {
        return Some("configmaps");
    }
    if !list(pod, &["spec", "resourceClaims"]).is_empty() {
        return Some("resourceclaims");
    }
    structs(pod, &["spec", "volumes"]).find_map(of_volume)
}

/// The kind of API object that a volume references.
fn of_volume(volume: &Object) -> Option<&'static str> {
    let kinds = [
        ("configMap", "configmaps (via configmap volumes)"),
        ("secret", "secrets (via secret volumes)"),
        ("csi", "csidrivers (via CSI volumes)"),
        ("glusterfs", "endpoints (via glusterFS volumes)"),
        ("persistentVolumeClaim", "persistentvolumeclaims"),
        ("ephemeral", "persistentvolumeclaims (via ephemeral volumes)"),
        ("azureFile", "secrets (via azureFile volumes)"),
    ];
    let sources = [
        ("configMap", "configmaps (via projected volumes)"),
        ("secret", "secrets (via projected volumes)"),
        ("serviceAccountToken", "serviceaccounts (via projected volumes)"),
        ("clusterTrustBundle", "clustertrustbundles"),
        ("podCertificate", "podcertificates"),
    ];
    let has = |object: &Object, known: &[(&str, &'static str)]| {
        known.iter().find(|(field, _)| object.get(field).is_some()).map(|(_, what)| *what)
    };
    has(volume, &kinds)
        .or_else(|| structs(volume, &["projected", "sources"]).find_map(|source| has(source, &sources)))
}
