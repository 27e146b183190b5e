//! The creation and growth of local-path volumes.

use std::sync::Arc;

use keelson_client::views::{Node, PersistentVolume, PersistentVolumeClaim, StorageClass, View, VolumeMode};
use keelson_client::volume::local_path::NODE;
use keelson_client::volume::{PROVISIONED_BY, SELECTED_NODE, STORAGE_PROVISIONER};
use keelson_client::{ApiError, EventType};
use serde_json::{Value, json};

use super::{FINALIZER, Key, LocalPathProvisioner, PROVISIONER, directory, is_ranchers, is_simulated};
use crate::volume::expand::is_growing;
use crate::volume::stored::Stored;
use crate::volume::{REPEATED_AFTER, is_name};

const HOSTNAME: &str = "kubernetes.io/hostname";
/// The longest name of a file.
const FOLDER_BYTES_MAX: usize = 255;

type Claim = Stored<PersistentVolumeClaim>;

impl LocalPathProvisioner {
    /// Makes the volume of an unbound claim, if it is this provisioner's and has a node.
    pub(super) async fn provision(&self, cached: &PersistentVolumeClaim) -> Result<(), ApiError> {
        let (key, name) = (cached.metadata.key(), volume_name(cached));
        let class = self.classes.get("", cached.class().unwrap_or_default());
        let Some(class) = class.filter(|class| *class.provisioner == *PROVISIONER) else { return Ok(()) };
        let is_handed_over = cached.metadata.annotations.get(STORAGE_PROVISIONER) == Some(PROVISIONER);
        let by_hand = self.node_set_by_hand(cached).filter(|_| class.waits_for_first_consumer());
        if !is_handed_over && by_hand.is_none()
            || self.volumes.get("", &name).is_some()
            || self.deployments.list().iter().any(|deployment| is_ranchers(deployment))
        {
            return Ok(());
        }
        let claim = Claim::find(&self.client, &key.namespace, &key.name).await?;
        let is_waiting = |claim: &Claim| {
            let PersistentVolumeClaim { metadata, spec, .. } = &claim.view;
            metadata.uid == cached.metadata.uid && !metadata.is_deleting() && spec.volume_name.is_empty()
        };
        let Some(mut claim) = claim.filter(is_waiting) else { return Ok(()) };
        match (claim.annotation(SELECTED_NODE), by_hand) {
            (None, Some(node)) => {
                claim.annotate(SELECTED_NODE, Some(&node));
                claim.update(&self.client).await
            }
            (None, None) if class.waits_for_first_consumer() => Ok(()),
            _ if is_handed_over => self.create_volume(claim, &class).await,
            _ => Ok(()),
        }
    }

    /// The node of a pod that did not pass the scheduler, which therefore never selects one for its claim.
    fn node_set_by_hand(&self, claim: &PersistentVolumeClaim) -> Option<String> {
        let pods = self.pods.using_claim(&claim.metadata.namespace, &claim.metadata.name);
        pods.iter().filter(|pod| pod.is_active()).find_map(|pod| pod.node_name.as_deref().map(str::to_owned))
    }

    async fn create_volume(&self, mut claim: Claim, class: &StorageClass) -> Result<(), ApiError> {
        let whole_class: Value = self.client.get(&StorageClass::path("", &class.metadata.name)).await?;
        if let Some(cause) = refusal(&claim, &whole_class) {
            self.report_failure(&claim.view, &cause).await;
            self.queue.add_after(Key::Claim(claim.view.metadata.key()), REPEATED_AFTER);
            return Ok(());
        }
        let selected = claim.annotation(SELECTED_NODE).unwrap_or_default().to_owned();
        let node =
            if is_name(&selected) { self.client.find(&Node::path("", &selected)).await? } else { None };
        let Some(node): Option<Node> = node else {
            let cause = format!("the selected node {selected:?} does not exist");
            self.report_failure(&claim.view, &cause).await;
            if self.node_set_by_hand(&claim.view).is_some_and(|node| node == selected) {
                return Err(ApiError::new(cause));
            }
            // The scheduler selects another.
            claim.annotate(SELECTED_NODE, None);
            return claim.update(&self.client).await;
        };
        let Some(directory) = directory(&node) else {
            let cause = format!(
                "node {selected:?} does not run keelson agent, which makes the folders: install Rancher's \
                 local-path-provisioner, or use another StorageClass"
            );
            self.report_failure(&claim.view, &cause).await;
            return Err(ApiError::new(cause));
        };
        if let Some(other) = self.namesake(&node) {
            let cause =
                format!("node {selected:?} has the label {HOSTNAME} of node {other:?}: give it its own");
            self.report_failure(&claim.view, &cause).await;
            return Err(ApiError::new(cause));
        }
        let volume = volume(&claim, &whole_class, &node, directory);
        match self.client.create(&PersistentVolume::path("", ""), &volume).await {
            Ok(_) => {
                let message = format!("Successfully provisioned volume {}", volume_name(&claim.view));
                self.events.event(&claim.view, EventType::Normal, "ProvisioningSucceeded", &message).await;
                if !is_simulated(&node) {
                    let message =
                        format!("the volume is a folder of node {selected:?}, and can fill that node's disk");
                    self.events.event(&claim.view, EventType::Warning, "CapacityNotEnforced", &message).await;
                }
                Ok(())
            }
            Err(error) if error.is_already_exists() => Ok(()),
            Err(error) => {
                self.report_failure(&claim.view, &error.message).await;
                Err(error)
            }
        }
    }

    async fn report_failure(&self, claim: &PersistentVolumeClaim, cause: &str) {
        let class = claim.class().unwrap_or_default();
        let message = format!("failed to provision volume with StorageClass {class:?}: {cause}");
        self.events.event(claim, EventType::Warning, "ProvisioningFailed", &message).await;
    }

    /// Another node whose host name this one has taken. A node writes that label and its directory itself, and the volume would be
    /// a path of its choice on the other machine.
    fn namesake(&self, node: &Node) -> Option<Arc<str>> {
        let own = &node.metadata.name;
        let hostname = node.metadata.labels.get(HOSTNAME).filter(|label| **label != **own)?;
        let has_it = |other: &Arc<Node>| {
            other.metadata.name != *own && other.metadata.labels.get(HOSTNAME) == Some(hostname)
        };
        self.nodes.list().into_iter().find(has_it).map(|other| Arc::clone(&other.metadata.name))
    }

    /// Gives a claim the size that it requests. A folder has no size, so only the objects change.
    pub(super) async fn expand(&self, cached: &PersistentVolumeClaim) -> Result<(), ApiError> {
        let (key, name) = (cached.metadata.key(), &cached.spec.volume_name);
        if self.volumes.get("", name).is_none_or(|volume| volume.metadata.annotations.get(NODE).is_none()) {
            return Ok(());
        }
        let claim = Claim::find(&self.client, &key.namespace, &key.name).await?;
        let volume = Stored::<PersistentVolume>::find(&self.client, "", name).await?;
        let (Some(mut claim), Some(mut volume)) = (claim, volume) else { return Ok(()) };
        let is_its =
            volume.view.spec.claim_ref.as_ref().is_some_and(|held| held.uid == claim.view.metadata.uid);
        if !is_its || !is_growing(&claim.view) {
            return Ok(());
        }
        if volume.view.capacity() < claim.view.request() {
            volume.object["spec"]["capacity"]["storage"] =
                claim.object["spec"]["resources"]["requests"]["storage"].clone();
            volume.update(&self.client).await?;
        }
        claim.object["status"]["capacity"] = volume.object["spec"]["capacity"].clone();
        claim.update_status(&self.client).await?;
        self.events
            .event(&claim.view, EventType::Normal, "VolumeResizeSuccessful", "Resize volume succeeded")
            .await;
        Ok(())
    }
}

fn volume_name(claim: &PersistentVolumeClaim) -> String {
    format!("pvc-{}", claim.metadata.uid)
}

/// The source of the volume, as Rancher's annotations of claim and class choose it.
fn volume_type<'a>(claim: &'a Value, class: &'a Value) -> &'a str {
    let own = claim["metadata"]["annotations"]["volumeType"].as_str();
    own.or(class["metadata"]["annotations"]["defaultVolumeType"].as_str()).unwrap_or("hostPath")
}

/// The reason why no node can serve a claim.
fn refusal(claim: &Claim, class: &Value) -> Option<String> {
    let (spec, kind) = (&claim.view.spec, volume_type(&claim.object, class));
    let is_given =
        |field: &&str| !claim.object["spec"][*field].is_null() && claim.object["spec"][*field] != "";
    if let Some(mode) = spec.access_modes.iter().find(|mode| mode.ends_with("Many")) {
        Some(format!("spec.accessModes {mode} is not supported: use ReadWriteOnce or ReadWriteOncePod"))
    } else if spec.volume_mode == VolumeMode::Block {
        Some("spec.volumeMode Block is not supported: use Filesystem".to_owned())
    } else if let Some(field) =
        ["selector", "dataSource", "dataSourceRef", "volumeAttributesClassName"].into_iter().find(is_given)
    {
        Some(format!("spec.{field} is not supported: create the claim without it"))
    } else if let Some(parameter) = class["parameters"].as_object().and_then(|all| all.keys().next()) {
        Some(format!("parameters.{parameter} is not supported: create the StorageClass without parameters"))
    } else if !["hostPath", "local"].iter().any(|known| kind.eq_ignore_ascii_case(known)) {
        Some(format!("the annotation volumeType or defaultVolumeType is {kind:?}: use hostPath or local"))
    } else if claim.annotation(SELECTED_NODE).is_none() {
        Some("volumeBindingMode Immediate selects no node: use WaitForFirstConsumer".to_owned())
    } else {
        None
    }
}

/// The volume of a claim on a node.
fn volume(claim: &Claim, class: &Value, node: &Node, directory: &str) -> Value {
    let (metadata, spec, name) = (&claim.view.metadata, &claim.object["spec"], volume_name(&claim.view));
    let mut folder = format!("{name}_{}_{}", metadata.namespace, metadata.name);
    folder.truncate(FOLDER_BYTES_MAX);
    let path = format!("{directory}/{folder}");
    let hostname = node.metadata.labels.get(HOSTNAME).unwrap_or(&node.metadata.name);
    let term = json!({ "matchExpressions": [{ "key": HOSTNAME, "operator": "In", "values": [hostname] }] });
    let mut volume = json!({
        "apiVersion": "v1",
        "kind": "PersistentVolume",
        "metadata": {
            "name": name,
            "annotations": { PROVISIONED_BY: PROVISIONER, NODE: node.metadata.name },
            "finalizers": [FINALIZER],
        },
        "spec": {
            "accessModes": spec["accessModes"],
            "capacity": { "storage": spec["resources"]["requests"]["storage"] },
            "claimRef": {
                "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": metadata.namespace,
                "name": metadata.name, "uid": metadata.uid, "resourceVersion": metadata.resource_version.to_string(),
            },
            "mountOptions": class["mountOptions"],
            "nodeAffinity": { "required": { "nodeSelectorTerms": [term] } },
            "persistentVolumeReclaimPolicy": class["reclaimPolicy"],
            "storageClassName": class["metadata"]["name"],
            "volumeMode": "Filesystem",
        },
    });
    if volume_type(&claim.object, class).eq_ignore_ascii_case("local") {
        volume["spec"]["local"] = json!({ "path": path });
    } else {
        volume["spec"]["hostPath"] = json!({ "path": path, "type": "DirectoryOrCreate" });
    }
    volume
}
