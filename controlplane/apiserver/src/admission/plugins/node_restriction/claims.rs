//! A kubelet may update only the resize fields of a PersistentVolumeClaim's status.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/noderestriction` (`admitPVCStatus`).

use keelson_kinds::strategy::semantic_equal;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use super::NodeRequest;
use crate::StatusError;

const OWN: [&str; 4] = ["capacity", "conditions", "allocatedResourceStatuses", "allocatedResources"];

impl NodeRequest<'_, '_> {
    pub(super) fn claim(&self) -> Result<(), StatusError> {
        if self.attributes.subresource() != "status" {
            return self.forbid("may only update PVC status");
        }
        let (Some(new), Some(old)) = (self.object, self.old) else { return Ok(()) };
        if semantic_equal(Some(&others(new)), Some(&others(old))) {
            return Ok(());
        }
        let why = "is not allowed to update fields other than status.quantity and status.conditions";
        self.forbid(&format!("node {} {why}", quoted(self.node)))
    }
}

/// A claim without the fields that a kubelet may change.
fn others(claim: &Object) -> Value {
    let mut claim = claim.clone();
    for field in ["resourceVersion", "managedFields"] {
        claim.child("metadata").remove(field);
    }
    for field in OWN {
        claim.child("status").remove(field);
    }
    Value::Object(claim)
}
