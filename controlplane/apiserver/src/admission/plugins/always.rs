//! `AlwaysAdmit` and `AlwaysDeny`: what upstream keeps for tests.
//!
//! Owns both plugins.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/admit`, `plugin/pkg/admission/deny`.

use async_trait::async_trait;
use keelson_schema::Object;

use crate::Refusal;
use crate::admission::{Attempt, Companions, Plugin};

/// It has nothing against anything.
pub(super) struct Admit;

impl Plugin for Admit {
    fn concerns(&self, _: &Attempt<'_>) -> bool {
        false
    }
}

/// Nothing changes any more.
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
