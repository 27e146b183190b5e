//! The binder's sync of a claim.
//!
//! Source: k8s.io/kubernetes `pkg/controller/volume/persistentvolume/pv_controller.go` (`syncClaim`).

use std::cmp::Reverse;
use std::sync::Arc;

use keelson_client::views::{NamespacedName, PersistentVolume, PersistentVolumeClaim};
use keelson_client::volume::{
    self, BIND_COMPLETED, BOUND_BY_CONTROLLER, Match, SELECTED_NODE, STORAGE_PROVISIONER,
};
use keelson_client::{ApiError, EventType};
use serde_json::Value;

use super::{IN_TREE, PersistentVolumeBinder, migration_due};
use crate::volume::REPEATED_AFTER;
use crate::volume::local_path::BUILT_IN;
use crate::volume::migration::{self, MIGRATED_TO};
use crate::volume::stored::Stored;

const BETA_STORAGE_PROVISIONER: &str = "volume.beta.kubernetes.io/storage-provisioner";
/// On a volume whose file system has not grown yet: the size of that.
const PRE_RESIZE_CAPACITY: &str = "volume.alpha.kubernetes.io/pre-resize-capacity";

type Claim = Stored<PersistentVolumeClaim>;
type Volume = Stored<PersistentVolume>;

impl PersistentVolumeBinder {
    pub(super) async fn sync_claim(&self, key: NamespacedName) -> Result<(), ApiError> {
        if self.claims.get(&key.namespace, &key.name).is_none_or(|cached| self.is_settled_claim(&cached)) {
            return Ok(());
        }
        let Some(mut claim) = Claim::find(&self.client, &key.namespace, &key.name).await? else {
            return Ok(());
        };
        if let Some(driver) = migration_due(&claim.view.metadata, provisioner(&claim.view)) {
            claim.annotate(MIGRATED_TO, driver);
            claim.update(&self.client).await?;
        }
        if claim.annotation(BIND_COMPLETED).is_some() {
            return self.sync_bound(&mut claim).await;
        }
        if claim.view.spec.volume_name.is_empty() {
            self.sync_unbound(&mut claim).await?;
        } else {
            self.sync_pre_bound(&mut claim).await?;
        }
        if !claim.view.is_bound() {
            self.claim_queue.add_after(key, REPEATED_AFTER);
        }
        Ok(())
    }

    /// Whether the caches show a complete binding.
    fn is_settled_claim(&self, claim: &PersistentVolumeClaim) -> bool {
        let is_its = |volume: Arc<PersistentVolume>| {
            volume.spec.claim_ref.as_ref().is_some_and(|held| held.uid == claim.metadata.uid)
                && volume.spec.access_modes == claim.status.access_modes
        };
        claim.is_bound()
            && claim.metadata.annotations.get(BIND_COMPLETED).is_some()
            && migration_due(&claim.metadata, provisioner(claim)).is_none()
            && self.volumes.get("", &claim.spec.volume_name).is_some_and(is_its)
    }

    /// A claim that takes any volume.
    async fn sync_unbound(&self, claim: &mut Claim) -> Result<(), ApiError> {
        let name = claim.view.class().unwrap_or_default().to_owned();
        let class = self.classes.get("", &name);
        let is_delayed = class.as_ref().is_some_and(|class| class.waits_for_first_consumer());
        if let Some(mut volume) = self.best_volume(&claim.view, is_delayed).await? {
            return self.bind(&mut volume, claim).await;
        }
        if claim.view.class().is_none()
            && let Some(default) = self.default_class()
        {
            claim.object["spec"]["storageClassName"] = (*default).into();
            return claim.update(&self.client).await;
        }
        if is_delayed && claim.annotation(SELECTED_NODE).is_none() {
            self.report_waiting(&claim.view).await;
        } else if let Some(class) = class {
            return self.provision(claim, &class.provisioner).await;
        } else if name.is_empty() {
            let message = "no persistent volumes available for this claim and no storage class is set";
            self.events.event(&claim.view, EventType::Normal, "FailedBinding", message).await;
        } else {
            let message = format!("storageclass.storage.k8s.io {name:?} not found");
            self.events.event(&claim.view, EventType::Warning, "ProvisioningFailed", &message).await;
            return Ok(());
        }
        self.set_unbound(claim, "Pending").await
    }

    /// A volume that is reserved for the claim, or else the smallest of those with the fewest access modes. With delayed binding
    /// the scheduler chooses, by reserving one.
    async fn best_volume(
        &self,
        claim: &PersistentVolumeClaim,
        is_delayed: bool,
    ) -> Result<Option<Volume>, ApiError> {
        let suits = |volume: &PersistentVolume| {
            volume::matches(volume, claim).filter(|found| *found == Match::Reserved || !is_delayed)
        };
        let cached = if is_delayed {
            let names: Vec<_> = self.links.lock().volumes_naming(&claim.metadata.key()).cloned().collect();
            names.iter().filter_map(|name| self.volumes.get("", name)).collect()
        } else {
            self.volumes.list()
        };
        let rank = |volume: &Arc<PersistentVolume>| {
            let (modes, name) = (volume.spec.access_modes.len(), Arc::clone(&volume.metadata.name));
            Some((suits(volume)?, modes, volume.capacity(), name))
        };
        let mut ranked: Vec<_> = cached.iter().filter_map(rank).collect();
        ranked.sort_unstable();
        for (.., name) in ranked {
            // The cache may lack the previous claim's binding.
            let found = Volume::find(&self.client, "", &name).await?;
            if let Some(found) = found.filter(|found| suits(&found.view).is_some()) {
                return Ok(Some(found));
            }
        }
        Ok(None)
    }

    /// The newest default class; of those of one second the first by name, and the built-in one last.
    fn default_class(&self) -> Option<Arc<str>> {
        let classes = self.classes.list();
        let defaults = classes.iter().filter(|class| class.is_default()).map(|class| &class.metadata);
        let ranked = defaults.map(|class| {
            (Reverse(class.creation_timestamp), class.annotations.get(BUILT_IN).is_some(), &class.name)
        });
        ranked.min().map(|(.., name)| Arc::clone(name))
    }

    async fn report_waiting(&self, claim: &PersistentVolumeClaim) {
        let pods = self.pods.using_claim(&claim.metadata.namespace, &claim.metadata.name);
        let waiting = pods.iter().filter(|pod| pod.is_active() && pod.node_name.is_none());
        let mut names: Vec<&str> = waiting.map(|pod| &*pod.metadata.name).collect();
        names.sort_unstable();
        let (reason, message) = match names[..] {
            [] => {
                ("WaitForFirstConsumer", "waiting for first consumer to be created before binding".to_owned())
            }
            [name] => ("WaitForPodScheduled", format!("waiting for pod {name} to be scheduled")),
            _ => ("WaitForPodScheduled", format!("waiting for pods {} to be scheduled", names.join(","))),
        };
        self.events.event(claim, EventType::Normal, reason, &message).await;
    }

    /// Hands a claim to the provisioner of its class.
    async fn provision(&self, claim: &mut Claim, provisioner: &str) -> Result<(), ApiError> {
        let driver = migration::driver_of(provisioner);
        if driver.is_none() && provisioner.starts_with(IN_TREE) {
            let message = format!("no volume plugin matched name: {provisioner}");
            self.events.event(&claim.view, EventType::Warning, "ProvisioningFailed", &message).await;
            return Ok(());
        }
        let provisioner = driver.unwrap_or(provisioner);
        if claim.annotation(STORAGE_PROVISIONER) != Some(provisioner) {
            claim.annotate(STORAGE_PROVISIONER, Some(provisioner));
            claim.annotate(BETA_STORAGE_PROVISIONER, Some(provisioner));
            claim.update(&self.client).await?;
        }
        let message = format!(
            "Waiting for a volume to be created either by the external provisioner '{provisioner}' or manually by the \
             system administrator. If volume creation is delayed, please verify that the provisioner is running and \
             correctly registered."
        );
        self.events.event(&claim.view, EventType::Normal, "ExternalProvisioning", &message).await;
        Ok(())
    }

    /// A claim that names its volume, and was never bound.
    async fn sync_pre_bound(&self, claim: &mut Claim) -> Result<(), ApiError> {
        let name = claim.view.spec.volume_name.clone();
        if let Some(mut volume) = self.named_volume(&name).await? {
            let refusal = match volume.view.spec.claim_ref {
                None => mismatch(&volume.view, &claim.view).map(|cause| {
                    ("VolumeMismatch", format!("Cannot bind to requested volume {name:?}: {cause}"))
                }),
                Some(_) if volume::is_reserved_for(&volume.view, &claim.view) => None,
                Some(_) => {
                    Some(("FailedBinding", format!("volume {name:?} already bound to a different claim.")))
                }
            };
            let Some((reason, message)) = refusal else { return self.bind(&mut volume, claim).await };
            self.events.event(&claim.view, EventType::Warning, reason, &message).await;
        }
        self.set_unbound(claim, "Pending").await
    }

    /// A claim that has been bound.
    async fn sync_bound(&self, claim: &mut Claim) -> Result<(), ApiError> {
        let is_its = |volume: &Volume| {
            volume.view.spec.claim_ref.as_ref().is_none_or(|held| held.uid == claim.view.metadata.uid)
        };
        let (reason, message) = match self.named_volume(&claim.view.spec.volume_name).await? {
            Some(mut volume) if is_its(&volume) => return self.bind(&mut volume, claim).await,
            Some(_) => {
                ("ClaimMisbound", "Two claims are bound to the same volume, this one is bound incorrectly")
            }
            None if claim.view.spec.volume_name.is_empty() => (
                "ClaimLost",
                "Bound claim has lost reference to PersistentVolume. Data on the volume is lost!",
            ),
            None => ("ClaimLost", "Bound claim has lost its PersistentVolume. Data on the volume is lost!"),
        };
        if &*claim.view.status.phase != "Lost" {
            self.set_unbound(claim, "Lost").await?;
            self.events.event(&claim.view, EventType::Warning, reason, message).await;
        }
        Ok(())
    }

    /// The volume of a `volumeName`, which is not validated and may be no name.
    async fn named_volume(&self, name: &str) -> Result<Option<Volume>, ApiError> {
        if crate::volume::is_name(name) { Volume::find(&self.client, "", name).await } else { Ok(None) }
    }

    /// Writes the steps of a binding that are missing.
    async fn bind(&self, volume: &mut Volume, claim: &mut Claim) -> Result<(), ApiError> {
        if volume::reserve(&mut volume.object, &volume.view, &claim.view) {
            volume.update(&self.client).await?;
        }
        self.set_phase(volume, "Bound", "").await?;
        let is_chosen = *claim.view.spec.volume_name != *volume.view.metadata.name;
        if is_chosen {
            claim.object["spec"]["volumeName"] = (*volume.view.metadata.name).into();
            claim.annotate(BOUND_BY_CONTROLLER, Some("yes"));
        }
        if is_chosen || claim.annotation(BIND_COMPLETED).is_none() {
            claim.annotate(BIND_COMPLETED, Some("yes"));
            claim.update(&self.client).await?;
        }
        let status = bound_status(&claim.object["status"], &volume.object);
        self.write_status(claim, status).await
    }

    async fn set_unbound(&self, claim: &mut Claim, phase: &str) -> Result<(), ApiError> {
        let mut status = claim.object["status"].clone();
        status["phase"] = phase.into();
        if let Some(fields) = status.as_object_mut() {
            fields.retain(|name, _| {
                !matches!(name.as_str(), "accessModes" | "capacity" | "currentVolumeAttributesClassName")
            });
        }
        self.write_status(claim, status).await
    }

    async fn write_status(&self, claim: &mut Claim, status: Value) -> Result<(), ApiError> {
        if claim.object["status"] == status {
            return Ok(());
        }
        claim.object["status"] = status;
        claim.update_status(&self.client).await
    }
}

fn provisioner(claim: &PersistentVolumeClaim) -> Option<&str> {
    let annotations = &claim.metadata.annotations;
    annotations.get(STORAGE_PROVISIONER).or_else(|| annotations.get(BETA_STORAGE_PROVISIONER))
}

/// The reason why a free volume does not suit the claim that names it.
fn mismatch(volume: &PersistentVolume, claim: &PersistentVolumeClaim) -> Option<String> {
    if volume.metadata.is_deleting() {
        return Some(format!("the volume is marked for deletion {:?}", volume.metadata.name));
    }
    let checks = [
        (volume.capacity() >= claim.request(), "requested PV is too small"),
        (volume.class() == claim.class().unwrap_or_default(), "storageClassName does not match"),
        (volume::has_attributes_class(volume, claim), "volumeAttributesClassName does not match"),
        (volume.spec.volume_mode == claim.spec.volume_mode, "incompatible volumeMode"),
        (volume::has_access_modes(volume, claim), "incompatible accessMode"),
    ];
    checks.iter().find(|(holds, _)| !holds).map(|(_, cause)| (*cause).to_owned())
}

/// The status of a claim that is bound to a volume. Once it is bound, capacity and attributes class belong to the resizer.
fn bound_status(current: &Value, volume: &Value) -> Value {
    let (mut status, spec) = (current.clone(), &volume["spec"]);
    status["phase"] = "Bound".into();
    status["accessModes"] = spec["accessModes"].clone();
    if current["phase"] != "Bound" {
        status["capacity"] = spec["capacity"].clone();
        if let Some(size) = volume["metadata"]["annotations"][PRE_RESIZE_CAPACITY].as_str()
            && keelson_kinds::quota::Quantity::parse(size).is_some()
        {
            status["capacity"]["storage"] = size.into();
        }
    }
    if current["phase"] == "Pending" && spec["volumeAttributesClassName"].is_string() {
        status["currentVolumeAttributesClassName"] = spec["volumeAttributesClassName"].clone();
    }
    status
}
