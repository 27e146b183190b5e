//! `AlwaysAdmit` and `AlwaysDeny`, which upstream keeps for tests.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/admit`, `plugin/pkg/admission/deny`.

use async_trait::async_trait;
use keelson_schema::Object;

use crate::Refusal;
use crate::admission::{Attempt, Companions, Plugin};

/// Admits every request.
pub(super) struct Admit;

impl Plugin for Admit {
    fn concerns(&self, _: &Attempt<'_>) -> bool {
        false
    }
}

/// Rejects every request.
pub(super) struct Deny;

#[async_trait]
impl Plugin for Deny {
    fn concerns(&self, _: &Attempt<'_>) -> bool {
        true
    }

    async fn admit(
        &self,
        attempt: &Attempt<'_>,
        object: Option<&mut Object>,
        _: Option<&Object>,
        _: &mut Companions,
    ) -> Result<(), Refusal> {
        Err(attempt.forbidden(object.as_deref(), "admission control is denying all modifications"))
    }
}
