//! A rollout stays within surge and unavailability.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Invariant, OLD, Recent};
use crate::observed::{Change, Deployment, Object, Observed, Pod, Set};

/// Only the controller's decisions are checked: pods lost otherwise, as with a dying node, count as still there.
#[derive(Default)]
pub(super) struct RolloutWithinLimits {
    /// As each Deployment was lately, by uid.
    deployments: BTreeMap<String, Recent<Deployment>>,
    /// When each pod was ready last, by ReplicaSet and uid.
    ready: BTreeMap<(String, String), Option<Duration>>,
}

impl Invariant for RolloutWithinLimits {
    fn name(&self) -> &'static str {
        "rollout within limits"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let Change { at, before, after, .. } = change;
        match (before, after) {
            (before, Some(Object::Pod(pod))) => {
                let was_ready = matches!(before, Some(Object::Pod(before)) if before.ready_since.is_some());
                if let Some((_, owner)) = &pod.owner
                    && (was_ready || pod.ready_since.is_some())
                {
                    let since = pod.ready_since.is_none().then_some(*at);
                    self.ready.insert((owner.clone(), pod.uid.clone()), since);
                }
            }
            (Some(Object::Pod(Pod { owner: Some((_, owner)), uid, .. })), None) => {
                if let Some(last) = self.ready.get_mut(&(owner.clone(), uid.clone())) {
                    last.get_or_insert(*at);
                }
            }
            (_, Some(Object::Deployment(deployment))) => {
                self.deployments.entry(deployment.uid.clone()).or_default().set(*at, deployment.clone());
            }
            (before, Some(Object::Set(set))) => {
                let size = match before {
                    Some(Object::Set(before)) => before.replicas,
                    _ => 0,
                };
                return self.check_size(observed, set, size, *at);
            }
            _ => {}
        }
        Ok(())
    }
}

impl RolloutWithinLimits {
    fn check_size(&self, observed: &Observed, set: &Set, size: u64, now: Duration) -> Result<(), String> {
        let Some(owner) = &set.owner else { return Ok(()) };
        let Some(deployment) = self.deployments.get(owner) else { return Ok(()) };
        let sets: Vec<&Set> = observed.sets_of(owner).collect();
        let describe = || {
            let sizes = sets.iter().map(|set| (&set.name, set.replicas, self.available(set, now)));
            format!(
                "{} from {size} to {}: {:?} of {deployment:?}",
                set.name,
                set.replicas,
                sizes.collect::<Vec<_>>()
            )
        };
        let total: u64 = sets.iter().map(|set| set.replicas).sum();
        let most = deployment.values(now).map(|one| one.replicas + one.surge).max().unwrap_or_default();
        if set.replicas > size && total > most {
            return Err(format!("{total} are wanted, {most} allowed; {}", describe()));
        }
        // How a new size is shared out has nothing to do with who is available.
        let mut sizes: Vec<u64> = deployment.values(now).map(|one| one.replicas).collect();
        sizes.dedup();
        let is_rolling = deployment.values(now).all(|one| one.is_rolling);
        let ([replicas], true) = (&sizes[..], is_rolling) else { return Ok(()) };
        let unavailable = deployment.values(now).map(|one| one.unavailable).max().unwrap_or_default();
        let least = replicas.saturating_sub(unavailable);
        let left: u64 = sets.iter().map(|set| self.available(set, now).min(set.replicas)).sum();
        let taken = self.available(set, now).min(size) > self.available(set, now).min(set.replicas);
        if taken && left < least {
            return Err(format!("{left} are left available, and {least} have to be; {}", describe()));
        }
        Ok(())
    }

    /// How many pods of a ReplicaSet are ready, or were not long ago.
    fn available(&self, set: &Set, now: Duration) -> u64 {
        let of_set = (set.uid.clone(), String::new())..(format!("{}~", set.uid), String::new());
        self.ready.range(of_set).filter(|(_, last)| last.is_none_or(|last| last + OLD >= now)).count() as u64
    }
}
