//! The claims, volumes and classes of the cluster, with the choices that are not written yet.
//!
//! # Invariants
//! - A pod is tried only when each of its claims is bound or waits for its first consumer.
//! - An assumed volume is offered to no other claim, and an assumed claim gives all its pods the same choice.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/framework/plugins/volumebinding`.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::hash::Hash;
use std::sync::Arc;

use keelson_client::views::{
    CSIDriver, CSIStorageCapacity, Claim, NamespacedName, Object, PersistentVolume, PersistentVolumeClaim,
    Pod, StorageClass, Uid,
};
use keelson_client::volume::{self, BIND_COMPLETED, Match, SELECTED_NODE};

use crate::plugins::volume_binding::{Candidate, Choice, DelayedClaim, PodVolumes, Provisioning};
use crate::plugins::volume_restrictions::is_exclusive;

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
    classes: HashMap<Arc<str>, Arc<StorageClass>>,
    drivers: HashMap<Arc<str>, Arc<CSIDriver>>,
    capacities: BTreeMap<NamespacedName, Arc<CSIStorageCapacity>>,
    /// The choices of pods that wait for their claims, by the claim's uid.
    assumed: HashMap<Uid, Assumed>,
    /// The volumes among them.
    assumed_volumes: BTreeSet<Arc<str>>,
    /// The number of pods with a node, by the claims that they mount.
    users: HashMap<NamespacedName, usize>,
}

#[derive(Debug)]
struct Assumed {
    volume: Option<Arc<str>>,
    node: Arc<str>,
    /// The number of pods that rely on it.
    pods: usize,
}

/// The pods whose needs an event may have changed.
#[derive(Debug, Default)]
pub(crate) struct Affected {
    /// Those of these claims.
    pub(crate) claims: Vec<NamespacedName>,
    /// Whether claims may have new choices.
    pub(crate) has_more: bool,
}

impl Volumes {
    /// Takes an object of storage as it is now, or removes it.
    pub(crate) fn on_event(&mut self, object: &Object, is_present: bool) -> Affected {
        let name = Arc::clone(&object.metadata().name);
        match object {
            Object::PersistentVolumeClaim(claim) => {
                set(&mut self.claims, claim.metadata.key(), claim, is_present);
                return Affected { claims: vec![claim.metadata.key()], has_more: false };
            }
            Object::PersistentVolume(volume) => {
                let old = set(&mut self.volumes, name, volume, is_present);
                old.iter().for_each(|old| self.index(old, false));
                self.index(volume, is_present);
                let claims = old.iter().chain([volume]).filter_map(|volume| volume.claim_key()).collect();
                return Affected { claims, has_more: is_present && volume.spec.claim_ref.is_none() };
            }
            Object::StorageClass(class) => drop(set(&mut self.classes, name, class, is_present)),
            Object::CSIDriver(driver) => drop(set(&mut self.drivers, name, driver, is_present)),
            Object::CSIStorageCapacity(capacity) if is_present => {
                self.capacities.insert(capacity.metadata.key(), Arc::clone(capacity));
            }
            Object::CSIStorageCapacity(capacity) => drop(self.capacities.remove(&capacity.metadata.key())),
            _ => return Affected::default(),
        }
        Affected { claims: Vec::new(), has_more: true }
    }

    fn index(&mut self, volume: &PersistentVolume, is_present: bool) {
        let name = &volume.metadata.name;
        match volume.claim_key() {
            Some(claim) => index(&mut self.reserved, claim, name, is_present),
            None => index(&mut self.free, volume.class().into(), name, is_present),
        }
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

    /// The needs of a pod's claims. The cost is linear in the free volumes of the classes of its unbound ones.
    ///
    /// # Errors
    /// Upstream's text for a claim that no node can serve.
    pub(crate) fn of_pod(&self, pod: &Pod) -> Result<PodVolumes, String> {
        let found =
            pod.claims.iter().zip(pod.claim_keys()).map(|(wanted, key)| self.usable(pod, wanted, &key));
        let claims: Vec<&PersistentVolumeClaim> = found.collect::<Result<_, _>>()?;
        let (mut volumes, mut missing) = (PodVolumes::default(), None);
        for (index, claim) in claims.iter().enumerate() {
            // A pod may mount a claim twice.
            if pod.claims[..index].iter().any(|earlier| earlier.name == claim.metadata.name) {
                continue;
            }
            volumes.is_taken |= is_exclusive(claim) && self.users.contains_key(&claim.metadata.key());
            let name = &*claim.spec.volume_name;
            let class = self.classes.get(claim.class().unwrap_or_default());
            if !name.is_empty()
                && (claim.is_bound() || claim.metadata.annotations.get(BIND_COMPLETED).is_some())
            {
                match self.volumes.get(name) {
                    Some(volume) => volumes.bound.extend(volume.required_nodes().cloned()),
                    None => missing = missing.or(Some(name)),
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
        missing.map_or(Ok(volumes), |name| Err(format!("persistentvolume {name:?} not found")))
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

fn index<K: Eq + Hash>(
    index: &mut HashMap<K, BTreeSet<Arc<str>>>,
    key: K,
    name: &Arc<str>,
    is_present: bool,
) {
    if is_present {
        index.entry(key).or_default().insert(Arc::clone(name));
    } else if let Some(names) = index.get_mut(&key) {
        names.remove(name);
        if names.is_empty() {
            index.remove(&key);
        }
    }
}
