//! The decisions of one sync of a DaemonSet, and its status.
//!
//! # Invariants
//! - Pure.
//! - A node has one pod, or with `maxSurge` one old and one new; it gets no further pod while one terminates, unless it may surge.
//! - The update goes on only in a sync that has nothing else to create or delete.
//! - Nodes are taken in the order of their names.
//!
//! Source: k8s.io/kubernetes `pkg/controller/daemon/daemon_controller.go`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use keelson_client::Timestamp;
use keelson_client::views::{DaemonSet, DaemonSetStatus, Node, Pod, PodPhase};

use super::failed::FailedPods;
use super::rolling;
use super::template::{Fit, Template, target_node};
use crate::pod_status::is_available;

/// The most pods created, and the most deleted, in one sync.
const BURST_REPLICAS: usize = 250;

/// The writes of a sync.
#[derive(Debug, Default)]
pub(super) struct Plan {
    /// Nodes that get a pod.
    pub(super) create: Vec<Arc<str>>,
    pub(super) delete: Vec<Arc<Pod>>,
    /// The pods in `delete` that go because they have failed or succeeded.
    pub(super) ended: Vec<Arc<Pod>>,
    /// The time until a failed pod may be deleted.
    pub(super) retry: Option<Duration>,
}

/// A node and the set's pods on it.
pub(super) struct Place {
    pub(super) node: Arc<str>,
    pub(super) fit: Fit,
    /// Whether the node reports that it is not ready, or has fallen silent.
    pub(super) is_down: bool,
    /// Bound ones first, then by age.
    pods: Vec<Arc<Pod>>,
}

impl Place {
    /// The pods that are not terminating.
    pub(super) fn staying(&self) -> impl Iterator<Item = &Arc<Pod>> {
        self.pods.iter().filter(|pod| !pod.metadata.is_deleting())
    }
}

/// A set, its pods and all nodes at one moment.
pub(super) struct Daemons<'a> {
    pub(super) set: &'a DaemonSet,
    pub(super) template: &'a Template,
    /// Nodes that are eligible or have a pod, by name.
    pub(super) places: Vec<Place>,
    /// Unbound pods for nodes that are gone. Bound ones are left to the pod garbage collector.
    homeless: Vec<Arc<Pod>>,
    /// Whether unavailable pods are updated within the limits too.
    pub(super) is_strict: bool,
    now: Timestamp,
}

/// Whether a node's `Ready` condition is `False` or `Unknown`.
pub(super) fn is_down(node: &Node) -> bool {
    node.condition("Ready").is_some_and(|ready| !ready.is_true())
}

impl<'a> Daemons<'a> {
    pub(super) fn new(
        set: &'a DaemonSet,
        template: &'a Template,
        nodes: &[Arc<Node>],
        pods: &[Arc<Pod>],
        is_strict: bool,
        now: Timestamp,
    ) -> Daemons<'a> {
        let mut by_node: BTreeMap<&str, Vec<Arc<Pod>>> = BTreeMap::new();
        // A deleted pod whose containers have stopped no longer occupies its node, whatever finalizers it has.
        for pod in pods.iter().filter(|pod| !(pod.is_terminal() && pod.metadata.is_deleting())) {
            if let Some(node) = target_node(pod) {
                by_node.entry(node).or_default().push(Arc::clone(pod));
            }
        }
        let mut places = Vec::new();
        for node in nodes {
            let (fit, mut pods) =
                (template.fit(node), by_node.remove(&*node.metadata.name).unwrap_or_default());
            pods.sort_by_key(|pod| {
                (pod.node_name.is_none(), pod.metadata.creation_timestamp, pod.metadata.key())
            });
            if fit == Fit::Eligible || !pods.is_empty() {
                places.push(Place {
                    node: Arc::clone(&node.metadata.name),
                    fit,
                    is_down: is_down(node),
                    pods,
                });
            }
        }
        places.sort_unstable_by(|one, other| one.node.cmp(&other.node));
        let unbound = by_node.into_values().flatten().filter(|pod| pod.node_name.is_none());
        let homeless = unbound.filter(|pod| !pod.metadata.is_deleting()).collect();
        Daemons { set, template, places, homeless, is_strict, now }
    }

    /// The writes of this sync; `failed` counts the deletions of failed pods among them.
    pub(super) fn plan(&self, failed: &mut FailedPods) -> Plan {
        let mut plan = Plan::default();
        self.places.iter().for_each(|place| self.manage(place, failed, &mut plan));
        plan.delete.extend(self.homeless.iter().cloned());
        if plan.create.is_empty() && plan.delete.is_empty() {
            plan = Plan { retry: plan.retry, ..rolling::update(self) };
        }
        plan.create.truncate(BURST_REPLICAS);
        plan.delete.truncate(BURST_REPLICAS);
        plan
    }

    /// Gives a node the pod that it lacks, and takes those that have ended or are too many.
    fn manage(&self, place: &Place, failed: &mut FailedPods, plan: &mut Plan) {
        if place.fit == Fit::Excluded {
            plan.delete.extend(place.staying().cloned());
            return;
        }
        let (ended, running): (Vec<_>, Vec<_>) = place.staying().partition(|pod| pod.is_terminal());
        let mut is_backing_off = false;
        for pod in ended {
            let has_failed = pod.status.phase == PodPhase::Failed;
            if plan.delete.len() >= BURST_REPLICAS {
                is_backing_off = true;
            } else if has_failed && let Err(wait) = failed.admit(&place.node) {
                plan.retry = Some(plan.retry.map_or(wait, |retry| retry.min(wait)));
                is_backing_off = true;
            } else {
                plan.delete.push(Arc::clone(pod));
                plan.ended.push(Arc::clone(pod));
            }
        }
        let may_surge = rolling::max_surge(self.set, 1) > 0;
        let is_vacant = place.pods.is_empty() || may_surge && running.is_empty() && !is_backing_off;
        if is_vacant && place.fit == Fit::Eligible {
            plan.create.push(Arc::clone(&place.node));
        }
        let (mut new, mut old) = (None, None);
        for pod in running {
            let kept = if may_surge && self.template.is_updated(pod) { &mut new } else { &mut old };
            match kept {
                None => *kept = Some(pod),
                Some(_) => plan.delete.push(Arc::clone(pod)),
            }
        }
        if let (Some(new), Some(old)) = (new, old)
            && (self.is_available(new) || !old.is_ready() && !self.is_strict)
        {
            plan.delete.push(Arc::clone(old));
        }
    }

    pub(super) fn is_available(&self, pod: &Pod) -> bool {
        is_available(pod, self.set.spec.min_ready_seconds, self.now)
    }

    /// The status, by the first pod of each node.
    pub(super) fn status(&self, collisions: i32) -> DaemonSetStatus {
        let mut status = DaemonSetStatus {
            observed_generation: self.set.metadata.generation,
            collision_count: if collisions == 0 { self.set.status.collision_count } else { Some(collisions) },
            ..DaemonSetStatus::default()
        };
        for place in &self.places {
            if place.fit != Fit::Eligible {
                status.number_misscheduled += 1;
                continue;
            }
            status.desired_number_scheduled += 1;
            let Some(pod) = place.pods.first() else { continue };
            status.current_number_scheduled += 1;
            status.number_ready += i32::from(pod.is_ready());
            status.number_available += i32::from(self.is_available(pod));
            status.updated_number_scheduled += i32::from(self.template.is_updated(pod));
        }
        status.number_unavailable = status.desired_number_scheduled - status.number_available;
        status
    }
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::history::REVISION_LABEL;
    use crate::live::Live;

    const NOW: Timestamp = Timestamp::from_seconds(1000);

    /// A pod by its node, its revision (`2` is the latest) and its state. Pods are the younger, the later they are named.
    fn pod((age, text): (i64, &str)) -> Arc<Pod> {
        let (node, revision, state) = (&text[..1], &text[1..2], &text[2..]);
        let (phase, ready, since) = match state {
            "" | ":ending" | ":twin" => ("Running", "True", 100),
            ":fresh" => ("Running", "True", 995),
            ":sick" => ("Running", "False", 100),
            ":failed" | ":stopped" => ("Failed", "False", 100),
            _ => panic!("{text}"),
        };
        let ready =
            json!({ "type": "Ready", "status": ready, "lastTransitionTime": Timestamp::from_seconds(since) });
        let pod = json!({
            "metadata": {
                "name": text, "labels": { REVISION_LABEL: revision }, "creationTimestamp": Timestamp::from_seconds(age),
                "deletionTimestamp": matches!(state, ":ending" | ":stopped").then_some(NOW),
            },
            "spec": { "nodeName": node },
            "status": { "phase": phase, "conditions": [ready] },
        });
        Arc::new(Live::new(pod).unwrap().view)
    }

    /// Nodes `a`, `b` and `c` are eligible, `n` is closed and `x` excluded.
    fn node(name: &str, down: &Value) -> Arc<Node> {
        let effect = match name {
            "n" => "NoSchedule",
            "x" => "NoExecute",
            _ => "PreferNoSchedule",
        };
        let ready = json!({ "type": "Ready", "status": if down == name { "Unknown" } else { "True" } });
        let (spec, status) =
            (json!({ "taints": [{ "key": "mine", "effect": effect }] }), json!({ "conditions": [ready] }));
        Arc::new(
            Live::new(json!({ "metadata": { "name": name }, "spec": spec, "status": status })).unwrap().view,
        )
    }

    /// `options` has the limits of the update, and perhaps its `type`, `strict`, and the node that is `down`.
    fn with<T>(options: &Value, pods: &str, look: impl FnOnce(&Daemons<'_>) -> T) -> T {
        let kind = options["type"].as_str().unwrap_or("RollingUpdate");
        let strategy = json!({ "type": kind, "rollingUpdate": options });
        let spec = json!({ "minReadySeconds": 10, "updateStrategy": strategy, "template": { "spec": {} } });
        let set = Live::new(json!({ "spec": spec })).unwrap();
        let template = Template::new(&set, "2").unwrap();
        let nodes = ["x", "c", "n", "a", "b"].map(|name| node(name, &options["down"]));
        let pods: Vec<_> = (0..).zip(pods.split_whitespace()).map(pod).collect();
        look(&Daemons::new(&set.view, &template, &nodes, &pods, options["strict"] == true, NOW))
    }

    fn words(plan: &Plan) -> String {
        let deleted = plan.delete.iter().map(|pod| format!("-{}", pod.metadata.name));
        plan.create.iter().map(|node| format!("+{node}")).chain(deleted).collect::<Vec<_>>().join(" ")
    }

    /// Each case is pods, and the creations and deletions that follow.
    #[track_caller]
    pub(in crate::daemon) fn check(options: &Value, cases: &[(&str, &str)]) {
        for (pods, expected) in cases {
            assert_eq!(
                with(options, pods, |daemons| words(&daemons.plan(&mut FailedPods::default()))),
                *expected,
                "{pods}"
            );
        }
    }

    #[test]
    fn each_eligible_node_has_one_pod() {
        let cases = [
            ("", "+a +b +c"),
            ("a2 b2 c2 n2 x2 z2", "-x2"),
            ("a2 a2:twin b2 c2", "-a2:twin"),
            ("a2:ending b2:stopped c2:failed", "+b -c2:failed"),
            ("a1 b1", "+c"),
        ];
        check(&json!({}), &cases);
    }

    #[test]
    fn a_surging_node_has_one_pod_of_each_age() {
        let cases = [
            ("a2:ending b2 c2", "+a"),
            ("a1 a2:fresh b2 c2", ""),
            ("a1 a2 b2 c2", "-a1"),
            ("a1:sick a2:sick b2 c2", "-a1:sick"),
            ("a0 a1 b2 b2:twin c2", "-a1 -b2:twin"),
        ];
        check(&json!({ "maxSurge": 1 }), &cases);
    }

    #[test]
    fn a_failed_pod_in_backoff_holds_its_node() {
        for (options, first) in [(json!({}), "-a2:failed"), (json!({ "maxSurge": 1 }), "+a -a2:failed")] {
            with(&options, "a2:failed b2 c2", |daemons| {
                let mut failed = FailedPods::default();
                assert_eq!(words(&daemons.plan(&mut failed)), first);
                let again = daemons.plan(&mut failed);
                assert_eq!((words(&again).as_str(), again.retry), ("", Some(Duration::from_secs(1))));
            });
        }
    }

    #[test]
    fn the_status_counts_nodes_by_their_oldest_pod() {
        let expected = DaemonSetStatus {
            desired_number_scheduled: 3,
            current_number_scheduled: 2,
            updated_number_scheduled: 1,
            number_misscheduled: 2,
            number_ready: 2,
            number_available: 1,
            number_unavailable: 2,
            ..DaemonSetStatus::default()
        };
        assert_eq!(with(&json!({}), "a1 a2:sick b2:fresh n2 x1 z1", |daemons| daemons.status(0)), expected);
    }
}
