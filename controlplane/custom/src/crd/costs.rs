//! Limits on the estimated cost of CEL rules.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apis/apiextensions/validation` (`TotalCost`, `getCostErrorMessage`).

use keelson_kinds::field::{ErrorType, FieldError};

/// Limit on a rule's cost times its cardinality.
const RULE_COST_MAX: u64 = 10_000_000;
/// Limit on all rules of a schema together.
const TOTAL_COST_MAX: u64 = 100_000_000;
/// How many rules are named when a schema exceeds its limit.
const REPORTED_RULES_MAX: usize = 4;

/// The costs of a schema.
#[derive(Debug, Default)]
pub(super) struct TotalCost {
    unchanged: bool,
    sum: u64,
    /// Cost and field path, most expensive first.
    most_expensive: Vec<(u64, String)>,
}

impl TotalCost {
    /// `unchanged`: the schema was accepted before, so the per-rule limit does not apply.
    pub(super) fn new(unchanged: bool) -> TotalCost {
        TotalCost { unchanged, ..TotalCost::default() }
    }

    /// Adds an expression; returns an error if it alone exceeds the limit. `what` names it in the message.
    pub(super) fn add(&mut self, place: String, what: &str, cost: u64) -> Option<FieldError> {
        let error =
            (cost > RULE_COST_MAX && !self.unchanged).then(|| cost_error(&place, what, cost, RULE_COST_MAX));
        self.sum = self.sum.saturating_add(cost);
        if cost >= TOTAL_COST_MAX / 100 {
            self.most_expensive.push((cost, place));
            self.most_expensive.sort_by_key(|(cost, _)| std::cmp::Reverse(*cost));
            self.most_expensive.truncate(REPORTED_RULES_MAX);
        }
        error
    }

    /// The errors if the schema at `place` exceeds the total limit.
    pub(super) fn into_errors(self, place: &str) -> Vec<FieldError> {
        if self.sum <= TOTAL_COST_MAX {
            return Vec::new();
        }
        let why = "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema";
        let each =
            self.most_expensive.into_iter().map(|(_, at)| FieldError::new(ErrorType::Forbidden, at, why));
        let what = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema";
        each.chain([cost_error(place, what, self.sum, TOTAL_COST_MAX)]).collect()
    }
}

fn cost_error(place: &str, what: &str, cost: u64, most: u64) -> FieldError {
    let times = match cost as f64 / most as f64 {
        times if times > 100.0 => "more than 100x".to_owned(),
        times if times < 1.5 => format!("{times:.6}x"),
        times => format!("{times:.1}x"),
    };
    let why = format!(
        "{what} exceeds budget by factor of {times} (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)"
    );
    FieldError::new(ErrorType::Forbidden, place, why)
}
