//! The secrets that a pod references.
//!
//! Source: k8s.io/kubernetes `pkg/api/pod/util.go` (`VisitPodSecretNames`).

use keelson_schema::Object;

use crate::admission::tree::{structs, text};

/// Where sources of volumes name a secret.
const VOLUMES: [&[&str]; 10] = [
    &["azureFile", "secretName"],
    &["cephfs", "secretRef", "name"],
    &["cinder", "secretRef", "name"],
    &["flexVolume", "secretRef", "name"],
    &["rbd", "secretRef", "name"],
    &["secret", "secretName"],
    &["scaleIO", "secretRef", "name"],
    &["iscsi", "secretRef", "name"],
    &["storageos", "secretRef", "name"],
    &["csi", "nodePublishSecretRef", "name"],
];

/// Whether it names any.
pub(in crate::admission::plugins) fn has_any(pod: &Object) -> bool {
    let in_volume = |volume: &Object| {
        let mut sources = structs(volume, &["projected", "sources"]);
        VOLUMES.iter().any(|path| !text(volume, path).is_empty())
            || sources.any(|source| !text(source, &["secret", "name"]).is_empty())
    };
    let containers = ["initContainers", "containers", "ephemeralContainers"];
    let mut containers = containers.iter().flat_map(|list| structs(pod, &["spec", list]));
    structs(pod, &["spec", "imagePullSecrets"]).any(|secret| !text(secret, &["name"]).is_empty())
        || containers.any(|container| of_container(container).any(|used| !used.secret.is_empty()))
        || structs(pod, &["spec", "volumes"]).any(in_volume)
}

/// A secret in the environment of a container.
pub(super) struct EnvSecretRef<'a> {
    /// The variable it is for; none where all of the secret is taken.
    pub(super) variable: Option<&'a str>,
    pub(super) secret: &'a str,
}

/// The secrets in a container's `env`, then those in its `envFrom`.
pub(super) fn of_container(container: &Object) -> impl Iterator<Item = EnvSecretRef<'_>> {
    let single = structs(container, &["env"]).filter_map(|variable| {
        variable.at(&["valueFrom", "secretKeyRef"])?;
        let secret = text(variable, &["valueFrom", "secretKeyRef", "name"]);
        Some(EnvSecretRef { variable: Some(text(variable, &["name"])), secret })
    });
    let whole = structs(container, &["envFrom"]).filter_map(|source| {
        source.get("secretRef")?;
        Some(EnvSecretRef { variable: None, secret: text(source, &["secretRef", "name"]) })
    });
    single.chain(whole)
}
