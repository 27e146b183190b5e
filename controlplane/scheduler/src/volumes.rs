//! The claims, volumes and classes of the cluster, with the choices that are not written yet.
//!
//! # Invariants
//! - A pod is tried only when each of its claims is bound or waits for its first consumer.
//! - An assumed volume is offered to no other claim, and an assumed claim gives all its pods the same choice.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/framework/plugins/volumebinding`.

mod attachable;
pub(crate) mod migration;

use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hash;
use std::sync::Arc;

use keelson_client::views::{
    CSIDriver, CSIStorageCapacity, Claim, NamespacedName, Object, PersistentVolume, PersistentVolumeClaim,
    Pod, StorageClass, Uid,
};
use keelson_client::volume::{self, BIND_COMPLETED, Match, SELECTED_NODE};

use crate::hash::HashMap;
use crate::plugins::volume_binding::{
    BoundVolume, Candidate, Choice, DelayedClaim, PodVolumes, Provisioning,
};
use crate::plugins::volume_restrictions::{claims_used, is_exclusive, is_restricted};
use crate::plugins::{Plugin, volume_zone};
use crate::profile::Profile;
use attachable::Attachable;
pub(crate) use attachable::{Handle, VolumeId};

/// The provisioner of classes whose volumes are made by hand.
const NO_PROVISIONER: &str = "kubernetes.io/no-provisioner";

/// The scheduler's choice for a claim that waits for its first consumer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClaimBinding {
    /// The claim.
    pub claim: Arc<PersistentVolumeClaim>,
    /// The volume to reserve for it; none if one is to be provisioned for the pod's node.
    pub volume: Option<Arc<str>>,
}

#[derive(Debug, Default)]
pub(crate) struct Volumes {
    claims: HashMap<NamespacedName, Arc<PersistentVolumeClaim>>,
    volumes: HashMap<Arc<str>, Arc<PersistentVolume>>,
    /// Volumes without a `claimRef`, by class.
    free: HashMap<Arc<str>, BTreeSet<Arc<str>>>,
    /// The others, by their `claimRef`.
    reserved: HashMap<NamespacedName, BTreeSet<Arc<str>>>,
    /// Claims by their `volumeName`.
    by_volume: HashMap<Box<str>, BTreeSet<NamespacedName>>,
    classes: HashMap<Arc<str>, Arc<StorageClass>>,
    drivers: HashMap<Arc<str>, Arc<CSIDriver>>,
    capacities: BTreeMap<NamespacedName, Arc<CSIStorageCapacity>>,
    /// The choices of pods that wait for their claims, by the claim's uid.
    assumed: HashMap<Uid, Assumed>,
    /// The volumes among them.
    assumed_volumes: BTreeSet<Arc<str>>,
    /// The number of pods with a node, by the claims that they mount.
    users: HashMap<NamespacedName, usize>,
    attachable: Attachable,
}

#[derive(Debug)]
struct Assumed {
    volume: Option<Arc<str>>,
    node: Arc<str>,
    /// The number of pods that rely on it.
    pods: usize,
}

/// The pods whose needs an event may have changed, and the nodes whose room for volumes.
#[derive(Debug, Default)]
pub(crate) struct Affected {
    /// Those of these claims.
    pub(crate) claims: Vec<NamespacedName>,
    /// Whether claims may have new choices.
    pub(crate) has_more: bool,
    /// The names of nodes whose drivers or attachments have changed.
    pub(crate) nodes: Vec<Arc<str>>,
    /// Claims that count as another volume than before, on the nodes of their pods.
    pub(crate) recounted: Vec<NamespacedName>,
    /// Whether the volumes or the drivers of any node may count differently.
    pub(crate) has_all_nodes: bool,
}

impl Volumes {
    /// Takes a pod or an object of storage as it is now, or removes it.
    pub(crate) fn on_event(&mut self, object: &Object, is_present: bool) -> Affected {
        let name = || Arc::clone(&object.metadata().name);
        let has_all_nodes = match object {
            Object::Pod(pod) => return self.on_pod(pod, is_present),
            Object::PersistentVolumeClaim(claim) => return self.on_claim(claim, is_present),
            Object::PersistentVolume(volume) => return self.on_volume(volume, is_present),
            Object::CSINode(node) => return self.on_csi_node(node, is_present),
            Object::VolumeAttachment(attachment) => return self.on_attachment(attachment, is_present),
            Object::StorageClass(class) => {
                let old = set(&mut self.classes, name(), class, is_present);
                old.as_ref().map(|old| &old.provisioner) != is_present.then_some(&class.provisioner)
            }
            Object::CSIDriver(driver) => {
                let was_required = self.must_be_installed(&driver.metadata.name);
                set(&mut self.drivers, name(), driver, is_present);
                was_required != self.must_be_installed(&driver.metadata.name)
            }
            Object::CSIStorageCapacity(capacity) => {
                match is_present {
                    true => self.capacities.insert(capacity.metadata.key(), Arc::clone(capacity)),
                    false => self.capacities.remove(&capacity.metadata.key()),
                };
                false
            }
            _ => return Affected::default(),
        };
        Affected { has_more: true, has_all_nodes, ..Affected::default() }
    }

    fn on_claim(&mut self, claim: &Arc<PersistentVolumeClaim>, is_present: bool) -> Affected {
        let key = claim.metadata.key();
        let old = set(&mut self.claims, key.clone(), claim, is_present);
        let (old, new) = (old.as_deref(), is_present.then_some(&**claim));
        let mut affected = Affected { claims: vec![key.clone()], ..Affected::default() };
        if old.and_then(|old| self.id_of(old)) != new.and_then(|new| self.id_of(new)) {
            affected.recounted.push(key.clone());
        }
        for (claim, is_present) in [(old, false), (new, true)] {
            let volume = claim.map(|claim| &claim.spec.volume_name).filter(|name| !name.is_empty());
            let Some(volume) = volume else { continue };
            // The second claim makes the volume a shared one.
            if index(&mut self.by_volume, volume.clone(), &key, is_present) == Some(2) && is_present {
                affected.claims.extend(self.claims_of(volume).cloned());
            }
        }
        affected
    }

    fn on_volume(&mut self, volume: &Arc<PersistentVolume>, is_present: bool) -> Affected {
        let name = &volume.metadata.name;
        let old = set(&mut self.volumes, Arc::clone(name), volume, is_present);
        old.iter().for_each(|old| self.index(old, false));
        self.index(volume, is_present);
        let reserved = old.iter().chain([volume]).filter_map(|volume| volume.claim_key());
        let claims: BTreeSet<NamespacedName> = reserved.chain(self.claims_of(name).cloned()).collect();
        let mut affected = Affected {
            claims: claims.into_iter().collect(),
            has_more: is_present && volume.spec.claim_ref.is_none(),
            ..Affected::default()
        };
        self.on_source(name, [old.as_deref(), is_present.then_some(volume)], &mut affected);
        affected
    }

    /// The claims whose `volumeName` names a volume.
    fn claims_of(&self, volume: &str) -> impl Iterator<Item = &NamespacedName> + use<'_> {
        self.by_volume.get(volume).into_iter().flatten()
    }

    fn index(&mut self, volume: &PersistentVolume, is_present: bool) {
        let name = &volume.metadata.name;
        match volume.claim_key() {
            Some(claim) => index(&mut self.reserved, claim, name, is_present),
            None => index(&mut self.free, volume.class().into(), name, is_present),
        };
    }

    pub(crate) fn claim(&self, key: &NamespacedName) -> Option<&Arc<PersistentVolumeClaim>> {
        self.claims.get(key)
    }

    pub(crate) fn volume(&self, name: &str) -> Option<&Arc<PersistentVolume>> {
        self.volumes.get(name)
    }

    /// Counts a pod with a node among the users of its claims.
    pub(crate) fn add_user(&mut self, claims: &[NamespacedName]) {
        claims.iter().for_each(|claim| *self.users.entry(claim.clone()).or_default() += 1);
    }

    /// The reverse of [`Self::add_user`].
    pub(crate) fn remove_user(&mut self, claims: &[NamespacedName]) {
        for claim in claims {
            let users = self.users.get_mut(claim).expect("the claims of a pod are counted");
            *users -= 1;
            if *users == 0 {
                self.users.remove(claim);
            }
        }
    }

    /// The needs of a pod's claims and disks, for the plugins of a profile. The cost is linear in the free volumes of the
    /// classes of its unbound claims.
    ///
    /// # Errors
    /// Upstream's text for a claim that no node can serve, from the first plugin that finds one.
    pub(crate) fn needs(&self, pod: &Pod, profile: &Profile) -> Result<PodVolumes, String> {
        let mut volumes = PodVolumes::default();
        if pod.claims.is_empty() && pod.spec.disks.is_empty() {
            return Ok(volumes);
        }
        for plugin in &profile.filters {
            match plugin {
                Plugin::VolumeRestrictions => self.restrictions(pod, &mut volumes)?,
                Plugin::VolumeBinding => self.bindings(pod, &mut volumes)?,
                Plugin::VolumeZone => self.zones(pod, &mut volumes)?,
                _ => {}
            }
        }
        // This plugin looks at the claims only in its filter, after the prefilters of the others.
        if profile.filters.contains(&Plugin::NodeVolumeLimits) {
            let claim = |key: NamespacedName| {
                self.found(&key).map_err(|cause| format!("looking up PVC {key}: {cause}"))
            };
            let claims: Vec<_> = pod.claim_keys().map(claim).collect::<Result<_, _>>()?;
            volumes.drivers = self.by_driver(pod, &claims);
        }
        if !volumes.delayed.is_empty() {
            volumes.shape = Some(profile.volume_binding.shape.clone());
            volumes.bind_timeout = profile.volume_binding.bind_timeout;
        }
        Ok(volumes)
    }

    fn found(&self, key: &NamespacedName) -> Result<&PersistentVolumeClaim, String> {
        let claim = self.claims.get(key).map(|claim| &**claim);
        claim.ok_or_else(|| format!("persistentvolumeclaim {:?} not found", key.name))
    }

    /// The prefilter of VolumeRestrictions.
    fn restrictions(&self, pod: &Pod, volumes: &mut PodVolumes) -> Result<(), String> {
        volumes.disks = pod.spec.disks.iter().filter(|disk| is_restricted(disk)).cloned().collect();
        for key in claims_used(pod) {
            if is_exclusive(self.found(&key)?) && !volumes.exclusive.contains(&key) {
                volumes.exclusive.push(key);
            }
        }
        volumes.taken = volumes.exclusive.iter().filter(|claim| self.users.contains_key(claim)).count();
        // Upstream then skips the filter, so nominated pods do not count either. Without the names the pod shares its class.
        if volumes.taken == 0 && volumes.disks.is_empty() {
            volumes.exclusive.clear();
        }
        Ok(())
    }

    /// The prefilter of VolumeBinding.
    fn bindings(&self, pod: &Pod, volumes: &mut PodVolumes) -> Result<(), String> {
        let found =
            pod.claims.iter().zip(pod.claim_keys()).map(|(wanted, key)| self.usable(pod, wanted, &key));
        let claims: Vec<&PersistentVolumeClaim> = found.collect::<Result<_, _>>()?;
        for (index, claim) in claims.iter().enumerate() {
            // A pod may mount a claim twice.
            if pod.claims[..index].iter().any(|earlier| earlier.name == claim.metadata.name) {
                continue;
            }
            let name = &*claim.spec.volume_name;
            let class = self.classes.get(claim.class().unwrap_or_default());
            if !name.is_empty()
                && (claim.is_bound() || claim.metadata.annotations.get(BIND_COMPLETED).is_some())
            {
                match self.volumes.get(name) {
                    // The filter stops at a missing volume.
                    _ if volumes.lacks_volume => {}
                    Some(volume) => volumes.bound.extend(BoundVolume::of(volume)),
                    None => volumes.lacks_volume = true,
                }
            } else if let Some(class) =
                class.filter(|class| class.waits_for_first_consumer() && name.is_empty())
            {
                volumes.delayed.push(self.delayed(index, claim, class));
            } else {
                return Err("pod has unbound immediate PersistentVolumeClaims".to_owned());
            }
        }
        volumes.delayed.sort_by_key(|claim| claim.request);
        Ok(())
    }

    /// The prefilter of VolumeZone, which skips ephemeral volumes.
    fn zones(&self, pod: &Pod, volumes: &mut PodVolumes) -> Result<(), String> {
        for key in claims_used(pod) {
            let claim = self.found(&key)?;
            let (name, class) = (&*claim.spec.volume_name, claim.class().unwrap_or_default());
            if !name.is_empty() {
                let volume =
                    self.volumes.get(name).ok_or_else(|| format!("persistentvolume {name:?} not found"))?;
                volumes.zones.extend(volume_zone::topologies(volume));
                continue;
            }
            return Err(match self.classes.get(class) {
                Some(class) if class.waits_for_first_consumer() => continue,
                Some(_) => "PersistentVolume had no name".to_owned(),
                None if class.is_empty() => {
                    "PersistentVolumeClaim had no pv name and storageClass name".to_owned()
                }
                None => format!("storageclass.storage.k8s.io {class:?} not found"),
            });
        }
        volumes.zones.sort();
        volumes.zones.dedup();
        Ok(())
    }

    fn usable(
        &self,
        pod: &Pod,
        wanted: &Claim,
        key: &NamespacedName,
    ) -> Result<&PersistentVolumeClaim, String> {
        let name = &wanted.name;
        let Some(claim) = self.claims.get(key) else {
            return Err(match wanted.is_ephemeral {
                true => format!(
                    "waiting for ephemeral volume controller to create the persistentvolumeclaim {name:?}"
                ),
                false => format!("persistentvolumeclaim {name:?} not found"),
            });
        };
        if &*claim.status.phase == "Lost" {
            let volume = &claim.spec.volume_name;
            Err(format!("persistentvolumeclaim {name:?} bound to non-existent persistentvolume {volume:?}"))
        } else if claim.metadata.is_deleting() {
            Err(format!("persistentvolumeclaim {name:?} is being deleted"))
        } else if wanted.is_ephemeral
            && claim.metadata.controller().is_none_or(|owner| owner.uid != pod.metadata.uid)
        {
            Err(format!("PVC {key} was not created for pod {} (pod is not owner)", pod.metadata.key()))
        } else {
            Ok(claim)
        }
    }

    fn delayed(&self, index: usize, claim: &PersistentVolumeClaim, class: &StorageClass) -> DelayedClaim {
        let assumed = self.assumed.get(&claim.metadata.uid);
        let assumed_node =
            assumed.filter(|assumed| assumed.volume.is_none()).map(|assumed| Arc::clone(&assumed.node));
        let selected_node =
            assumed_node.or_else(|| claim.metadata.annotations.get(SELECTED_NODE).map(Arc::from));
        let suiting = |names: Option<&BTreeSet<Arc<str>>>, wanted: Match| -> Vec<&Arc<PersistentVolume>> {
            let volumes = names.into_iter().flatten().filter_map(|name| self.volumes.get(name));
            volumes.filter(|volume| volume::matches(volume, claim) == Some(wanted)).collect()
        };
        let mut reserved = match assumed.and_then(|assumed| assumed.volume.as_ref()) {
            Some(name) => self.volumes.get(name).into_iter().collect(),
            None => suiting(self.reserved.get(&claim.metadata.key()), Match::Reserved),
        };
        reserved.truncate(1);
        // The binder takes a reserved volume whatever the node, so no other is an alternative.
        let is_reserved = selected_node.is_none() && !reserved.is_empty();
        let mut volumes = match &selected_node {
            Some(_) => Vec::new(),
            None if is_reserved => reserved,
            None => {
                let mut free = suiting(self.free.get(&class.metadata.name), Match::Available);
                free.retain(|volume| !self.assumed_volumes.contains(&volume.metadata.name));
                free
            }
        };
        volumes.sort_by_key(|volume| volume.capacity());
        let candidate = |volume: &Arc<PersistentVolume>| Candidate {
            name: Arc::clone(&volume.metadata.name),
            capacity: volume.capacity(),
            nodes: volume.required_nodes().cloned(),
        };
        DelayedClaim {
            index,
            class: Arc::clone(&class.metadata.name),
            request: claim.request(),
            selected_node,
            candidates: volumes.into_iter().map(candidate).collect(),
            provisioning: self.provisioning(class, claim.request()).filter(|_| !is_reserved),
        }
    }

    fn provisioning(&self, class: &StorageClass, request: i64) -> Option<Provisioning> {
        if matches!(&*class.provisioner, "" | NO_PROVISIONER) {
            return None;
        }
        let space = |one: &Arc<CSIStorageCapacity>| {
            let is_enough = one.maximum_volume_size.or(one.capacity)? >= request;
            let nodes = one
                .node_topology
                .as_ref()
                .filter(|_| is_enough && one.storage_class_name == class.metadata.name)?;
            Some((Arc::clone(nodes), one.capacity.unwrap_or_default()))
        };
        let publishes =
            self.drivers.get(&*class.provisioner).is_some_and(|driver| driver.spec.storage_capacity);
        let spaces = publishes.then(|| self.capacities.values().filter_map(space).collect());
        Some(Provisioning { topologies: class.allowed_topologies.clone(), spaces })
    }

    /// Holds the choices for a pod's claims, until [`Self::forget`].
    pub(crate) fn assume(
        &mut self,
        pod: &Pod,
        node: &Arc<str>,
        chosen: &[(&DelayedClaim, Choice<'_>)],
    ) -> Vec<ClaimBinding> {
        let assume = |(delayed, choice): &(&DelayedClaim, Choice<'_>)| {
            let key = pod.claim_keys().nth(delayed.index).expect("a delayed claim is one of the pod's");
            let claim = Arc::clone(self.claims.get(&key).expect("the pod's needs are current"));
            let volume = match choice {
                Choice::Existing(volume) => Some(Arc::clone(&volume.name)),
                Choice::Provisioned(_) => None,
            };
            let new = || Assumed { volume: volume.clone(), node: Arc::clone(node), pods: 0 };
            let assumed = self.assumed.entry(claim.metadata.uid.clone()).or_insert_with(new);
            assumed.pods += 1;
            self.assumed_volumes.extend(assumed.volume.clone());
            ClaimBinding { claim, volume }
        };
        chosen.iter().map(assume).collect()
    }

    /// Drops the choices of a pod: the watch has shown them by now, or they have failed.
    pub(crate) fn forget(&mut self, bindings: &[ClaimBinding]) -> Affected {
        let mut affected = Affected::default();
        for ClaimBinding { claim, .. } in bindings {
            let assumed =
                self.assumed.get_mut(&claim.metadata.uid).expect("a choice is assumed until it is forgotten");
            assumed.pods -= 1;
            if assumed.pods > 0 {
                continue;
            }
            if let Some(name) = self.assumed.remove(&claim.metadata.uid).and_then(|assumed| assumed.volume) {
                self.assumed_volumes.remove(&name);
                affected.has_more |=
                    self.volumes.get(&name).is_some_and(|volume| volume.spec.claim_ref.is_none());
            }
            affected.claims.push(claim.metadata.key());
        }
        affected
    }
}

/// Stores or removes an object; returns the previous one.
fn set<K: Eq + Hash, V>(
    all: &mut HashMap<K, Arc<V>>,
    key: K,
    object: &Arc<V>,
    is_present: bool,
) -> Option<Arc<V>> {
    if is_present { all.insert(key, Arc::clone(object)) } else { all.remove(&key) }
}

/// Adds or removes a member of a key's set; returns the new size of the set, or none if nothing changed.
fn index<K: Eq + Hash, V: Ord + Clone>(
    index: &mut HashMap<K, BTreeSet<V>>,
    key: K,
    member: &V,
    is_present: bool,
) -> Option<usize> {
    if is_present {
        let members = index.entry(key).or_default();
        return members.insert(member.clone()).then_some(members.len());
    }
    let members = index.get_mut(&key)?;
    let size = members.remove(member).then_some(members.len());
    if members.is_empty() {
        index.remove(&key);
    }
    size
}
