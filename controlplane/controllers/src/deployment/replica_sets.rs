//! The new and old ReplicaSets of a Deployment, and the limits of a rollout. Pure.
//!
//! Source: k8s.io/kubernetes `pkg/controller/deployment/util`.

use std::sync::Arc;

use keelson_client::views::{Deployment, ReplicaSet};

/// In a ReplicaSet, and copied from the new one into its Deployment.
pub(super) const REVISION: &str = "deployment.kubernetes.io/revision";
/// How many pods the Deployment wanted when the size of a ReplicaSet was chosen.
pub(super) const DESIRED_REPLICAS: &str = "deployment.kubernetes.io/desired-replicas";
/// How many there could be then at most.
pub(super) const MAX_REPLICAS: &str = "deployment.kubernetes.io/max-replicas";

#[derive(Clone, Debug, Default)]
pub(super) struct ReplicaSets {
    /// The one whose template is the Deployment's.
    pub(super) new: Option<Arc<ReplicaSet>>,
    /// All others, the oldest first.
    pub(super) old: Vec<Arc<ReplicaSet>>,
}

impl ReplicaSets {
    /// Finds the new one. Of several it is the oldest: templates that differ in one version may be the same in the next.
    pub(super) fn new(deployment: &Deployment, mut sets: Vec<Arc<ReplicaSet>>) -> ReplicaSets {
        sets.sort_by(|one, other| by_age(one).cmp(&by_age(other)));
        let template = &deployment.spec.template;
        let new = sets.iter().position(|set| set.spec.template.is_same_without_hash(template));
        ReplicaSets { new: new.map(|at| sets.remove(at)), old: sets }
    }

    pub(super) fn all(&self) -> impl Iterator<Item = &Arc<ReplicaSet>> {
        self.old.iter().chain(&self.new)
    }

    /// Those that have pods, or ought to.
    pub(super) fn active(&self) -> Vec<&Arc<ReplicaSet>> {
        self.all().filter(|set| set.spec.replicas > 0).collect()
    }

    pub(super) fn total_replicas(&self) -> i32 {
        self.all().map(|set| set.spec.replicas).sum()
    }

    /// One more than the highest old revision.
    pub(super) fn next_revision(&self) -> i64 {
        self.old.iter().filter_map(|set| revision(set)).max().unwrap_or_default().max(0) + 1
    }
}

/// Order by age.
pub(super) fn by_age(set: &ReplicaSet) -> impl Ord + use<'_> {
    (set.metadata.creation_timestamp, &set.metadata.name)
}

/// The revision of a ReplicaSet; 0 before it has one, none if it is malformed.
pub(super) fn revision(set: &ReplicaSet) -> Option<i64> {
    set.metadata.annotations.get(REVISION).map_or(Some(0), |text| text.parse().ok())
}

/// A number of pods that an annotation holds.
pub(super) fn count(set: &ReplicaSet, annotation: &str) -> Option<i32> {
    let text = set.metadata.annotations.get(annotation)?;
    text.parse::<u32>().ok().and_then(|count| i32::try_from(count).ok())
}

/// How many pods there may be while they are replaced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Limits {
    pub(super) replicas: i32,
    /// `maxSurge`, resolved.
    pub(super) surge: i32,
    /// `maxUnavailable`, resolved.
    pub(super) unavailable: i32,
}

impl Limits {
    pub(super) fn new(deployment: &Deployment) -> Limits {
        let replicas = deployment.spec.replicas;
        if !is_rolling(deployment) {
            return Limits { replicas, surge: 0, unavailable: 0 };
        }
        let update = deployment.spec.strategy.rolling_update.clone().unwrap_or_default();
        let surge = update.max_surge.and_then(|surge| surge.scaled(replicas, true)).unwrap_or_default();
        let unavailable =
            update.max_unavailable.and_then(|missing| missing.scaled(replicas, false)).unwrap_or_default();
        // Percentages can round to zero, and then the rollout could never move.
        let unavailable = if surge == 0 && unavailable == 0 { 1 } else { unavailable };
        Limits { replicas, surge, unavailable: unavailable.min(replicas) }
    }

    pub(super) fn max_total(self) -> i32 {
        self.replicas.saturating_add(self.surge)
    }

    pub(super) fn min_available(self) -> i32 {
        self.replicas - self.unavailable
    }
}

pub(super) fn is_rolling(deployment: &Deployment) -> bool {
    &*deployment.spec.strategy.kind == "RollingUpdate"
}

/// A new size for a ReplicaSet. If it equals the old one, only the annotations are out of date.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Resize {
    pub(super) set: Arc<ReplicaSet>,
    pub(super) from: i32,
    pub(super) to: i32,
}

impl Resize {
    pub(super) fn new(set: &Arc<ReplicaSet>, to: i32) -> Resize {
        Resize { set: Arc::clone(set), from: set.spec.replicas, to }
    }
}

#[cfg(test)]
pub(super) mod tests {
    use serde_json::{Value, json};

    use super::*;

    pub(crate) fn deployment(replicas: i32, surge: Value, unavailable: Value) -> Deployment {
        let update = json!({ "maxSurge": surge, "maxUnavailable": unavailable });
        let spec = json!({
            "replicas": replicas, "strategy": { "type": "RollingUpdate", "rollingUpdate": update },
            "template": { "spec": { "version": "new" } },
        });
        let text = json!({ "metadata": { "name": "d", "generation": 1 }, "spec": spec }).to_string();
        serde_json::from_str(&text).unwrap()
    }

    /// A ReplicaSet with so many pods wanted and available. Its name says how old it is; the template of `n` is the new one.
    pub(crate) fn set(name: &str, wanted: i32, available: i32) -> Arc<ReplicaSet> {
        annotated(name, wanted, available, json!({}))
    }

    pub(crate) fn annotated(name: &str, wanted: i32, available: i32, annotations: Value) -> Arc<ReplicaSet> {
        let version = if name == "n" { "new" } else { name };
        let text = json!({
            "metadata": { "name": name, "uid": name, "annotations": annotations, "creationTimestamp": "2026-01-02T03:04:05Z" },
            "spec": { "replicas": wanted, "template": { "spec": { "version": version } } },
            "status": { "replicas": wanted, "readyReplicas": available, "availableReplicas": available },
        });
        Arc::new(serde_json::from_str(&text.to_string()).unwrap())
    }

    /// Sizes as `name from>to`.
    pub(crate) fn texts(resizes: &[Resize]) -> Vec<String> {
        resizes.iter().map(|Resize { set, from, to }| format!("{} {from}>{to}", set.metadata.name)).collect()
    }

    #[test]
    fn the_new_one_is_the_oldest_with_the_template() {
        let deployment = deployment(3, json!(1), json!(0));
        let mut twin = (*set("n", 0, 0)).clone();
        twin.metadata.name = "a-twin".into();
        let sets = ReplicaSets::new(&deployment, vec![set("n", 1, 1), set("b", 2, 2), Arc::new(twin)]);
        assert_eq!(&*sets.new.unwrap().metadata.name, "a-twin");
        let old: Vec<_> = sets.old.iter().map(|set| &*set.metadata.name).collect();
        assert_eq!(old, ["b", "n"]);
    }

    #[test]
    fn limits_are_rounded_for_the_sake_of_availability() {
        let limits = |replicas, surge, unavailable| {
            let Limits { surge, unavailable, .. } = Limits::new(&deployment(replicas, surge, unavailable));
            (surge, unavailable)
        };
        assert_eq!(limits(10, json!("25%"), json!("25%")), (3, 2));
        assert_eq!(limits(1, json!("0%"), json!("25%")), (0, 1), "one of both has to be");
        assert_eq!(limits(2, json!(0), json!(5)), (0, 2), "no more can be missing than there are");
        assert_eq!(limits(0, json!("25%"), json!("25%")), (0, 0));
    }

    #[test]
    fn numbers_of_revisions_go_on_from_the_highest() {
        let numbered = |name: &str, number: &str| annotated(name, 0, 0, json!({ REVISION: number }));
        let mut sets =
            ReplicaSets { new: None, old: vec![numbered("a", "3"), numbered("b", "x"), numbered("c", "7")] };
        assert_eq!(sets.next_revision(), 8);
        sets.old.clear();
        assert_eq!(sets.next_revision(), 1);
    }
}
