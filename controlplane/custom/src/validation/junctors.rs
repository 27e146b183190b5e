//! Validation of the logical junctors `anyOf`, `oneOf`, `allOf` and `not`.
//!
//! # Invariants
//! - If a value matches none of several schemas, the errors of the closest match are reported.
//! - Errors inside a junctor are never ratcheted.
//!
//! Source: k8s.io/kube-openapi `pkg/validation/validate/schema_props.go`.

use keelson_schema::Value;
use keelson_schema::go::quoted;

use super::result::{SchemaError, SchemaResult};
use super::value::SchemaValidator;
use crate::node::{Node, ValueValidation};

impl SchemaValidator<'_> {
    /// Validates a value against all junctors of its schema.
    pub(super) fn junctors(&mut self, conditions: &ValueValidation, value: &Value) -> SchemaResult {
        let mut found = SchemaResult::default();
        if !conditions.any_of.is_empty() {
            found.merge(self.any_of(&conditions.any_of, value));
        }
        if !conditions.one_of.is_empty() {
            found.merge(self.one_of(&conditions.one_of, value));
        }
        if !conditions.all_of.is_empty() {
            found.merge(self.all_of(&conditions.all_of, value));
        }
        if let Some(not) = &conditions.not
            && self.value(not, value, None).is_valid()
        {
            found.add(self.must("must not validate the schema (not)"));
        }
        found.matches += 1;
        found
    }

    fn must(&self, rule: &str) -> SchemaError {
        SchemaError::without_path(format!("{} {rule}", quoted(&self.path)))
    }

    fn any_of(&mut self, schemas: &[Node], value: &Value) -> SchemaResult {
        let mut best: Option<SchemaResult> = None;
        for schema in schemas {
            let one = self.value(schema, value, None);
            if one.is_valid() {
                return one;
            }
            if best.as_ref().is_none_or(|best| one.matches > best.matches) {
                best = Some(one);
            }
        }
        let mut found = SchemaResult::from(self.must("must validate at least one schema (anyOf)"));
        best.into_iter().for_each(|best| found.merge(best));
        found
    }

    fn one_of(&mut self, schemas: &[Node], value: &Value) -> SchemaResult {
        let (mut best, mut first, mut valid): (Option<SchemaResult>, Option<SchemaResult>, _) =
            (None, None, 0);
        for schema in schemas {
            let one = self.value(schema, value, None);
            if one.is_valid() {
                valid += 1;
                best = None;
                first.get_or_insert(one);
            } else if valid == 0 && best.as_ref().is_none_or(|best| one.matches > best.matches) {
                best = Some(one);
            }
        }
        if let (1, Some(first)) = (valid, first) {
            return first;
        }
        let why = if valid == 0 {
            "Found none valid".to_owned()
        } else {
            format!("Found {valid} valid alternatives")
        };
        let mut found =
            SchemaResult::from(self.must(&format!("must validate one and only one schema (oneOf). {why}")));
        best.into_iter().for_each(|best| found.merge(best));
        found
    }

    fn all_of(&mut self, schemas: &[Node], value: &Value) -> SchemaResult {
        let (mut found, mut valid) = (SchemaResult::default(), 0);
        for schema in schemas {
            let one = self.value(schema, value, None);
            valid += usize::from(one.is_valid());
            found.merge(one);
        }
        if valid != schemas.len() {
            let why = if valid == 0 { ". None validated" } else { "" };
            found.add(self.must(&format!("must validate all the schemas (allOf){why}")));
        }
        found
    }
}
