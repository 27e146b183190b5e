//! No two pods that run have one address.

use super::Invariant;
use crate::observed::{Change, Object, Observed};

pub(super) struct AddressesAreSingle;

impl Invariant for AddressesAreSingle {
    fn name(&self) -> &'static str {
        "addresses are single"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let Some(Object::Pod(pod)) = &change.after else { return Ok(()) };
        let had_it = matches!(&change.before, Some(Object::Pod(before)) if before.ip == pod.ip);
        if pod.ip.is_empty() || had_it {
            return Ok(());
        }
        let is_same =
            |other: &&crate::observed::Pod| other.uid != pod.uid && other.ip == pod.ip && !other.has_ended();
        match observed.pods.values().find(is_same) {
            Some(other) => Err(format!(
                "{} on {:?} and {} on {:?} have {}",
                pod.name, pod.node, other.name, other.node, pod.ip
            )),
            None => Ok(()),
        }
    }
}
