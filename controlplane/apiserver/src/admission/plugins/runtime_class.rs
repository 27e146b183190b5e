//! `RuntimeClass`: copies overhead and scheduling constraints from a pod's RuntimeClass into its spec.
//!
//! # Invariants
//! - A pod's overhead comes only from its class.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/runtimeclass`.

use std::sync::Arc;

use async_trait::async_trait;
use keelson_kinds::quota::ResourceList;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Text, Value};

use super::tolerations;
use crate::StatusError;
use crate::admission::tree::{entries, insert, list};
use crate::admission::{AdmissionAttributes, Operation, Plugin};
use crate::status_error::Qualified;

const CLASSES: Qualified<'_> = Qualified { group: "node.k8s.io", name: "runtimeclasses" };
const OTHER: &str = "pod rejected: Pod's Overhead doesn't match RuntimeClass's defined Overhead";

pub(super) struct RuntimeClass;

#[async_trait]
impl Plugin for RuntimeClass {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        attributes.operation == Operation::Create && attributes.is_for("", "pods")
    }

    async fn admit_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: &mut Object,
        _: Option<&Object>,
    ) -> Result<(), StatusError> {
        let Some(class) = class(attributes, pod).await? else { return Ok(()) };
        if let Some(needed) = class.get("overhead") {
            let needed = needed.as_object().and_then(|needed| needed.get("podFixed"));
            let said = overhead(pod);
            if !said.is_empty() && said != ResourceList::read(needed) {
                return Err(attributes.forbidden(Some(pod), OTHER));
            }
            match needed {
                Some(needed) => pod.child("spec").set(Text::fixed("overhead"), needed.clone()),
                None => drop(pod.child("spec").remove("overhead")),
            }
        }
        if class.get("scheduling").is_some() {
            place(pod, &class).map_err(|why| attributes.forbidden(Some(pod), &why))?;
        }
        Ok(())
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: &Object,
        _: Option<&Object>,
    ) -> Result<(), StatusError> {
        let class = class(attributes, pod).await?;
        let why = match class.as_ref().and_then(|class| class.object("overhead")) {
            Some(needed) if overhead(pod) != ResourceList::read(needed.get("podFixed")) => OTHER,
            None if pod.at(&["spec", "overhead"]).is_some() => {
                "pod rejected: Pod Overhead set without corresponding RuntimeClass defined Overhead"
            }
            _ => return Ok(()),
        };
        Err(attributes.forbidden(Some(pod), why))
    }
}

fn overhead(pod: &Object) -> ResourceList {
    ResourceList::read(pod.at(&["spec", "overhead"]))
}

/// The class a pod names; none if it names none.
async fn class(
    attributes: &AdmissionAttributes<'_>,
    pod: &Object,
) -> Result<Option<Arc<Object>>, StatusError> {
    let Some(name) = pod.at(&["spec", "runtimeClassName"]).and_then(Value::as_str) else { return Ok(None) };
    match attributes.get(CLASSES, "", name).await? {
        Some(held) => Ok(Some(held.object)),
        None => {
            let why = format!("pod rejected: RuntimeClass {} not found", quoted(name));
            Err(attributes.forbidden(Some(pod), &why))
        }
    }
}

/// Merges the class's node selector and tolerations into the pod.
///
/// # Errors
/// The node selectors conflict.
fn place(pod: &mut Object, class: &Object) -> Result<(), String> {
    for (key, wanted) in entries(class, &["scheduling", "nodeSelector"]) {
        let chosen = pod.child("spec").child("nodeSelector");
        if let Some(said) = chosen.str(key).filter(|said| *said != wanted) {
            return Err(format!(
                "conflict: runtimeClass.scheduling.nodeSelector[{key}] = {wanted}; pod.spec.nodeSelector[{key}] = {said}"
            ));
        }
        insert(chosen, key, Value::from(wanted));
    }
    let all =
        tolerations::merged(list(pod, &["spec", "tolerations"]), list(class, &["scheduling", "tolerations"]));
    if !all.is_empty() {
        pod.child("spec").set(Text::fixed("tolerations"), Value::List(all));
    }
    Ok(())
}
