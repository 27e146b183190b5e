//! Validation of `metav1.Condition` lists.
//!
//! Source: k8s.io/apimachinery `apis/meta/v1/validation` (`ValidateConditions`).

use std::collections::BTreeSet;

use super::faults::Faults;
use super::place::Place;
use crate::names;

const REASON_BYTES_MAX: usize = 1 << 10;
const MESSAGE_BYTES_MAX: usize = 32 << 10;

pub(super) fn all(out: &mut Faults, conditions: &Place) {
    let mut given = BTreeSet::new();
    for condition in conditions.items() {
        let (kind, generation, reason) =
            (condition.get("type"), condition.get("observedGeneration"), condition.get("reason"));
        if !given.insert(kind.text()) {
            out.duplicate(&condition, kind.text());
        }
        if kind.is_empty() {
            out.required(&kind, "is required");
        } else {
            out.label_key(&kind);
        }
        out.need_one_of(&condition.get("status"), &["False", "True", "Unknown"]);
        if generation.number() < 0 {
            out.invalid_shown(&generation, generation.number(), "must be greater than or equal to zero");
        }
        if !condition.get("lastTransitionTime").is_set() {
            out.required(&condition.get("lastTransitionTime"), "");
        }
        out.need_form(&reason, names::condition_reason);
        out.bytes_at_most(&reason, REASON_BYTES_MAX);
        out.bytes_at_most(&condition.get("message"), MESSAGE_BYTES_MAX);
    }
}
