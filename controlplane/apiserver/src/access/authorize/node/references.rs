//! The objects that pods and persistent volumes reference.
//!
//! # Invariants
//! - A mirror pod references nothing, so a node cannot grant itself access.
//!
//! Source: k8s.io/kubernetes `pkg/api/v1/pod` (`VisitPodSecretNames`, `VisitPodConfigmapNames`), `pkg/api/v1/persistentvolume`
//! (`VisitPVSecretNames`).

use keelson_schema::{Object, Value};

use super::graph::VertexType;

/// Where volumes of each kind name a Secret.
const SECRETS: [(&str, &[&str]); 10] = [
    ("azureFile", &["secretName"]),
    ("cephfs", &["secretRef", "name"]),
    ("cinder", &["secretRef", "name"]),
    ("flexVolume", &["secretRef", "name"]),
    ("rbd", &["secretRef", "name"]),
    ("secret", &["secretName"]),
    ("scaleIO", &["secretRef", "name"]),
    ("iscsi", &["secretRef", "name"]),
    ("storageos", &["secretRef", "name"]),
    ("csi", &["nodePublishSecretRef", "name"]),
];

/// The Secrets that a node needs for a CSI volume.
const CSI: [&str; 3] = ["nodePublishSecretRef", "nodeStageSecretRef", "nodeExpandSecretRef"];

/// Kinds of persistent volumes whose Secret is in the namespace of the claim, unless they say another.
const IN_CLAIM_NAMESPACE: [&str; 5] = ["cephfs", "flexVolume", "rbd", "scaleIO", "iscsi"];

fn objects<'a>(object: &'a Object, list: &str) -> impl Iterator<Item = &'a Object> {
    object.list(list).iter().filter_map(Value::as_object)
}

fn text<'a>(object: &'a Object, path: &[&str]) -> Option<&'a str> {
    object.at(path).and_then(Value::as_str).filter(|text| !text.is_empty())
}

/// The names of the objects of one type that a pod references.
pub(super) fn by_pod(pod: &Object, vertex: VertexType) -> impl Iterator<Item = String> {
    let empty = Object::new();
    let spec = pod.object("spec").unwrap_or(&empty);
    let is_mirror = pod.at(&["metadata", "annotations", "kubernetes.io/config.mirror"]).is_some();
    let found = match vertex {
        _ if is_mirror => Vec::new(),
        VertexType::ServiceAccount => {
            text(spec, &["serviceAccountName"]).into_iter().map(str::to_owned).collect()
        }
        VertexType::Secret => secrets(spec),
        VertexType::ConfigMap => config_maps(spec),
        VertexType::Claim => claims(pod, spec),
        VertexType::ResourceClaim => resource_claims(pod, spec),
        _ => Vec::new(),
    };
    found.into_iter()
}

/// References in the containers' `env` and `envFrom`.
fn environment(spec: &Object, whole: &str, key: &str) -> Vec<String> {
    let lists = ["initContainers", "containers", "ephemeralContainers"];
    let containers = lists.into_iter().flat_map(|list| objects(spec, list));
    let found = containers.flat_map(|container| {
        let from = objects(container, "envFrom").filter_map(move |from| text(from, &[whole, "name"]));
        let one = objects(container, "env").filter_map(move |one| text(one, &["valueFrom", key, "name"]));
        from.chain(one)
    });
    found.map(str::to_owned).collect()
}

/// References in the sources of a projected volume.
fn projected<'a>(volume: &'a Object, kind: &'a str) -> impl Iterator<Item = &'a str> {
    let sources = volume.object("projected").into_iter().flat_map(|projected| objects(projected, "sources"));
    sources.filter_map(move |source| text(source, &[kind, "name"]))
}

fn secrets(spec: &Object) -> Vec<String> {
    let mut found = environment(spec, "secretRef", "secretKeyRef");
    let pulls = objects(spec, "imagePullSecrets").filter_map(|secret| text(secret, &["name"]));
    found.extend(pulls.map(str::to_owned));
    for volume in objects(spec, "volumes") {
        let own = SECRETS.iter().filter_map(|(kind, path)| text(volume.object(kind)?, path));
        found.extend(own.chain(projected(volume, "secret")).map(str::to_owned));
    }
    found
}

fn config_maps(spec: &Object) -> Vec<String> {
    let mut found = environment(spec, "configMapRef", "configMapKeyRef");
    for volume in objects(spec, "volumes") {
        let own = text(volume, &["configMap", "name"]).into_iter();
        found.extend(own.chain(projected(volume, "configMap")).map(str::to_owned));
    }
    found
}

fn claims(pod: &Object, spec: &Object) -> Vec<String> {
    let name = text(pod, &["metadata", "name"]).unwrap_or_default();
    let claim = |volume: &Object| match text(volume, &["persistentVolumeClaim", "claimName"]) {
        Some(claim) => Some(claim.to_owned()),
        None => {
            volume.object("ephemeral").map(|_| format!("{name}-{}", volume.str("name").unwrap_or_default()))
        }
    };
    objects(spec, "volumes").filter_map(claim).collect()
}

fn resource_claims(pod: &Object, spec: &Object) -> Vec<String> {
    let empty = Object::new();
    let status = pod.object("status").unwrap_or(&empty);
    let claim = |claim: &Object| match text(claim, &["resourceClaimName"]) {
        Some(name) => Some(name.to_owned()),
        // The claim that was made of a template.
        None => {
            claim.get("resourceClaimTemplateName")?;
            let mut made = objects(status, "resourceClaimStatuses");
            text(made.find(|made| made.str("name") == claim.str("name"))?, &["resourceClaimName"])
                .map(str::to_owned)
        }
    };
    let mut found: Vec<_> = objects(spec, "resourceClaims").filter_map(claim).collect();
    let extended = text(status, &["extendedResourceClaimStatus", "resourceClaimName"]);
    found.extend(extended.map(str::to_owned));
    found
}

/// Whether a persistent volume names a Secret that nodes need.
pub(super) fn by_volume(volume: &Object, namespace: &str, name: &str) -> bool {
    let empty = Object::new();
    let spec = volume.object("spec").unwrap_or(&empty);
    let home = text(spec, &["claimRef", "namespace"]).unwrap_or_default();
    let is = |found: Option<&str>, other: Option<&str>, home: &str| {
        found == Some(name) && other.unwrap_or(home) == namespace
    };
    let referred = |kind: &str, reference: &str, home: &str| {
        is(text(spec, &[kind, reference, "name"]), text(spec, &[kind, reference, "namespace"]), home)
    };
    is(text(spec, &["azureFile", "secretName"]), text(spec, &["azureFile", "secretNamespace"]), home)
        || IN_CLAIM_NAMESPACE.iter().any(|kind| referred(kind, "secretRef", home))
        || ["cinder", "storageos"].iter().any(|kind| referred(kind, "secretRef", ""))
        || CSI.iter().any(|reference| referred("csi", reference, ""))
}
