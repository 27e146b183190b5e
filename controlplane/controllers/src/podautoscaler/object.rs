//! The spec and status of a HorizontalPodAutoscaler, and the quantities in them.
//!
//! # Invariants
//! - A status equals its own stored form, so an unchanged one is not written.
//!
//! Source: k8s.io/api `autoscaling/v2`.

use keelson_client::Timestamp;
use keelson_kinds::quota::Quantity;
use keelson_schema::special::quantity::{canonical, int64_amount};
use serde::de::Error;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

pub(super) const ABLE_TO_SCALE: &str = "AbleToScale";
pub(super) const SCALING_ACTIVE: &str = "ScalingActive";
pub(super) const SCALING_LIMITED: &str = "ScalingLimited";
pub(super) const SCALED_TO_ZERO: &str = "ScaledToZero";

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Spec {
    #[serde(rename = "scaleTargetRef")]
    pub(super) target: ObjectReference,
    min_replicas: Option<i32>,
    pub(super) max_replicas: i32,
    pub(super) metrics: Vec<MetricSpec>,
    pub(super) behavior: Option<Behavior>,
}

impl Spec {
    pub(super) fn min_replicas(&self) -> i32 {
        self.min_replicas.unwrap_or(1)
    }

    /// Whether some metric has a value while the target has no pods.
    pub(super) fn has_metric_without_pods(&self) -> bool {
        self.metrics.iter().any(|metric| matches!(metric.kind.as_str(), "Object" | "External"))
    }
}

/// An object in the autoscaler's namespace.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ObjectReference {
    #[serde(skip_serializing_if = "String::is_empty")]
    pub(super) api_version: String,
    pub(super) kind: String,
    pub(super) name: String,
}

impl ObjectReference {
    /// The API group; none if the `apiVersion` is malformed.
    pub(super) fn group(&self) -> Option<&str> {
        match self.api_version.split_once('/') {
            Some((group, version)) => (!version.contains('/')).then_some(group),
            None => Some(""),
        }
    }
}

/// A metric; its type names the one source that is set.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct MetricSpec {
    #[serde(rename = "type")]
    pub(super) kind: String,
    #[serde(
        alias = "resource",
        alias = "containerResource",
        alias = "pods",
        alias = "object",
        alias = "external"
    )]
    pub(super) source: MetricSource,
}

/// The fields of all five types of source.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct MetricSource {
    /// The resource, such as `cpu`.
    pub(super) name: String,
    pub(super) container: String,
    pub(super) described_object: ObjectReference,
    pub(super) metric: MetricIdentifier,
    pub(super) target: MetricTarget,
}

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct MetricIdentifier {
    pub(super) name: String,
    /// A `LabelSelector`, or null.
    #[serde(skip_serializing_if = "Value::is_null")]
    pub(super) selector: Value,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct MetricTarget {
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) value: Option<Milli>,
    pub(super) average_value: Option<Milli>,
    /// In percent of the request.
    pub(super) average_utilization: Option<i32>,
}

/// The API server fills in both directions, with policies.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Behavior {
    pub(super) scale_up: ScalingRules,
    pub(super) scale_down: ScalingRules,
}

#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct ScalingRules {
    pub(super) stabilization_window_seconds: Option<u64>,
    /// `Max`, `Min` or `Disabled`.
    pub(super) select_policy: String,
    pub(super) policies: Vec<ScalingPolicy>,
    tolerance: Option<String>,
}

impl ScalingRules {
    /// The tolerance, rounded as by upstream's `AsApproximateFloat64`.
    pub(super) fn tolerance(&self) -> Option<f64> {
        let text = self.tolerance.as_deref()?;
        Some(match int64_amount(text).ok()? {
            (_, Some((value, scale))) => value as f64 * 10_f64.powi(scale),
            (_, None) => Quantity::parse(text)?.milli_value() as f64 / 1000.0,
        })
    }
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(super) struct ScalingPolicy {
    /// `Pods` or `Percent`.
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) value: i32,
    pub(super) period_seconds: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub(super) struct Status {
    pub(super) observed_generation: Option<i64>,
    pub(super) last_scale_time: Option<Timestamp>,
    pub(super) current_replicas: i32,
    pub(super) desired_replicas: i32,
    #[serde(deserialize_with = "null_as_empty", skip_serializing_if = "Vec::is_empty")]
    pub(super) current_metrics: Vec<Value>,
    conditions: Vec<Condition>,
}

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct Condition {
    #[serde(rename = "type")]
    kind: String,
    status: String,
    last_transition_time: Option<Timestamp>,
    reason: String,
    message: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    observed_generation: Option<i64>,
}

impl Status {
    pub(super) fn is_true(&self, kind: &str) -> bool {
        self.conditions.iter().any(|condition| condition.kind == kind && condition.status == "True")
    }

    pub(super) fn set_condition(
        &mut self,
        kind: &str,
        is_true: bool,
        reason: &str,
        message: &str,
        now: Timestamp,
    ) {
        let at = self.conditions.iter().position(|condition| condition.kind == kind).unwrap_or_else(|| {
            self.conditions.push(Condition { kind: kind.to_owned(), ..Condition::default() });
            self.conditions.len() - 1
        });
        let (condition, status) = (&mut self.conditions[at], if is_true { "True" } else { "False" });
        if condition.status != status {
            (condition.status, condition.last_transition_time) = (status.to_owned(), Some(now));
        }
        (condition.reason, condition.message) = (reason.to_owned(), message.to_owned());
    }
}

/// Decodes a list that may be null, as Go writes an empty one.
pub(super) fn null_as_empty<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<Vec<T>, D::Error> {
    Option::deserialize(from).map(Option::unwrap_or_default)
}

/// A quantity in thousandths, saturated.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Milli(pub(super) i64);

impl Milli {
    pub(super) fn saturating(thousandths: i128) -> Milli {
        Milli(i64::try_from(thousandths).unwrap_or(if thousandths < 0 { i64::MIN } else { i64::MAX }))
    }

    /// The canonical text; for memory with a binary suffix, if one fits.
    pub(super) fn text(self, resource: &str) -> String {
        const KIBI: i64 = 1024 * 1000;
        let is_binary = resource == "memory" && self.0 != 0 && self.0 % KIBI == 0;
        let text = if is_binary { format!("{}Ki", self.0 / KIBI) } else { format!("{}m", self.0) };
        canonical(&text).expect("an integer with a suffix is a quantity").into_owned()
    }
}

impl<'de> Deserialize<'de> for Milli {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Milli, D::Error> {
        let text = match Value::deserialize(from)? {
            Value::String(text) => text,
            number => number.to_string(),
        };
        let quantity =
            Quantity::parse(&text).ok_or_else(|| D::Error::custom(format!("{text:?} is no quantity")))?;
        Ok(Milli::saturating(quantity.milli_value()))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn quantities_are_written_as_the_api_server_stores_them() {
        let texts = [0, 250, 2_000, 2_048_000].map(|amount| Milli(amount).text("cpu"));
        assert_eq!(texts, ["0", "250m", "2", "2048"]);
        let texts = [0, 1_500, 2_000_000, 2_048_000, 1000 << 21].map(|amount| Milli(amount).text("memory"));
        assert_eq!(texts, ["0", "1500m", "2k", "2Ki", "2Mi"]);
    }

    #[test]
    fn quantities_are_read_from_strings_and_numbers_and_saturate() {
        let read = |value: Value| Milli::deserialize(value).ok().map(|amount| amount.0);
        let found =
            [json!("1500001n"), json!(2.5), json!("9E"), json!("-9E"), json!("x"), json!(null)].map(read);
        assert_eq!(found, [Some(2), Some(2500), Some(i64::MAX), Some(i64::MIN), None, None]);
    }

    #[test]
    fn a_condition_keeps_its_transition_time_while_its_status_stays() {
        let mut status = Status::default();
        let times = [(true, 1), (true, 2), (false, 3)].map(|(is_true, second)| {
            status.set_condition(ABLE_TO_SCALE, is_true, "", "", Timestamp::from_seconds(second));
            status.conditions[0].last_transition_time.map(Timestamp::seconds)
        });
        assert_eq!(times, [Some(1), Some(1), Some(3)]);
    }
}
