//! `DenyServiceExternalIPs`: rejects new `externalIPs`, with which a Service could intercept traffic.
//!
//! # Invariants
//! - A Service may keep the external IPs that it already has.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/network/denyserviceexternalips`.

use async_trait::async_trait;
use keelson_schema::Object;

use crate::StatusError;
use crate::admission::tree::list;
use crate::admission::{AdmissionAttributes, Operation, Plugin};

pub(super) struct DenyExternalIps;

#[async_trait]
impl Plugin for DenyExternalIps {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        matches!(attributes.operation, Operation::Create | Operation::Update)
            && attributes.is_for("", "services")
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        service: &Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        let path = ["spec", "externalIPs"];
        let held = old.map(|old| list(old, &path)).unwrap_or_default();
        if list(service, &path).iter().all(|address| held.contains(address)) {
            return Ok(());
        }
        Err(attributes.forbidden(Some(service), "Use of external IPs is denied by admission control"))
    }
}
