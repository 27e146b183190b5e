//! What rules can cost before they run.
//!
//! Owns [`Costs`], the sum for a schema and its dearest rules.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apis/apiextensions/validation` (`TotalCost`, `getCostErrorMessage`).

use keelson_kinds::field::{Fault, FieldError};

/// What a rule may cost, for all values that it is about.
const RULE_MOST: u64 = 10_000_000;
/// What all rules of a schema may cost.
const SUM_MOST: u64 = 100_000_000;
/// How many rules are told of a schema that costs too much.
const TOLD_MOST: usize = 4;

/// The costs of a schema.
#[derive(Debug, Default)]
pub(super) struct Costs {
    unchanged: bool,
    sum: u64,
    /// With their places, the dearest first.
    dearest: Vec<(u64, String)>,
}

impl Costs {
    /// `unchanged`: the schema was accepted as it is, whatever each of its rules costs.
    pub(super) fn new(unchanged: bool) -> Costs {
        Costs { unchanged, ..Costs::default() }
    }

    /// Counts an expression; gives an error if it alone costs too much. `what` is how that is told.
    pub(super) fn add(&mut self, place: String, what: &str, cost: u64) -> Option<FieldError> {
        let error = (cost > RULE_MOST && !self.unchanged).then(|| too_dear(&place, what, cost, RULE_MOST));
        self.sum = self.sum.saturating_add(cost);
        if cost >= SUM_MOST / 100 {
            self.dearest.push((cost, place));
            self.dearest.sort_by_key(|(cost, _)| std::cmp::Reverse(*cost));
            self.dearest.truncate(TOLD_MOST);
        }
        error
    }

    /// What is wrong if all rules of the schema at `place` cost too much together.
    pub(super) fn into_errors(self, place: &str) -> Vec<FieldError> {
        if self.sum <= SUM_MOST {
            return Vec::new();
        }
        let why = "contributed to estimated rule cost total exceeding cost limit for entire OpenAPIv3 schema";
        let each = self.dearest.into_iter().map(|(_, at)| FieldError::new(Fault::Forbidden, at, why));
        let what = "x-kubernetes-validations estimated rule cost total for entire OpenAPIv3 schema";
        each.chain([too_dear(place, what, self.sum, SUM_MOST)]).collect()
    }
}

fn too_dear(place: &str, what: &str, cost: u64, most: u64) -> FieldError {
    let times = match cost as f64 / most as f64 {
        times if times > 100.0 => "more than 100x".to_owned(),
        times if times < 1.5 => format!("{times:.6}x"),
        times => format!("{times:.1}x"),
    };
    let why = format!(
        "{what} exceeds budget by factor of {times} (try simplifying the rule, or adding maxItems, maxProperties, and maxLength where arrays, maps, and strings are declared)"
    );
    FieldError::new(Fault::Forbidden, place, why)
}
