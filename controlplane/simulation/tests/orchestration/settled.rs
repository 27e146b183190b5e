//! Checks that the cluster has converged to the desired state.

use std::collections::{BTreeMap, BTreeSet};

use crate::observed::{Observed, Pod, Set};
use crate::user::{DesiredState, DesiredWorkload};

/// What is not as it should be; none if all is.
pub(crate) fn unsettled(observed: &Observed, desired: &DesiredState) -> Option<String> {
    nodes(observed, desired.nodes)
        .or_else(|| owners(observed))
        .or_else(|| deployments(observed, desired))
        .or_else(|| sets(observed, desired))
        .or_else(|| endpoints(observed, desired))
}

/// All nodes are there and ready, and nothing is where it may not be.
fn nodes(observed: &Observed, count: u32) -> Option<String> {
    if observed.nodes.len() != count as usize {
        return Some(format!("there are {} nodes", observed.nodes.len()));
    }
    let is_ill =
        |(key, _): &(String, String)| !["user", "node.kubernetes.io/unschedulable"].contains(&key.as_str());
    if let Some(node) = observed.nodes.values().find(|node| node.taints.iter().any(is_ill)) {
        return Some(format!("{node:?} is not ready"));
    }
    let expels = |name: &String| {
        let node = observed.nodes.get(name);
        node.is_none_or(|node| node.taints.iter().any(|(_, effect)| effect == "NoExecute"))
    };
    let pod = observed.pods.values().find(|pod| !pod.has_ended() && pod.node.as_ref().is_some_and(expels))?;
    Some(format!("{} is still on {:?}", pod.name, pod.node))
}

/// No owner reference dangles.
fn owners(observed: &Observed) -> Option<String> {
    let exists = |owner: &String| observed.sets.contains_key(owner) || observed.others.contains_key(owner);
    let is_gone = |pod: &&Pod| pod.owner.as_ref().is_some_and(|(_, owner)| !exists(owner));
    if let Some(pod) = observed.pods.values().find(is_gone) {
        return Some(format!("the owner of {} is gone", pod.name));
    }
    let is_gone =
        |set: &&Set| set.owner.as_ref().is_some_and(|owner| !observed.deployments.contains_key(owner));
    observed.sets.values().find(is_gone).map(|set| format!("the owner of {} is gone", set.name))
}

fn deployments(observed: &Observed, desired: &DesiredState) -> Option<String> {
    let found: BTreeMap<&String, DesiredWorkload> = observed
        .deployments
        .values()
        .map(|one| (&one.name, DesiredWorkload { replicas: one.replicas, image: one.image.clone() }))
        .collect();
    if !found.iter().map(|(name, desired_workload)| (*name, desired_workload)).eq(&desired.deployments) {
        return Some(format!("{:?} are wanted, and there are {found:?}", desired.deployments));
    }
    for deployment in observed.deployments.values() {
        for set in observed.sets_of(&deployment.uid) {
            let wanted = if set.image == deployment.image { deployment.replicas } else { 0 };
            if set.replicas != wanted {
                return Some(format!("{} is to have {} pods, not {wanted}", set.name, set.replicas));
            }
            if let Some(why) = pods(observed, set) {
                return Some(why);
            }
        }
        let images: Vec<&String> = observed.sets_of(&deployment.uid).map(|set| &set.image).collect();
        if images.iter().filter(|image| **image == &deployment.image).count() != 1 {
            return Some(format!(
                "{} has ReplicaSets with {images:?}, and wants {}",
                deployment.name, deployment.image
            ));
        }
    }
    None
}

fn sets(observed: &Observed, desired: &DesiredState) -> Option<String> {
    let own = || observed.sets.values().filter(|set| set.owner.is_none());
    let found: BTreeMap<&String, DesiredWorkload> = own()
        .map(|one| (&one.name, DesiredWorkload { replicas: one.replicas, image: one.image.clone() }))
        .collect();
    if !found.iter().map(|(name, desired_workload)| (*name, desired_workload)).eq(&desired.sets) {
        return Some(format!("{:?} are wanted, and there are {found:?}", desired.sets));
    }
    own().find_map(|set| pods(observed, set))
}

/// A ReplicaSet has as many pods as it wants, and all are ready.
fn pods(observed: &Observed, set: &Set) -> Option<String> {
    let there: Vec<&Pod> = observed.pods_of(&set.uid).filter(|pod| !pod.has_ended()).collect();
    let ready = there.iter().filter(|pod| pod.ready_since.is_some() && !pod.is_deleting).count();
    let is_right = there.len() as u64 == set.replicas && ready == there.len();
    (!is_right).then(|| {
        let waits = there.iter().find(|pod| pod.ready_since.is_none());
        format!(
            "{} wants {} pods, has {}, and {ready} are ready; {waits:?}",
            set.name,
            set.replicas,
            there.len()
        )
    })
}

/// Each Service has the pods that it selects, and no others.
fn endpoints(observed: &Observed, desired: &DesiredState) -> Option<String> {
    desired.services.iter().find_map(|(service, app)| {
        let slices = observed.slices.values().filter(|slice| slice.service == *service);
        let found: BTreeSet<_> = slices.flat_map(|slice| slice.endpoints.iter().cloned()).collect();
        let selected =
            observed.pods.values().filter(|pod| pod.app == *app && !pod.has_ended() && !pod.ip.is_empty());
        let wanted: BTreeSet<_> =
            selected.map(|pod| (pod.uid.clone(), pod.ip.clone(), pod.ready_since.is_some())).collect();
        (found != wanted).then(|| format!("{service} has {found:?}, and selects {wanted:?}"))
    })
}
