//! `CertificateApproval`, `CertificateSigning`, `ClusterTrustBundleAttest` and `CertificateSubjectRestriction`: permissions on
//! signers, and forbidden subjects of client certificates.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/certificates`.

use async_trait::async_trait;
use keelson_kinds::csr::CertificateRequest;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use crate::StatusError;
use crate::access::MASTERS;
use crate::access::authorize::changes_only_gc_fields;
use crate::admission::tree::text;
use crate::admission::{AdmissionAttributes, Operation, Plugin};

const GROUP: &str = "certificates.k8s.io";
const REQUESTS: &str = "certificatesigningrequests";
/// The signer of API server client certificates.
const CLIENTS: &str = "kubernetes.io/kube-apiserver-client";

/// Requires `verb` on a signer. In the message, `what` stands between the verb and the signer.
async fn authorize_signer(
    attributes: &AdmissionAttributes<'_>,
    object: &Object,
    verb: &str,
    what: &str,
    signer: &str,
) -> Result<(), StatusError> {
    if attributes.is_authorized_for_signer(verb, signer).await {
        return Ok(());
    }
    let why = format!("user not permitted to {verb} {what} signerName {}", quoted(signer));
    Err(attributes.forbidden(Some(object), &why))
}

/// Approving a CSR requires `approve` on its signer.
pub(super) struct Approval;

#[async_trait]
impl Plugin for Approval {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation == Operation::Update
            && attributes.is_for(GROUP, "certificatesigningrequests/approval")
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        let Some(old) = old else { return Ok(()) };
        authorize_signer(attributes, object, "approve", "requests with", text(old, &["spec", "signerName"]))
            .await
    }
}

/// Issuing a certificate requires `sign` on its signer.
pub(super) struct Signing;

#[async_trait]
impl Plugin for Signing {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation == Operation::Update
            && attributes.is_for(GROUP, "certificatesigningrequests/status")
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        let Some(old) = old else { return Ok(()) };
        let is_same = |field| object.at(&["status", field]) == old.at(&["status", field]);
        if is_same("certificate") && is_same("conditions") {
            return Ok(());
        }
        authorize_signer(attributes, object, "sign", "requests with", text(old, &["spec", "signerName"]))
            .await
    }
}

/// Rejects client CSRs for the group `system:masters`.
pub(super) struct SubjectRestriction;

#[async_trait]
impl Plugin for SubjectRestriction {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation == Operation::Create && attributes.is_for(GROUP, REQUESTS)
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &Object,
        _: Option<&Object>,
    ) -> Result<(), StatusError> {
        if text(object, &["spec", "signerName"]) != CLIENTS {
            return Ok(());
        }
        let pem = match object.at(&["spec", "request"]) {
            Some(Value::Bytes(pem)) => pem.as_ref(),
            _ => &[],
        };
        let why = match CertificateRequest::read(pem) {
            Err(why) => format!("failed to parse CSR: {why}"),
            Ok(request) if request.organizations.iter().any(|group| group == MASTERS) => {
                format!("use of {CLIENTS} signer with {MASTERS} group is not allowed")
            }
            Ok(_) => return Ok(()),
        };
        Err(attributes.forbidden(Some(object), &why))
    }
}

/// Writing a signer's ClusterTrustBundle requires `attest` on that signer.
pub(super) struct Attest;

#[async_trait]
impl Plugin for Attest {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        matches!(attributes.operation, Operation::Create | Operation::Update)
            && attributes.is_for(GROUP, "clustertrustbundles")
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        let signer = text(object, &["spec", "signerName"]);
        if signer.is_empty() || old.is_some_and(|old| changes_only_gc_fields(object, old)) {
            return Ok(());
        }
        authorize_signer(attributes, object, "attest", "for", signer).await
    }
}
