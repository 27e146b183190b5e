//! The replica count that one metric proposes, and its entry in `status.currentMetrics`.
//!
//! # Invariants
//! - Descriptions and errors have upstream's texts, which users match in events and conditions.
//!
//! Source: k8s.io/kubernetes `pkg/controller/podautoscaler/horizontal.go` (`computeReplicasForMetric`).

use keelson_client::Selector;
use keelson_kinds::selector::label_selector;
use keelson_kinds::selector::labels::{Operator, Requirement};
use keelson_schema::go::quoted;
use serde_json::{Value, json};

use super::metrics_client::MetricsClient;
use super::object::{MetricSource, MetricSpec, MetricTarget, Milli};
use super::replica_calculator::Calculator;
use crate::disruption::selector_text;

/// The inputs that the metrics of one sync share.
pub(super) struct Evaluation<'a> {
    pub(super) client: MetricsClient<'a>,
    /// The selector of the target's pods.
    pub(super) selector: &'a Selector,
    pub(super) calculator: Calculator<'a>,
}

pub(super) struct Proposal {
    pub(super) replicas: i32,
    /// The metric, as events and conditions name it.
    pub(super) description: String,
    /// A `MetricStatus`.
    pub(super) status: Value,
}

/// A metric that proposes nothing.
pub(super) struct Failure {
    /// The reason of its event and condition.
    pub(super) reason: &'static str,
    /// Their message.
    pub(super) message: String,
    /// The same with the metric's name, for the event `FailedComputeMetricsReplicas`.
    pub(super) error: String,
}

impl Evaluation<'_> {
    pub(super) async fn propose(
        &self,
        MetricSpec { kind, source }: &MetricSpec,
    ) -> Result<Proposal, Failure> {
        let failure = |reason, metric: &str, message: String| {
            let error = format!("failed to get {metric} metric value: {message}");
            Failure { reason, message, error }
        };
        match kind.as_str() {
            "Resource" => {
                let metric = format!("{} resource", source.name);
                self.resource(source).await.map_err(|why| failure("FailedGetResourceMetric", &metric, why))
            }
            "ContainerResource" => {
                let metric = format!("{} container", source.container);
                self.resource(source)
                    .await
                    .map_err(|why| failure("FailedGetContainerResourceMetric", &metric, why))
            }
            "Pods" => self.pods(source).await.map_err(|why| failure("FailedGetPodsMetric", "pods", why)),
            "Object" => self.object(source).await.map_err(|why| {
                let (name, target) = (&source.metric.name, &source.target);
                let is_average = target.kind == "AverageValue" && target.average_value.is_some();
                let context =
                    if is_average { format!("failed to get {name} object metric: ") } else { String::new() };
                let error = format!("failed to get object metric value: {context}{why}");
                Failure { reason: "FailedGetObjectMetric", message: why, error }
            }),
            "External" => self.external(source).await.map_err(|why| {
                let name = &source.metric.name;
                let context = match source.target {
                    MetricTarget { average_value: Some(_), .. } => {
                        format!("failed to get {name} external metric: ")
                    }
                    MetricTarget { value: Some(_), .. } => format!("failed to get external metric {name}: "),
                    _ => String::new(),
                };
                let error = format!("failed to get {name} external metric value: {context}{why}");
                Failure { reason: "FailedGetExternalMetric", message: why, error }
            }),
            _ => {
                let message = format!("unknown metric source type {}", quoted(kind));
                Err(Failure { reason: "InvalidMetricSourceType", error: message.clone(), message })
            }
        }
    }

    async fn resource(&self, source: &MetricSource) -> Result<Proposal, String> {
        let MetricSource { name, container, target, .. } = source;
        let fetch = async {
            let fetched = self.client.resource(name, container, self.selector).await;
            fetched.map_err(|why| format!("unable to get metrics for resource {name}: {why}"))
        };
        let (replicas, description, current) = if let Some(Milli(average)) = target.average_value {
            let found = fetch.await.and_then(|metrics| self.calculator.by_average(metrics, name, average));
            let (replicas, usage) = found.map_err(|why| format!("failed to get {name} usage: {why}"))?;
            (replicas, format!("{name} resource"), json!({ "averageValue": Milli(usage).text(name) }))
        } else if let Some(percent) = target.average_utilization {
            let found = fetch
                .await
                .and_then(|metrics| self.calculator.by_utilization(metrics, name, container, percent));
            let (replicas, percent, usage) =
                found.map_err(|why| format!("failed to get {name} utilization: {why}"))?;
            let scope = if container.is_empty() { "" } else { " container" };
            let current = json!({ "averageValue": Milli(usage).text(name), "averageUtilization": percent });
            (replicas, format!("{name}{scope} resource utilization (percentage of request)"), current)
        } else {
            let why = "neither an average utilization target nor an average value (usage) target was set";
            return Err(format!("invalid resource metric source: {why}"));
        };
        let status = if container.is_empty() {
            json!({ "type": "Resource", "resource": { "name": name, "current": current } })
        } else {
            let source = json!({ "name": name, "container": container, "current": current });
            json!({ "type": "ContainerResource", "containerResource": source })
        };
        Ok(Proposal { replicas, description, status })
    }

    async fn pods(&self, MetricSource { metric, target, .. }: &MetricSource) -> Result<Proposal, String> {
        let (name, series) = (&metric.name, selector(&metric.selector)?);
        let Milli(average) =
            target.average_value.ok_or("invalid pods metric source: no average value target was set")?;
        let fetched = self.client.pods(name, &series, self.selector).await;
        let metrics = fetched.map_err(|why| format!("unable to get metric {name}: {why}"))?;
        let (replicas, usage) = self.calculator.by_average(metrics, "", average)?;
        let current = json!({ "averageValue": Milli(usage).text("") });
        let status = json!({ "type": "Pods", "pods": { "metric": metric, "current": current } });
        Ok(Proposal { replicas, description: format!("pods metric {name}"), status })
    }

    async fn object(&self, source: &MetricSource) -> Result<Proposal, String> {
        let MetricSource { metric, target, described_object: object, .. } = source;
        let (name, series) = (&metric.name, selector(&metric.selector)?);
        let (goal, description) = match (target.kind.as_str(), target.value, target.average_value) {
            ("Value", Some(value), _) => (Goal::Value(value), format!("{} metric {name}", object.kind)),
            // Upstream calls this one external too.
            ("AverageValue", _, Some(average)) => (Goal::Average(average), external_description(source)),
            _ => return Err(no_target("object")),
        };
        let usage = self.client.object(name, &series, object).await.map_err(|why| {
            let namespace = self.client.namespace();
            format!("unable to get metric {name} on {} {namespace}/{}: {why}", object.kind, object.name)
        })?;
        let (replicas, current) = self.by_total(usage, goal)?;
        let source = json!({ "describedObject": object, "metric": metric, "current": current });
        Ok(Proposal { replicas, description, status: json!({ "type": "Object", "object": source }) })
    }

    async fn external(&self, source: &MetricSource) -> Result<Proposal, String> {
        let MetricSource { metric, target, .. } = source;
        let goal = target.average_value.map(Goal::Average).or(target.value.map(Goal::Value));
        let goal = goal.ok_or_else(|| no_target("external"))?;
        let (name, series) = (&metric.name, selector(&metric.selector)?);
        let usage = self.client.external(name, &series).await.map_err(|why| {
            let (namespace, series) = (self.client.namespace(), selector_text(&metric.selector));
            format!("unable to get external metric {namespace}/{name}/{series}: {why}")
        })?;
        let (replicas, current) = self.by_total(usage, goal)?;
        let status = json!({ "type": "External", "external": { "metric": metric, "current": current } });
        Ok(Proposal { replicas, description: external_description(source), status })
    }

    /// The replicas for a metric with one value, and its `MetricValueStatus`.
    fn by_total(&self, usage: i64, goal: Goal) -> Result<(i32, Value), String> {
        Ok(match goal {
            Goal::Value(Milli(target)) => {
                (self.calculator.by_value(usage, target)?, json!({ "value": Milli(usage).text("") }))
            }
            Goal::Average(Milli(target)) => {
                let (replicas, share) = self.calculator.by_share(usage, target);
                (replicas, json!({ "averageValue": Milli(share).text("") }))
            }
        })
    }
}

/// The target of a metric with one value.
#[derive(Clone, Copy)]
enum Goal {
    Value(Milli),
    /// The value for each replica.
    Average(Milli),
}

fn no_target(kind: &str) -> String {
    format!("invalid {kind} metric source: neither a value target nor an average value target was set")
}

fn external_description(MetricSource { metric, .. }: &MetricSource) -> String {
    format!("external metric {}({})", metric.name, selector_text(&metric.selector))
}

/// A `LabelSelector`; null selects every series.
fn selector(given: &Value) -> Result<Selector, String> {
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let labels = given["matchLabels"].as_object().into_iter().flatten();
    let labels =
        labels.map(|(key, value)| Requirement::new(key.clone(), Operator::Equals, vec![text(value)]));
    let expressions = given["matchExpressions"].as_array().into_iter().flatten().map(|one| {
        let values = one["values"].as_array().into_iter().flatten().map(text).collect();
        label_selector::of_expression(text(&one["key"]), &text(&one["operator"]), values)
    });
    labels.chain(expressions).collect::<Result<_, _>>().map(Selector::of)
}
