//! Runs the kind's validation on a write.
//!
//! # Invariants
//! - Validation sees the defaulted object in the storage version.
//!
//! Source: k8s.io/apiserver `registry/rest/create.go`, `registry/rest/update.go`.

use keelson_custom::faults_of_definition;
use keelson_kinds::validate::{self, Rules};
use keelson_schema::{Object, Value};

use crate::Refusal;
use crate::field::FieldError;
use crate::kept;
use crate::refusal::Qualified;
use crate::rest::{Call, Part};

impl Call<'_> {
    /// Validates a new object, or an update of `old`, and adds warnings without duplicates. Errors found earlier are listed
    /// first.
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
            None => validate::created(&rules, namespaced, self.strategy.validate_name, stored(object)),
            Some(old) => validate::updated(&rules, self.part, namespaced, stored(object), stored(old)),
        };
        faults.extend(found.errors);
        // A CRD's schemas are checked for their meaning only once the CRD is otherwise valid.
        if self.strategy.defines_resources && self.part == Part::Main && faults.is_empty() {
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

    pub(in crate::rest) fn invalid(&self, object: &Object, errors: &[FieldError]) -> Refusal {
        let name = object.at(&["metadata", "name"]).and_then(Value::as_str).unwrap_or_default();
        // Upstream names the storage group, which for events is the core group. A custom resource may state another kind.
        let said = self.whole.custom.as_ref().map(|_| object.kind());
        let kind = Qualified { group: self.stored.kind.group, name: said.unwrap_or(self.served.kind.kind) };
        Refusal::invalid(kind, name, errors)
    }
}
