//! `AlwaysAdmit` and `AlwaysDeny`, which upstream keeps for tests.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/admit`, `plugin/pkg/admission/deny`.

use async_trait::async_trait;
use keelson_schema::Object;

use crate::StatusError;
use crate::admission::{AdmissionAttributes, Plugin, TxnExtras};

/// Admits every request.
pub(super) struct Admit;

impl Plugin for Admit {
    fn handles(&self, _: &AdmissionAttributes<'_>) -> bool {
        false
    }
}

/// Rejects every request.
pub(super) struct Deny;

#[async_trait]
impl Plugin for Deny {
    fn handles(&self, _: &AdmissionAttributes<'_>) -> bool {
        true
    }

    async fn admit(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: Option<&mut Object>,
        _: Option<&Object>,
        _: &mut TxnExtras,
    ) -> Result<(), StatusError> {
        Err(attributes.forbidden(object.as_deref(), "admission control is denying all modifications"))
    }
}
