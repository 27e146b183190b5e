//! `DefaultTolerationSeconds`: adds time-limited tolerations for not-ready and unreachable nodes to pods that have none.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/defaulttolerationseconds`.

use async_trait::async_trait;
use keelson_schema::Object;

use super::tolerations;
use crate::StatusError;
use crate::admission::tree::{push, structs, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin};

pub(super) struct DefaultTolerationSeconds {
    /// On a node that is not ready.
    pub(super) not_ready: i64,
    /// On an unreachable node.
    pub(super) unreachable: i64,
}

#[async_trait]
impl Plugin for DefaultTolerationSeconds {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        matches!(attributes.operation, Operation::Create | Operation::Update) && attributes.is_for("", "pods")
    }

    async fn admit_object(
        &self,
        _: &AdmissionAttributes<'_>,
        pod: &mut Object,
        _: Option<&Object>,
    ) -> Result<(), StatusError> {
        let taints = [
            ("node.kubernetes.io/not-ready", self.not_ready),
            ("node.kubernetes.io/unreachable", self.unreachable),
        ];
        let missing = taints.map(|(key, seconds)| {
            let says = |toleration: &Object| {
                let is = |field, value| ["", value].contains(&text(toleration, &[field]));
                is("key", key) && is("effect", "NoExecute")
            };
            (!structs(pod, &["spec", "tolerations"]).any(says)).then_some((key, seconds))
        });
        for (key, seconds) in missing.into_iter().flatten() {
            push(pod.child("spec"), "tolerations", tolerations::exists(key, "NoExecute", Some(seconds)));
        }
        Ok(())
    }
}
