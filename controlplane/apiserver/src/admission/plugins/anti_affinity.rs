//! `LimitPodHardAntiAffinityTopology`: required pod anti-affinity may only use the hostname as topology key.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/antiaffinity`.

use async_trait::async_trait;
use keelson_schema::Object;

use crate::StatusError;
use crate::admission::tree::{structs, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin};

const HOST: &str = "kubernetes.io/hostname";
const TERMS: [&str; 4] =
    ["spec", "affinity", "podAntiAffinity", "requiredDuringSchedulingIgnoredDuringExecution"];

pub(super) struct AntiAffinity;

#[async_trait]
impl Plugin for AntiAffinity {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        matches!(attributes.operation, Operation::Create | Operation::Update) && attributes.is_for("", "pods")
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: &Object,
        _: Option<&Object>,
    ) -> Result<(), StatusError> {
        let mut keys = structs(pod, &TERMS).map(|term| text(term, &["topologyKey"]));
        let Some(key) = keys.find(|key| *key != HOST) else { return Ok(()) };
        let why = format!(
            "affinity.PodAntiAffinity.RequiredDuringScheduling has TopologyKey {key} but only key {HOST} is allowed"
        );
        Err(StatusError::forbidden(attributes.resource(), text(pod, &["metadata", "name"]), &why))
    }
}
