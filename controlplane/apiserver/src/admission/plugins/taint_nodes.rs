//! `TaintNodesByCondition`: taints a new node as not ready, so that nothing is scheduled to it yet.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/nodetaint`.

use async_trait::async_trait;
use keelson_schema::{Object, Value};

use crate::StatusError;
use crate::admission::tree::{fields, push, structs, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin};

const KEY: &str = "node.kubernetes.io/not-ready";
const EFFECT: &str = "NoSchedule";

pub(super) struct TaintNodes;

#[async_trait]
impl Plugin for TaintNodes {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation == Operation::Create && attributes.is_for("", "nodes")
    }

    async fn admit_object(
        &self,
        _: &AdmissionAttributes<'_>,
        node: &mut Object,
        _: Option<&Object>,
    ) -> Result<(), StatusError> {
        let is_it = |taint: &Object| text(taint, &["key"]) == KEY && text(taint, &["effect"]) == EFFECT;
        if !structs(node, &["spec", "taints"]).any(is_it) {
            let taint = fields([("key", Value::from(KEY)), ("effect", Value::from(EFFECT))]);
            push(node.child("spec"), "taints", taint);
        }
        Ok(())
    }
}
