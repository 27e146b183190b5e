//! Invariants that hold at every revision of the store, under any fault.
//!
//! A controller may act on a stale cache, so some accept any recent value.

mod addresses;
mod binding;
mod capacity;
mod endpoints;
mod phases;
mod ports;
mod replicas;
mod rollout;

use std::collections::VecDeque;
use std::time::Duration;

use crate::observed::{Change, Observed};

/// The longest delay of a request or a watch that the invariants allow for.
pub const LATE_MAX: Duration = Duration::from_secs(30);
/// The maximum staleness of a decision: a late watch, a late request, and some time between the two.
pub const OLD: Duration = Duration::from_secs(2 * LATE_MAX.as_secs() + 30);

/// A property of the cluster that no revision may break.
pub trait Invariant: Send {
    /// What a test calls it.
    fn name(&self) -> &'static str;

    /// Checks the cluster after a change.
    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String>;
}

/// All of them.
pub fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(binding::BoundOnce),
        Box::new(phases::PhasesGoOn),
        Box::new(capacity::WithinCapacity),
        Box::new(ports::PortsAreSingle),
        Box::new(addresses::AddressesAreSingle),
        Box::new(replicas::NoPodTooMany::default()),
        Box::new(rollout::RolloutWithinLimits::default()),
        Box::new(endpoints::EndpointsArePods::default()),
    ]
}

/// The values that something had lately.
#[derive(Debug)]
pub struct Recent<T>(VecDeque<(Duration, T)>);

impl<T> Default for Recent<T> {
    fn default() -> Recent<T> {
        Recent(VecDeque::new())
    }
}

impl<T: PartialEq> Recent<T> {
    /// Notes the value at a moment.
    pub fn set(&mut self, at: Duration, value: T) {
        if self.0.back().is_none_or(|(_, last)| *last != value) {
            self.0.push_back((at, value));
        }
        // The last of those that are too old was still so at the beginning of the time that counts.
        while self.0.get(1).is_some_and(|(since, _)| *since + OLD < at) {
            self.0.pop_front();
        }
    }

    /// The values that a controller may still believe in.
    pub fn values(&self, now: Duration) -> impl Iterator<Item = &T> {
        let old = self.0.iter().skip(1).take_while(|(since, _)| *since + OLD < now).count();
        self.0.iter().skip(old).map(|(_, value)| value)
    }
}
