//! `TaintNodesByCondition`: taints a new node as not ready, so that nothing is scheduled to it yet.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/nodetaint`.

use async_trait::async_trait;
use keelson_schema::{Object, Value};

use crate::Refusal;
use crate::admission::tree::{fields, push, structs, text};
use crate::admission::{Attempt, Operation, Plugin};

const KEY: &str = "node.kubernetes.io/not-ready";
const EFFECT: &str = "NoSchedule";

pub(super) struct TaintNodes;

#[async_trait]
impl Plugin for TaintNodes {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        attempt.operation == Operation::Create && attempt.is_of("", "nodes")
    }

    async fn change(&self, _: &Attempt<'_>, node: &mut Object, _: Option<&Object>) -> Result<(), Refusal> {
        let is_it = |taint: &Object| text(taint, &["key"]) == KEY && text(taint, &["effect"]) == EFFECT;
        if !structs(node, &["spec", "taints"]).any(is_it) {
            let taint = fields([("key", Value::from(KEY)), ("effect", Value::from(EFFECT))]);
            push(node.child("spec"), "taints", taint);
        }
        Ok(())
    }
}
