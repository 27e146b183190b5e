//! VolumeZone: rejects nodes outside the zones and regions that the labels of a pod's bound volumes name.
//!
//! Source: k8s.io/kubernetes `pkg/scheduler/framework/plugins/volumezone`.

use keelson_client::views::{Node, PersistentVolume};

use super::volume_binding::PodVolumes;

/// Reason of a rejection.
pub(crate) const REASON: &str = "node(s) had no available volume zone";

/// The label of a zone.
pub(crate) const ZONE: &str = "topology.kubernetes.io/zone";
/// The label of a region.
pub(crate) const REGION: &str = "topology.kubernetes.io/region";
/// The predecessor of [`ZONE`].
pub(crate) const BETA_ZONE: &str = "failure-domain.beta.kubernetes.io/zone";
/// The predecessor of [`REGION`].
pub(crate) const BETA_REGION: &str = "failure-domain.beta.kubernetes.io/region";
/// The separator of the values in a volume's label.
pub(crate) const SEPARATOR: &str = "__";

/// A volume's labels, each with the label that stands in on a node without it.
const LABELS: [(&str, &str); 4] = [(BETA_ZONE, ZONE), (BETA_REGION, REGION), (ZONE, ZONE), (REGION, REGION)];

/// A label of a volume, of whose values a node must have one.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(crate) struct Topology {
    keys: (&'static str, &'static str),
    values: Vec<Box<str>>,
}

/// The demands of a volume's labels. A label with an empty value makes none.
pub(crate) fn topologies(volume: &PersistentVolume) -> impl Iterator<Item = Topology> {
    LABELS.into_iter().filter_map(|keys| {
        let values = volume.metadata.labels.get(keys.0)?.split(SEPARATOR).map(str::trim);
        let values = values.map(|value| (!value.is_empty()).then(|| value.into())).collect::<Option<_>>()?;
        Some(Topology { keys, values })
    })
}

/// Whether a node is in the zones of a pod's volumes. One without any such label is in all.
pub(crate) fn fits(volumes: &PodVolumes, node: &Node) -> bool {
    let labels = &node.metadata.labels;
    let is_in = |Topology { keys, values }: &Topology| {
        let held = labels.get(keys.0).or_else(|| labels.get(keys.1));
        values.iter().any(|value| Some(&**value) == held)
    };
    volumes.zones.iter().all(is_in) || LABELS.iter().all(|(key, _)| labels.get(key).is_none())
}

#[cfg(test)]
mod tests {
    use serde_json::{from_value, json};

    use super::*;

    #[test]
    fn a_labelled_node_must_be_in_the_zones_of_a_volume() {
        for (volume, node, is_fitting) in [
            (json!({ ZONE: "a" }), json!({ ZONE: "a" }), true),
            (json!({ ZONE: "a" }), json!({ ZONE: "b" }), false),
            (json!({ ZONE: "a__b" }), json!({ ZONE: "b" }), true),
            (json!({ ZONE: "a____b" }), json!({ ZONE: "c" }), true),
            (json!({ ZONE: "a" }), json!({ "other": "b" }), true),
            (json!({ ZONE: "a" }), json!({ REGION: "x" }), false),
            (json!({ ZONE: "a", REGION: "x" }), json!({ ZONE: "a", REGION: "y" }), false),
            (json!({ BETA_ZONE: "a" }), json!({ ZONE: "a" }), true),
            (json!({ BETA_ZONE: "a" }), json!({ BETA_ZONE: "b", ZONE: "a" }), false),
            (json!({ ZONE: "a" }), json!({ BETA_ZONE: "a" }), false),
        ] {
            let labelled = |labels| json!({ "metadata": { "labels": labels } });
            let zones = topologies(&from_value(labelled(&volume)).unwrap()).collect();
            let volumes = PodVolumes { zones, ..PodVolumes::default() };
            assert_eq!(
                fits(&volumes, &from_value(labelled(&node)).unwrap()),
                is_fitting,
                "{volume} on {node}"
            );
        }
    }
}
