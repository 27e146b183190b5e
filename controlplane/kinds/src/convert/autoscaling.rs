//! Conversions of HorizontalPodAutoscaler: fields that an old version lacks round-trip through annotations.
//!
//! v1 and v2beta1 share the old form of metrics.
//!
//! # Invariants
//! - An annotation that does not parse is ignored.
//!
//! Source: k8s.io/kubernetes `pkg/apis/autoscaling/v1/conversion.go`, `pkg/apis/autoscaling/annotations.go`.

use bytes::Bytes;
use keelson_schema::special::quantity;
use keelson_schema::{Object, Schema, Text, Value, json};

use crate::tree::{items, object_at_mut, put};

const METRICS: &str = "autoscaling.alpha.kubernetes.io/metrics";
const CURRENT: &str = "autoscaling.alpha.kubernetes.io/current-metrics";
const CONDITIONS: &str = "autoscaling.alpha.kubernetes.io/conditions";
const BEHAVIOR: &str = "autoscaling.alpha.kubernetes.io/behavior";
pub(super) const ANNOTATIONS: [&str; 6] =
    [METRICS, CURRENT, CONDITIONS, BEHAVIOR, TOLERANCES[0].1, TOLERANCES[1].1];

/// Directions whose tolerance v2beta2 has no field for.
const TOLERANCES: [(&str, &str); 2] = [
    ("scaleDown", "autoscaling.alpha.kubernetes.io/scale-down-tolerance"),
    ("scaleUp", "autoscaling.alpha.kubernetes.io/scale-up-tolerance"),
];

/// A field of a metric: its source, its old name, its new path.
type Field = (&'static str, &'static str, &'static [&'static str]);

static SPEC_FIELDS: [Field; 15] = [
    ("resource", "targetAverageUtilization", &["target", "averageUtilization"]),
    ("resource", "targetAverageValue", &["target", "averageValue"]),
    ("containerResource", "targetAverageUtilization", &["target", "averageUtilization"]),
    ("containerResource", "targetAverageValue", &["target", "averageValue"]),
    ("pods", "metricName", &["metric", "name"]),
    ("pods", "selector", &["metric", "selector"]),
    ("pods", "targetAverageValue", &["target", "averageValue"]),
    ("object", "metricName", &["metric", "name"]),
    ("object", "selector", &["metric", "selector"]),
    ("object", "averageValue", &["target", "averageValue"]),
    ("object", "targetValue", &["target", "value"]),
    ("external", "metricName", &["metric", "name"]),
    ("external", "metricSelector", &["metric", "selector"]),
    ("external", "targetValue", &["target", "value"]),
    ("external", "targetAverageValue", &["target", "averageValue"]),
];

const STATUS_FIELDS: [Field; 15] = [
    ("resource", "currentAverageUtilization", &["current", "averageUtilization"]),
    ("resource", "currentAverageValue", &["current", "averageValue"]),
    ("containerResource", "currentAverageUtilization", &["current", "averageUtilization"]),
    ("containerResource", "currentAverageValue", &["current", "averageValue"]),
    ("pods", "metricName", &["metric", "name"]),
    ("pods", "selector", &["metric", "selector"]),
    ("pods", "currentAverageValue", &["current", "averageValue"]),
    ("object", "metricName", &["metric", "name"]),
    ("object", "selector", &["metric", "selector"]),
    ("object", "averageValue", &["current", "averageValue"]),
    ("object", "currentValue", &["current", "value"]),
    ("external", "metricName", &["metric", "name"]),
    ("external", "metricSelector", &["metric", "selector"]),
    ("external", "currentValue", &["current", "value"]),
    ("external", "currentAverageValue", &["current", "averageValue"]),
];

/// Quantities that are no pointers in the old form: a missing one is zero.
const PLAIN: [(&str, &str); 7] = [
    ("pods", "targetAverageValue"),
    ("resource", "currentAverageValue"),
    ("containerResource", "currentAverageValue"),
    ("pods", "currentAverageValue"),
    ("object", "currentValue"),
    ("external", "currentValue"),
    ("object", "targetValue"),
];

/// The sources a metric can have.
const SOURCES: [&str; 5] = ["resource", "containerResource", "pods", "object", "external"];

/// A metric in its new form.
fn metric_up(metric: &mut Object, fields: &[Field]) {
    for of in SOURCES {
        let Some(source) = object_at_mut(metric, &[of]) else { continue };
        if let Some(described) = source.remove("target") {
            source.set(Text::fixed("describedObject"), described);
        }
        for (_, old, new) in fields.iter().filter(|(source, ..)| *source == of) {
            let value = source.remove(old);
            let value = value.or_else(|| PLAIN.contains(&(of, old)).then(|| Value::from("0")));
            let (Some(value), [part, name]) = (value, new) else { continue };
            // With an average, a zero `targetValue` means unset.
            let averages =
                (of, *old) == ("object", "targetValue") && source.at(&["target", "averageValue"]).is_some();
            if !averages || value.as_str() != Some("0") {
                source.child(part).set(Text::fixed(name), value);
            }
        }
        if std::ptr::eq(fields, &SPEC_FIELDS[..]) {
            let is = |name| source.at(&["target", name]).is_some();
            let kind = match of {
                "resource" | "containerResource" if is("averageUtilization") => "Utilization",
                "object" if !is("averageValue") => "Value",
                "external" if is("value") => "Value",
                _ => "AverageValue",
            };
            source.child("target").set(Text::fixed("type"), Value::from(kind));
        }
    }
}

/// A metric in its old form.
fn metric_down(metric: &mut Object, fields: &[Field]) {
    for of in SOURCES {
        let Some(source) = object_at_mut(metric, &[of]) else { continue };
        let held = source.clone();
        for part in ["target", "current", "metric", "describedObject"] {
            source.remove(part);
        }
        put(source, "target", held.get("describedObject").cloned());
        for (_, old, new) in fields.iter().filter(|(source, ..)| *source == of) {
            if let Some(value) = held.at(new) {
                source.set(Text::fixed(old), value.clone());
            }
        }
    }
}

/// The CPU utilization metric, the only one that v1 has a field for.
fn cpu_metric(part: &'static str, utilization: Value) -> Value {
    let mut metric = Object::new();
    metric.set(Text::fixed("type"), Value::from("Resource"));
    let resource = metric.child("resource");
    resource.set(Text::fixed("name"), Value::from("cpu"));
    if part == "target" {
        resource.child(part).set(Text::fixed("type"), Value::from("Utilization"));
    }
    resource.child(part).set(Text::fixed("averageUtilization"), utilization);
    Value::Object(metric)
}

/// The average utilization, if this is a CPU metric.
fn utilization(metric: &Value, part: &str) -> Option<Value> {
    let metric = metric.as_object()?;
    let is =
        metric.str("type") == Some("Resource") && metric.at(&["resource", "name"])?.as_str() == Some("cpu");
    metric.at(&["resource", part, "averageUtilization"]).filter(|_| is).cloned()
}

fn annotation(object: &Object, name: &str) -> Option<String> {
    object.object("metadata")?.object("annotations")?.str(name).map(str::to_owned)
}

fn annotate(object: &mut Object, name: &'static str, text: &str) {
    object.child("metadata").child("annotations").set(Text::fixed(name), Value::from(text));
}

/// A list that an annotation holds, read as the field of a type.
fn listed(object: &Object, name: &str, version: &str, of: &str, field: &str) -> Option<Vec<Value>> {
    let schema = Schema::current();
    let id = schema.table().type_by_name(version, of)?;
    let text = format!("{{\"{field}\":{}}}", annotation(object, name)?);
    let mut read = json::decode(schema, id, &Bytes::from(text), false).ok()?.object;
    match read.remove(field) {
        Some(Value::List(items)) => Some(items),
        None => Some(Vec::new()),
        Some(_) => None,
    }
}

/// The JSON of a list of structs.
fn written(version: &str, of: &str, items: &[Value]) -> String {
    let schema = Schema::current();
    let id = schema.table().type_by_name(version, of).expect("the schema has every version of metrics");
    let mut out = vec![b'['];
    for (at, item) in items.iter().filter_map(Value::as_object).enumerate() {
        if at > 0 {
            out.push(b',');
        }
        json::write_object(schema, id, item, &mut out);
    }
    out.push(b']');
    String::from_utf8_lossy(&out).into_owned()
}

fn each(list: &mut [Value], fields: &[Field], change: fn(&mut Object, &[Field])) {
    list.iter_mut().filter_map(Value::as_object_mut).for_each(|metric| change(metric, fields));
}

pub(super) fn drop_annotations(object: &mut Object) {
    if let Some(annotations) = object_at_mut(object, &["metadata", "annotations"]) {
        for name in ANNOTATIONS {
            annotations.remove(name);
        }
    }
}

pub(super) fn v1_up(object: &mut Object) -> Result<(), String> {
    let of = "autoscaling.v2beta1";
    let target =
        object_at_mut(object, &["spec"]).and_then(|spec| spec.remove("targetCPUUtilizationPercentage"));
    let mut metrics =
        listed(object, METRICS, of, "HorizontalPodAutoscalerSpec", "metrics").unwrap_or_default();
    each(&mut metrics, &SPEC_FIELDS, metric_up);
    metrics.extend(target.map(|target| cpu_metric("target", target)));
    if metrics.is_empty() {
        metrics.push(cpu_metric("target", Value::Int(80)));
    }
    object.child("spec").set(Text::fixed("metrics"), Value::List(metrics));
    behavior_up(object);

    let seen = object_at_mut(object, &["status"])
        .and_then(|status| status.remove("currentCPUUtilizationPercentage"));
    let current = listed(object, CURRENT, of, "HorizontalPodAutoscalerStatus", "currentMetrics");
    let current = match current {
        Some(mut current) => {
            each(&mut current, &STATUS_FIELDS, metric_up);
            Some(current)
        }
        None => seen.map(|seen| vec![cpu_metric("current", seen)]),
    };
    let conditions =
        listed(object, CONDITIONS, "autoscaling.v2", "HorizontalPodAutoscalerStatus", "conditions");
    for (name, list) in [("currentMetrics", current), ("conditions", conditions)] {
        if let Some(list) = list {
            object.child("status").set(Text::fixed(name), Value::List(list));
        }
    }
    Ok(())
}

pub(super) fn v1_down(object: &mut Object) -> Result<(), String> {
    behavior_down(object);
    let take = |object: &mut Object, part, name| match object_at_mut(object, &[part])
        .and_then(|part| part.remove(name))
    {
        Some(Value::List(items)) => items,
        _ => Vec::new(),
    };
    let mut metrics = take(object, "spec", "metrics");
    let target = metrics.iter().find_map(|metric| utilization(metric, "target"));
    metrics.retain(|metric| utilization(metric, "target").is_none());
    if let Some(target) = target {
        object.child("spec").set(Text::fixed("targetCPUUtilizationPercentage"), target);
    }
    if !metrics.is_empty() {
        each(&mut metrics, &SPEC_FIELDS, metric_down);
        annotate(object, METRICS, &written("autoscaling.v1", "MetricSpec", &metrics));
    }
    let mut current = take(object, "status", "currentMetrics");
    if let Some(seen) = current.iter().rev().find_map(|metric| utilization(metric, "current")) {
        object.child("status").set(Text::fixed("currentCPUUtilizationPercentage"), seen);
    }
    if !current.is_empty() {
        each(&mut current, &STATUS_FIELDS, metric_down);
        annotate(object, CURRENT, &written("autoscaling.v1", "MetricStatus", &current));
    }
    let conditions = take(object, "status", "conditions");
    if !conditions.is_empty() {
        annotate(
            object,
            CONDITIONS,
            &written("autoscaling.v1", "HorizontalPodAutoscalerCondition", &conditions),
        );
    }
    Ok(())
}

/// Changes the metrics that stand in the object itself.
fn own_metrics(object: &mut Object, change: fn(&mut Object, &[Field])) {
    for (part, list, fields) in
        [("spec", "metrics", &SPEC_FIELDS), ("status", "currentMetrics", &STATUS_FIELDS)]
    {
        if let Some(part) = object_at_mut(object, &[part]) {
            items(part, list).for_each(|metric| change(metric, fields));
        }
    }
}

pub(super) fn v2beta1_up(object: &mut Object) -> Result<(), String> {
    behavior_up(object);
    own_metrics(object, metric_up);
    Ok(())
}

pub(super) fn v2beta1_down(object: &mut Object) -> Result<(), String> {
    behavior_down(object);
    own_metrics(object, metric_down);
    Ok(())
}

pub(super) fn v2beta2_up(object: &mut Object) -> Result<(), String> {
    for (direction, name) in TOLERANCES {
        let tolerance =
            annotation(object, name).and_then(|text| Some(quantity::canonical(&text).ok()?.into_owned()));
        if let (Some(tolerance), Some(rules)) =
            (tolerance, object_at_mut(object, &["spec", "behavior", direction]))
        {
            rules.set(Text::fixed("tolerance"), Value::from(tolerance.as_str()));
        }
    }
    Ok(())
}

pub(super) fn v2beta2_down(object: &mut Object) -> Result<(), String> {
    for (direction, name) in TOLERANCES {
        let tolerance = object_at_mut(object, &["spec", "behavior", direction])
            .and_then(|rules| rules.remove("tolerance"));
        if let Some(tolerance) = tolerance.as_ref().and_then(Value::as_str) {
            annotate(object, name, tolerance);
        }
    }
    Ok(())
}

/// The rules of a direction, in the order in which upstream's own type has them, and those of a policy.
const RULES: [&str; 4] = ["stabilizationWindowSeconds", "selectPolicy", "policies", "tolerance"];
const POLICY: [&str; 3] = ["type", "value", "periodSeconds"];

/// The behavior annotation uses Go's field names, which Go decodes case-insensitively.
fn behavior_up(object: &mut Object) {
    let Some(text) = annotation(object, BEHAVIOR) else { return };
    let Ok(Value::Object(read)) = json::decode_any(&Bytes::from(text)) else { return };
    let lowered = lower(&read);
    if !lowered.is_empty() {
        object.child("spec").set(Text::fixed("behavior"), Value::Object(lowered));
    }
}

fn lower(read: &Object) -> Object {
    let mut out = Object::new();
    for (name, value) in read.iter() {
        let known = ["scaleUp", "scaleDown"].iter().chain(&RULES).chain(&POLICY);
        let Some(name) = known.copied().find(|known| known.eq_ignore_ascii_case(name)) else { continue };
        let value = match value {
            Value::Null => continue,
            Value::Object(inner) => Value::Object(lower(inner)),
            Value::List(items) => Value::List(
                items.iter().filter_map(Value::as_object).map(|item| Value::Object(lower(item))).collect(),
            ),
            other => other.clone(),
        };
        out.set(Text::fixed(name), value);
    }
    out
}

fn behavior_down(object: &mut Object) {
    let Some(Value::Object(behavior)) =
        object_at_mut(object, &["spec"]).and_then(|spec| spec.remove("behavior"))
    else {
        return;
    };
    let rules = |name| behavior.object(name).map_or_else(|| "null".to_owned(), |rules| upper(rules, &RULES));
    let text = format!("{{\"ScaleUp\":{},\"ScaleDown\":{}}}", rules("scaleUp"), rules("scaleDown"));
    annotate(object, BEHAVIOR, &text);
}

fn upper(object: &Object, names: &[&str]) -> String {
    let mut fields = Vec::new();
    for name in names {
        let value = match object.get(name) {
            Some(Value::List(items)) => {
                let items: Vec<_> =
                    items.iter().filter_map(Value::as_object).map(|item| upper(item, &POLICY)).collect();
                format!("[{}]", items.join(","))
            }
            Some(value) => String::from_utf8_lossy(&json::encode_any(value)).into_owned(),
            // Only a policy's fields are no pointers.
            None => match *name {
                "type" => "\"\"".to_owned(),
                "value" | "periodSeconds" => "0".to_owned(),
                _ => "null".to_owned(),
            },
        };
        fields.push(format!("\"{}{}\":{value}", name[..1].to_uppercase(), &name[1..]));
    }
    format!("{{{}}}", fields.join(","))
}
