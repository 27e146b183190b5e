//! In which order and how fast pods are evicted from nodes that are not ready.
//!
//! # Invariants
//! - Pure.
//! - A zone in which most nodes are not ready evicts more slowly, since the network may be at fault.
//! - While no zone has a ready node, evictions stop, since the control plane is probably cut off.
//!
//! Source: k8s.io/kubernetes `pkg/controller/nodelifecycle` (`handleDisruption`, `ComputeZoneState`),
//! `scheduler/rate_limited_queue.go`.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// Between two nodes of a zone; `--node-eviction-rate` is 0.1 a second.
const EVICTION_INTERVAL: Duration = Duration::from_secs(10);
/// The same in a large zone that is partly down; `--secondary-node-eviction-rate` is 0.01 a second.
const SECONDARY_EVICTION_INTERVAL: Duration = Duration::from_secs(100);
/// Zones with more nodes are large; `--large-cluster-size-threshold`.
const LARGE_FROM: usize = 50;
/// From this share of nodes on that are not ready, in percent, a zone is partly down; `--unhealthy-zone-threshold`.
const UNHEALTHY_PERCENT: usize = 55;

#[derive(Debug, Default)]
pub(super) struct Zones {
    zones: BTreeMap<Arc<str>, Zone>,
    is_stopped: bool,
}

#[derive(Debug)]
struct Zone {
    state: State,
    limiter: Limiter,
    waiting: VecDeque<Arc<str>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Initial,
    Normal,
    PartialDisruption,
    FullDisruption,
}

/// What was seen of a zone.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Observed {
    pub(super) ready: usize,
    pub(super) not_ready: usize,
    /// Nodes that should have a taint with the effect `NoExecute`, those first that have waited longest.
    pub(super) waiting: VecDeque<Arc<str>>,
}

#[derive(Debug, PartialEq, Eq)]
pub(super) enum NextEviction {
    /// This node, now.
    Node(Arc<str>),
    /// Some node, at this time.
    At(Duration),
    /// None until the zones are updated.
    Never,
}

impl Observed {
    fn state(&self) -> State {
        let all = self.ready + self.not_ready;
        match self.not_ready {
            0 => State::Normal,
            _ if self.ready == 0 => State::FullDisruption,
            1 | 2 => State::Normal,
            down if down * 100 >= UNHEALTHY_PERCENT * all => State::PartialDisruption,
            _ => State::Normal,
        }
    }

    fn eviction_interval(&self, state: State) -> Option<Duration> {
        match state {
            State::PartialDisruption if self.ready + self.not_ready > LARGE_FROM => {
                Some(SECONDARY_EVICTION_INTERVAL)
            }
            State::PartialDisruption => None,
            _ => Some(EVICTION_INTERVAL),
        }
    }
}

impl Zones {
    /// Updates all zones. Returns whether evictions resume: then every node gets its whole grace period again.
    pub(super) fn observe(&mut self, observed: BTreeMap<Arc<str>, Observed>, now: Duration) -> bool {
        self.zones.retain(|name, _| observed.contains_key(name));
        // Nodes that are not counted say nothing about their zone.
        let counts = |zone: &&Observed| zone.ready + zone.not_ready > 0;
        let mut counted = observed.values().filter(counts).peekable();
        let was_stopped = self.is_stopped;
        self.is_stopped =
            counted.peek().is_some() && counted.all(|zone| zone.state() == State::FullDisruption);
        let is_resumed = was_stopped && !self.is_stopped;
        for (name, seen) in observed {
            let first = || Zone {
                state: State::Initial,
                limiter: Limiter::new(EVICTION_INTERVAL, now),
                waiting: VecDeque::new(),
            };
            let zone = self.zones.entry(name).or_insert_with(first);
            let state = seen.state();
            if self.is_stopped {
                zone.limiter.change(None, now);
            } else if is_resumed || zone.state != state {
                zone.limiter.change(seen.eviction_interval(state), now);
            }
            (zone.state, zone.waiting) = (state, seen.waiting);
        }
        is_resumed
    }

    /// Whether nothing is evicted, since no node is ready.
    pub(super) fn is_stopped(&self) -> bool {
        self.is_stopped
    }

    /// Pops the next node to taint.
    pub(super) fn next(&mut self, now: Duration) -> NextEviction {
        let mut next = NextEviction::Never;
        for zone in self.zones.values_mut().filter(|zone| !zone.waiting.is_empty()) {
            match zone.limiter.due() {
                Some(at) if at <= now => {
                    zone.limiter.take(now);
                    return NextEviction::Node(zone.waiting.pop_front().expect("somebody waits"));
                }
                Some(at) => {
                    next = match next {
                        NextEviction::At(earlier) if earlier <= at => next,
                        _ => NextEviction::At(at),
                    }
                }
                None => {}
            }
        }
        next
    }
}

/// Lets one pass at a time: a token bucket for a single token.
#[derive(Debug)]
struct Limiter {
    /// None for a rate of zero.
    every: Option<Duration>,
    /// When the next token is available.
    due: Duration,
}

impl Limiter {
    fn new(every: Duration, now: Duration) -> Limiter {
        Limiter { every: Some(every), due: now }
    }

    fn due(&self) -> Option<Duration> {
        self.every.map(|_| self.due)
    }

    fn take(&mut self, now: Duration) {
        self.due = now + self.every.unwrap_or_default();
    }

    /// Changes the rate. An empty bucket stays empty for one new interval.
    fn change(&mut self, every: Option<Duration>, now: Duration) {
        if every == self.every {
            return;
        }
        let had_to_wait = self.due().is_none_or(|due| due > now);
        self.every = every;
        self.due = now;
        if had_to_wait {
            self.take(now);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    /// Zones by how many of their nodes are ready and not; those that are not wait.
    fn observe(zones: &mut Zones, counts: &[[usize; 2]], now: u64) -> bool {
        let zone = |(at, [ready, not_ready]): (usize, &[usize; 2])| {
            let waiting = (0..*not_ready).map(|node| format!("{at}-{node}").into()).collect();
            (at.to_string().into(), Observed { ready: *ready, not_ready: *not_ready, waiting })
        };
        zones.observe(counts.iter().enumerate().map(zone).collect(), seconds(now))
    }

    /// When nodes have their turns until some time.
    fn turns(zones: &mut Zones, from: u64, until: u64) -> Vec<(u64, String)> {
        let (mut now, mut turns) = (seconds(from), Vec::new());
        loop {
            match zones.next(now) {
                NextEviction::Node(node) => turns.push((now.as_secs(), node.to_string())),
                NextEviction::At(at) if at <= seconds(until) => now = at,
                _ => return turns,
            }
        }
    }

    fn times(turns: &[(u64, String)]) -> Vec<u64> {
        turns.iter().map(|(at, _)| *at).collect()
    }

    #[test]
    fn each_zone_has_its_pace() {
        let mut zones = Zones::default();
        assert!(!observe(&mut zones, &[[5, 2], [0, 3], [9, 0]], 0));
        let found = turns(&mut zones, 0, 25);
        let expected = [(0, "0-0"), (0, "1-0"), (10, "0-1"), (10, "1-1"), (20, "1-2")];
        assert_eq!(found, expected.map(|(at, node)| (at, node.to_owned())));
        // 55 of 100 in a large zone, 3 of 5 in a small one, and 54 of 100.
        let mut zones = Zones::default();
        observe(&mut zones, &[[45, 55]], 0);
        assert_eq!(times(&turns(&mut zones, 0, 250)), [0, 100, 200]);
        let mut zones = Zones::default();
        observe(&mut zones, &[[2, 3]], 0);
        assert!(turns(&mut zones, 0, 1000).is_empty());
        let mut zones = Zones::default();
        observe(&mut zones, &[[46, 54]], 0);
        assert_eq!(times(&turns(&mut zones, 0, 25)), [0, 10, 20]);
    }

    #[test]
    fn nothing_is_evicted_while_no_node_is_ready() {
        let mut zones = Zones::default();
        observe(&mut zones, &[[3, 0], [0, 3], [3, 0]], 0);
        assert_eq!(times(&turns(&mut zones, 0, 0)), [0]);
        assert!(!observe(&mut zones, &[[0, 3], [0, 2], [0, 3]], 5) && zones.is_stopped());
        assert_eq!(zones.next(seconds(1000)), NextEviction::Never);
        assert!(!observe(&mut zones, &[[0, 3], [0, 2], [0, 3]], 1000) && zones.is_stopped());
        assert!(observe(&mut zones, &[[1, 2], [0, 2], [0, 3]], 1005) && !zones.is_stopped());
        assert_eq!(
            times(&turns(&mut zones, 1005, 1015)),
            [1015, 1015, 1015],
            "the first token has to come, too"
        );
        assert!(!observe(&mut zones, &[[1, 2], [0, 2], [0, 3]], 1010));
        assert!(
            !observe(&mut zones, &[], 1015) && !zones.is_stopped(),
            "a cluster without nodes is not down"
        );
    }
}
