//! Scheduling constraints of pods: affinity, tolerations and topology spread.
//!
//! Source: k8s.io/api `core/v1`.

use std::sync::Arc;

use keelson_schema::selector::labels::Selector;
use serde::Deserialize;

use super::common::selector;
use super::node::Taint;
use crate::interned::name;

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Affinity {
    pub node_affinity: Rules<NodeSelector, PreferredSchedulingTerm>,
    pub pod_affinity: Rules<Vec<PodAffinityTerm>, WeightedPodAffinityTerm>,
    pub pod_anti_affinity: Rules<Vec<PodAffinityTerm>, WeightedPodAffinityTerm>,
}

/// The required and preferred terms of an affinity.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, bound(deserialize = "R: Deserialize<'de>, P: Deserialize<'de>"))]
pub struct Rules<R, P> {
    #[serde(rename = "requiredDuringSchedulingIgnoredDuringExecution")]
    pub required: Option<R>,
    #[serde(rename = "preferredDuringSchedulingIgnoredDuringExecution")]
    pub preferred: Vec<P>,
}

impl<R, P> Default for Rules<R, P> {
    fn default() -> Rules<R, P> {
        Rules { required: None, preferred: Vec::new() }
    }
}

/// Nodes that meet one of some terms.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NodeSelector {
    /// Without any it selects nothing.
    pub node_selector_terms: Vec<NodeSelectorTerm>,
}

/// Requirements that must all hold; an empty term matches no node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct NodeSelectorTerm {
    /// About its labels.
    pub match_expressions: Vec<NodeSelectorRequirement>,
    /// About its fields, of which there is `metadata.name`.
    pub match_fields: Vec<NodeSelectorRequirement>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default)]
pub struct NodeSelectorRequirement {
    /// Label or field.
    #[serde(deserialize_with = "name")]
    pub key: Arc<str>,
    /// `In`, `NotIn`, `Exists`, `DoesNotExist`, `Gt` or `Lt`.
    #[serde(deserialize_with = "name")]
    pub operator: Arc<str>,
    pub values: Vec<Box<str>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default)]
pub struct PreferredSchedulingTerm {
    /// From 1 to 100.
    pub weight: i32,
    pub preference: NodeSelectorTerm,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct PodAffinityTerm {
    /// Which pods; none for no pod.
    #[serde(deserialize_with = "selector")]
    pub label_selector: Option<Arc<Selector>>,
    /// Of these namespaces.
    pub namespaces: Vec<Box<str>>,
    /// And of those with such labels; without both, of the pod's own.
    #[serde(deserialize_with = "selector")]
    pub namespace_selector: Option<Arc<Selector>>,
    /// Nodes with the same value of this label are one topology domain.
    #[serde(deserialize_with = "name")]
    pub topology_key: Arc<str>,
    /// Labels in whose values the others must equal the pod.
    pub match_label_keys: Vec<Box<str>>,
    /// Labels in whose values they must differ from it.
    pub mismatch_label_keys: Vec<Box<str>>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct WeightedPodAffinityTerm {
    /// From 1 to 100.
    pub weight: i32,
    pub pod_affinity_term: PodAffinityTerm,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct Toleration {
    /// That of the taint; empty for any.
    #[serde(deserialize_with = "name")]
    pub key: Arc<str>,
    /// `Exists`, or `Equal` if it is empty.
    #[serde(deserialize_with = "name")]
    pub operator: Arc<str>,
    #[serde(deserialize_with = "name")]
    pub value: Arc<str>,
    /// That of the taint; empty for any.
    #[serde(deserialize_with = "name")]
    pub effect: Arc<str>,
    /// How long a `NoExecute` taint is tolerated; none for ever.
    pub toleration_seconds: Option<i64>,
}

impl Toleration {
    /// Source: k8s.io/api `core/v1/toleration.go`.
    pub fn tolerates(&self, taint: &Taint) -> bool {
        (self.effect.is_empty() || self.effect == taint.effect)
            && (self.key.is_empty() || self.key == taint.key)
            && match &*self.operator {
                "" | "Equal" => self.value == taint.value,
                "Exists" => true,
                _ => false,
            }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct TopologySpreadConstraint {
    /// The largest allowed difference in pods between topology domains.
    pub max_skew: i32,
    /// Nodes with the same value of this label are one topology domain.
    #[serde(deserialize_with = "name")]
    pub topology_key: Arc<str>,
    /// `DoNotSchedule` or `ScheduleAnyway`.
    #[serde(deserialize_with = "name")]
    pub when_unsatisfiable: Arc<str>,
    /// Which pods count.
    #[serde(deserialize_with = "selector")]
    pub label_selector: Option<Arc<Selector>>,
    /// With fewer domains, the global minimum counts as 0.
    pub min_domains: Option<i32>,
    /// `Honor` or `Ignore`; whether only nodes count that the pod's affinity allows.
    #[serde(deserialize_with = "name")]
    pub node_affinity_policy: Arc<str>,
    /// The same for taints.
    #[serde(deserialize_with = "name")]
    pub node_taints_policy: Arc<str>,
    /// Labels in whose values pods must equal the pod to count.
    pub match_label_keys: Vec<Box<str>>,
}
