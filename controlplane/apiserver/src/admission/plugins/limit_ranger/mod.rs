//! `LimitRanger`: applies the defaults of LimitRanges and enforces their bounds on containers, pods and claims.
//!
//! # Invariants
//! - Every LimitRange of the namespace applies.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/limitranger`.

mod constraint;
mod defaults;

use std::sync::Arc;

use async_trait::async_trait;
use keelson_kinds::quota::Amounts;
use keelson_schema::Object;

use super::sums;
use crate::Refusal;
use crate::admission::tree::{structs, text};
use crate::admission::{Attempt, Operation, Plugin};
use crate::field::aggregate;
use crate::refusal::Qualified;
use constraint::{Asked, Constraint};

const RANGES: Qualified<'_> = Qualified { group: "", name: "limitranges" };

pub(super) struct LimitRanger;

#[async_trait]
impl Plugin for LimitRanger {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        match attempt.operation {
            Operation::Create => attempt.is_of("", "pods") || attempt.is_of("", "persistentvolumeclaims"),
            Operation::Update => {
                attempt.is_of("", "pods/resize") || attempt.is_of("", "persistentvolumeclaims")
            }
            Operation::Delete | Operation::Connect => false,
        }
    }

    async fn change(
        &self,
        attempt: &Attempt<'_>,
        object: &mut Object,
        old: Option<&Object>,
    ) -> Result<(), Refusal> {
        if attempt.resource().name != "pods" || is_going(old) {
            return Ok(());
        }
        for range in ranges(attempt).await? {
            defaults::set(object, &range);
        }
        Ok(())
    }

    async fn check(
        &self,
        attempt: &Attempt<'_>,
        object: &Object,
        old: Option<&Object>,
    ) -> Result<(), Refusal> {
        if is_going(old) {
            return Ok(());
        }
        for range in ranges(attempt).await? {
            let faults = match attempt.resource().name {
                "pods" => of_pod(&range, object),
                _ => of_claim(&range, object),
            };
            if !faults.is_empty() {
                return Err(attempt.forbidden(Some(object), &aggregate(&faults)));
            }
        }
        Ok(())
    }
}

/// A terminating object is exempt, so that its finalizers can update it.
fn is_going(old: Option<&Object>) -> bool {
    old.is_some_and(|old| old.at(&["metadata", "deletionTimestamp"]).is_some())
}

async fn ranges(attempt: &Attempt<'_>) -> Result<Vec<Arc<Object>>, Refusal> {
    let found = attempt.list(RANGES, attempt.namespace()).await?;
    Ok(found.into_iter().map(|held| held.object).collect())
}

fn of_pod(range: &Object, pod: &Object) -> Vec<String> {
    let mut faults = Vec::new();
    for limit in structs(range, &["spec", "limits"]) {
        match text(limit, &["type"]) {
            "Container" => {
                let containers = structs(pod, &["spec", "containers"]);
                for container in containers.chain(structs(pod, &["spec", "initContainers"])) {
                    let of = |which| Amounts::read(container.at(&["resources", which]));
                    let asked = Asked { requests: of("requests"), limits: of("limits") };
                    faults.extend(Constraint::all(limit).filter_map(|one| one.fault("Container", &asked)));
                }
            }
            "Pod" => {
                let of = |which| sums::of_pod(pod, which);
                let asked = Asked { requests: of("requests"), limits: of("limits") };
                faults.extend(Constraint::all(limit).filter_map(|one| one.fault("Pod", &asked)));
            }
            _ => {}
        }
    }
    faults
}

fn of_claim(range: &Object, claim: &Object) -> Vec<String> {
    const KIND: &str = "PersistentVolumeClaim";
    let requests = Amounts::read(claim.at(&["spec", "resources", "requests"]));
    let asked = Asked { requests, limits: Amounts::default() };
    let limits = structs(range, &["spec", "limits"]).filter(|limit| text(limit, &["type"]) == KIND);
    let constraints = limits.flat_map(|limit| Constraint::all(limit).filter_map(Constraint::of_requests));
    constraints.filter_map(|one| one.fault(KIND, &asked)).collect()
}
