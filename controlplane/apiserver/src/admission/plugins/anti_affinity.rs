//! `LimitPodHardAntiAffinityTopology`: required pod anti-affinity may only use the hostname as topology key.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/antiaffinity`.

use async_trait::async_trait;
use keelson_schema::Object;

use crate::Refusal;
use crate::admission::tree::{structs, text};
use crate::admission::{Attempt, Operation, Plugin};

const HOST: &str = "kubernetes.io/hostname";
const TERMS: [&str; 4] =
    ["spec", "affinity", "podAntiAffinity", "requiredDuringSchedulingIgnoredDuringExecution"];

pub(super) struct AntiAffinity;

#[async_trait]
impl Plugin for AntiAffinity {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        matches!(attempt.operation, Operation::Create | Operation::Update) && attempt.is_of("", "pods")
    }

    async fn check(&self, attempt: &Attempt<'_>, pod: &Object, _: Option<&Object>) -> Result<(), Refusal> {
        let mut keys = structs(pod, &TERMS).map(|term| text(term, &["topologyKey"]));
        let Some(key) = keys.find(|key| *key != HOST) else { return Ok(()) };
        let why = format!(
            "affinity.PodAntiAffinity.RequiredDuringScheduling has TopologyKey {key} but only key {HOST} is allowed"
        );
        Err(Refusal::forbidden(attempt.resource(), text(pod, &["metadata", "name"]), &why))
    }
}
