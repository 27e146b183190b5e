//! Pods that have a node, and wait until their claims are bound for it.
//!
//! # Invariants
//! - A pod is bound only after its claims are, to volumes that its node reaches.
//! - Objects older than the scheduler's own writes prove nothing.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/framework/plugins/volumebinding/binder.go` (`BindPodVolumes`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use keelson_client::views::{Node, PersistentVolume, PersistentVolumeClaim, Uid, View};
use keelson_client::volume::{self, SELECTED_NODE};
use keelson_client::{ApiError, Client};
use serde::Deserialize;
use serde_json::Value;

use crate::core::Binding;
use crate::plugins::volume_binding::reaches;
use crate::volumes::{ClaimBinding, Volumes};

#[derive(Debug, Default)]
pub(crate) struct Prebinds {
    pods: BTreeMap<Uid, Prebind>,
    deadlines: BTreeSet<(Duration, Uid)>,
}

#[derive(Debug)]
struct Prebind {
    binding: Binding,
    /// `bindTimeoutSeconds`.
    timeout: Duration,
    /// Once the choices are written: the resource version of each write, and the deadline.
    written: Option<(Vec<u64>, Duration)>,
}

impl Prebinds {
    pub(crate) fn add(&mut self, binding: Binding, timeout: Duration) {
        self.pods.insert(binding.pod.metadata.uid.clone(), Prebind { binding, timeout, written: None });
    }

    /// Starts the wait of a pod, if it still exists.
    pub(crate) fn written(&mut self, pod: &Uid, versions: Vec<u64>, now: Duration) {
        if let Some(prebind) = self.pods.get_mut(pod).filter(|prebind| prebind.written.is_none()) {
            prebind.written = Some((versions, now + prebind.timeout));
            self.deadlines.insert((now + prebind.timeout, pod.clone()));
        }
    }

    pub(crate) fn remove(&mut self, pod: &Uid) -> Option<Binding> {
        let Prebind { binding, written, .. } = self.pods.remove(pod)?;
        if let Some((_, deadline)) = written {
            self.deadlines.remove(&(deadline, pod.clone()));
        }
        Some(binding)
    }

    /// The earliest deadline, and its pod.
    pub(crate) fn next_deadline(&self) -> Option<&(Duration, Uid)> {
        self.deadlines.first()
    }

    pub(crate) fn node_of(&self, pod: &Uid) -> Option<&Arc<str>> {
        self.pods.get(pod).map(|prebind| &prebind.binding.node)
    }

    pub(crate) fn on_node(&self, node: &str) -> Vec<Uid> {
        self.pods
            .iter()
            .filter(|(_, prebind)| *prebind.binding.node == *node)
            .map(|(pod, _)| pod.clone())
            .collect()
    }

    /// Whether all claims of a pod are bound. `node` is none if it is gone.
    ///
    /// # Errors
    /// The reason why they never will be for this node.
    pub(crate) fn is_ready(&self, pod: &Uid, node: Option<&Node>, volumes: &Volumes) -> Result<bool, String> {
        let Some(Prebind { binding, written: Some((versions, _)), .. }) = self.pods.get(pod) else {
            return Ok(false);
        };
        let name = &binding.node;
        let node = node.ok_or_else(|| format!("failed to get node {name:?}: node {name:?} not found"))?;
        let mut claims = binding.claims.iter().zip(versions);
        claims.try_fold(true, |all, (claim, version)| Ok(is_bound(claim, *version, node, volumes)? && all))
    }
}

fn is_bound(binding: &ClaimBinding, version: u64, node: &Node, volumes: &Volumes) -> Result<bool, String> {
    let (wanted, node_name) = (&binding.claim.metadata, &node.metadata.name);
    let Some(claim) = volumes.claim(&wanted.key()).filter(|claim| claim.metadata.uid == wanted.uid) else {
        return Err(format!("failed to check binding: persistentvolumeclaim {:?} not found", wanted.name));
    };
    if claim.is_bound() {
        let Some(volume) = volumes.volume(&claim.spec.volume_name) else { return Ok(false) };
        if !reaches(node, volume, volumes) {
            let name = &volume.metadata.name;
            return Err(format!(
                "pv {name:?} node affinity doesn't match node {node_name:?}: no matching NodeSelectorTerms"
            ));
        }
        return Ok(true);
    }
    match binding.volume.as_ref().map(|name| (name, volumes.volume(name))) {
        Some((name, None)) => Err(format!("failed to check binding: persistentvolume {name:?} not found")),
        Some((name, Some(volume)))
            if volume.metadata.resource_version >= version && !volume::is_reserved_for(volume, claim) =>
        {
            Err(format!("ClaimRef got reset for pv {name:?}"))
        }
        None if claim.metadata.resource_version >= version
            && claim.spec.volume_name.is_empty()
            && claim.metadata.annotations.get(SELECTED_NODE) != Some(&**node_name) =>
        {
            Err(format!("provisioning failed for PVC {:?}", wanted.name))
        }
        _ => Ok(false),
    }
}

/// Writes the choices for a pod's claims; returns the resource version of each changed object.
pub(crate) async fn write(client: &Client, binding: &Binding) -> Result<Vec<u64>, ApiError> {
    let mut versions = Vec::new();
    for ClaimBinding { claim, volume } in &binding.claims {
        let stored = match volume {
            Some(volume) => reserve(client, volume, claim).await?,
            None => select_node(client, claim, &binding.node).await?,
        };
        let version = stored["metadata"]["resourceVersion"].as_str().and_then(|version| version.parse().ok());
        versions.push(version.unwrap_or_default());
    }
    Ok(versions)
}

/// Points a volume at a claim; the binder does the rest.
async fn reserve(client: &Client, name: &str, claim: &PersistentVolumeClaim) -> Result<Value, ApiError> {
    let path = PersistentVolume::path("", name);
    let mut object: Value = client.get(&path).await?;
    let view = PersistentVolume::deserialize(&object).map_err(|error| ApiError::new(error.to_string()))?;
    if volume::matches(&view, claim).is_none() {
        return Err(ApiError::new(format!("persistentvolume {name:?} is no longer available")));
    }
    if volume::reserve(&mut object, &view, claim) { client.update(&path, &object).await } else { Ok(object) }
}

/// Asks the provisioner of a claim for a volume on a node.
async fn select_node(client: &Client, claim: &PersistentVolumeClaim, node: &str) -> Result<Value, ApiError> {
    let path = PersistentVolumeClaim::path(&claim.metadata.namespace, &claim.metadata.name);
    let mut object: Value = client.get(&path).await?;
    // The watch shows the outcome of any of these.
    if object["metadata"]["uid"] != claim.metadata.uid.to_string()
        || object["metadata"]["annotations"][SELECTED_NODE].is_string()
        || object["spec"]["volumeName"].is_string()
    {
        return Ok(object);
    }
    object["metadata"]["annotations"][SELECTED_NODE] = node.into();
    client.update(&path, &object).await
}
