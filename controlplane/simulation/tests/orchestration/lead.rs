//! Only the holder of a leader lease performs the leader's writes.

use std::collections::BTreeMap;
use std::sync::Arc;

use keelson_simulation::invariants::Invariant;

use crate::network::{Faults, LeaderWrite};
use crate::observed::{Change, Object, Observed};

pub(crate) struct OneLeads {
    faults: Arc<Faults>,
    /// Who held each Lease from which revision on.
    holders: BTreeMap<(String, u64), String>,
}

impl OneLeads {
    pub(crate) fn new(faults: Arc<Faults>) -> OneLeads {
        OneLeads { faults, holders: BTreeMap::new() }
    }

    fn holder(&self, lease: &str, revision: u64) -> Option<&String> {
        self.holders
            .range((lease.to_owned(), 0)..=(lease.to_owned(), revision))
            .next_back()
            .map(|(_, holder)| holder)
    }
}

impl Invariant for OneLeads {
    fn name(&self) -> &'static str {
        "one leads"
    }

    fn check(&mut self, _: &Observed, change: &Change) -> Result<(), String> {
        if let Some(Object::Lease(lease, holder)) = &change.after {
            self.holders.insert((lease.clone(), change.revision), holder.clone());
        }
        for write in self.faults.take_leader_writes(change.revision) {
            let LeaderWrite { lease, by, revision, what } = &write;
            let holder = self.holder(lease, *revision);
            if holder != Some(by) {
                return Err(format!("{by} did {what} at revision {revision}, when {holder:?} had {lease}"));
            }
        }
        Ok(())
    }
}
