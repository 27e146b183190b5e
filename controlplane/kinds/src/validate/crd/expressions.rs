//! Validation of the fields of `x-kubernetes-validations`.
//!
//! # Invariants
//! - Rules are not compiled here but in keelson-custom, which knows the schema's types.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apis/apiextensions/validation`.

use super::super::error_list::ErrorList;
use super::super::field_ref::FieldRef;

/// The checks that need no compilation.
pub(super) fn forms(out: &mut ErrorList, rules: &FieldRef) {
    let broken = |text: &str| text.contains(['\n', '\r']);
    for rule in rules.items() {
        let (text, message, message_expression, path) =
            (rule.get("rule"), rule.get("message"), rule.get("messageExpression"), rule.get("fieldPath"));
        let said = message.str().trim();
        if text.str().trim().is_empty() {
            out.required(&text, "rule is not specified");
        } else if !message.is_empty() && said.is_empty() {
            out.invalid(&message, "must be non-empty if specified");
        } else if broken(said) {
            out.invalid(&message, "must not contain line breaks");
        } else if broken(text.str().trim()) && said.is_empty() {
            out.required(&message, "message must be specified if rule contains line breaks");
        }
        if !message_expression.is_empty() && message_expression.str().trim().is_empty() {
            out.required(&message_expression, "messageExpression must be non-empty if specified");
        }
        let reasons =
            ["FieldValueDuplicate", "FieldValueForbidden", "FieldValueInvalid", "FieldValueRequired"];
        out.one_of_if_set(&rule.get("reason"), &reasons);
        if !path.is_empty() && path.str().trim().is_empty() {
            out.invalid(&path, "must be non-empty if specified");
        }
        if broken(path.str()) {
            out.invalid(&path, "must not contain line breaks");
        }
    }
}
