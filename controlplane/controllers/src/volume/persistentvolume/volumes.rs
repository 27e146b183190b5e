//! The binder's sync of a volume: its phase, and its reclaim policy.
//!
//! # Invariants
//! - No file is deleted here: a `hostPath` names a node's directory, and this process may run elsewhere.
//!
//! Source: k8s.io/kubernetes `pkg/controller/volume/persistentvolume/pv_controller.go` (`syncVolume`).

use std::sync::Arc;

use keelson_client::views::{PersistentVolume, PersistentVolumeClaim, View};
use keelson_client::volume::{BOUND_BY_CONTROLLER, PROVISIONED_BY};
use keelson_client::{ApiError, DeleteOptions, EventType, IgnoreNotFound};
use serde_json::Value;

use super::{IN_TREE, PersistentVolumeBinder, migration_due};
use crate::volume::is_name;
use crate::volume::migration::{self, MIGRATED_TO};
use crate::volume::stored::Stored;

/// Keeps a volume of an in-tree provisioner until its storage is deleted.
const IN_TREE_FINALIZER: &str = "kubernetes.io/pv-controller";
/// The same for a CSI driver's.
const EXTERNAL_FINALIZER: &str = "external-provisioner.volume.kubernetes.io/finalizer";
const HOST_PATH: &str = "kubernetes.io/host-path";

type Volume = Stored<PersistentVolume>;

impl PersistentVolumeBinder {
    pub(super) async fn sync_volume(&self, name: Arc<str>) -> Result<(), ApiError> {
        if self.volumes.get("", &name).is_none_or(|cached| self.is_settled_volume(&cached)) {
            return Ok(());
        }
        let Some(mut volume) = Volume::find(&self.client, "", &name).await? else { return Ok(()) };
        self.update_metadata(&mut volume).await?;
        let Some(wanted) = volume.view.spec.claim_ref.clone().filter(|claim| !claim.uid.is_empty()) else {
            return self.set_phase(&mut volume, "Available", "").await;
        };
        let claim = match is_name(&wanted.namespace) && is_name(&wanted.name) {
            true => self.client.find(&PersistentVolumeClaim::path(&wanted.namespace, &wanted.name)).await?,
            false => None,
        };
        let Some(claim) = claim.filter(|claim: &PersistentVolumeClaim| claim.metadata.uid == wanted.uid)
        else {
            return self.release(&mut volume).await;
        };
        if claim.spec.volume_name.is_empty() {
            self.await_claim(&volume.view, &claim).await;
            Ok(())
        } else if *claim.spec.volume_name == *name {
            self.set_phase(&mut volume, "Bound", "").await
        } else if volume.annotation(PROVISIONED_BY).is_some() && &*volume.view.spec.reclaim_policy == "Delete"
        {
            // It was made for a claim that has found another volume.
            self.release(&mut volume).await
        } else {
            self.unbind(&mut volume).await
        }
    }

    /// Whether the caches show a free volume or a complete binding.
    fn is_settled_volume(&self, volume: &PersistentVolume) -> bool {
        let has_its_phase = match volume.spec.claim_ref.as_ref().filter(|claim| !claim.uid.is_empty()) {
            None => &*volume.status.phase == "Available",
            Some(wanted) => {
                let is_its = |claim: Arc<PersistentVolumeClaim>| {
                    claim.metadata.uid == wanted.uid && *claim.spec.volume_name == *volume.metadata.name
                };
                &*volume.status.phase == "Bound"
                    && self.claims.get(&wanted.namespace, &wanted.name).is_some_and(is_its)
            }
        };
        let provisioner = volume.metadata.annotations.get(PROVISIONED_BY);
        has_its_phase
            && migration_due(&volume.metadata, provisioner).is_none()
            && finalizers_due(volume).is_none()
    }

    /// Maintains the annotation and the finalizers of an in-tree provisioner's volume.
    async fn update_metadata(&self, volume: &mut Volume) -> Result<(), ApiError> {
        let migration = migration_due(&volume.view.metadata, volume.annotation(PROVISIONED_BY));
        let finalizers = finalizers_due(&volume.view);
        if migration.is_none() && finalizers.is_none() {
            return Ok(());
        }
        if let Some(driver) = migration {
            volume.annotate(MIGRATED_TO, driver);
        }
        if let Some(finalizers) = finalizers {
            volume.object["metadata"]["finalizers"] = finalizers.into();
        }
        volume.update(&self.client).await
    }

    /// A volume whose claim does not name it yet; the claim's sync completes the binding, if it can.
    async fn await_claim(&self, volume: &PersistentVolume, claim: &PersistentVolumeClaim) {
        if volume.spec.volume_mode == claim.spec.volume_mode {
            return self.claim_queue.add(claim.metadata.key());
        }
        let (kind, reason, cause) = (EventType::Warning, "VolumeMismatch", "due to incompatible volumeMode.");
        let (own, claims) = (&volume.metadata.name, &claim.metadata.name);
        let message =
            format!("Cannot bind PersistentVolume to requested PersistentVolumeClaim {claims:?} {cause}");
        self.events.event(volume, kind, reason, &message).await;
        let message =
            format!("Cannot bind PersistentVolume {own:?} to requested PersistentVolumeClaim {cause}");
        self.events.event(claim, kind, reason, &message).await;
    }

    /// Frees a volume whose claim is bound to another. A `claimRef` of the user keeps its name.
    async fn unbind(&self, volume: &mut Volume) -> Result<(), ApiError> {
        if volume.annotation(BOUND_BY_CONTROLLER).is_some() {
            volume.annotate(BOUND_BY_CONTROLLER, None);
            volume.object["spec"]["claimRef"] = Value::Null;
        } else {
            volume.object["spec"]["claimRef"]["uid"] = "".into();
        }
        volume.update(&self.client).await?;
        self.set_phase(volume, "Available", "").await
    }

    /// Applies the reclaim policy to a volume that has lost its claim.
    async fn release(&self, volume: &mut Volume) -> Result<(), ApiError> {
        if &*volume.view.status.phase != "Failed" {
            self.set_phase(volume, "Released", "").await?;
        }
        let (reason, message) = match reclaim(&volume.view, &volume.object["spec"]) {
            Reclaim::Leave => return Ok(()),
            Reclaim::Delete => return self.delete(volume).await,
            Reclaim::Fail(reason, message) => (reason, message),
        };
        if &*volume.view.status.phase != "Failed" {
            self.set_phase(volume, "Failed", &message).await?;
            self.events.event(&volume.view, EventType::Warning, reason, &message).await;
        }
        Ok(())
    }

    async fn delete(&self, volume: &mut Volume) -> Result<(), ApiError> {
        let metadata = &volume.view.metadata;
        if !metadata.is_deleting() {
            let options = DeleteOptions {
                resource_version: Some(metadata.resource_version),
                ..DeleteOptions::default()
            };
            let path = PersistentVolume::path("", &metadata.name);
            return self.client.delete(&path, &options).await.ignore_not_found().map(drop);
        }
        if metadata.has_finalizer(IN_TREE_FINALIZER) {
            volume.remove_finalizer(IN_TREE_FINALIZER);
            volume.update(&self.client).await?;
        }
        Ok(())
    }

    pub(super) async fn set_phase(
        &self,
        volume: &mut Volume,
        phase: &str,
        message: &str,
    ) -> Result<(), ApiError> {
        if *volume.view.status.phase == *phase {
            return Ok(());
        }
        volume.object["status"]["phase"] = phase.into();
        volume.object["status"]["message"] = message.into();
        volume.update_status(&self.client).await
    }
}

/// The binder's part in reclaiming a released volume.
#[derive(Debug, PartialEq, Eq)]
enum Reclaim {
    /// It is retained, or its provisioner deletes it.
    Leave,
    /// The object is deleted.
    Delete,
    /// The reason and message of the failure.
    Fail(&'static str, String),
}

fn reclaim(volume: &PersistentVolume, spec: &Value) -> Reclaim {
    if volume.metadata.annotations.get(MIGRATED_TO).is_some_and(|driver| !driver.is_empty()) {
        return Reclaim::Leave;
    }
    let (host_path, is_nfs) = (spec["hostPath"]["path"].as_str(), spec["nfs"].is_object());
    match &*volume.spec.reclaim_policy {
        "Delete" => {}
        "Recycle" if host_path.is_some() || is_nfs => {
            let message = "Recycle failed: persistentVolumeReclaimPolicy Recycle is not supported: empty the volume \
                           and remove spec.claimRef, or use Retain or Delete";
            return Reclaim::Fail("VolumeFailedRecycle", message.to_owned());
        }
        "Recycle" => {
            return Reclaim::Fail(
                "VolumeFailedRecycle",
                "No recycler plugin found for the volume!".to_owned(),
            );
        }
        _ => return Reclaim::Leave,
    }
    let provisioner = volume.metadata.annotations.get(PROVISIONED_BY).unwrap_or_default();
    let is_temporary = |path: &str| path.split_once("/tmp/").is_some_and(|(_, rest)| !rest.is_empty());
    let message = match (provisioner, host_path) {
        ("" | HOST_PATH, Some(path)) if is_temporary(path) => return Reclaim::Delete,
        ("" | HOST_PATH, Some(path)) => {
            format!("host_path deleter only supports /tmp/.+ but received provided {path}")
        }
        ("", None) if volume.spec.csi.is_none() => {
            let cause =
                if is_nfs { "no deletable volume plugin matched" } else { "no volume plugin matched" };
            format!("error getting deleter volume plugin for volume {:?}: {cause}", volume.metadata.name)
        }
        _ if provisioner.starts_with(IN_TREE) => format!("no volume plugin matched name: {provisioner}"),
        _ => return Reclaim::Leave,
    };
    Reclaim::Fail("VolumeFailedDelete", message)
}

/// The finalizers that a volume of an in-tree provisioner must get, if it has others.
fn finalizers_due(volume: &PersistentVolume) -> Option<Vec<String>> {
    let metadata = &volume.metadata;
    let provisioner = metadata.annotations.get(PROVISIONED_BY).filter(|name| name.starts_with(IN_TREE))?;
    let is_migrated = migration::driver_of(provisioner).is_some();
    let is_protected = !is_migrated && &*volume.spec.reclaim_policy == "Delete";
    let stays = |finalizer: &&str| match *finalizer {
        IN_TREE_FINALIZER => is_protected,
        EXTERNAL_FINALIZER => is_migrated,
        _ => true,
    };
    let held = || metadata.finalizers.iter().map(|finalizer| &**finalizer);
    let mut wanted: Vec<&str> = held().filter(stays).collect();
    if is_protected && !metadata.is_deleting() && !metadata.has_finalizer(IN_TREE_FINALIZER) {
        wanted.push(IN_TREE_FINALIZER);
    }
    held().ne(wanted.iter().copied()).then(|| wanted.into_iter().map(str::to_owned).collect())
}
