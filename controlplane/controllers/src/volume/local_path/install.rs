//! The objects that a cluster gets for the local-path provisioner: its ClusterRole, and the StorageClass `local-path`.
//!
//! # Invariants
//! - The class is created once: changed or deleted, it stays so. The role, which is written last, records that.
//! - An alias is created only for a claim that waits for it, so its name stays free for a class of the user's.
//! - `local-path` becomes the default only in a cluster without classes and volumes. Elsewhere it would displace the default, or
//!   keep claims without a class from the volumes without one.

use std::sync::Arc;
use std::time::Duration;

use keelson_client::backoff::Backoff;
use keelson_client::views::{Node, Object, PersistentVolume, PersistentVolumeClaim, StorageClass, View};
use keelson_client::{ApiError, Client, Clock, Informers, WorkQueue};
use serde_json::{Value, json};
use tokio::sync::Notify;

use super::{BUILT_IN, NAME, PROVISIONER, directory};
use crate::registry::REGISTRY;

const CLASS: &str = "local-path";
const RBAC: &str = "rbac.authorization.k8s.io";
/// The name of the ClusterRole and of its binding.
const ROLE: &str = "keelson:local-path-provisioner";
/// The time in which a manifest may bring the class or the volume of a claim that it lists first.
const ALIAS_DELAY: Duration = Duration::from_secs(3);

/// Whether `--controllers` selects the provisioner.
pub fn is_enabled(controllers: &[String]) -> bool {
    REGISTRY.iter().any(|known| known.name == NAME && known.is_enabled(controllers))
}

/// Calls [`install`] until it succeeds. With `informers`, a cluster that never had the provisioner gets it only with the first
/// node that can hold its volumes: a control plane without such nodes stays as bare as upstream's.
pub async fn ensure_installed(admin: &Client, clock: Arc<dyn Clock>, informers: Option<&Informers>) {
    let mut backoff = Backoff::new(clock);
    loop {
        backoff.wait().await;
        let Err(error) = install_when_due(admin, informers).await else { return };
        // Other errors pass with the outage that causes them.
        if (400..500).contains(&error.code) {
            let remedy = "check the admission of StorageClasses and ClusterRoles, or use --controllers=*,-local-path-provisioner";
            tracing::warn!(%error, remedy, "cannot install the local-path provisioner; retrying");
        }
    }
}

async fn install_when_due(admin: &Client, informers: Option<&Informers>) -> Result<(), ApiError> {
    if let Some(informers) = informers
        && !is_installed(admin).await?
    {
        first_node(informers).await;
    }
    install(admin).await
}

/// Grants the provisioner its rights, and at the first time creates its class.
///
/// # Errors
/// A request failed; calling again completes the rest.
pub async fn install(admin: &Client) -> Result<(), ApiError> {
    if !is_installed(admin).await? {
        let is_default = is_empty(admin, &StorageClass::path("", "")).await?
            && is_empty(admin, &PersistentVolume::path("", "")).await?;
        create_class(admin, CLASS, is_default).await?;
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

async fn is_empty(admin: &Client, collection: &str) -> Result<bool, ApiError> {
    Ok(admin.list_metadata(&format!("{collection}?limit=1")).await?.is_empty())
}

/// Creates the class under a second name whenever a claim waits for a missing class of that name; never returns.
pub async fn serve_alias(admin: &Client, clock: Arc<dyn Clock>, informers: &Informers, alias: &'static str) {
    let is_waiting = move |claim: &PersistentVolumeClaim| {
        claim.spec.volume_name.is_empty() && claim.class() == Some(alias)
    };
    let (claims, queue) = (informers.cache::<PersistentVolumeClaim>(), Arc::new(WorkQueue::new(clock)));
    let own_queue = Arc::clone(&queue);
    let _subscription = claims.subscribe(move |event| {
        if matches!(event.object(), Some(Object::PersistentVolumeClaim(claim)) if is_waiting(claim)) {
            own_queue.add_after((), ALIAS_DELAY);
        }
    });
    tokio::join!(
        informers.run(),
        queue.run(1, |()| {
            let is_wanted = claims.list().iter().any(|claim| is_waiting(claim));
            async move {
                if is_wanted && admin.find::<Value>(&StorageClass::path("", alias)).await?.is_none() {
                    create_class(admin, alias, false).await?;
                }
                Ok::<(), ApiError>(())
            }
        })
    );
}

async fn create_class(admin: &Client, name: &str, is_default: bool) -> Result<(), ApiError> {
    let mut class = json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "StorageClass",
        // Unlike a `hostPath` volume, a `local` one gets the pod's `fsGroup`.
        "metadata": { "name": name, "annotations": { "defaultVolumeType": "local", BUILT_IN: "true" } },
        "provisioner": PROVISIONER,
        "reclaimPolicy": "Delete",
        "volumeBindingMode": "WaitForFirstConsumer",
        "allowVolumeExpansion": true,
    });
    if is_default {
        class["metadata"]["annotations"]["storageclass.kubernetes.io/is-default-class"] = "true".into();
    }
    match admin.create(&StorageClass::path("", ""), &class).await {
        Ok(_) => tracing::debug!(name, is_default, "created a StorageClass for the nodes' folders"),
        Err(error) if error.is_already_exists() => {}
        Err(error) => return Err(error),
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
