//! The time since a node's last heartbeat.
//!
//! # Invariants
//! - Pure.
//! - A heartbeat is a locally observed change of the node's Lease or status, whatever time it carries. So clock skew does no
//!   harm, and after a leader change every node has its whole grace period.
//!
//! Source: k8s.io/kubernetes `pkg/controller/nodelifecycle` (`tryUpdateNodeHealth`).

use std::time::Duration;

use keelson_client::Timestamp;
use keelson_client::views::{Lease, Node, Uid};

/// A node is unresponsive after this time without a heartbeat; the default of `--node-monitor-grace-period`.
const MONITOR_GRACE: Duration = Duration::from_secs(50);
/// The same for a node that never posted its status; the default of `--node-startup-grace-period`.
pub(super) const STARTUP_GRACE: Duration = Duration::from_secs(60);

/// Durations are uptimes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Health {
    pub(super) uid: Uid,
    /// When the last heartbeat was observed.
    seen: Duration,
    /// How long it had been silent then.
    before: Duration,
    heartbeats: Heartbeats,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Heartbeats {
    renewed: Option<Timestamp>,
    heartbeat: Option<Timestamp>,
    has_condition: bool,
}

impl Heartbeats {
    fn of(node: &Node, lease: Option<&Lease>) -> Heartbeats {
        Heartbeats {
            renewed: lease.and_then(|lease| lease.spec.renew_time),
            heartbeat: node.status.last_heartbeat_time,
            has_condition: node.condition("Ready").is_some(),
        }
    }
}

impl Health {
    /// A node that is seen for the first time.
    pub(super) fn new(node: &Node, lease: Option<&Lease>, now: Duration, today: Timestamp) -> Health {
        let heartbeats = Heartbeats::of(node, lease);
        let is_alive = heartbeats.has_condition || heartbeats.renewed.is_some();
        let created = node.metadata.creation_timestamp.filter(|_| !is_alive);
        let before = created.map(|created| today.since(created)).unwrap_or_default();
        Health { uid: node.metadata.uid.clone(), seen: now, before, heartbeats }
    }

    pub(super) fn observe(&mut self, node: &Node, lease: Option<&Lease>, now: Duration) {
        let heartbeats = Heartbeats::of(node, lease);
        // A deleted Lease is no heartbeat.
        let is_renewed = heartbeats.renewed.is_some() && heartbeats.renewed != self.heartbeats.renewed;
        let is_posted = (heartbeats.heartbeat, heartbeats.has_condition)
            != (self.heartbeats.heartbeat, self.heartbeats.has_condition);
        if is_renewed || is_posted {
            self.reset(now);
        }
        self.heartbeats = heartbeats;
    }

    /// Gives the node its whole grace period.
    pub(super) fn reset(&mut self, now: Duration) {
        (self.seen, self.before) = (now, Duration::ZERO);
    }

    /// Whether the grace period is over.
    pub(super) fn is_unresponsive(&self, now: Duration) -> bool {
        let grace = if self.heartbeats.has_condition { MONITOR_GRACE } else { STARTUP_GRACE };
        self.before + now.saturating_sub(self.seen) > grace
    }

    /// Whether a Lease is the one that was seen.
    pub(super) fn knows(&self, lease: Option<&Lease>) -> bool {
        lease.is_none_or(|lease| lease.spec.renew_time == self.heartbeats.renewed)
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn node(conditions: Value) -> Node {
        let created = "2026-01-02T03:04:00Z";
        let object = json!({ "metadata": { "uid": "u", "creationTimestamp": created }, "status": { "conditions": conditions } });
        serde_json::from_value(object).unwrap()
    }

    fn lease(second: u32) -> Lease {
        let renewed = format!("2026-01-02T03:04:{second:02}.000000Z");
        serde_json::from_value(json!({ "spec": { "renewTime": renewed } })).unwrap()
    }

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn a_node_lives_as_long_as_something_changes() {
        let ready = |beat: u32| {
            let beat = format!("2026-01-02T03:04:{beat:02}Z");
            node(json!([{ "type": "Ready", "status": "True", "lastHeartbeatTime": beat }]))
        };
        let today = Timestamp::parse("2027-01-01T00:00:00Z").unwrap();
        let mut health = Health::new(&ready(1), Some(&lease(30)), seconds(100), today);
        assert!(
            !health.is_unresponsive(seconds(150)) && health.is_unresponsive(seconds(151)),
            "however old it says it is"
        );
        // Its clock went back.
        health.observe(&ready(1), Some(&lease(5)), seconds(140));
        assert!(!health.is_unresponsive(seconds(190)) && health.is_unresponsive(seconds(191)));
        health.observe(&ready(1), Some(&lease(5)), seconds(180));
        assert!(health.is_unresponsive(seconds(191)), "nothing has changed");
        health.observe(&ready(2), None, seconds(185));
        assert!(!health.is_unresponsive(seconds(235)) && health.is_unresponsive(seconds(236)));
        assert!(health.knows(None) && !health.knows(Some(&lease(6))));
    }

    #[test]
    fn a_node_that_never_says_anything_has_a_minute_from_its_creation() {
        let today = Timestamp::parse("2026-01-02T03:04:20Z").unwrap();
        let mut health = Health::new(&node(json!([])), None, seconds(5), today);
        assert!(!health.is_unresponsive(seconds(45)) && health.is_unresponsive(seconds(46)));
        health.observe(&node(json!([{ "type": "Ready", "status": "False" }])), None, seconds(40));
        assert!(!health.is_unresponsive(seconds(90)) && health.is_unresponsive(seconds(91)));
    }
}
