//! Node-pressure eviction: from the node's supplies to its conditions, and to the shortage that a pod must go for.
//!
//! # Invariants
//! - A soft threshold gives its condition at once, and a shortage only after its grace period.
//! - Critical pods are neither evicted nor refused.
//!
//! Source: k8s.io/kubernetes `pkg/kubelet/eviction`.

mod pods;
#[cfg(test)]
mod tests;
mod thresholds;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

pub use pods::{Candidate, ContainerUsage, Files, PodUsage, admit, has_storage_limits, is_critical};
pub use thresholds::{Amount, Pressure, Signal, Thresholds, binary};

/// One reading of a signal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Supply {
    pub available: u64,
    pub capacity: u64,
}

/// The signals that could be read.
pub type Supplies = BTreeMap<Signal, Supply>;

/// A threshold that is met, past its grace period.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Shortage {
    pub signal: Signal,
    pub is_soft: bool,
    pub threshold: u64,
    pub available: u64,
    /// The time for which it has been met.
    pub age: Duration,
}

/// The history of the readings. Times are uptimes.
#[derive(Debug, Default)]
pub struct Observer {
    /// The beginning of each met threshold, by signal and softness.
    met: BTreeMap<(Signal, bool), Duration>,
    /// The last cause of each condition.
    pressures: BTreeMap<Pressure, Duration>,
}

impl Observer {
    /// Takes a reading; gives the most urgent shortage.
    pub fn observe(
        &mut self,
        thresholds: &Thresholds,
        supplies: &Supplies,
        now: Duration,
    ) -> Option<Shortage> {
        let before = std::mem::take(&mut self.met);
        self.pressures.retain(|_, seen| now < *seen + thresholds.pressure_transition_period);
        let mut first = None;
        for (&signal, &Supply { available, capacity }) in supplies {
            let key = signal.configured();
            let hard = thresholds.hard.get(&key).map(|amount| (false, *amount, Duration::ZERO));
            let soft = thresholds.soft.get(&key).map(|(amount, grace)| (true, *amount, *grace));
            for (is_soft, amount, grace) in hard.into_iter().chain(soft) {
                let (threshold, since) = (amount.of(capacity), before.get(&(signal, is_soft)).copied());
                let age = now.saturating_sub(since.unwrap_or(now));
                let reclaim =
                    thresholds.minimum_reclaim.get(&key).filter(|_| since.is_some() && age >= grace);
                if available >= threshold.saturating_add(reclaim.map_or(0, |more| more.of(capacity))) {
                    continue;
                }
                self.met.insert((signal, is_soft), now - age);
                self.pressures.insert(signal.pressure(), now);
                if age >= grace {
                    first.get_or_insert(Shortage { signal, is_soft, threshold, available, age });
                }
            }
        }
        first
    }

    /// The conditions that hold.
    pub fn pressures(&self) -> BTreeSet<Pressure> {
        self.pressures.keys().copied().collect()
    }
}
