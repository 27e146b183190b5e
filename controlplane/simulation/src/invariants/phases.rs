//! The phase of a pod never goes back.

use super::Invariant;
use crate::observed::{Change, Object, Observed};

pub(super) struct PhasesGoOn;

impl Invariant for PhasesGoOn {
    fn name(&self) -> &'static str {
        "phases go on"
    }

    fn check(&mut self, _: &Observed, change: &Change) -> Result<(), String> {
        let (Some(Object::Pod(before)), Some(Object::Pod(after))) = (&change.before, &change.after) else {
            return Ok(());
        };
        let order =
            |phase: &str| ["Pending", "Running", "Succeeded", "Failed"].iter().position(|one| *one == phase);
        let goes_back =
            order(&after.phase) < order(&before.phase) || (before.has_ended() && after.phase != before.phase);
        if goes_back {
            return Err(format!("{} was {} and is {}", after.name, before.phase, after.phase));
        }
        Ok(())
    }
}
