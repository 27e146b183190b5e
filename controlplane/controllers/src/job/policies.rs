//! A Job's `podFailurePolicy` and `successPolicy`.
//!
//! # Invariants
//! - Pure.
//! - The first rule that matches decides; one with an unknown action or operator never matches.
//!
//! Source: k8s.io/kubernetes `pkg/controller/job/pod_failure_policy.go`, `success_policy.go`.

use keelson_client::views::{Condition, FailedContainer, Pod};
use serde::Deserialize;

use super::indexes::Indexes;

/// The meaning of a pod's failure.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Failure {
    /// It counts against the back-off limit.
    Count,
    /// The pod is replaced without counting.
    Ignore,
    /// It counts, and its index is not tried again.
    FailIndex,
    /// It counts, and the Job fails with this message.
    FailJob(String),
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct PodFailurePolicy {
    /// Null if there are none.
    rules: Option<Vec<FailureRule>>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct FailureRule {
    action: String,
    on_exit_codes: Option<OnExitCodes>,
    on_pod_conditions: Option<Vec<ConditionPattern>>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct OnExitCodes {
    container_name: Option<String>,
    operator: String,
    values: Vec<i32>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
struct ConditionPattern {
    #[serde(rename = "type")]
    kind: String,
    status: String,
}

impl PodFailurePolicy {
    /// Judges a failed pod.
    pub(super) fn judge(&self, pod: &Pod) -> Failure {
        let apply = |(at, rule): (usize, &FailureRule)| {
            let cause = rule.cause(pod)?;
            match rule.action.as_str() {
                "Count" => Some(Failure::Count),
                "Ignore" => Some(Failure::Ignore),
                "FailIndex" => Some(Failure::FailIndex),
                "FailJob" => Some(Failure::FailJob(format!("{cause} matching FailJob rule at index {at}"))),
                _ => None,
            }
        };
        self.rules.iter().flatten().enumerate().find_map(apply).unwrap_or(Failure::Count)
    }
}

impl FailureRule {
    /// The fact about a pod that matches, in the words of the Job's condition.
    fn cause(&self, pod: &Pod) -> Option<String> {
        let key = pod.metadata.key();
        if let Some(codes) = &self.on_exit_codes {
            let found = pod.status.failed_containers.iter().find(|container| codes.matches(container))?;
            let FailedContainer { name, exit_code } = found;
            return Some(format!("Container {name} for pod {key} failed with exit code {exit_code}"));
        }
        let patterns = self.on_pod_conditions.as_ref()?;
        let matches = |condition: &&Condition| {
            patterns.iter().any(|one| one.kind == condition.kind() && one.status == condition.status())
        };
        let found = pod.status.conditions.iter().find(matches)?;
        Some(format!("Pod {key} has condition {}", found.kind()))
    }
}

impl OnExitCodes {
    fn matches(&self, container: &FailedContainer) -> bool {
        let is_listed = self.values.contains(&container.exit_code);
        self.container_name.as_deref().is_none_or(|name| name == &*container.name)
            && self.operator == if is_listed { "In" } else { "NotIn" }
    }
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default)]
pub(super) struct SuccessPolicy {
    /// Null if there are none.
    rules: Option<Vec<SuccessRule>>,
}

#[derive(Clone, Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct SuccessRule {
    succeeded_indexes: Option<String>,
    succeeded_count: Option<i32>,
}

impl SuccessPolicy {
    /// The position of the first rule that the succeeded indexes meet.
    pub(super) fn met(&self, succeeded: &Indexes, completions: i32) -> Option<usize> {
        self.rules.iter().flatten().position(|rule| {
            let is_enough = |count: i32| rule.succeeded_count.is_some_and(|wanted| count >= wanted);
            let Some(text) = &rule.succeeded_indexes else { return is_enough(succeeded.count()) };
            let wanted = Indexes::parse(text, completions);
            let common = wanted.count_common(succeeded);
            wanted.count() > 0 && (common == wanted.count() || is_enough(common))
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn the_first_rule_that_matches_a_failed_pod_decides() {
        let policy: PodFailurePolicy = serde_json::from_value(json!({ "rules": [
            { "action": "Later", "onExitCodes": { "operator": "In", "values": [1] } },
            { "action": "Ignore", "onPodConditions": [{ "type": "DisruptionTarget", "status": "True" }] },
            { "action": "FailIndex", "onExitCodes": { "containerName": "side", "operator": "In", "values": [1] } },
            { "action": "FailJob", "onExitCodes": { "operator": "NotIn", "values": [1] }, "onPodConditions": null },
        ] }))
        .unwrap();
        let judge = |name: &str, code: i32, conditions: Value| {
            let containers = json!([{ "name": name, "state": { "terminated": { "exitCode": code } } }]);
            let status = json!({ "containerStatuses": containers, "conditions": conditions });
            let pod = json!({ "metadata": { "namespace": "n", "name": "p" }, "status": status });
            policy.judge(&serde_json::from_value(pod).unwrap())
        };
        let disrupted = |status: &str| json!([{ "type": "DisruptionTarget", "status": status }]);
        assert_eq!(judge("main", 2, disrupted("True")), Failure::Ignore);
        assert_eq!(judge("main", 1, disrupted("False")), Failure::Count);
        assert_eq!(judge("side", 1, json!([])), Failure::FailIndex);
        assert_eq!(judge("main", 0, json!([])), Failure::Count, "0 matches no rule, not even NotIn");
        let message = "Container main for pod n/p failed with exit code 2 matching FailJob rule at index 3";
        assert_eq!(judge("main", 2, json!([])), Failure::FailJob(message.to_owned()));
    }

    #[test]
    fn success_is_all_named_indexes_or_enough_of_them() {
        let policy: SuccessPolicy = serde_json::from_value(json!({ "rules": [
            { "succeededIndexes": "20-30" },
            { "succeededIndexes": "0,2" },
            { "succeededIndexes": "5-9", "succeededCount": 2 },
            { "succeededCount": 4 },
        ] }))
        .unwrap();
        let met = ["", "0,1,5", "0-2", "5,9", "1,3-5"].map(|text| policy.met(&Indexes::parse(text, 10), 10));
        assert_eq!(met, [None, None, Some(1), Some(2), Some(3)]);
    }
}
