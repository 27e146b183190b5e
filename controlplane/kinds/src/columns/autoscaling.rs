//! Table columns of HorizontalPodAutoscaler, Scale and PodDisruptionBudget.
//!
//! Source: k8s.io/kubernetes `pkg/printers/internalversion/printers.go`.

use keelson_schema::{Object, Value};

use super::Description::{Field, Literal};
use super::cells::*;
use super::{AGE, Column, KindPrinter, META, NAME, Now, Row};

pub(super) const KINDS: &[&KindPrinter] = &[
    &KindPrinter::new(
        ("autoscaling", "v2", "HorizontalPodAutoscaler"),
        &[
            NAME,
            Column::text("Reference", Field(SPEC, "scaleTargetRef")),
            Column::text("Targets", Field(SPEC, "metrics")),
            Column::text("MinPods", Field(SPEC, "minReplicas")),
            Column::text("MaxPods", Field(SPEC, "maxReplicas")),
            Column::text(
                "Replicas",
                Field("autoscaling.v2.HorizontalPodAutoscalerStatus", "currentReplicas"),
            ),
            AGE,
        ],
        autoscaler,
    ),
    &KindPrinter::new(
        ("autoscaling", "v1", "Scale"),
        &[
            Column::text("Name", Field(META, "name")),
            Column::number("Desired", Field("autoscaling.v1.ScaleSpec", "replicas")),
            Column::number("Available", Field("autoscaling.v1.ScaleStatus", "replicas")),
            AGE,
        ],
        |scale, now| {
            [name(scale), number(scale, "spec.replicas"), number(scale, "status.replicas"), age(scale, now)]
                .into()
        },
    ),
    &KindPrinter::new(
        ("policy", "v1", "PodDisruptionBudget"),
        &[
            NAME,
            Column::text("Min Available", Literal("The minimum number of pods that must be available.")),
            Column::text("Max Unavailable", Literal("The maximum number of pods that may be unavailable.")),
            Column::number(
                "Allowed Disruptions",
                Literal("Calculated number of pods that may be disrupted at this time."),
            ),
            AGE,
        ],
        |budget, now| {
            [
                name(budget),
                optional_or(budget, "spec.minAvailable", "N/A"),
                optional_or(budget, "spec.maxUnavailable", "N/A"),
                number(budget, "status.disruptionsAllowed"),
                age(budget, now),
            ]
            .into()
        },
    ),
];

const SPEC: &str = "autoscaling.v2.HorizontalPodAutoscalerSpec";

fn autoscaler(scaler: &Object, now: Now) -> Row {
    let target = "spec.scaleTargetRef";
    let [kind, of] = ["kind", "name"].map(|field| str_at(scaler, &format!("{target}.{field}")));
    [
        name(scaler),
        string_cell(format!("{kind}/{of}")),
        string_cell(metrics(scaler)),
        optional_or(scaler, "spec.minReplicas", UNSET),
        number(scaler, "spec.maxReplicas"),
        number(scaler, "status.currentReplicas"),
        age(scaler, now),
    ]
    .into()
}

/// Current and target value of each metric. Status and spec are matched by index.
fn metrics(scaler: &Object) -> String {
    let measured = list(scaler, "status.currentMetrics");
    let metric =
        |(at, metric): (usize, &Object)| of_metric(metric, measured.get(at).and_then(Value::as_object));
    let found: Vec<_> = items(scaler, "spec.metrics").enumerate().map(metric).collect();
    if found.is_empty() { NONE.to_owned() } else { shortened(&found, found.len(), 2, ", ") }
}

fn of_metric(metric: &Object, measured: Option<&Object>) -> String {
    let (source, has_name) = match str_at(metric, "type") {
        "External" => ("external", false),
        "Pods" => ("pods", false),
        "Object" => ("object", false),
        "Resource" => ("resource", true),
        "ContainerResource" => ("containerResource", true),
        _ => return "<unknown type>".to_owned(),
    };
    let measured = measured.and_then(|measured| object_at(measured, source));
    let current = |field| at(object_at(measured?, "current")?, field);
    let wanted = |field| at(metric, &format!("{source}.target.{field}"));
    let quantity = |value: Option<&Value>| value.and_then(Value::as_str).unwrap_or("<nil>").to_owned();
    let share = |value: Option<&Value>, otherwise: &str| {
        value.and_then(Value::as_i64).map_or_else(|| otherwise.to_owned(), |share| format!("{share}%"))
    };
    let of_all = |field| if measured.is_some() { quantity(current(field)) } else { UNKNOWN.to_owned() };
    let is_average = wanted("averageValue").is_some();
    if has_name {
        let (current, wanted) = if is_average {
            (of_all("averageValue"), quantity(wanted("averageValue")))
        } else {
            (share(current("averageUtilization"), UNKNOWN), share(wanted("averageUtilization"), "<auto>"))
        };
        return format!("{}: {current}/{wanted}", str_at(metric, &format!("{source}.name")));
    }
    match source {
        "pods" => format!("{}/{}", of_all("averageValue"), quantity(wanted("averageValue"))),
        _ if is_average => {
            let current = current("averageValue").and_then(Value::as_str).unwrap_or(UNKNOWN);
            format!("{current}/{} (avg)", quantity(wanted("averageValue")))
        }
        _ => format!("{}/{}", of_all("value"), quantity(wanted("value"))),
    }
}
