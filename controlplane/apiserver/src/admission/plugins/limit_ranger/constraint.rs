//! One constraint of a LimitRange, checked against requests and limits.
//!
//! # Invariants
//! - Quantities are compared as milli-values, or as whole values where those would overflow.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/limitranger` (`minConstraint` and its siblings).

use keelson_kinds::quota::{Quantity, ResourceList};
use keelson_schema::Object;

/// The largest number that upstream counts in thousandths.
const WHOLE_MAX: i128 = i64::MAX as i128 / 1000;

/// The requests and limits of a container, pod or claim.
pub(super) struct ResourceRequirements {
    pub(super) requests: ResourceList,
    pub(super) limits: ResourceList,
}

/// The type of a constraint.
#[derive(Clone, Copy)]
enum Rule {
    Min,
    Max,
    /// As [`Rule::Max`], where there are requests alone.
    MaxRequest,
    /// `maxLimitRequestRatio`.
    Ratio,
}

pub(super) struct Constraint<'a> {
    rule: Rule,
    resource: &'a str,
    amount: Quantity,
    /// The amount as its author wrote it.
    shown: &'a str,
}

impl<'a> Constraint<'a> {
    /// The constraints of an entry of `limits`.
    pub(super) fn all(limit: &'a Object) -> impl Iterator<Item = Constraint<'a>> {
        let rules = [("min", Rule::Min), ("max", Rule::Max), ("maxLimitRequestRatio", Rule::Ratio)];
        rules.into_iter().flat_map(move |(field, rule)| {
            let entries = limit.object(field).into_iter().flat_map(Object::iter);
            entries.map(move |(resource, value)| Constraint {
                rule,
                resource,
                amount: Quantity::of(Some(value)),
                shown: value.as_str().unwrap_or_default(),
            })
        })
    }

    /// The constraint for a claim, which has only requests; `None` if it does not apply.
    pub(super) fn of_requests(self) -> Option<Constraint<'a>> {
        match self.rule {
            Rule::Min => Some(self),
            Rule::Max => Some(Constraint { rule: Rule::MaxRequest, ..self }),
            Rule::MaxRequest | Rule::Ratio => None,
        }
    }

    /// Upstream's message if the constraint is violated. `kind` is the limit type.
    pub(super) fn violation(&self, kind: &str, resources: &ResourceRequirements) -> Option<String> {
        let Constraint { resource, shown, .. } = *self;
        let (request, limit) = (resources.requests.get(resource), resources.limits.get(resource));
        let Numbers { request: requested, limit: limited, enforced } = self.numbers(request, limit);
        let text = |amount: Option<Quantity>| amount.unwrap_or_default().text();
        match self.rule {
            Rule::Min => {
                let begin = format!("minimum {resource} usage per {kind} is {shown}");
                match (request, limit) {
                    (None, _) => Some(format!("{begin}.  No request is specified")),
                    _ if requested < enforced => Some(format!("{begin}, but request is {}", text(request))),
                    (_, Some(_)) if limited < enforced => {
                        Some(format!("{begin}, but limit is {}", text(limit)))
                    }
                    _ => None,
                }
            }
            Rule::Max => {
                let begin = format!("maximum {resource} usage per {kind} is {shown}");
                match (limit, request) {
                    (None, _) => Some(format!("{begin}.  No limit is specified")),
                    _ if limited > enforced => Some(format!("{begin}, but limit is {}", text(limit))),
                    (_, Some(_)) if requested > enforced => {
                        Some(format!("{begin}, but request is {}", text(request)))
                    }
                    _ => None,
                }
            }
            Rule::MaxRequest => {
                let begin = format!("maximum {resource} usage per {kind} is {shown}");
                match request {
                    None => Some(format!("{begin}.  No request is specified")),
                    _ if requested > enforced => Some(format!("{begin}, but request is {}", text(request))),
                    _ => None,
                }
            }
            Rule::Ratio => {
                let begin = format!("{resource} max limit to request ratio per {kind} is {shown}");
                if requested == 0 {
                    return Some(format!("{begin}, but no request is specified or request is 0"));
                }
                if limited == 0 {
                    return Some(format!("{begin}, but no limit is specified or limit is 0"));
                }
                self.ratio_violation(&begin, requested, limited)
            }
        }
    }

    fn ratio_violation(&self, begin: &str, requested: i128, limited: i128) -> Option<String> {
        let ratio = limited as f64 / requested as f64;
        let is_above = if self.amount.value() <= WHOLE_MAX {
            ratio * 1000.0 > self.amount.milli_value() as f64
        } else {
            ratio > self.amount.value() as f64
        };
        is_above.then(|| format!("{begin}, but provided ratio is {ratio:.6}"))
    }

    fn numbers(&self, request: Option<Quantity>, limit: Option<Quantity>) -> Numbers {
        let all = [request.unwrap_or_default(), limit.unwrap_or_default(), self.amount];
        let is_small = all.iter().all(|amount| amount.value() <= WHOLE_MAX);
        let [request, limit, enforced] =
            all.map(|amount| if is_small { amount.milli_value() } else { amount.value() });
        Numbers { request, limit, enforced }
    }
}

struct Numbers {
    request: i128,
    limit: i128,
    enforced: i128,
}

#[cfg(test)]
mod tests {
    use keelson_schema::Value;

    use super::*;
    use crate::admission::tree::fields;

    fn faults(field: &'static str, amount: &str, request: &str, limit: &str) -> Vec<String> {
        let limits = fields([(field, fields([("cpu", Value::from(amount))]))]);
        let amounts = |text: &str| {
            let amount = Quantity::parse(text).map(|amount| ("cpu".to_owned(), amount));
            amount.into_iter().collect::<ResourceList>()
        };
        let resources = ResourceRequirements { requests: amounts(request), limits: amounts(limit) };
        let Value::Object(limits) = limits else { unreachable!("it was made a struct") };
        Constraint::all(&limits).filter_map(|one| one.violation("Container", &resources)).collect()
    }

    #[test]
    fn what_is_outside_is_told_with_its_number() {
        assert_eq!(
            faults("min", "1", "", "2"),
            ["minimum cpu usage per Container is 1.  No request is specified"]
        );
        assert_eq!(faults("max", "1", "2", "1"), ["maximum cpu usage per Container is 1, but request is 2"]);
        assert_eq!(
            faults("maxLimitRequestRatio", "1500m", "1", "2"),
            ["cpu max limit to request ratio per Container is 1500m, but provided ratio is 2.000000"]
        );
        assert!(faults("maxLimitRequestRatio", "2", "1", "2").is_empty());
    }
}
