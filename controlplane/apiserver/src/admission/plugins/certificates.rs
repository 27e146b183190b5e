//! `CertificateApproval`, `CertificateSigning`, `ClusterTrustBundleAttest` and `CertificateSubjectRestriction`: permissions on
//! signers, and forbidden subjects of client certificates.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/certificates`.

use async_trait::async_trait;
use keelson_kinds::requests::Request;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use crate::Refusal;
use crate::access::MASTERS;
use crate::access::authorize::changes_owners_alone;
use crate::admission::tree::text;
use crate::admission::{Attempt, Operation, Plugin};

const GROUP: &str = "certificates.k8s.io";
const REQUESTS: &str = "certificatesigningrequests";
/// The signer of API server client certificates.
const CLIENTS: &str = "kubernetes.io/kube-apiserver-client";

/// Requires `verb` on a signer. In the message, `what` stands between the verb and the signer.
async fn demand(
    attempt: &Attempt<'_>,
    object: &Object,
    verb: &str,
    what: &str,
    signer: &str,
) -> Result<(), Refusal> {
    if attempt.may_for_signer(verb, signer).await {
        return Ok(());
    }
    let why = format!("user not permitted to {verb} {what} signerName {}", quoted(signer));
    Err(attempt.forbidden(Some(object), &why))
}

/// Approving a CSR requires `approve` on its signer.
pub(super) struct Approval;

#[async_trait]
impl Plugin for Approval {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        attempt.operation == Operation::Update && attempt.is_of(GROUP, "certificatesigningrequests/approval")
    }

    async fn check(
        &self,
        attempt: &Attempt<'_>,
        object: &Object,
        old: Option<&Object>,
    ) -> Result<(), Refusal> {
        let Some(old) = old else { return Ok(()) };
        demand(attempt, object, "approve", "requests with", text(old, &["spec", "signerName"])).await
    }
}

/// Issuing a certificate requires `sign` on its signer.
pub(super) struct Signing;

#[async_trait]
impl Plugin for Signing {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        attempt.operation == Operation::Update && attempt.is_of(GROUP, "certificatesigningrequests/status")
    }

    async fn check(
        &self,
        attempt: &Attempt<'_>,
        object: &Object,
        old: Option<&Object>,
    ) -> Result<(), Refusal> {
        let Some(old) = old else { return Ok(()) };
        let is_same = |field| object.at(&["status", field]) == old.at(&["status", field]);
        if is_same("certificate") && is_same("conditions") {
            return Ok(());
        }
        demand(attempt, object, "sign", "requests with", text(old, &["spec", "signerName"])).await
    }
}

/// Rejects client CSRs for the group `system:masters`.
pub(super) struct SubjectRestriction;

#[async_trait]
impl Plugin for SubjectRestriction {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        attempt.operation == Operation::Create && attempt.is_of(GROUP, REQUESTS)
    }

    async fn check(&self, attempt: &Attempt<'_>, object: &Object, _: Option<&Object>) -> Result<(), Refusal> {
        if text(object, &["spec", "signerName"]) != CLIENTS {
            return Ok(());
        }
        let pem = match object.at(&["spec", "request"]) {
            Some(Value::Bytes(pem)) => pem.as_ref(),
            _ => &[],
        };
        let why = match Request::read(pem) {
            Err(why) => format!("failed to parse CSR: {why}"),
            Ok(request) if request.groups.iter().any(|group| group == MASTERS) => {
                format!("use of {CLIENTS} signer with {MASTERS} group is not allowed")
            }
            Ok(_) => return Ok(()),
        };
        Err(attempt.forbidden(Some(object), &why))
    }
}

/// Writing a signer's ClusterTrustBundle requires `attest` on that signer.
pub(super) struct Attest;

#[async_trait]
impl Plugin for Attest {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        matches!(attempt.operation, Operation::Create | Operation::Update)
            && attempt.is_of(GROUP, "clustertrustbundles")
    }

    async fn check(
        &self,
        attempt: &Attempt<'_>,
        object: &Object,
        old: Option<&Object>,
    ) -> Result<(), Refusal> {
        let signer = text(object, &["spec", "signerName"]);
        if signer.is_empty() || old.is_some_and(|old| changes_owners_alone(object, old)) {
            return Ok(());
        }
        demand(attempt, object, "attest", "for", signer).await
    }
}
