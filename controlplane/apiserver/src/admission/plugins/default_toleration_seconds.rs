//! `DefaultTolerationSeconds`: adds time-limited tolerations for not-ready and unreachable nodes to pods that have none.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/defaulttolerationseconds`.

use async_trait::async_trait;
use keelson_schema::Object;

use super::tolerations;
use crate::Refusal;
use crate::admission::tree::{push, structs, text};
use crate::admission::{Attempt, Operation, Plugin};

pub(super) struct DefaultTolerationSeconds {
    /// On a node that is not ready.
    pub(super) not_ready: i64,
    /// On an unreachable node.
    pub(super) unreachable: i64,
}

#[async_trait]
impl Plugin for DefaultTolerationSeconds {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        matches!(attempt.operation, Operation::Create | Operation::Update) && attempt.is_of("", "pods")
    }

    async fn change(&self, _: &Attempt<'_>, pod: &mut Object, _: Option<&Object>) -> Result<(), Refusal> {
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
