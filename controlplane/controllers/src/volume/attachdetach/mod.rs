//! Attaches CSI volumes to the nodes of their pods, through VolumeAttachments, and reports them in `status.volumesAttached`.
//!
//! # Invariants
//! - The VolumeAttachments are the state: only the times of detach requests are in memory, and a new leader starts them again.
//! - An attachment is created or deleted only by a plan that was made from a live list of them.
//! - A volume leaves `volumesAttached` before it is detached, and a live read of the node then confirms that it is not in use. A
//!   kubelet does the reverse, so one of the two sees the other.
//!
//! A pass looks at all volumes; the changes of 100 ms share one, and a cluster without attachable volumes has none.
//!
//! Source: k8s.io/kubernetes `pkg/controller/volume/attachdetach`, `pkg/volume/csi/csi_attacher.go`.

mod plan;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::BoxFuture;
use keelson_client::views::{
    AttachedVolume, CSIDriver, Node, Object, PersistentVolume, PersistentVolumeClaim, Pod, Uid, View,
    VolumeAttachment,
};
use keelson_client::{
    ApiError, Cache, Client, Clock, Controller, DeleteOptions, Event, EventRecorder, EventType,
    IgnoreNotFound, Resource, WorkQueue,
};
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::Context;
use plan::{Desired, Detach, Detaching, Plan, Warning};

/// Upstream's period of the reconciler.
const PASS_DELAY: Duration = Duration::from_millis(100);

pub(crate) struct AttachDetach {
    client: Client,
    clock: Arc<dyn Clock>,
    events: EventRecorder,
    caches: Caches,
    attachments: Cache<VolumeAttachment>,
    /// The volumes that are of CSI drivers or attachable in-tree types, by name.
    attachable: Mutex<BTreeMap<Arc<str>, Arc<PersistentVolume>>>,
    memory: Mutex<Memory>,
    queue: WorkQueue<()>,
}

/// The objects from which the desired attachments follow.
struct Caches {
    pods: Cache<Pod>,
    claims: Cache<PersistentVolumeClaim>,
    nodes: Cache<Node>,
    drivers: Cache<CSIDriver>,
}

/// The results of the previous pass.
#[derive(Default)]
struct Memory {
    detaching: Detaching,
    /// The obstacles of which pods have been warned.
    warned: BTreeSet<(Uid, String)>,
}

impl AttachDetach {
    pub(crate) fn new(context: &Context) -> AttachDetach {
        let Context { client, clock, informers, .. } = context;
        AttachDetach {
            client: client.clone(),
            clock: Arc::clone(clock),
            events: EventRecorder::new(client, clock, "attachdetach-controller"),
            caches: Caches {
                pods: informers.cache(),
                claims: informers.cache(),
                nodes: informers.cache(),
                drivers: informers.cache(),
            },
            attachments: informers.cache(),
            attachable: Mutex::default(),
            memory: Mutex::default(),
            queue: WorkQueue::new(Arc::clone(clock)),
        }
    }

    fn plan(&self, attachments: &[Arc<VolumeAttachment>]) -> Plan {
        let volumes = self.attachable.lock().clone();
        let detaching = self.memory.lock().detaching.clone();
        Plan::new(&self.caches, &volumes, attachments, &detaching, &*self.clock)
    }

    /// Makes and executes a plan. A failed write does not hold up the others.
    async fn reconcile(&self) -> Result<(), ApiError> {
        let mut plan = self.plan(&self.attachments.list());
        if !(plan.attach.is_empty() && plan.detach.is_empty() && plan.reports.is_empty()) {
            let live: Vec<Arc<VolumeAttachment>> = self.client.list(&VolumeAttachment::path("", "")).await?;
            plan = self.plan(&live);
        }
        if let Some(time) = plan.again_after {
            self.queue.add_after((), time);
        }
        let (mut result, mut unreported) = (Ok(()), BTreeSet::new());
        for (node, volumes) in &plan.reports {
            if let Err(error) = self.report(node, volumes).await {
                unreported.insert(node);
                result = Err(error);
            }
        }
        for detach in
            plan.detach.iter().filter(|detach| !unreported.contains(&detach.attachment.spec.node_name))
        {
            result = self.detach(detach).await.and(result);
        }
        for desired in &plan.attach {
            if let Err(error) = self.attach(desired).await {
                plan.warnings.extend(desired.failures(&error.message));
                result = Err(error);
            }
        }
        for desired in plan.attached.iter().filter(|desired| !unreported.contains(&desired.node)) {
            let message =
                format!("AttachVolume.Attach succeeded for volume {:?} ", desired.volume.metadata.name);
            for pod in &desired.pods {
                self.events.event(&**pod, EventType::Normal, "SuccessfulAttachVolume", &message).await;
            }
        }
        let key = |warning: &Warning| (warning.pod.metadata.uid.clone(), warning.obstacle.clone());
        let warned = plan.warnings.iter().map(key).collect();
        let memory = Memory { detaching: plan.detaching, warned };
        let previous = std::mem::replace(&mut *self.memory.lock(), memory);
        for warning in plan.warnings.iter().filter(|warning| !previous.warned.contains(&key(warning))) {
            self.events
                .event(&*warning.pod, EventType::Warning, "FailedAttachVolume", &warning.message)
                .await;
        }
        result
    }

    async fn report(&self, node: &str, volumes: &[AttachedVolume]) -> Result<(), ApiError> {
        let entry =
            |volume: &AttachedVolume| json!({ "name": volume.name, "devicePath": volume.device_path });
        let list = if volumes.is_empty() { Value::Null } else { volumes.iter().map(entry).collect() };
        let patch = json!({ "status": { "volumesAttached": list } });
        self.client.patch(&(Node::path("", node) + "/status"), &patch).await.ignore_not_found().map(drop)
    }

    async fn attach(&self, desired: &Desired) -> Result<(), ApiError> {
        let attachment = json!({
            "apiVersion": "storage.k8s.io/v1",
            "kind": "VolumeAttachment",
            "metadata": { "name": desired.attachment },
            "spec": {
                "attacher": desired.driver,
                "nodeName": desired.node,
                "source": { "persistentVolumeName": desired.volume.metadata.name },
            },
        });
        self.client.create(&VolumeAttachment::path("", ""), &attachment).await.map(drop)
    }

    async fn detach(&self, Detach { attachment, unique_name, is_forced }: &Detach) -> Result<(), ApiError> {
        let node = &*attachment.spec.node_name;
        if *is_forced {
            tracing::warn!(
                node,
                volume = &**unique_name,
                "detaching a volume that its node has not unmounted"
            );
        } else if let Some(live) = self.client.find::<Node>(&Node::path("", node)).await?
            && live.status.volumes_in_use.contains(unique_name)
        {
            // The node's event brings the next pass.
            return Ok(());
        }
        let options =
            DeleteOptions { uid: Some(attachment.metadata.uid.clone()), ..DeleteOptions::default() };
        let path = VolumeAttachment::path("", &attachment.metadata.name);
        self.client.delete(&path, &options).await.ignore_not_found().map(drop)
    }

    /// Whether a change of a pod, claim or node can matter.
    fn is_in_use(&self) -> bool {
        !self.attachable.lock().is_empty() || !self.attachments.is_empty()
    }
}

impl Controller for AttachDetach {
    fn watches(&self, resource: &Resource) -> bool {
        ["pods", "nodes", "persistentvolumes", "persistentvolumeclaims"]
            .iter()
            .any(|name| resource.is("", name))
            || ["csidrivers", "volumeattachments"].iter().any(|name| resource.is("storage.k8s.io", name))
    }

    fn on_event(&self, _: &Resource, event: &Event) {
        let is_due = match event.object() {
            Some(Object::PersistentVolume(volume)) => {
                let is_attachable =
                    volume.spec.csi.is_some() || volume.spec.attachable_in_tree_source().is_some();
                let (mut attachable, name) = (self.attachable.lock(), &volume.metadata.name);
                if matches!(event, Event::Deleted(_)) {
                    attachable.remove(name);
                } else if is_attachable {
                    attachable.insert(Arc::clone(name), Arc::clone(volume));
                }
                is_attachable
            }
            Some(Object::VolumeAttachment(_)) => true,
            Some(Object::Node(node)) => !node.status.volumes_attached.is_empty() || self.is_in_use(),
            Some(Object::Pod(pod)) => !pod.claims.is_empty() && pod.node_name.is_some() && self.is_in_use(),
            Some(_) => self.is_in_use(),
            None => false,
        };
        if is_due {
            self.queue.add_after((), PASS_DELAY);
        }
    }

    fn run(&self) -> BoxFuture<'_, ()> {
        Box::pin(self.queue.run(1, |()| self.reconcile()))
    }
}
