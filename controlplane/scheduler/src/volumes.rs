//! Claims and volumes of pods.
//!
//! # Invariants
//! - A pod is tried only when each of its claims has a volume.
//! - Binding claims is not built yet.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/framework/plugins/volumebinding`.

use std::collections::HashMap;
use std::sync::Arc;

use keelson_client::views::{
    NamespacedName, NodeSelector, PersistentVolume, PersistentVolumeClaim, Pod, Uid,
};

#[derive(Debug, Default)]
pub(crate) struct Volumes {
    claims: HashMap<NamespacedName, Claim>,
    /// The nodes from which each volume can be reached; none for all.
    volumes: HashMap<Arc<str>, Option<Arc<NodeSelector>>>,
}

/// What pods need to know of a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Claim {
    /// Its volume, or why nobody can use it.
    volume: Result<Arc<str>, Arc<str>>,
    /// The pod that it was created for, if it was.
    owner: Option<Uid>,
}

impl Claim {
    fn new(claim: &PersistentVolumeClaim) -> Claim {
        let (name, volume) = (&claim.metadata.name, &claim.spec.volume_name);
        let volume = match &*claim.status.phase {
            "Lost" => Err(format!(
                "persistentvolumeclaim {name:?} bound to non-existent persistentvolume {volume:?}"
            )),
            _ if claim.metadata.is_deleting() => {
                Err(format!("persistentvolumeclaim {name:?} is being deleted"))
            }
            "Bound" => Ok(Arc::from(&**volume)),
            _ => Err("pod has unbound immediate PersistentVolumeClaims".to_owned()),
        };
        let owner = claim.metadata.controller().map(|owner| owner.uid.clone());
        Claim { volume: volume.map_err(Arc::from), owner }
    }
}

impl Volumes {
    /// Takes a claim as it is now; returns whether pods can use it otherwise than before.
    pub(crate) fn apply_claim(&mut self, claim: &PersistentVolumeClaim) -> bool {
        let new = Claim::new(claim);
        self.claims.insert(claim.metadata.key(), new.clone()) != Some(new)
    }

    /// Removes a claim.
    pub(crate) fn delete_claim(&mut self, claim: &NamespacedName) {
        self.claims.remove(claim);
    }

    /// Takes a volume as it is now; returns whether the nodes that reach it have changed.
    pub(crate) fn apply_volume(&mut self, volume: &PersistentVolume) -> bool {
        let nodes = volume.spec.node_affinity.as_ref().and_then(|affinity| affinity.required.clone());
        self.volumes.insert(Arc::clone(&volume.metadata.name), nodes.clone()) != Some(nodes)
    }

    /// Removes a volume.
    pub(crate) fn delete_volume(&mut self, name: &str) {
        self.volumes.remove(name);
    }

    /// The nodes that reach each volume of a pod, where they are limited.
    ///
    /// # Errors
    /// Upstream's text for a claim without a volume.
    pub(crate) fn selectors(&self, pod: &Pod) -> Result<Vec<Arc<NodeSelector>>, String> {
        let mut selectors = Vec::new();
        for (claim, key) in pod.claims.iter().zip(pod.claim_keys()) {
            let name = &claim.name;
            let Some(held) = self.claims.get(&key) else {
                return Err(match claim.is_ephemeral {
                    true => format!(
                        "waiting for ephemeral volume controller to create the persistentvolumeclaim {name:?}"
                    ),
                    false => format!("persistentvolumeclaim {name:?} not found"),
                });
            };
            let volume = held.volume.as_ref().map_err(|why| why.to_string())?;
            if claim.is_ephemeral && held.owner.as_ref() != Some(&pod.metadata.uid) {
                let pod = pod.metadata.key();
                return Err(format!("PVC {key} was not created for pod {pod} (pod is not owner)"));
            }
            match self.volumes.get(volume) {
                None => {
                    return Err("node(s) unavailable due to one or more pvc(s) bound to non-existent pv(s)"
                        .to_owned());
                }
                Some(selector) => selectors.extend(selector.clone()),
            }
        }
        Ok(selectors)
    }
}
