//! `DenyServiceExternalIPs`: rejects new `externalIPs`, with which a Service could intercept traffic.
//!
//! # Invariants
//! - A Service may keep the external IPs that it already has.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/network/denyserviceexternalips`.

use async_trait::async_trait;
use keelson_schema::Object;

use crate::Refusal;
use crate::admission::tree::list;
use crate::admission::{Attempt, Operation, Plugin};

pub(super) struct DenyExternalAddresses;

#[async_trait]
impl Plugin for DenyExternalAddresses {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        matches!(attempt.operation, Operation::Create | Operation::Update) && attempt.is_of("", "services")
    }

    async fn check(
        &self,
        attempt: &Attempt<'_>,
        service: &Object,
        old: Option<&Object>,
    ) -> Result<(), Refusal> {
        let path = ["spec", "externalIPs"];
        let held = old.map(|old| list(old, &path)).unwrap_or_default();
        if list(service, &path).iter().all(|address| held.contains(address)) {
            return Ok(());
        }
        Err(attempt.forbidden(Some(service), "Use of external IPs is denied by admission control"))
    }
}
