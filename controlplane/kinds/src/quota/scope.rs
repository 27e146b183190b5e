//! Quota scopes.
//!
//! # Invariants
//! - Only pods and PersistentVolumeClaims can match a scope.
//!
//! Source: k8s.io/kubernetes `pkg/quota/v1/evaluator/core` (`podMatchesScopeFunc`, `pvcMatchesScopeFunc`), k8s.io/apiserver
//! `pkg/quota/v1/generic/evaluator.go`.

use keelson_schema::{Object, Value};

use crate::strategy::qos_class;
use crate::tree::{is_empty, text};

/// A scope requirement, from a quota or the admission configuration.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Scope {
    /// `BestEffort`, `PriorityClass`, ...
    pub name: String,
    /// `In`, `NotIn`, `Exists` or `DoesNotExist`.
    pub operator: String,
    /// The operands of `In` and `NotIn`.
    pub values: Vec<String>,
}

impl Scope {
    /// All scopes of a quota: `spec.scopes` and `spec.scopeSelector`.
    pub fn of_quota(quota: &Object) -> Vec<Scope> {
        let Some(spec) = quota.object("spec") else { return Vec::new() };
        let exists = |name: &str| Scope { name: name.into(), operator: "Exists".into(), values: Vec::new() };
        let mut found: Vec<Scope> =
            spec.list("scopes").iter().filter_map(Value::as_str).map(exists).collect();
        if let Some(selector) = spec.object("scopeSelector") {
            let expressions = selector.list("matchExpressions").iter().filter_map(Value::as_object);
            found.extend(expressions.map(Scope::read));
        }
        found
    }

    /// One entry of `matchExpressions`.
    pub fn read(expression: &Object) -> Scope {
        let values = expression.list("values").iter().filter_map(Value::as_str).map(str::to_owned);
        Scope {
            name: text(expression, &["scopeName"]).to_owned(),
            operator: text(expression, &["operator"]).to_owned(),
            values: values.collect(),
        }
    }

    pub(super) fn matches_pod(&self, pod: &Object) -> bool {
        let is_best_effort = || match text(pod, &["status", "qosClass"]) {
            "" => qos_class(pod) == "BestEffort",
            class => class == "BestEffort",
        };
        match self.name.as_str() {
            "Terminating" => has_active_deadline(pod),
            "NotTerminating" => !has_active_deadline(pod),
            "BestEffort" => is_best_effort(),
            "NotBestEffort" => !is_best_effort(),
            "PriorityClass" => {
                let class = text(pod, &["spec", "priorityClassName"]);
                self.meets(&Vec::from_iter((!class.is_empty()).then_some(class)))
            }
            "CrossNamespacePodAffinity" => uses_cross_namespace_affinity(pod),
            _ => false,
        }
    }

    pub(super) fn matches_claim(&self, claim: &Object) -> bool {
        let classes = [
            &["spec", "volumeAttributesClassName"][..],
            &["status", "currentVolumeAttributesClassName"],
            &["status", "modifyVolumeStatus", "targetVolumeAttributesClassName"],
        ];
        let classes = classes.into_iter().map(|path| text(claim, path)).filter(|class| !class.is_empty());
        self.name == "VolumeAttributesClass" && self.meets(&Vec::from_iter(classes))
    }

    /// Whether one of the object's values, or their absence, satisfies the operator.
    fn meets(&self, held: &[&str]) -> bool {
        let is_named = |value: &&str| self.values.iter().any(|named| named == value);
        match self.operator.as_str() {
            "Exists" => !held.is_empty(),
            "DoesNotExist" => held.is_empty(),
            "In" => held.iter().any(is_named),
            "NotIn" => held.is_empty() || !held.iter().all(is_named),
            _ => false,
        }
    }
}

pub(super) fn has_active_deadline(pod: &Object) -> bool {
    pod.at(&["spec", "activeDeadlineSeconds"]).and_then(Value::as_i64).is_some_and(|seconds| seconds >= 0)
}

fn uses_cross_namespace_affinity(pod: &Object) -> bool {
    let is_elsewhere = |term: &Object| {
        !is_empty(term.get("namespaces"))
            || term.get("namespaceSelector").is_some_and(|one| *one != Value::Null)
    };
    ["podAffinity", "podAntiAffinity"].iter().any(|kind| {
        let Some(affinity) = pod.at(&["spec", "affinity", kind]).and_then(Value::as_object) else {
            return false;
        };
        let terms = |list| affinity.list(list).iter().filter_map(Value::as_object);
        let weighted = terms("preferredDuringSchedulingIgnoredDuringExecution");
        terms("requiredDuringSchedulingIgnoredDuringExecution")
            .chain(weighted.filter_map(|term| term.object("podAffinityTerm")))
            .any(is_elsewhere)
    })
}
