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

use crate::Refusal;
use crate::admission::tree::{is_true, text};
use crate::admission::{Attempt, Operation, Plugin};
use crate::refusal::Qualified;

const CLASSES: Qualified<'_> = Qualified { group: "scheduling.k8s.io", name: "priorityclasses" };

pub(super) struct Priority;

#[async_trait]
impl Plugin for Priority {
    fn concerns(&self, attempt: &Attempt<'_>) -> bool {
        matches!(attempt.operation, Operation::Create | Operation::Update)
            && (attempt.is_of("", "pods") || attempt.is_of(CLASSES.group, CLASSES.name))
    }

    async fn change(
        &self,
        attempt: &Attempt<'_>,
        pod: &mut Object,
        old: Option<&Object>,
    ) -> Result<(), Refusal> {
        if !attempt.is_of("", "pods") {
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
        let Class { name, value, policy } = class(attempt, pod).await?;
        let spec = pod.child("spec");
        if !name.is_empty() {
            spec.set(Text::fixed("priorityClassName"), Value::from(name.as_str()));
        }
        if let Some(said) = spec.get("priority").and_then(Value::as_i64).filter(|said| *said != value) {
            let why = format!(
                "the integer value of priority ({said}) must not be provided in pod spec; priority admission \
                 controller computed {value} from the given PriorityClass name"
            );
            return Err(attempt.forbidden(Some(pod), &why));
        }
        spec.set(Text::fixed("priority"), Value::Int(value));
        let Some(policy) = policy else { return Ok(()) };
        if let Some(said) = spec.str("preemptionPolicy").filter(|said| *said != policy) {
            let why = format!(
                "the string value of PreemptionPolicy ({said}) must not be provided in pod spec; priority admission \
                 controller computed {policy} from the given PriorityClass name"
            );
            return Err(attempt.forbidden(Some(pod), &why));
        }
        spec.set(Text::fixed("preemptionPolicy"), Value::from(policy.as_str()));
        Ok(())
    }

    async fn check(
        &self,
        attempt: &Attempt<'_>,
        class: &Object,
        old: Option<&Object>,
    ) -> Result<(), Refusal> {
        if attempt.is_of("", "pods") || !is_true(class, &["globalDefault"]) {
            return Ok(());
        }
        let Some(default) = default(attempt).await? else { return Ok(()) };
        let held = text(&default, &["metadata", "name"]);
        if old.is_some() && held == text(class, &["metadata", "name"]) {
            return Ok(());
        }
        let why = format!("PriorityClass {held} is already marked as default. Only one default can exist");
        Err(attempt.forbidden(Some(class), &why))
    }
}

/// A resolved PriorityClass.
struct Class {
    name: String,
    value: i64,
    policy: Option<String>,
}

/// The class a pod names, or the default one.
async fn class(attempt: &Attempt<'_>, pod: &Object) -> Result<Class, Refusal> {
    let named = text(pod, &["spec", "priorityClassName"]);
    let found = if named.is_empty() {
        default(attempt).await?
    } else {
        let found = attempt.get(CLASSES, "", named).await?.map(|held| held.object);
        let missing = || format!("no PriorityClass with name {named} was found");
        Some(found.ok_or_else(|| attempt.forbidden(Some(pod), &missing()))?)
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
async fn default(attempt: &Attempt<'_>) -> Result<Option<Arc<Object>>, Refusal> {
    let classes = attempt.list(CLASSES, "").await?.into_iter().map(|held| held.object);
    let value = |class: &Arc<Object>| class.get("value").and_then(Value::as_i64).unwrap_or_default();
    Ok(classes.filter(|class| is_true(class, &["globalDefault"])).min_by_key(value))
}
