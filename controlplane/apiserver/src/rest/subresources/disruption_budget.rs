//! The PodDisruptionBudget check of an eviction.
//!
//! # Invariants
//! - The budget is decremented before the pod is deleted, in one write with `disruptedPods`, so that two evictions never use the
//!   same disruption.
//!
//! Source: k8s.io/kubernetes `pkg/registry/core/pod/storage/eviction.go` (`checkAndDecrement`).

use keelson_schema::{Object, Text, Value};

use super::conditions::{self, Condition};
use crate::Refusal;
use crate::kept;
use crate::refusal::{Cause, Qualified};
use crate::rest::write::managed_fields::own_status;
use crate::rest::{Call, Part, from_store};
use crate::selector::written;
use crate::store::{Keys, Range};

/// Maximum number of evictions that the disruption controller has not confirmed yet.
const UNCONFIRMED_MAX: usize = 2000;
const REFUSED: &str = "Cannot evict pod as it would violate the pod's disruption budget.";
const BUDGET: Qualified<'_> = Qualified { group: "policy", name: "poddisruptionbudget" };

impl Call<'_> {
    /// Takes a disruption from the pod's budget, if it has one. True if the pod may be evicted only while it is not ready.
    pub(super) async fn spend(&self, pod: &Object, dry_run: bool) -> Result<bool, Refusal> {
        let served = self.server.catalog.find("policy", "v1", "poddisruptionbudgets");
        let Some((served, stored, id)) = served.and_then(|served| Some((served, served.stored?, served.id?)))
        else {
            return Ok(false);
        };
        let strategy = self.server.catalog.strategy(served);
        let budgets = Call { served, whole: served, strategy, stored, id, part: Part::Main, ..*self };
        let range = Range::of(Keys::Under(budgets.key("")));
        let read = self.store.list(range).await.map_err(|error| from_store(&error))?;
        let mut found = Vec::new();
        for kept in &read.found.kept {
            let budget = kept::open(self.schema, kept, served.kind)?;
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
                return Err(Refusal::unclassified(why));
            }
        };
        if !conditions::holds(pod, "Ready") {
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
            spent(budget, &name, &pod, &now)?;
            own_status(self.server, served, &live, budget);
            Ok(())
        };
        budgets.change(&name, dry_run, spend).await?;
        Ok(false)
    }
}

fn covers(budget: &Object, pod: &Object) -> bool {
    let selector = budget.at(&["spec", "selector"]).and_then(Value::as_object);
    let Some(Ok(selector)) = selector.map(written::of_object) else { return false };
    selector.matches_object(pod)
}

fn number(budget: &Object, name: &str) -> i64 {
    budget.at(&["status", name]).and_then(Value::as_i64).unwrap_or_default()
}

/// Takes one disruption for a pod.
fn spent(budget: &mut Object, name: &str, pod: &str, now: &str) -> Result<(), Refusal> {
    let allowed = number(budget, "disruptionsAllowed");
    let generation = budget.at(&["metadata", "generation"]).and_then(Value::as_i64).unwrap_or_default();
    if number(budget, "observedGeneration") < generation {
        return Err(processing(name));
    }
    if allowed < 0 {
        return Err(Refusal::forbidden(BUDGET, name, "pdb disruptions allowed is negative"));
    }
    let going = budget.at(&["status", "disruptedPods"]).and_then(Value::as_object).map_or(0, Object::len);
    if going > UNCONFIRMED_MAX {
        let why = "DisruptedPods map too big - too many evictions not confirmed by PDB controller";
        let told = "currently: too many pending evictions not confirmed by PDB controller";
        let told = format!("The disruption budget {name} does not allow evicting pods {told}");
        return Err(because(Refusal::forbidden(BUDGET, name, why), told));
    }
    if allowed == 0 {
        return Err(because(Refusal::too_many_requests(REFUSED, 0), reason(budget, name)));
    }
    let status = budget.child("status");
    status.set(Text::fixed("disruptionsAllowed"), Value::Int(allowed - 1));
    status.child("disruptedPods").set(pod.to_owned(), Value::from(now));
    if allowed == 1 {
        let observed = status.get("observedGeneration").and_then(Value::as_i64);
        let condition = Condition { kind: "DisruptionAllowed", reason: "InsufficientPods", message: "" };
        conditions::deny(status, condition, observed, now);
    }
    Ok(())
}

/// Why a budget allows nothing.
fn reason(budget: &Object, name: &str) -> String {
    let (healthy, wanted) = (number(budget, "currentHealthy"), number(budget, "desiredHealthy"));
    let denied = conditions::denied(budget, "DisruptionAllowed");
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
fn processing(name: &str) -> Refusal {
    let told = format!("The disruption budget {name} is still being processed by the server.");
    because(Refusal::too_many_requests(REFUSED, 10), told)
}

fn because(mut refusal: Refusal, message: String) -> Refusal {
    let cause = Cause { reason: "DisruptionBudget", message, field: String::new() };
    refusal.details.get_or_insert_default().causes.push(cause);
    refusal
}
