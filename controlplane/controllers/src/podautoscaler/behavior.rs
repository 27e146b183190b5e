//! The stabilization windows and scaling policies of an autoscaler, over its recent recommendations and rescales.
//!
//! # Invariants
//! - Pure: times are uptimes that the caller gives.
//! - The history holds nothing older than the longest window or period.
//!
//! Source: k8s.io/kubernetes `pkg/controller/podautoscaler/horizontal.go` (`normalizeDesiredReplicas`,
//! `normalizeDesiredReplicasWithBehaviors`).

use std::time::Duration;

use super::object::{Behavior, ScalingPolicy, ScalingRules, Spec};

/// The reason and message of a condition.
type Cause = (&'static str, &'static str);

const READY: Cause = ("ReadyForNewScale", "recommended size matches current size");
const STABILIZED_UP: Cause = (
    "ScaleUpStabilized",
    "recent recommendations were lower than current one, applying the lowest recent recommendation",
);
const STABILIZED_DOWN: Cause = (
    "ScaleDownStabilized",
    "recent recommendations were higher than current one, applying the highest recent recommendation",
);
const WITHIN_RANGE: Cause = ("DesiredWithinRange", "the desired count is within the acceptable range");
const TOO_MANY: Cause =
    ("TooManyReplicas", "the desired replica count is more than the maximum replica count");
const TOO_FEW: Cause = ("TooFewReplicas", "the desired replica count is less than the minimum replica count");
const UP_LIMIT: Cause =
    ("ScaleUpLimit", "the desired replica count is increasing faster than the maximum scale rate");
const DOWN_LIMIT: Cause =
    ("ScaleDownLimit", "the desired replica count is decreasing faster than the maximum scale rate");

/// A replica count, with the reason and message of the condition that explains it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Outcome {
    pub(super) replicas: i32,
    pub(super) reason: &'static str,
    pub(super) message: &'static str,
}

impl Outcome {
    fn new(replicas: i32, (reason, message): Cause) -> Outcome {
        Outcome { replicas, reason, message }
    }
}

#[derive(Debug, Default)]
pub(super) struct History {
    /// Times and replica counts, before stabilization.
    recommendations: Vec<(Duration, i32)>,
    /// Times and changes of the replica count.
    rescales: Vec<(Duration, i64)>,
}

impl History {
    /// Counts the current replicas as a recommendation if there is none yet.
    pub(super) fn begin(&mut self, now: Duration, replicas: i32) {
        if self.recommendations.is_empty() {
            self.recommendations.push((now, replicas));
        }
    }

    /// Records a recommendation, and returns the count that all recent ones agree on.
    pub(super) fn stabilize(
        &mut self,
        now: Duration,
        behavior: Option<&Behavior>,
        default_window_down: Duration,
        current: i32,
        recommended: i32,
    ) -> Outcome {
        let window = |rules: &ScalingRules| rules.stabilization_window_seconds.map(Duration::from_secs);
        let up = behavior.and_then(|behavior| window(&behavior.scale_up)).unwrap_or_default();
        let down = behavior.and_then(|behavior| window(&behavior.scale_down)).unwrap_or(default_window_down);
        self.recommendations.retain(|(at, _)| now < *at + up.max(down));
        let recent = |window: Duration| {
            self.recommendations
                .iter()
                .filter(move |(at, _)| now < *at + window)
                .map(|(_, replicas)| *replicas)
        };
        let (lowest, highest) =
            (recent(up).fold(recommended, i32::min), recent(down).fold(recommended, i32::max));
        self.recommendations.push((now, recommended));
        // Without a behavior a higher recent recommendation also scales up.
        let replicas = if behavior.is_some() { current.clamp(lowest, highest) } else { highest };
        let cause = if replicas == recommended {
            READY
        } else if behavior.is_some() && recommended >= current {
            STABILIZED_UP
        } else {
            STABILIZED_DOWN
        };
        Outcome::new(replicas, cause)
    }

    /// Bounds a replica count by the rate of scaling, the minimum and the maximum.
    pub(super) fn limit(&self, now: Duration, spec: &Spec, current: i32, desired: i32) -> Outcome {
        let (min, max) = (spec.min_replicas(), spec.max_replicas);
        let (by_rate_min, by_rate_max) = match &spec.behavior {
            None => (min, current.saturating_mul(2).max(4)),
            Some(_) if desired == current => return Outcome::new(desired, WITHIN_RANGE),
            Some(Behavior { scale_up, scale_down }) => {
                (self.reach(now, scale_down, current, -1), self.reach(now, scale_up, current, 1))
            }
        };
        let least = if by_rate_min > min { (by_rate_min, DOWN_LIMIT) } else { (min, TOO_FEW) };
        let most = if by_rate_max < max { (by_rate_max, UP_LIMIT) } else { (max, TOO_MANY) };
        let (replicas, cause) = if desired < least.0 && (spec.behavior.is_none() || desired < current) {
            least
        } else if desired > most.0 {
            most
        } else {
            (desired, WITHIN_RANGE)
        };
        Outcome::new(replicas, cause)
    }

    /// Records a rescale.
    pub(super) fn scaled(&mut self, now: Duration, behavior: &Behavior, from: i32, to: i32) {
        let policies = behavior.scale_up.policies.iter().chain(&behavior.scale_down.policies);
        let longest = policies.map(|policy| policy.period_seconds).max().unwrap_or_default();
        self.rescales.retain(|(at, _)| now < *at + Duration::from_secs(longest));
        self.rescales.push((now, i64::from(to) - i64::from(from)));
    }

    /// The furthest count that the policies allow in a direction, 1 or -1.
    fn reach(&self, now: Duration, rules: &ScalingRules, current: i32, direction: i8) -> i32 {
        let (current, sign) = (i64::from(current), i64::from(direction));
        let change = |policy: &ScalingPolicy| {
            let period = Duration::from_secs(policy.period_seconds);
            let recent = self.rescales.iter().filter(|(at, _)| now < *at + period);
            let start = current - recent.map(|(_, change)| change).sum::<i64>();
            let allowed = if policy.kind == "Percent" {
                let exact = start as f64 * (1.0 + f64::from(direction) * f64::from(policy.value) / 100.0);
                // Rounded away from the start, or a small target would never change.
                (if direction > 0 { exact.ceil() } else { exact }) as i64
            } else {
                start + sign * i64::from(policy.value)
            };
            (allowed - current) * sign
        };
        let changes = rules.policies.iter().map(change);
        let change = match rules.select_policy.as_str() {
            "Disabled" => None,
            "Min" => changes.min(),
            _ => changes.max(),
        };
        (current + sign * change.unwrap_or(0).max(0)).clamp(0, i32::MAX.into()) as i32
    }
}

#[cfg(test)]
mod tests {
    use serde::Deserialize;
    use serde_json::{Value, json};

    use super::*;

    /// The replicas after each recommendation, one every 15 seconds, for a range from 1 to 100.
    fn follow(behavior: Value, mut current: i32, recommendations: &[i32]) -> Vec<i32> {
        let spec = Spec::deserialize(json!({ "maxReplicas": 100, "behavior": behavior })).unwrap();
        let (mut history, window) = (History::default(), Duration::from_secs(60));
        let sync = |(round, recommended): (u64, &i32)| {
            let now = Duration::from_secs(15 * round);
            history.begin(now, current);
            let stable = history.stabilize(now, spec.behavior.as_ref(), window, current, *recommended);
            let desired = history.limit(now, &spec, current, stable.replicas).replicas;
            if let Some(behavior) = spec.behavior.as_ref().filter(|_| desired != current) {
                history.scaled(now, behavior, current, desired);
            }
            assert!(history.recommendations.len() <= 5 && history.rescales.len() <= 2, "{history:?}");
            current = desired;
            current
        };
        (0..).zip(recommendations).map(sync).collect()
    }

    fn rules(window_seconds: u64, select: &str) -> Value {
        let policy = |kind, value| json!({ "type": kind, "value": value, "periodSeconds": 30 });
        let policies = [policy("Pods", 4), policy("Percent", 50)];
        json!({ "stabilizationWindowSeconds": window_seconds, "selectPolicy": select, "policies": policies })
    }

    #[test]
    fn without_a_behavior_replicas_double_and_fall_after_the_window() {
        let found = follow(Value::Null, 1, &[200, 200, 20, 0, 0, 0, 0, 0]);
        assert_eq!(found, [4, 8, 16, 32, 64, 20, 1, 1]);
        assert_eq!(follow(Value::Null, 9, &[2; 5]), [9, 9, 9, 9, 2], "a new leader waits for a whole window");
    }

    #[test]
    fn policies_count_from_the_start_of_their_period() {
        let both = |select| json!({ "scaleUp": rules(0, select), "scaleDown": rules(0, select) });
        assert_eq!(follow(both("Max"), 5, &[99; 5]), [9, 9, 14, 14, 21]);
        assert_eq!(follow(both("Min"), 5, &[99; 5]), [8, 8, 12, 12, 16]);
        assert_eq!(follow(both("Max"), 21, &[0; 5]), [10, 10, 5, 5, 1]);
        assert_eq!(follow(both("Min"), 11, &[0; 5]), [7, 7, 3, 3, 1]);
        assert_eq!(follow(both("Disabled"), 5, &[99, 0]), [5, 5]);
        assert_eq!(follow(both("Max"), 10, &[6, 99]), [6, 15], "a rescale the other way counts too");
    }

    #[test]
    fn each_direction_has_its_own_window() {
        let behavior = json!({ "scaleUp": rules(30, "Max"), "scaleDown": rules(45, "Max") });
        assert_eq!(follow(behavior, 5, &[8, 7, 9, 9, 6, 6, 6]), [5, 5, 7, 9, 9, 9, 6]);
    }
}
