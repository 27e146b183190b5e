//! Validation of `metav1.Condition` lists.
//!
//! Source: k8s.io/apimachinery `apis/meta/v1/validation` (`ValidateConditions`).

use std::collections::BTreeSet;

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use crate::names;

const REASON_BYTES_MAX: usize = 1 << 10;
const MESSAGE_BYTES_MAX: usize = 32 << 10;

pub(super) fn all(out: &mut ErrorList, conditions: &FieldRef) {
    let mut given = BTreeSet::new();
    for condition in conditions.items() {
        let (kind, generation, reason) =
            (condition.get("type"), condition.get("observedGeneration"), condition.get("reason"));
        if !given.insert(kind.str()) {
            out.duplicate(&condition, kind.str());
        }
        if kind.is_empty() {
            out.required(&kind, "is required");
        } else {
            out.label_key(&kind);
        }
        out.require_one_of(&condition.get("status"), &["False", "True", "Unknown"]);
        if generation.number() < 0 {
            out.invalid_value(&generation, generation.number(), "must be greater than or equal to zero");
        }
        if !condition.get("lastTransitionTime").is_set() {
            out.required(&condition.get("lastTransitionTime"), "");
        }
        out.require_format(&reason, names::condition_reason);
        out.bytes_at_most(&reason, REASON_BYTES_MAX);
        out.bytes_at_most(&condition.get("message"), MESSAGE_BYTES_MAX);
    }
}
