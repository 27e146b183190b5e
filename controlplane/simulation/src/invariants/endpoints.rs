//! Endpoints name pods that are there, or were when their controller looked, by their addresses.

use std::collections::BTreeMap;
use std::time::Duration;

use super::{Invariant, OLD};
use crate::observed::{Change, Object, Observed};

#[derive(Default)]
pub(super) struct EndpointsArePods {
    /// Since when a pod has lacked an address that it had, by uid and address. A reboot of its node gives a pod another.
    gone: BTreeMap<(String, String), Duration>,
}

impl Invariant for EndpointsArePods {
    fn name(&self) -> &'static str {
        "endpoints are pods"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let slice = match (&change.before, &change.after) {
            (Some(Object::Pod(before)), Some(Object::Pod(after))) if before.ip == after.ip => return Ok(()),
            (Some(Object::Pod(pod)), _) => {
                self.gone.retain(|_, since| *since + OLD >= change.at);
                self.gone.insert((pod.uid.clone(), pod.ip.clone()), change.at);
                return Ok(());
            }
            (_, Some(Object::Slice(slice))) => slice,
            _ => return Ok(()),
        };
        for (uid, address, _) in slice.endpoints.iter().filter(|(uid, ..)| !uid.is_empty()) {
            let known = observed.pods.get(uid).map(|pod| &pod.ip);
            let gone = self.gone.get(&(uid.clone(), address.clone()));
            if known != Some(address) && gone.is_none_or(|since| *since + OLD < change.at) {
                return Err(format!("{} has {address} for {uid}, which has {known:?}", slice.service));
            }
        }
        Ok(())
    }
}
