//! Runs the kind's validation on a write.
//!
//! # Invariants
//! - Validation sees the defaulted object in the storage version.
//!
//! Source: k8s.io/apiserver `registry/rest/create.go`, `registry/rest/update.go`.

use keelson_custom::validate_crd;
use keelson_kinds::validate::{self, Rules};
use keelson_schema::{Object, Value};

use crate::StatusError;
use crate::field::FieldError;
use crate::rest::{Call, Part};
use crate::status_error::Qualified;
use crate::storage_codec;

impl Call<'_> {
    /// Validates a new object, or an update of `old`, and adds warnings without duplicates. Errors found earlier are listed
    /// first.
    pub(super) fn check_valid(
        &self,
        object: &Object,
        old: Option<&Object>,
        mut errors: Vec<FieldError>,
        warnings: &mut Vec<String>,
    ) -> Result<(), StatusError> {
        let stored = |object| storage_codec::to_version(self.schema, object, self.stored.kind);
        let mut rules = Rules::of(self.parent.kind.group, self.parent.kind.kind);
        rules.forbids_privileged = !self.server.behavior.allows_privileged;
        let namespaced = self.parent.resource.namespaced;
        let found = match old {
            _ if let Some(custom) = &self.parent.custom => {
                let common = old.map(|old| validate::changed_metadata(namespaced, object, old));
                errors.extend(common.unwrap_or_default());
                custom.validate(self.server, object, old, self.part == Part::Status)
            }
            None => validate::created(&rules, namespaced, self.strategy.validate_name, stored(object)),
            Some(old) => validate::updated(&rules, self.part, namespaced, stored(object), stored(old)),
        };
        errors.extend(found.errors);
        // A CRD's schemas are checked for their meaning only once the CRD is otherwise valid.
        if self.strategy.defines_resources && self.part == Part::Main && errors.is_empty() {
            errors = validate_crd(&stored(object), old.map(stored).as_ref());
        }
        if !errors.is_empty() {
            return Err(self.invalid(object, &errors));
        }
        for warning in found.warnings {
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
        Ok(())
    }

    pub(in crate::rest) fn invalid(&self, object: &Object, errors: &[FieldError]) -> StatusError {
        let name = object.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default();
        // Upstream names the storage group, which for events is the core group. A custom resource may state another kind.
        let said = self.parent.custom.as_ref().map(|_| object.kind());
        let kind = Qualified { group: self.stored.kind.group, name: said.unwrap_or(self.served.kind.kind) };
        StatusError::invalid(kind, name, errors)
    }
}
