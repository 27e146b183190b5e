//! The deletion of released local-path volumes.
//!
//! ```text
//! provisioner: Node annotation = Requested
//! agent:       reads the volume; removes the folder; Node annotation = Deleted
//! provisioner: deletes the volume; removes the annotation; removes the finalizer
//! ```
//!
//! A crash between two steps repeats the request at most. A node that is down finds the request when it returns.

use std::path::Path;

use keelson_client::views::{Node, PersistentVolume, View};
use keelson_client::volume::local_path::{DELETED, DELETION_PREFIX, FAILED_PREFIX, NODE, REQUESTED};
use keelson_client::{ApiError, DeleteOptions, EventType, IgnoreNotFound};
use serde_json::json;

use super::{FINALIZER, LocalPathProvisioner, directory, is_simulated};
use crate::volume::is_name;
use crate::volume::stored::Stored;

type Volume = Stored<PersistentVolume>;

impl LocalPathProvisioner {
    /// Brings a volume and the request on its node in line.
    pub(super) async fn sync_volume(&self, name: &str, node_name: &str) -> Result<(), ApiError> {
        if !is_name(name) || !is_name(node_name) {
            return Ok(());
        }
        let volume = Volume::find(&self.client, "", name).await?;
        let volume = volume.filter(|volume| volume.annotation(NODE) == Some(node_name));
        let node: Option<Node> = self.client.find(&Node::path("", node_name)).await?;
        let key = format!("{DELETION_PREFIX}{name}");
        let state = node.as_ref().and_then(|node| node.metadata.annotations.get(&key));
        let set_state = |state: Option<&'static str>| self.set_state(node_name, &key, state);
        let Some(mut volume) = volume else {
            // Its finalizer was removed by hand, so nothing tells any more that its data is to go.
            return if state.is_some() { set_state(None).await } else { Ok(()) };
        };
        if is_to_delete(&volume.view) {
            match &node {
                Some(node) if is_simulated(node) || state == Some(DELETED) => {}
                Some(node) => {
                    return match obstacle(&volume, node, state) {
                        Some(message) => {
                            self.events
                                .event(&volume.view, EventType::Warning, "VolumeFailedDelete", &message)
                                .await;
                            Ok(())
                        }
                        None if state.is_none() => set_state(Some(REQUESTED)).await,
                        None => Ok(()),
                    };
                }
                None if volume.view.metadata.is_deleting() => {}
                None => {
                    let message =
                        format!("node {node_name:?} no longer exists: {} stays on its disk", path(&volume));
                    self.events.event(&volume.view, EventType::Warning, "VolumeFailedDelete", &message).await;
                }
            }
            if !volume.view.metadata.is_deleting() {
                let resource_version = Some(volume.view.metadata.resource_version);
                let options = DeleteOptions { resource_version, ..DeleteOptions::default() };
                return self.client.delete(&PersistentVolume::path("", name), &options).await;
            }
        }
        // The folder is gone, or is to stay.
        if state.is_some() {
            set_state(None).await?;
        }
        let PersistentVolume { metadata, spec, status } = &volume.view;
        if &*status.phase == "Released" && &*spec.reclaim_policy == "Retain" && !metadata.is_deleting() {
            let message = format!(
                "{} stays on node {node_name:?}: remove spec.claimRef to let the volume bind again, or set \
                 persistentVolumeReclaimPolicy to Delete",
                path(&volume)
            );
            self.events.event(&volume.view, EventType::Normal, "VolumeRetained", &message).await;
        }
        let is_unbound = !matches!(&*status.phase, "Pending" | "Bound");
        if metadata.is_deleting() && is_unbound && metadata.has_finalizer(FINALIZER) {
            volume.remove_finalizer(FINALIZER);
            volume.update(&self.client).await.ignore_not_found()?;
        }
        Ok(())
    }

    async fn set_state(&self, node: &str, key: &str, state: Option<&str>) -> Result<(), ApiError> {
        self.client.patch_metadata(&Node::path("", node), json!({ "annotations": { key: state } })).await
    }
}

/// Whether a volume's data is to be deleted. Clearing `claimRef` rescues it, even before the binder has changed the phase.
fn is_to_delete(volume: &PersistentVolume) -> bool {
    &*volume.status.phase == "Released"
        && &*volume.spec.reclaim_policy == "Delete"
        && volume.spec.claim_ref.as_ref().is_some_and(|claim| !claim.uid.is_empty())
}

fn path(volume: &Volume) -> &str {
    let spec = &volume.object["spec"];
    spec["local"]["path"].as_str().or(spec["hostPath"]["path"].as_str()).unwrap_or_default()
}

/// The reason why a node does not remove a volume's folder.
fn obstacle(volume: &Volume, node: &Node, state: Option<&str>) -> Option<String> {
    let (path, name) = (path(volume), &node.metadata.name);
    if directory(node).is_none_or(|directory| Path::new(path).parent() != Some(Path::new(directory))) {
        return Some(format!(
            "{path} is not in the storage directory of an agent on node {name:?}: remove it there, set \
             persistentVolumeReclaimPolicy to Retain, and delete the volume"
        ));
    }
    state?.strip_prefix(FAILED_PREFIX).map(|cause| format!("node {name:?} keeps trying: {cause}"))
}
