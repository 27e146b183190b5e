//! Whether an object may be kept.
//!
//! Owns the way from a write to the rules of its kind.
//!
//! # Invariants
//! - The rules see the version that is stored, complete.
//!
//! Source: k8s.io/apiserver `registry/rest/create.go`, `registry/rest/update.go`; k8s.io/kubernetes
//! `pkg/registry/certificates/podcertificaterequest`.

use keelson_custom::faults_of_definition;
use keelson_kinds::validate::metadata::{NameForm, segment_name, subdomain_name};
use keelson_kinds::validate::{self, Rules};
use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use super::{Call, Part};
use crate::Refusal;
use crate::admission::Attempt;
use crate::catalog::Kind;
use crate::field::{Fault, FieldError};
use crate::kept;
use crate::refusal::Qualified;

impl Call<'_> {
    /// Asks the rules about a new object, or about the change of `old`. What its author may want to know is added to
    /// `warnings`, once. `faults` were found before.
    pub(super) fn check_valid(
        &self,
        object: &Object,
        old: Option<&Object>,
        mut faults: Vec<FieldError>,
        warnings: &mut Vec<String>,
    ) -> Result<(), Refusal> {
        let stored = |object| kept::turned(self.schema, object, self.stored.kind);
        let rules = Rules::of(self.whole.kind.group, self.whole.kind.kind);
        let namespaced = self.whole.resource.namespaced;
        let found = match old {
            _ if let Some(custom) = &self.whole.custom => {
                let common = old.map(|old| validate::changed_metadata(namespaced, object, old));
                faults.extend(common.unwrap_or_default());
                custom.judge(self.server, object, old, self.part == Part::Status)
            }
            None => validate::created(&rules, namespaced, self.name_form(), stored(object)),
            Some(old) => validate::updated(&rules, self.part, namespaced, stored(object), stored(old)),
        };
        faults.extend(found.errors);
        let defines = (self.whole.kind.group, self.whole.kind.kind)
            == ("apiextensions.k8s.io", "CustomResourceDefinition");
        // What a schema means for objects is looked at once nothing is wrong with itself.
        if defines && self.part == Part::Main && faults.is_empty() {
            faults = faults_of_definition(&stored(object), old.map(stored).as_ref());
        }
        if !faults.is_empty() {
            return Err(self.invalid(object, &faults));
        }
        for warning in found.warnings {
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
        Ok(())
    }

    /// Who answers a pod's request for a certificate must have the right to sign for its signer. It is asked after the rules,
    /// and no option turns it off.
    pub(super) async fn check_signer(
        &self,
        attempt: &Attempt<'_>,
        object: &Object,
        old: &Object,
    ) -> Result<(), Refusal> {
        let Kind { group, kind, .. } = self.whole.kind;
        let is_status =
            self.part == Part::Status && (group, kind) == ("certificates.k8s.io", "PodCertificateRequest");
        if !is_status || !validate::is_answered(object, old) {
            return Ok(());
        }
        let signer = old.at(&["spec", "signerName"]).and_then(Value::as_str).unwrap_or_default();
        if attempt.may_for_signer("sign", signer).await {
            return Ok(());
        }
        let (user, signer) = (quoted(&attempt.who.user), quoted(signer));
        let why = format!("User {user} is not permitted to \"sign\" for signer {signer}");
        Err(self.invalid(object, &[FieldError::new(Fault::Forbidden, "spec.signerName", why)]))
    }

    fn invalid(&self, object: &Object, errors: &[FieldError]) -> Refusal {
        let name = object.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default();
        // Upstream names the group in which it keeps the kind: that of events is the core one.
        // A custom object may say that it is another.
        let said = self.whole.custom.as_ref().map(|_| object.kind());
        let kind = Qualified { group: self.stored.kind.group, name: said.unwrap_or(self.served.kind.kind) };
        Refusal::invalid(kind, name, errors)
    }

    /// The form of names of a kind that has no rules of its own.
    fn name_form(&self) -> NameForm {
        match self.whole.resource.group {
            "rbac.authorization.k8s.io" | "apiregistration.k8s.io" => segment_name,
            _ => subdomain_name,
        }
    }
}
