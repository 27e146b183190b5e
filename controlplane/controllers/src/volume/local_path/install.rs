//! The objects that a cluster gets for the local-path provisioner: its ClusterRole, and the StorageClass `local-path`.
//!
//! # Invariants
//! - The classes are created once, so one that the administrator has changed or deleted stays so. The role, which is written
//!   last, records that.
//! - `local-path` becomes the default only in a cluster without classes and volumes. Elsewhere it would displace the default, or
//!   keep claims without a class from the volumes without one.

use std::sync::Arc;

use keelson_client::backoff::Backoff;
use keelson_client::views::{Node, Object, PersistentVolume, StorageClass, View};
use keelson_client::{ApiError, Client, Clock, Informers};
use serde_json::{Value, json};
use tokio::sync::Notify;

use super::{NAME, PROVISIONER, directory};
use crate::registry::REGISTRY;

const CLASS: &str = "local-path";
const RBAC: &str = "rbac.authorization.k8s.io";
/// The name of the ClusterRole and of its binding.
const ROLE: &str = "keelson:local-path-provisioner";

/// Whether `--controllers` selects the provisioner.
pub fn is_enabled(controllers: &[String]) -> bool {
    REGISTRY.iter().any(|known| known.name == NAME && known.is_enabled(controllers))
}

/// Calls [`install`] until it succeeds. With `informers`, a cluster that never had the provisioner gets it only with the first
/// node that can hold its volumes: a control plane without such nodes stays as bare as upstream's.
pub async fn ensure_installed(
    admin: &Client,
    clock: Arc<dyn Clock>,
    informers: Option<&Informers>,
    aliases: &[&str],
) {
    let mut backoff = Backoff::new(clock);
    loop {
        backoff.wait().await;
        let Err(error) = install_when_due(admin, informers, aliases).await else { return };
        // Other errors pass with the outage that causes them.
        if (400..500).contains(&error.code) {
            let remedy = "check the admission of StorageClasses and ClusterRoles, or use --controllers=*,-local-path-provisioner";
            tracing::warn!(%error, remedy, "cannot install the local-path provisioner; retrying");
        }
    }
}

async fn install_when_due(
    admin: &Client,
    informers: Option<&Informers>,
    aliases: &[&str],
) -> Result<(), ApiError> {
    if let Some(informers) = informers
        && !is_installed(admin).await?
    {
        first_node(informers).await;
    }
    install(admin, aliases).await
}

/// Grants the provisioner its rights, and at the first time creates its class, also under the names `aliases`.
///
/// # Errors
/// A request failed; calling again completes the rest.
pub async fn install(admin: &Client, aliases: &[&str]) -> Result<(), ApiError> {
    if !is_installed(admin).await? {
        create_classes(admin, aliases).await?;
    }
    let binding = json!({
        "kind": "ClusterRoleBinding",
        "roleRef": { "apiGroup": RBAC, "kind": "ClusterRole", "name": ROLE },
        "subjects": [{ "kind": "ServiceAccount", "namespace": "kube-system", "name": NAME }],
    });
    for (resource, mut object) in [("clusterrolebindings", binding), ("clusterroles", role())] {
        object["apiVersion"] = format!("{RBAC}/v1").into();
        object["metadata"] = json!({ "name": ROLE });
        admin
            .apply(&format!("/apis/{RBAC}/v1/{resource}/{ROLE}"), "keelson", object.to_string().into())
            .await?;
    }
    Ok(())
}

async fn is_installed(admin: &Client) -> Result<bool, ApiError> {
    Ok(admin.find::<Value>(&format!("/apis/{RBAC}/v1/clusterroles/{ROLE}")).await?.is_some())
}

/// Waits for a node that can hold volumes.
async fn first_node(informers: &Informers) {
    let found = Arc::new(Notify::new());
    let notify = Arc::clone(&found);
    let _subscription = informers.cache::<Node>().subscribe(move |event| {
        if matches!(event.object(), Some(Object::Node(node)) if directory(node).is_some()) {
            notify.notify_one();
        }
    });
    tokio::select! {
        biased;
        () = found.notified() => {}
        () = informers.run() => {}
    }
}

async fn create_classes(admin: &Client, aliases: &[&str]) -> Result<(), ApiError> {
    let classes = StorageClass::path("", "");
    let is_default = admin.list_metadata(&format!("{classes}?limit=1")).await?.is_empty()
        && admin.list_metadata(&(PersistentVolume::path("", "") + "?limit=1")).await?.is_empty();
    for name in [&[CLASS], aliases].concat() {
        let mut class = json!({
            "apiVersion": "storage.k8s.io/v1",
            "kind": "StorageClass",
            // Unlike a `hostPath` volume, a `local` one gets the pod's `fsGroup`.
            "metadata": { "name": name, "annotations": { "defaultVolumeType": "local" } },
            "provisioner": PROVISIONER,
            "reclaimPolicy": "Delete",
            "volumeBindingMode": "WaitForFirstConsumer",
            "allowVolumeExpansion": true,
        });
        let is_default = is_default && name == CLASS;
        if is_default {
            class["metadata"]["annotations"]["storageclass.kubernetes.io/is-default-class"] = "true".into();
        }
        match admin.create(&classes, &class).await {
            Ok(_) => tracing::debug!(name, is_default, "created a StorageClass for the nodes' folders"),
            Err(error) if error.is_already_exists() => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

fn role() -> Value {
    let rule = |group: &str, resource: &str, verbs: &[&str]| json!({ "apiGroups": [group], "resources": [resource], "verbs": verbs });
    json!({
        "kind": "ClusterRole",
        "rules": [
            rule("", "persistentvolumes", &["create", "delete", "get", "update"]),
            rule("", "persistentvolumeclaims", &["get", "update"]),
            rule("", "persistentvolumeclaims/status", &["update"]),
            rule("", "nodes", &["get", "patch"]),
            rule("", "events", &["create", "patch"]),
            rule("storage.k8s.io", "storageclasses", &["get"]),
        ],
    })
}
