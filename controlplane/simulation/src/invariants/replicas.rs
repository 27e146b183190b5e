//! A ReplicaSet never gets a surplus pod, despite leader changes and late watches.

use std::collections::BTreeMap;

use super::{Invariant, Recent};
use crate::observed::{Change, Object, Observed};

#[derive(Default)]
pub(super) struct NoPodTooMany {
    /// How many each has wanted lately, by uid.
    wanted: BTreeMap<String, Recent<u64>>,
}

impl Invariant for NoPodTooMany {
    fn name(&self) -> &'static str {
        "no pod too many"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let Change { at, before, after, .. } = change;
        let pod = match (before, after) {
            (_, Some(Object::Set(set))) => {
                self.wanted.entry(set.uid.clone()).or_default().set(*at, set.replicas);
                return Ok(());
            }
            (None, Some(Object::Pod(pod))) => pod,
            _ => return Ok(()),
        };
        let Some((_, owner)) = &pod.owner else { return Ok(()) };
        let Some(wanted) = self.wanted.get(owner) else { return Ok(()) };
        let (wanted, active) =
            (wanted.values(*at).max(), observed.pods_of(owner).filter(|pod| pod.is_active()).count());
        if wanted.is_some_and(|wanted| active as u64 > *wanted) {
            return Err(format!("{} is pod {active}, and {wanted:?} are wanted", pod.name));
        }
        Ok(())
    }
}
