//! The decisions of one pass: the attachments to create and delete, the nodes' reports, and the pods' Events.
//!
//! # Invariants
//! - No IO.
//! - A volume without a `Many` access mode has one attachment at most, terminating ones included.
//! - A volume that its node has in use is detached only if the node is out of service, or unhealthy six minutes after the last pod
//!   has gone.
//!
//! Source: k8s.io/kubernetes `pkg/controller/volume/attachdetach/reconciler`.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write;
use std::sync::Arc;
use std::time::Duration;

use aws_lc_rs::digest::{SHA256, digest};
use keelson_client::Clock;
use keelson_client::views::{AttachedVolume, Node, PersistentVolume, Pod, PodPhase, VolumeAttachment};

use super::Caches;

/// On a Node whose kubelet leaves attachments to this controller.
const MANAGED: &str = "volumes.kubernetes.io/controller-managed-attach-detach";
const OUT_OF_SERVICE: &str = "node.kubernetes.io/out-of-service";
/// The beginning of the unique name of a CSI volume; the driver, `^` and the handle follow.
const CSI_PREFIX: &str = "kubernetes.io/csi/";
/// The time for which an unhealthy node may keep a volume mounted.
const UNMOUNT_WAIT_MAX: Duration = Duration::from_secs(6 * 60);
/// The time after which pods learn that the attacher has not answered.
const ATTACH_TIMEOUT: Duration = Duration::from_secs(2 * 60);

/// The attachments that no pod needs, by name: the unique name of the volume, and the uptime at which that was first seen.
pub(super) type Detaching = BTreeMap<Arc<str>, (Box<str>, Duration)>;

/// A volume that pods need on a node.
#[derive(Clone)]
pub(super) struct Desired {
    /// The name of its VolumeAttachment.
    pub(super) attachment: String,
    pub(super) volume: Arc<PersistentVolume>,
    pub(super) driver: Arc<str>,
    pub(super) node: Arc<str>,
    pub(super) pods: Vec<Arc<Pod>>,
    unique_name: Box<str>,
}

/// An attachment to delete.
pub(super) struct Detach {
    pub(super) attachment: Arc<VolumeAttachment>,
    pub(super) unique_name: Box<str>,
    /// Whether the node may still have the volume mounted.
    pub(super) is_forced: bool,
}

/// A `FailedAttachVolume` Event.
pub(super) struct Warning {
    pub(super) pod: Arc<Pod>,
    /// The part that a pod is told once while it holds.
    pub(super) obstacle: String,
    pub(super) message: String,
}

#[derive(Default)]
pub(super) struct Plan {
    /// The new `volumesAttached` of the nodes where it changes.
    pub(super) reports: BTreeMap<Arc<str>, Vec<AttachedVolume>>,
    pub(super) detach: Vec<Detach>,
    pub(super) attach: Vec<Desired>,
    /// The volumes that the reports add.
    pub(super) attached: Vec<Desired>,
    /// The warnings that hold now.
    pub(super) warnings: Vec<Warning>,
    pub(super) detaching: Detaching,
    /// The time until a timeout changes the plan.
    pub(super) again_after: Option<Duration>,
    /// The nodes of each volume that has or gets attachments, by its unique name.
    nodes: BTreeMap<Box<str>, BTreeSet<Arc<str>>>,
    /// The unique names of the volumes that each node may mount.
    usable: BTreeMap<Arc<str>, BTreeSet<Box<str>>>,
}

impl Desired {
    /// A warning for each pod.
    pub(super) fn failures(&self, cause: &str) -> Vec<Warning> {
        failures(&self.volume, &self.pods, cause)
    }
}

impl Plan {
    pub(super) fn new(
        caches: &Caches,
        volumes: &BTreeMap<Arc<str>, Arc<PersistentVolume>>,
        attachments: &[Arc<VolumeAttachment>],
        detaching: &Detaching,
        clock: &dyn Clock,
    ) -> Plan {
        let mut plan = Plan::default();
        let desired = plan.desired(caches, volumes);
        for attachment in attachments {
            let (name, node_name) = (&attachment.metadata.name, &attachment.spec.node_name);
            let node = caches.nodes.get("", node_name);
            let volume = volumes.get(&*attachment.spec.source.persistent_volume_name);
            let known = detaching.get(name);
            let Some(unique_name) = unique_name_of(attachment, volume, node.as_deref(), known) else {
                continue;
            };
            plan.nodes.entry(unique_name.clone()).or_default().insert(Arc::clone(node_name));
            if attachment.metadata.is_deleting() {
                continue;
            }
            let stays = match desired.get(&**name) {
                Some(desired) => {
                    plan.follow(attachment, desired, node.as_deref(), clock);
                    true
                }
                None => {
                    let since = known.map_or(clock.uptime(), |(_, since)| *since);
                    plan.detaching.insert(Arc::clone(name), (unique_name.clone(), since));
                    !plan.try_detach(attachment, &unique_name, node.as_deref(), clock.uptime() - since)
                }
            };
            if stays && attachment.status.attached {
                plan.usable.entry(Arc::clone(node_name)).or_default().insert(unique_name);
            }
        }
        let existing: BTreeSet<&str> = attachments.iter().map(|held| &*held.metadata.name).collect();
        let is_missing = |one: &&Desired| {
            !existing.contains(&*one.attachment) && caches.nodes.get("", &one.node).is_some()
        };
        desired.values().filter(is_missing).for_each(|missing| plan.try_attach(missing, &desired));
        caches.nodes.list().iter().filter(|node| is_managed(node)).for_each(|node| plan.report(node));
        plan
    }

    /// The attachments that pods need, by name.
    fn desired(
        &mut self,
        caches: &Caches,
        volumes: &BTreeMap<Arc<str>, Arc<PersistentVolume>>,
    ) -> BTreeMap<String, Desired> {
        let mut desired = BTreeMap::new();
        for volume in volumes.values() {
            let pods = pods_of(caches, volume);
            let (Some(csi), Some(unique_name)) = (&volume.spec.csi, unique_name(volume)) else {
                let source = volume.spec.attachable_in_tree_source().unwrap_or_default();
                let cause = format!(
                    "the in-tree volume type spec.{source} is not supported: use a volume with spec.csi, or run \
                     kube-controller-manager"
                );
                self.warnings.extend(failures(volume, &pods, &cause));
                continue;
            };
            if caches
                .drivers
                .get("", &csi.driver)
                .is_some_and(|driver| driver.spec.attach_required == Some(false))
            {
                continue;
            }
            for pod in pods {
                let Some(node) = pod.node_name.clone() else { continue };
                let attachment = attachment_name(&csi.driver, &csi.volume_handle, &node);
                let new = || Desired {
                    attachment: attachment.clone(),
                    volume: Arc::clone(volume),
                    driver: Arc::clone(&csi.driver),
                    node,
                    pods: Vec::new(),
                    unique_name: unique_name.clone(),
                };
                desired.entry(attachment.clone()).or_insert_with(new).pods.push(pod);
            }
        }
        desired
    }

    /// Tells the pods of an attachment about its progress.
    fn follow(
        &mut self,
        attachment: &VolumeAttachment,
        desired: &Desired,
        node: Option<&Node>,
        clock: &dyn Clock,
    ) {
        if attachment.status.attached {
            let is_reported = |node: &Node| {
                node.status.volumes_attached.iter().any(|held| held.name == desired.unique_name)
            };
            if node.is_some_and(|node| !is_reported(node)) {
                self.attached.push(desired.clone());
            }
        } else if let Some(error) = &attachment.status.attach_error {
            self.warnings.extend(desired.failures(&error.message));
        } else if let (Some(created), Some(csi)) =
            (attachment.metadata.creation_timestamp, &desired.volume.spec.csi)
        {
            let left = (created + ATTACH_TIMEOUT).since(clock.now());
            if left.is_zero() {
                let (driver, handle) = (&csi.driver, &csi.volume_handle);
                let cause = format!(
                    "timed out waiting for external-attacher of {driver} CSI driver to attach volume {handle}"
                );
                self.warnings.extend(desired.failures(&cause));
            } else {
                self.wake_after(left);
            }
        }
    }

    /// Detaches a volume that no pod has needed for some time, unless its node may still use it. Returns whether it does.
    fn try_detach(
        &mut self,
        attachment: &Arc<VolumeAttachment>,
        unique_name: &str,
        node: Option<&Node>,
        waited: Duration,
    ) -> bool {
        // A deleted Node no longer tells, and its machine may still run.
        let is_in_use =
            node.is_none_or(|node| node.status.volumes_in_use.iter().any(|name| **name == *unique_name));
        let is_lost = waited >= UNMOUNT_WAIT_MAX && !node.is_some_and(Node::is_ready);
        let is_out_of_service = node.is_some_and(|node| node.taint(OUT_OF_SERVICE).is_some());
        if is_in_use && !is_lost && !is_out_of_service {
            if waited < UNMOUNT_WAIT_MAX {
                self.wake_after(UNMOUNT_WAIT_MAX - waited);
            }
            return false;
        }
        let (attachment, unique_name) = (Arc::clone(attachment), unique_name.into());
        self.detach.push(Detach { attachment, unique_name, is_forced: is_in_use });
        true
    }

    /// Attaches a volume, unless another node has it exclusively.
    fn try_attach(&mut self, missing: &Desired, desired: &BTreeMap<String, Desired>) {
        let nodes = self.nodes.entry(missing.unique_name.clone()).or_default();
        if nodes.is_empty() || missing.volume.spec.access_modes.iter().any(|mode| mode.ends_with("Many")) {
            nodes.insert(Arc::clone(&missing.node));
            return self.attach.push(missing.clone());
        }
        let holders = desired
            .values()
            .filter(|one| one.unique_name == missing.unique_name && nodes.contains(&one.node));
        let users: Vec<&Arc<Pod>> = holders.flat_map(|one| &one.pods).collect();
        for pod in &missing.pods {
            let obstacle = format!("Waiting for detach for volume {:?}", missing.volume.metadata.name);
            let message = format!("{obstacle} {}", users_as_seen_by(pod, &users));
            self.warnings.push(Warning { pod: Arc::clone(pod), obstacle, message });
        }
    }

    /// Brings a node's `volumesAttached` in line; entries of other plugins stay.
    fn report(&mut self, node: &Node) {
        let mut usable = self.usable.remove(&node.metadata.name).unwrap_or_default();
        let mut wanted = node.status.volumes_attached.to_vec();
        wanted.retain(|held| !held.name.starts_with(CSI_PREFIX) || usable.remove(&held.name));
        wanted.extend(usable.into_iter().map(|name| AttachedVolume { name, device_path: Box::default() }));
        if *wanted != *node.status.volumes_attached {
            self.reports.insert(Arc::clone(&node.metadata.name), wanted);
        }
    }

    fn wake_after(&mut self, time: Duration) {
        self.again_after = Some(self.again_after.map_or(time, |held| held.min(time)));
    }
}

fn is_managed(node: &Node) -> bool {
    node.metadata.annotations.get(MANAGED).is_some()
}

/// The pods that need a volume on their node. Those of a deleted Node keep what is attached.
fn pods_of(caches: &Caches, volume: &PersistentVolume) -> Vec<Arc<Pod>> {
    let claim = volume.spec.claim_ref.as_ref().and_then(|wanted| {
        let claim = caches.claims.get(&wanted.namespace, &wanted.name)?;
        let is_its = claim.metadata.uid == wanted.uid && *claim.spec.volume_name == *volume.metadata.name;
        (is_its && claim.is_bound()).then_some(claim)
    });
    let Some(claim) = claim else { return Vec::new() };
    let mut pods = caches.pods.using_claim(&claim.metadata.namespace, &claim.metadata.name);
    pods.retain(|pod| {
        let is_owner = claim.metadata.controller().is_some_and(|owner| owner.uid == pod.metadata.uid);
        let never_starts = pod.metadata.is_deleting() && pod.status.phase == PodPhase::Pending;
        !pod.is_terminal()
            && !never_starts
            && pod
                .claims
                .iter()
                .any(|held| held.name == claim.metadata.name && (is_owner || !held.is_ephemeral))
            && pod
                .node_name
                .as_ref()
                .is_some_and(|node| caches.nodes.get("", node).is_none_or(|node| is_managed(&node)))
    });
    pods
}

fn failures(volume: &PersistentVolume, pods: &[Arc<Pod>], cause: &str) -> Vec<Warning> {
    let message = format!("AttachVolume.Attach failed for volume {:?} : {cause}", volume.metadata.name);
    pods.iter()
        .map(|pod| Warning { pod: Arc::clone(pod), obstacle: message.clone(), message: message.clone() })
        .collect()
}

/// The pods that hold a volume; those of other namespaces are only counted.
fn users_as_seen_by(pod: &Pod, users: &[&Arc<Pod>]) -> String {
    let near = users.iter().filter(|user| user.metadata.namespace == pod.metadata.namespace);
    let mut names: Vec<&str> = near.map(|user| &*user.metadata.name).collect();
    names.sort_unstable();
    let used = "Volume is already used by";
    match (names.join(", ").as_str(), users.len() - names.len()) {
        ("", 0) => "Volume is already exclusively attached to one node, waiting on detach before it can be attached to \
                    another node"
            .to_owned(),
        ("", far) => format!("{used} {far} pod(s) in different namespaces"),
        (names, 0) => format!("{used} pod(s) {names}"),
        (names, far) => format!("{used} pod(s) {names} and {far} pod(s) in different namespaces"),
    }
}

/// The name of a CSI volume in a node's status.
fn unique_name(volume: &PersistentVolume) -> Option<Box<str>> {
    volume.spec.csi.as_ref().map(|csi| format!("{CSI_PREFIX}{}^{}", csi.driver, csi.volume_handle).into())
}

/// The unique name of an attachment's volume; none if the attachment is not of this controller's making. The PersistentVolume
/// may be gone, and then the previous pass or the node's status has the name.
fn unique_name_of(
    attachment: &VolumeAttachment,
    volume: Option<&Arc<PersistentVolume>>,
    node: Option<&Node>,
    known: Option<&(Box<str>, Duration)>,
) -> Option<Box<str>> {
    let reported =
        node.into_iter().flat_map(|node| &node.status.volumes_attached).map(|held| held.name.clone());
    let own = volume.and_then(|volume| unique_name(volume)).into_iter();
    own.chain(known.map(|(name, _)| name.clone())).chain(reported).find(|name| {
        let parts = name.strip_prefix(CSI_PREFIX).and_then(|name| name.split_once('^'));
        parts.is_some_and(|(driver, handle)| {
            *attachment_name(driver, handle, &attachment.spec.node_name) == *attachment.metadata.name
        })
    })
}

/// The name under which a kubelet looks for an attachment.
fn attachment_name(driver: &str, handle: &str, node: &str) -> String {
    let mut name = "csi-".to_owned();
    for byte in digest(&SHA256, format!("{handle}{driver}{node}").as_bytes()).as_ref() {
        write!(name, "{byte:02x}").expect("writing to a string");
    }
    name
}
