//! The provisioner `rancher.io/local-path`: volumes that are folders of a node.
//!
//! This half makes, grows and deletes the PersistentVolumes. The node's agent makes a folder at its first mount, and removes it on
//! request ([`keelson_client::volume::local_path`]), so no helper pod and no image is needed. A simulated node has no folders.
//!
//! # Invariants
//! - The name of a volume follows from its claim's uid, so a claim never gets two.
//! - A volume with the policy `Delete` outlives its folder, unless its Node is deleted.
//! - Only volumes that this provisioner has made are changed or deleted.
//! - Nothing is provisioned while the cluster has a Deployment of Rancher's provisioner.
//!
//! **Absent on purpose:** limits of size, as in the original.
//!
//! Source: the objects and folder names of github.com/rancher/local-path-provisioner.

mod deletion;
mod install;
mod provisioning;

use std::sync::Arc;

use futures::future::BoxFuture;
use keelson_client::views::{
    Deployment, Metadata, NamespacedName, Node, Object, PersistentVolume, PersistentVolumeClaim, Pod,
    StorageClass,
};
use keelson_client::volume::local_path::{DELETION_PREFIX, DIRECTORY, NODE};
use keelson_client::{ApiError, Cache, Client, Controller, Event, EventRecorder, Resource, WorkQueue};

use super::expand::is_growing;
use crate::Context;
pub use install::{ensure_installed, install, is_enabled, serve_alias};

/// The name of the controller, of its service account, and of the Deployment of Rancher's provisioner.
pub(crate) const NAME: &str = "local-path-provisioner";
/// The provisioner of its StorageClasses.
const PROVISIONER: &str = "rancher.io/local-path";
/// The annotation of the classes that are created here. Admission reads it too.
pub(super) const BUILT_IN: &str = "local-path.keelson.dev/built-in";
/// Keeps a volume until the fate of its folder is settled.
const FINALIZER: &str = "local-path.keelson.dev/folder";
/// The label of simulated nodes.
const SIMULATED: &str = "simulation.keelson.dev/node";
/// The directory that the volumes of simulated nodes name; the default of Rancher's provisioner.
const SIMULATED_DIRECTORY: &str = "/opt/local-path-provisioner";
const WORKERS: usize = 4;

pub(crate) struct LocalPathProvisioner {
    client: Client,
    events: EventRecorder,
    claims: Cache<PersistentVolumeClaim>,
    volumes: Cache<PersistentVolume>,
    classes: Cache<StorageClass>,
    pods: Cache<Pod>,
    nodes: Cache<Node>,
    deployments: Cache<Deployment>,
    queue: WorkQueue<Key>,
}

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Key {
    Claim(NamespacedName),
    Volume { name: Arc<str>, node: Arc<str> },
}

impl LocalPathProvisioner {
    pub(crate) fn new(context: &Context) -> LocalPathProvisioner {
        let Context { client, clock, informers, .. } = context;
        LocalPathProvisioner {
            client: client.clone(),
            events: EventRecorder::new(client, clock, PROVISIONER),
            claims: informers.cache(),
            volumes: informers.cache(),
            classes: informers.cache(),
            pods: informers.cache(),
            nodes: informers.cache(),
            deployments: informers.cache(),
            queue: WorkQueue::new(Arc::clone(clock)),
        }
    }

    async fn reconcile(&self, key: Key) -> Result<(), ApiError> {
        match key {
            Key::Claim(key) => match self.claims.get(&key.namespace, &key.name) {
                Some(claim) if is_growing(&claim) => self.expand(&claim).await,
                Some(claim) if claim.spec.volume_name.is_empty() => self.provision(&claim).await,
                _ => Ok(()),
            },
            Key::Volume { name, node } => self.sync_volume(&name, &node).await,
        }
    }

    fn enqueue(&self, claim: &PersistentVolumeClaim) {
        if claim.spec.volume_name.is_empty() || is_growing(claim) {
            self.queue.add(Key::Claim(claim.metadata.key()));
        }
    }

    fn enqueue_volume(&self, volume: &PersistentVolume) {
        if let Some(node) = volume.metadata.annotations.get(NODE)
            && !matches!(&*volume.status.phase, "Pending" | "Bound")
        {
            self.queue.add(Key::Volume { name: Arc::clone(&volume.metadata.name), node: node.into() });
        }
    }

    fn enqueue_all(&self) {
        self.claims.list().iter().for_each(|claim| self.enqueue(claim));
    }
}

impl Controller for LocalPathProvisioner {
    fn watches(&self, resource: &Resource) -> bool {
        ["pods", "nodes", "persistentvolumes", "persistentvolumeclaims"]
            .iter()
            .any(|name| resource.is("", name))
            || resource.is("storage.k8s.io", "storageclasses")
            || resource.is("apps", "deployments")
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        if let Event::Deleted(Object::Node(node)) = event {
            let is_its = |volume: &&Arc<PersistentVolume>| {
                volume.metadata.annotations.get(NODE) == Some(&*node.metadata.name)
            };
            return self.volumes.list().iter().filter(is_its).for_each(|volume| self.enqueue_volume(volume));
        }
        match event.object() {
            Some(Object::PersistentVolumeClaim(claim)) => self.enqueue(claim),
            Some(Object::Pod(pod)) if pod.node_name.is_some() => {
                let claims = pod.claim_keys().filter_map(|key| self.claims.get(&key.namespace, &key.name));
                claims.for_each(|claim| self.enqueue(&claim));
            }
            Some(Object::PersistentVolume(volume)) => self.enqueue_volume(volume),
            Some(Object::Node(node)) => {
                let Metadata { name: node, annotations, .. } = &node.metadata;
                for name in annotations.iter().filter_map(|(key, _)| key.strip_prefix(DELETION_PREFIX)) {
                    self.queue.add(Key::Volume { name: name.into(), node: Arc::clone(node) });
                }
            }
            Some(Object::StorageClass(class)) if *class.provisioner == *PROVISIONER => self.enqueue_all(),
            Some(Object::Deployment(deployment)) if is_ranchers(deployment) => self.enqueue_all(),
            _ => {}
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(WORKERS, |key| self.reconcile(key)))
    }
}

/// Whether a Deployment runs Rancher's provisioner: from its manifest, as in k3s and kind, or from its chart.
fn is_ranchers(deployment: &Deployment) -> bool {
    let metadata = &deployment.metadata;
    *metadata.name == *NAME || metadata.labels.get("app.kubernetes.io/name") == Some(NAME)
}

fn is_simulated(node: &Node) -> bool {
    node.metadata.labels.get(SIMULATED).is_some()
}

/// The directory of a node's folders; none if the node has no agent that makes them.
fn directory(node: &Node) -> Option<&str> {
    if is_simulated(node) { Some(SIMULATED_DIRECTORY) } else { node.metadata.annotations.get(DIRECTORY) }
}
