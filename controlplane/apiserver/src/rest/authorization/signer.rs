//! The permission to sign, which answering a PodCertificateRequest needs.
//!
//! Source: k8s.io/kubernetes `pkg/registry/certificates/podcertificaterequest`.

use keelson_kinds::strategy::ExtraAuthorization;
use keelson_kinds::validate;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use crate::StatusError;
use crate::admission::AdmissionAttributes;
use crate::field::{ErrorType, FieldError};
use crate::rest::{Call, Part};

impl Call<'_> {
    /// Checks that the caller may `sign` for the request's signer. Runs after validation; no option turns it off.
    pub(in crate::rest) async fn check_signer(
        &self,
        attempt: &AdmissionAttributes<'_>,
        object: &Object,
        old: &Object,
    ) -> Result<(), StatusError> {
        let is_status = self.part == Part::Status
            && self.strategy.extra_authorization == Some(ExtraAuthorization::Signer);
        if !is_status || !validate::pod_certificate_status_changed(object, old) {
            return Ok(());
        }
        let signer = old.at(&["spec", "signerName"]).and_then(Value::as_str).unwrap_or_default();
        if attempt.is_authorized_for_signer("sign", signer).await {
            return Ok(());
        }
        let (user, signer) = (quoted(&attempt.caller.user), quoted(signer));
        let why = format!("User {user} is not permitted to \"sign\" for signer {signer}");
        Err(self.invalid(object, &[FieldError::new(ErrorType::Forbidden, "spec.signerName", why)]))
    }
}
