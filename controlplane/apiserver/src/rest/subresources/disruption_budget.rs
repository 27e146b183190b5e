//! The PodDisruptionBudget check of an eviction.
//!
//! # Invariants
//! - The budget is decremented before the pod is deleted, in one write with `disruptedPods`, so that two evictions never use the
//!   same disruption.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/pod/storage/eviction.go` (`checkAndDecrement`).

use keelson_schema::{Object, Text, Value};

use super::conditions::{self, Condition};
use crate::StatusError;
use crate::rest::write::managed_fields::manage_status_fields;
use crate::rest::{Call, Part, from_store_error};
use crate::selector::label_selector;
use crate::status_error::{Qualified, StatusCause};
use crate::storage_codec;
use crate::store::{Keys, Range};

/// Maximum number of evictions that the disruption controller has not confirmed yet.
const DISRUPTED_PODS_MAX: usize = 2000;
const VIOLATES_BUDGET: &str = "Cannot evict pod as it would violate the pod's disruption budget.";
const BUDGET: Qualified<'_> = Qualified { group: "policy", name: "poddisruptionbudget" };

impl Call<'_> {
    /// Takes a disruption from the pod's budget, if it has one. True if the pod may be evicted only while it is not ready.
    pub(super) async fn check_budget(&self, pod: &Object, dry_run: bool) -> Result<bool, StatusError> {
        let served = self.server.catalog.find("policy", "v1", "poddisruptionbudgets");
        let Some((served, stored, id)) = served.and_then(|served| Some((served, served.stored?, served.id?)))
        else {
            return Ok(false);
        };
        let strategy = self.server.catalog.strategy(served);
        let budgets = Call { served, parent: served, strategy, stored, id, part: Part::Main, ..*self };
        let range = Range::of(Keys::Prefix(budgets.key("")));
        let read = self.store.list(range).await.map_err(|error| from_store_error(&error))?;
        let mut found = Vec::new();
        for kept in &read.found.items {
            let budget = storage_codec::decode(self.schema, kept, served.kind)?;
            if covers(&budget, pod) {
                found.push(budget);
            }
        }
        let budget = match found.as_slice() {
            [] => return Ok(false),
            [budget] => budget,
            _ => {
                let why = "This pod has more than one PodDisruptionBudget, which the eviction subresource does \
                           not support.";
                return Err(StatusError::unclassified(why));
            }
        };
        if !conditions::is_true(pod, "Ready") {
            let text = budget.at(&["spec", "unhealthyPodEvictionPolicy"]).and_then(Value::as_str);
            let (healthy, wanted) = (number(budget, "currentHealthy"), number(budget, "desiredHealthy"));
            if text == Some("AlwaysAllow") || (healthy >= wanted && wanted > 0) {
                return Ok(true);
            }
        }
        let text =
            |object: &Object| object.at(&["metadata", "name"]).and_then(Value::as_str).map(str::to_owned);
        let (name, pod) = (text(budget).unwrap_or_default(), text(pod).unwrap_or_default());
        let now = self.server.ambient.now();
        let spend = |budget: &mut Object| {
            let live = budget.clone();
            check_and_decrement(budget, &name, &pod, &now)?;
            manage_status_fields(self.server, served, &live, budget);
            Ok(())
        };
        budgets.guaranteed_update(&name, dry_run, spend).await?;
        Ok(false)
    }
}

fn covers(budget: &Object, pod: &Object) -> bool {
    let selector = budget.at(&["spec", "selector"]).and_then(Value::as_object);
    let Some(Ok(selector)) = selector.map(label_selector::of_object) else { return false };
    selector.matches_object(pod)
}

fn number(budget: &Object, name: &str) -> i64 {
    budget.at(&["status", name]).and_then(Value::as_i64).unwrap_or_default()
}

/// Takes one disruption for a pod.
fn check_and_decrement(budget: &mut Object, name: &str, pod: &str, now: &str) -> Result<(), StatusError> {
    let allowed = number(budget, "disruptionsAllowed");
    let generation = budget.at(&["metadata", "generation"]).and_then(Value::as_i64).unwrap_or_default();
    if number(budget, "observedGeneration") < generation {
        return Err(processing(name));
    }
    if allowed < 0 {
        return Err(StatusError::forbidden(BUDGET, name, "pdb disruptions allowed is negative"));
    }
    let going = budget.at(&["status", "disruptedPods"]).and_then(Value::as_object).map_or(0, Object::len);
    if going > DISRUPTED_PODS_MAX {
        let why = "DisruptedPods map too big - too many evictions not confirmed by PDB controller";
        let told = "currently: too many pending evictions not confirmed by PDB controller";
        let told = format!("The disruption budget {name} does not allow evicting pods {told}");
        return Err(with_cause(StatusError::forbidden(BUDGET, name, why), told));
    }
    if allowed == 0 {
        return Err(with_cause(StatusError::too_many_requests(VIOLATES_BUDGET, 0), reason(budget, name)));
    }
    let status = budget.child("status");
    status.set(Text::fixed("disruptionsAllowed"), Value::Int(allowed - 1));
    status.child("disruptedPods").set(pod.to_owned(), Value::from(now));
    if allowed == 1 {
        let observed = status.get("observedGeneration").and_then(Value::as_i64);
        let condition = Condition { kind: "DisruptionAllowed", reason: "InsufficientPods", message: "" };
        conditions::set_false(status, condition, observed, now);
    }
    Ok(())
}

/// Why a budget allows nothing.
fn reason(budget: &Object, name: &str) -> String {
    let (healthy, wanted) = (number(budget, "currentHealthy"), number(budget, "desiredHealthy"));
    let denied = conditions::false_reason(budget, "DisruptionAllowed");
    let currently = format!("The disruption budget {name} does not allow evicting pods currently");
    match denied {
        Some(("SyncFailed", why)) => format!("{currently} because it failed sync: {why}"),
        _ if healthy <= wanted => {
            format!("The disruption budget {name} needs {wanted} healthy pods and has {healthy} currently")
        }
        Some((reason, why)) => format!("{currently} ({reason}): {why}"),
        None => currently,
    }
}

/// The disruption controller has not observed the budget's current generation.
fn processing(name: &str) -> StatusError {
    let told = format!("The disruption budget {name} is still being processed by the server.");
    with_cause(StatusError::too_many_requests(VIOLATES_BUDGET, 10), told)
}

fn with_cause(mut error: StatusError, message: String) -> StatusError {
    let cause = StatusCause { reason: "DisruptionBudget", message, field: String::new() };
    error.details.get_or_insert_default().causes.push(cause);
    error
}
