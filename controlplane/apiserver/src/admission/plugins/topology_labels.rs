//! `PodTopologyLabels`: copies the zone and region labels of a node to its pods.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/podtopologylabels`.

use async_trait::async_trait;
use keelson_schema::{Object, Value};

use crate::StatusError;
use crate::admission::tree::{entries, insert, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin};
use crate::metadata;
use crate::status_error::Qualified;

const NODES: Qualified<'_> = Qualified { group: "", name: "nodes" };
const LABELS: [&str; 2] = ["topology.kubernetes.io/region", "topology.kubernetes.io/zone"];

pub(super) struct TopologyLabels;

#[async_trait]
impl Plugin for TopologyLabels {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation == Operation::Create
            && (attributes.is_for("", "pods") || attributes.is_for("", "pods/binding"))
    }

    async fn admit_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &mut Object,
        _: Option<&Object>,
    ) -> Result<(), StatusError> {
        let node = match attributes.subresource() {
            "" => text(object, &["spec", "nodeName"]),
            _ if text(object, &["target", "kind"]) != "Node" => "",
            _ => text(object, &["target", "name"]),
        };
        if node.is_empty() {
            return Ok(());
        }
        let Some(node) = attributes.get(NODES, "", node).await? else { return Ok(()) };
        for (key, value) in entries(&node.object, &["metadata", "labels"]) {
            if LABELS.contains(&key) {
                insert(metadata::of(object).child("labels"), key, Value::from(value));
            }
        }
        Ok(())
    }
}
