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
use keelson_kinds::quota::ResourceList;
use keelson_schema::Object;

use super::pod_resources;
use crate::StatusError;
use crate::admission::tree::{structs, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin};
use crate::field::aggregate;
use crate::status_error::Qualified;
use constraint::{Constraint, ResourceRequirements};

const RANGES: Qualified<'_> = Qualified { group: "", name: "limitranges" };

pub(super) struct LimitRanger;

#[async_trait]
impl Plugin for LimitRanger {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        match attributes.operation {
            Operation::Create => {
                attributes.is_for("", "pods") || attributes.is_for("", "persistentvolumeclaims")
            }
            Operation::Update => {
                attributes.is_for("", "pods/resize") || attributes.is_for("", "persistentvolumeclaims")
            }
            Operation::Delete | Operation::Connect => false,
        }
    }

    async fn admit_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &mut Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        if attributes.resource().name != "pods" || is_terminating(old) {
            return Ok(());
        }
        for range in ranges(attributes).await? {
            defaults::set(object, &range);
        }
        Ok(())
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        object: &Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        if is_terminating(old) {
            return Ok(());
        }
        for range in ranges(attributes).await? {
            let faults = match attributes.resource().name {
                "pods" => of_pod(&range, object),
                _ => of_claim(&range, object),
            };
            if !faults.is_empty() {
                return Err(attributes.forbidden(Some(object), &aggregate(&faults)));
            }
        }
        Ok(())
    }
}

/// A terminating object is exempt, so that its finalizers can update it.
fn is_terminating(old: Option<&Object>) -> bool {
    old.is_some_and(|old| old.at(&["metadata", "deletionTimestamp"]).is_some())
}

async fn ranges(attributes: &AdmissionAttributes<'_>) -> Result<Vec<Arc<Object>>, StatusError> {
    let found = attributes.list(RANGES, attributes.namespace()).await?;
    Ok(found.into_iter().map(|held| held.object).collect())
}

fn of_pod(range: &Object, pod: &Object) -> Vec<String> {
    let mut faults = Vec::new();
    for limit in structs(range, &["spec", "limits"]) {
        match text(limit, &["type"]) {
            "Container" => {
                let containers = structs(pod, &["spec", "containers"]);
                for container in containers.chain(structs(pod, &["spec", "initContainers"])) {
                    let of = |which| ResourceList::read(container.at(&["resources", which]));
                    let resources = ResourceRequirements { requests: of("requests"), limits: of("limits") };
                    faults.extend(
                        Constraint::all(limit).filter_map(|one| one.violation("Container", &resources)),
                    );
                }
            }
            "Pod" => {
                let of = |which| pod_resources::of_pod(pod, which);
                let resources = ResourceRequirements { requests: of("requests"), limits: of("limits") };
                faults.extend(Constraint::all(limit).filter_map(|one| one.violation("Pod", &resources)));
            }
            _ => {}
        }
    }
    faults
}

fn of_claim(range: &Object, claim: &Object) -> Vec<String> {
    const KIND: &str = "PersistentVolumeClaim";
    let requests = ResourceList::read(claim.at(&["spec", "resources", "requests"]));
    let resources = ResourceRequirements { requests, limits: ResourceList::default() };
    let limits = structs(range, &["spec", "limits"]).filter(|limit| text(limit, &["type"]) == KIND);
    let constraints = limits.flat_map(|limit| Constraint::all(limit).filter_map(Constraint::of_requests));
    constraints.filter_map(|one| one.violation(KIND, &resources)).collect()
}
