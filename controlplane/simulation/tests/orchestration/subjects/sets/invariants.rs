//! The invariants of StatefulSets and DaemonSets. Policies and limits are the user's constants, not read from the store.

use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use serde_json::Value;

use super::{DAEMON, DAEMON_PERCENT, ORDERED, PARALLEL, PARALLEL_UNAVAILABLE_MAX, STORED};
use crate::invariants::{Invariant, LATE_MAX, Recent};
use crate::observed::{Change, Node, Object, Observed, Pod, list, text};

pub(super) fn all() -> Vec<Box<dyn Invariant>> {
    vec![
        Box::new(PodsInOrder::default()),
        Box::new(ClaimsComeFirst),
        Box::new(OneDaemonPerNode::default()),
        Box::new(UpdatesWithinLimits::default()),
        Box::new(OneRevisionPerTemplate),
    ]
}

/// The place that a pod and its replacements share: the node of a daemon, otherwise the name.
pub(super) fn slot(pod: &Pod) -> String {
    let required =
        &pod.json["spec"]["affinity"]["nodeAffinity"]["requiredDuringSchedulingIgnoredDuringExecution"];
    let node = required["nodeSelectorTerms"][0]["matchFields"][0]["values"][0].as_str();
    node.unwrap_or(&pod.name).to_owned()
}

/// Whether a node has a taint other than a cordon's.
pub(super) fn is_tainted(node: &Node) -> bool {
    node.taints.iter().any(|(key, _)| key != "node.kubernetes.io/unschedulable")
}

fn is_ready(pod: &Pod) -> bool {
    pod.is_active() && pod.ready_since.is_some()
}

fn pod(object: &Option<Object>) -> Option<&Pod> {
    match object {
        Some(Object::Pod(pod)) => Some(pod),
        _ => None,
    }
}

fn created_pod(change: &Change) -> Option<&Pod> {
    pod(&change.after).filter(|_| change.before.is_none())
}

fn ordinal(name: &str) -> u64 {
    name.rsplit('-').next().and_then(|digits| digits.parse().ok()).expect("a StatefulSet's pod")
}

/// A pod of an `OrderedReady` set is created only if every lower one was ready lately.
#[derive(Default)]
struct PodsInOrder {
    /// By ordinal.
    ready: BTreeMap<u64, Recent<bool>>,
}

impl Invariant for PodsInOrder {
    fn name(&self) -> &'static str {
        "pods in order"
    }

    fn check(&mut self, _: &Observed, change: &Change) -> Result<(), String> {
        let Some(changed) = pod(&change.after).or(pod(&change.before)).filter(|pod| pod.app == ORDERED)
        else {
            return Ok(());
        };
        let own = ordinal(&changed.name);
        self.ready.entry(own).or_default().set(change.at, pod(&change.after).is_some_and(is_ready));
        let was_ready =
            |lower: &u64| self.ready.get(lower).is_some_and(|ready| ready.values(change.at).any(|is| *is));
        match (0..own).find(|lower| !was_ready(lower)) {
            Some(lower) if change.before.is_none() => {
                Err(format!("{} comes before ordinal {lower} is ready", changed.name))
            }
            _ => Ok(()),
        }
    }
}

/// A pod is created only onto a claim that exists and stays.
struct ClaimsComeFirst;

impl Invariant for ClaimsComeFirst {
    fn name(&self) -> &'static str {
        "claims come first"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let has_set =
            |pod: &&Pod| pod.owner.as_ref().is_some_and(|(_, uid)| observed.others.contains_key(uid));
        let Some(pod) = created_pod(change).filter(|pod| pod.app == STORED).filter(has_set) else {
            return Ok(());
        };
        let name = format!("data-{}", pod.name);
        let mut claims = observed.of_kind("PersistentVolumeClaim").map(|claim| &claim["metadata"]);
        match claims.find(|claim| claim["name"] == name) {
            Some(claim)
                if claim["deletionTimestamp"].is_null() && claim["ownerReferences"][0]["kind"] != "Pod" =>
            {
                Ok(())
            }
            found => Err(format!("{} is created onto {found:?}", pod.name)),
        }
    }
}

/// A node never gets a second active pod of one revision, nor a third of any.
#[derive(Default)]
struct OneDaemonPerNode {
    /// The images of active pods, by node and uid.
    active: BTreeMap<String, BTreeMap<String, String>>,
}

impl Invariant for OneDaemonPerNode {
    fn name(&self) -> &'static str {
        "one daemon per node"
    }

    fn check(&mut self, _: &Observed, change: &Change) -> Result<(), String> {
        let Some(changed) = pod(&change.after).or(pod(&change.before)).filter(|pod| pod.app == DAEMON) else {
            return Ok(());
        };
        let others = self.active.entry(slot(changed)).or_default();
        others.remove(&changed.uid);
        if change.before.is_none()
            && (others.len() > 1 || others.values().any(|image| *image == changed.image))
        {
            return Err(format!("{} joins {others:?} on {}", changed.name, slot(changed)));
        }
        if pod(&change.after).is_some_and(Pod::is_active) {
            others.insert(changed.uid.clone(), changed.image.clone());
        }
        Ok(())
    }
}

/// No more than `maxUnavailable` slots lack a ready pod because their controller deleted it. Evictions, scaling and tainted nodes
/// do not count. Nor does a daemon or a pod of a parallel set that a late watch may still show as unready: old unavailable ones go
/// beyond the limit, as upstream. Otherwise a stale cache is no excuse, since a controller knows its own deletions.
#[derive(Default)]
struct UpdatesWithinLimits {
    /// The ready pods of each slot: their uids, and since when.
    ready: BTreeMap<String, BTreeMap<String, Duration>>,
    /// Whether each slot was unwanted lately: scaled down, or a tainted node.
    unwanted: BTreeMap<String, Recent<bool>>,
    /// The set of each slot that was emptied, and the time in which its pod was ready.
    emptied: BTreeMap<String, (String, Range<Duration>)>,
}

impl UpdatesWithinLimits {
    /// More than any set is scaled to.
    const ORDINALS: u64 = 8;

    fn note(&mut self, slot: String, at: Duration, is_unwanted: bool) {
        if is_unwanted {
            self.emptied.remove(&slot);
        }
        self.unwanted.entry(slot).or_default().set(at, is_unwanted);
    }

    fn on_pod(&mut self, observed: &Observed, change: &Change, changed: &Pod) -> Result<(), String> {
        let limit = match changed.app.as_str() {
            ORDERED => 1,
            PARALLEL => PARALLEL_UNAVAILABLE_MAX,
            DAEMON => (observed.nodes.len() * DAEMON_PERCENT).div_ceil(100),
            _ => return Ok(()),
        };
        let slot = slot(changed);
        let ready = self.ready.entry(slot.clone()).or_default();
        if pod(&change.after).is_some_and(is_ready) {
            ready.entry(changed.uid.clone()).or_insert(change.at);
            self.emptied.remove(&slot);
            return Ok(());
        }
        let is_evicted =
            list(&changed.json["status"]["conditions"]).any(|one| one["type"] == "DisruptionTarget");
        let Some(since) = ready.remove(&changed.uid) else { return Ok(()) };
        let is_deleted = changed.is_deleting && !is_evicted;
        let was_unwanted =
            self.unwanted.get(&slot).is_none_or(|unwanted| unwanted.values(change.at).any(|is| *is));
        let may_seem_unready = changed.app != ORDERED && change.at < since + LATE_MAX;
        if !is_deleted || was_unwanted || may_seem_unready || !ready.is_empty() {
            return Ok(());
        }
        self.emptied.insert(slot, (changed.app.clone(), since..change.at));
        let emptied: Vec<_> = self.emptied.iter().filter(|(_, (set, _))| *set == changed.app).collect();
        if emptied.len() > limit {
            return Err(format!(
                "{limit} deletions are allowed, and {} is one more: {emptied:?}",
                changed.name
            ));
        }
        Ok(())
    }
}

impl Invariant for UpdatesWithinLimits {
    fn name(&self) -> &'static str {
        "sets update within limits"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        match change.after.as_ref().or(change.before.as_ref()) {
            Some(Object::Pod(pod)) => return self.on_pod(observed, change, pod),
            // A new node's first taint is over before it has a pod.
            Some(Object::Node(node)) if self.ready.contains_key(&node.name) || !is_tainted(node) => {
                self.note(node.name.clone(), change.at, is_tainted(node));
            }
            Some(Object::Other(set)) if set["kind"] == "StatefulSet" => {
                let (name, replicas) = (text(&set["metadata"]["name"]), set["spec"]["replicas"].as_u64());
                for ordinal in 0..Self::ORDINALS {
                    self.note(format!("{name}-{ordinal}"), change.at, Some(ordinal) >= replicas);
                }
            }
            _ => {}
        }
        Ok(())
    }
}

/// A set never has two revisions of one template, whichever response is lost; here templates differ by their image.
struct OneRevisionPerTemplate;

impl Invariant for OneRevisionPerTemplate {
    fn name(&self) -> &'static str {
        "one revision per template"
    }

    fn check(&mut self, observed: &Observed, change: &Change) -> Result<(), String> {
        let Some(Object::Other(new)) = &change.after else { return Ok(()) };
        if new["kind"] != "ControllerRevision" {
            return Ok(());
        }
        let identity = |revision: &Value| {
            let image = &revision["data"]["spec"]["template"]["spec"]["containers"][0]["image"];
            [text(&revision["metadata"]["ownerReferences"][0]["uid"]), text(image)]
        };
        match observed.of_kind("ControllerRevision").filter(|other| identity(other) == identity(new)).count()
        {
            1 => Ok(()),
            count => Err(format!("{} is one of {count}", new["metadata"]["name"])),
        }
    }
}
