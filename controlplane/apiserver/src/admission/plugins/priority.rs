//! `Priority`: copies priority and preemption policy from a pod's PriorityClass into its spec.
//!
//! # Invariants
//! - A pod cannot set a priority that differs from its class's.
//! - At most one class is the global default.
//!
//! Source: k8s.io/kubernetes `plugin/pkg/admission/priority`.

use std::sync::Arc;

use async_trait::async_trait;
use keelson_schema::{Object, Text, Value};

use crate::StatusError;
use crate::admission::tree::{is_true, text};
use crate::admission::{AdmissionAttributes, Operation, Plugin};
use crate::status_error::Qualified;

const CLASSES: Qualified<'_> = Qualified { group: "scheduling.k8s.io", name: "priorityclasses" };

pub(super) struct Priority;

#[async_trait]
impl Plugin for Priority {
    fn handles(&self, attributes: &AdmissionAttributes<'_>) -> bool {
        matches!(attributes.operation, Operation::Create | Operation::Update)
            && (attributes.is_for("", "pods") || attributes.is_for(CLASSES.group, CLASSES.name))
    }

    async fn admit_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        pod: &mut Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        if !attributes.is_for("", "pods") {
            return Ok(());
        }
        if let Some(old) = old {
            // An update may omit the fields that were set on create.
            for field in ["priority", "preemptionPolicy"] {
                if let (None, Some(held)) = (pod.at(&["spec", field]), old.at(&["spec", field])) {
                    pod.child("spec").set(field, held.clone());
                }
            }
            return Ok(());
        }
        let Class { name, value, policy } = class(attributes, pod).await?;
        let spec = pod.child("spec");
        if !name.is_empty() {
            spec.set(Text::fixed("priorityClassName"), Value::from(name.as_str()));
        }
        if let Some(said) = spec.get("priority").and_then(Value::as_i64).filter(|said| *said != value) {
            let why = format!(
                "the integer value of priority ({said}) must not be provided in pod spec; priority admission \
                 controller computed {value} from the given PriorityClass name"
            );
            return Err(attributes.forbidden(Some(pod), &why));
        }
        spec.set(Text::fixed("priority"), Value::Int(value));
        let Some(policy) = policy else { return Ok(()) };
        if let Some(said) = spec.str("preemptionPolicy").filter(|said| *said != policy) {
            let why = format!(
                "the string value of PreemptionPolicy ({said}) must not be provided in pod spec; priority admission \
                 controller computed {policy} from the given PriorityClass name"
            );
            return Err(attributes.forbidden(Some(pod), &why));
        }
        spec.set(Text::fixed("preemptionPolicy"), Value::from(policy.as_str()));
        Ok(())
    }

    async fn validate_object(
        &self,
        attributes: &AdmissionAttributes<'_>,
        class: &Object,
        old: Option<&Object>,
    ) -> Result<(), StatusError> {
        if attributes.is_for("", "pods") || !is_true(class, &["globalDefault"]) {
            return Ok(());
        }
        let Some(default) = default(attributes).await? else { return Ok(()) };
        let held = text(&default, &["metadata", "name"]);
        if old.is_some() && held == text(class, &["metadata", "name"]) {
            return Ok(());
        }
        let why = format!("PriorityClass {held} is already marked as default. Only one default can exist");
        Err(attributes.forbidden(Some(class), &why))
    }
}

/// A resolved PriorityClass.
struct Class {
    name: String,
    value: i64,
    policy: Option<String>,
}

/// The class a pod names, or the default one.
async fn class(attributes: &AdmissionAttributes<'_>, pod: &Object) -> Result<Class, StatusError> {
    let named = text(pod, &["spec", "priorityClassName"]);
    let found = if named.is_empty() {
        default(attributes).await?
    } else {
        let found = attributes.get(CLASSES, "", named).await?.map(|held| held.object);
        let missing = || format!("no PriorityClass with name {named} was found");
        Some(found.ok_or_else(|| attributes.forbidden(Some(pod), &missing()))?)
    };
    let Some(found) = found else {
        return Ok(Class { name: String::new(), value: 0, policy: Some("PreemptLowerPriority".to_owned()) });
    };
    Ok(Class {
        name: text(&found, &["metadata", "name"]).to_owned(),
        value: found.get("value").and_then(Value::as_i64).unwrap_or_default(),
        policy: found.str("preemptionPolicy").map(str::to_owned),
    })
}

/// The default class. If concurrent writes left several, the one with the lowest priority.
async fn default(attributes: &AdmissionAttributes<'_>) -> Result<Option<Arc<Object>>, StatusError> {
    let classes = attributes.list(CLASSES, "").await?.into_iter().map(|held| held.object);
    let value = |class: &Arc<Object>| class.get("value").and_then(Value::as_i64).unwrap_or_default();
    Ok(classes.filter(|class| is_true(class, &["globalDefault"])).min_by_key(value))
}
