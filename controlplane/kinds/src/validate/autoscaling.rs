//! Validation of HorizontalPodAutoscaler.
//!
//! Source: k8s.io/kubernetes `pkg/apis/autoscaling/validation`, `pkg/registry/autoscaling/horizontalpodautoscaler`.

use super::error_list::ErrorList;
use super::field_ref::FieldRef;
use super::metadata::{self, subdomain_name};
use super::resource_names;
use super::rules::Rules;
use crate::names;
use crate::quota::Quantity;

const PERIOD_SECONDS_MAX: i64 = 1800;
const WINDOW_SECONDS_MAX: i64 = 3600;
const METRICS: [&str; 5] = ["ContainerResource", "External", "Object", "Pods", "Resource"];
/// The validator of a metric source.
type Source = fn(&mut ErrorList, &FieldRef, Versions);

/// Field, metric type and validator of each source, in upstream's order.
const SOURCES: [(&str, &str, Source); 5] = [
    ("object", "Object", object),
    ("external", "External", external),
    ("pods", "Pods", pods),
    ("resource", "Resource", resource),
    ("containerResource", "ContainerResource", container_resource),
];

/// Which versions a reference may name.
#[derive(Clone, Copy, PartialEq)]
enum Versions {
    Any,
    /// With or without a group.
    WellFormed,
    OfGroups,
}

pub(super) fn rules(kind: &str) -> Rules {
    match kind {
        "HorizontalPodAutoscaler" => Rules::new(created, updated).status(status_updated),
        _ => Rules::default(),
    }
}

fn created(out: &mut ErrorList, object: &FieldRef) {
    metadata::created(out, &object.get("metadata"), true, subdomain_name);
    spec(out, &object.get("spec"), None);
}

fn updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    spec(out, &object.get("spec"), Some(&old.get("spec")));
}

fn status_updated(out: &mut ErrorList, object: &FieldRef, old: &FieldRef) {
    metadata::updated(out, &object.get("metadata"), &old.get("metadata"));
    let status = object.get("status");
    for condition in status.get("conditions").items() {
        out.not_negative(&condition.get("observedGeneration"));
    }
    out.not_negative(&status.get("currentReplicas"));
    out.not_negative(&status.get("desiredReplicas"));
}

fn spec(out: &mut ErrorList, spec: &FieldRef, old: Option<&FieldRef>) {
    let (least, most, target) =
        (spec.get("minReplicas"), spec.get("maxReplicas"), spec.get("scaleTargetRef"));
    if least.is_set() && most.number() < least.number() {
        out.invalid_value(&most, most.number(), "must be greater than or equal to `minReplicas`");
    }
    let is_kept = |old: &FieldRef| {
        let held = old.get("scaleTargetRef");
        ["apiVersion", "kind"].iter().all(|name| held.get(name).str() == target.get(name).str())
    };
    let versions = match target.get("kind").str() {
        _ if old.is_some_and(is_kept) => Versions::Any,
        "ReplicationController" => Versions::WellFormed,
        _ => Versions::OfGroups,
    };
    reference(out, &target, versions);
    metrics(out, spec, old);
    let behavior = spec.get("behavior");
    scaling(out, &behavior.get("scaleUp"));
    scaling(out, &behavior.get("scaleDown"));
    // Declarative rules come last.
    out.not_negative(&least);
    if most.number() == 0 {
        out.required(&most, "");
    } else if most.number() < 0 {
        out.invalid_value(&most, most.number(), "must be greater than or equal to 1");
    }
}

fn reference(out: &mut ErrorList, reference: &FieldRef, versions: Versions) {
    out.require_format(&reference.get("kind"), names::path_segment);
    out.require_format(&reference.get("name"), names::path_segment);
    let version = reference.get("apiVersion");
    if let Some(why) = api_version_error(version.str(), versions) {
        out.invalid(&version, why);
    }
}

fn api_version_error(text: &str, versions: Versions) -> Option<String> {
    match text.matches('/').count() {
        _ if versions == Versions::Any => None,
        2.. => Some(format!("unexpected GroupVersion string: {text}")),
        _ if versions == Versions::WellFormed
            || text.split_once('/').is_some_and(|(group, _)| !group.is_empty()) =>
        {
            None
        }
        _ => Some("apiVersion must specify API group".to_owned()),
    }
}

fn metrics(out: &mut ErrorList, spec: &FieldRef, old: Option<&FieldRef>) {
    let is_odd = |metric: &FieldRef| {
        let object = metric.get("object");
        let described = object.get("describedObject");
        let version = described.get("apiVersion");
        metric.get("type").str() == "Object"
            && object.is_set()
            && api_version_error(version.str(), Versions::WellFormed).is_some()
    };
    let relaxed = old.is_some_and(|old| old.get("metrics").items().any(|metric| is_odd(&metric)));
    let (metrics, least) = (spec.get("metrics"), spec.get("minReplicas"));
    for metric in metrics.items() {
        self::metric(out, &metric, if relaxed { Versions::Any } else { Versions::WellFormed });
    }
    let from_outside = |metric: FieldRef| matches!(metric.get("type").str(), "Object" | "External");
    if least.number_if_set() == Some(0) && !metrics.items().any(from_outside) {
        let why = "must specify at least one Object or External metric to support scaling to zero replicas";
        out.forbidden(&metrics, why);
    }
}

fn metric(out: &mut ErrorList, metric: &FieldRef, versions: Versions) {
    let kind = metric.get("type");
    if kind.is_empty() {
        out.required(&kind, "must specify a metric source type");
    }
    out.one_of(&kind, &METRICS);
    let given: Vec<_> = SOURCES.iter().filter(|(field, ..)| metric.get(field).is_set()).collect();
    if let Some((field, _, rule)) = given.first() {
        rule(out, &metric.get(field), versions);
    }
    let fits = |source: &&&(&str, &str, _)| source.1 == kind.str();
    if let Some((field, ..)) =
        SOURCES.iter().find(|source| source.1 == kind.str() && !given.iter().any(|it| fits(&it)))
    {
        out.required(&metric.get(field), "must populate information for the given metric source");
    }
    if given.len() != 1 {
        for (field, ..) in given.iter().filter(|source| !fits(source)) {
            out.forbidden(&metric.get(field), "must populate the given metric source only");
        }
    }
}

fn object(out: &mut ErrorList, source: &FieldRef, versions: Versions) {
    reference(out, &source.get("describedObject"), versions);
    identifier(out, &source.get("metric"));
    let target = self::target(out, source);
    if !target.get("value").is_set() && !target.get("averageValue").is_set() {
        out.required(&target.get("averageValue"), "must set either a target value or averageValue");
    }
}

fn external(out: &mut ErrorList, source: &FieldRef, _: Versions) {
    identifier(out, &source.get("metric"));
    let target = self::target(out, source);
    match (target.get("value").is_set(), target.get("averageValue").is_set()) {
        (false, false) => {
            let why = "must set either a target value for metric or a per-pod target";
            out.required(&target.get("averageValue"), why);
        }
        (true, true) => {
            out.forbidden(
                &target.get("value"),
                "may not set both a target value for metric and a per-pod target",
            );
        }
        _ => {}
    }
}

fn pods(out: &mut ErrorList, source: &FieldRef, _: Versions) {
    identifier(out, &source.get("metric"));
    let target = self::target(out, source);
    if !target.get("averageValue").is_set() {
        out.required(&target.get("averageValue"), "must specify a positive target averageValue");
    }
}

fn resource(out: &mut ErrorList, source: &FieldRef, _: Versions) {
    if source.get("name").is_empty() {
        out.required(&source.get("name"), "must specify a resource name");
    }
    utilization(out, source);
}

fn container_resource(out: &mut ErrorList, source: &FieldRef, _: Versions) {
    let (name, container) = (source.get("name"), source.get("container"));
    if name.is_empty() {
        out.required(&name, "must specify a resource name");
    } else {
        resource_names::of_container(out, &name, name.str());
    }
    if container.is_empty() {
        out.required(&container, "must specify a container");
    } else {
        out.format(&container, names::dns_label);
    }
    utilization(out, source);
}

/// A resource target is either a utilization or an average value.
fn utilization(out: &mut ErrorList, source: &FieldRef) {
    let target = self::target(out, source);
    match (target.get("averageUtilization").is_set(), target.get("averageValue").is_set()) {
        (false, false) => {
            let why = "must set either a target raw value or a target utilization";
            out.required(&target.get("averageUtilization"), why);
        }
        (true, true) => {
            let why = "may not set both a target raw value and a target utilization";
            out.forbidden(&target.get("averageValue"), why);
        }
        _ => {}
    }
}

fn identifier(out: &mut ErrorList, metric: &FieldRef) {
    if metric.get("name").is_empty() {
        out.required(&metric.get("name"), "must specify a metric name");
    } else {
        out.format(&metric.get("name"), names::path_segment);
    }
}

/// Validates and returns the metric's target.
fn target<'p, 'v>(out: &mut ErrorList, source: &'p FieldRef<'p, 'v>) -> FieldRef<'p, 'v> {
    let target = source.get("target");
    let (kind, share) = (target.get("type"), target.get("averageUtilization"));
    if kind.is_empty() {
        out.required(&kind, "must specify a metric target type");
    }
    if !matches!(kind.str(), "Utilization" | "Value" | "AverageValue") {
        out.invalid(&kind, "must be either Utilization, Value, or AverageValue");
    }
    for amount in [target.get("value"), target.get("averageValue")] {
        if amount.is_set() && Quantity::of(amount.value) <= Quantity::ZERO {
            out.invalid(&amount, "must be positive");
        }
    }
    if share.is_set() && share.number() < 1 {
        out.invalid_value(&share, share.number(), "must be greater than 0");
    }
    target
}

/// The scaling rules of one direction.
fn scaling(out: &mut ErrorList, rules: &FieldRef) {
    if !rules.is_set() {
        return;
    }
    let (window, policies, tolerance) =
        (rules.get("stabilizationWindowSeconds"), rules.get("policies"), rules.get("tolerance"));
    if window.number() < 0 {
        out.invalid_value(&window, window.number(), "must be greater than or equal to zero");
    }
    out.at_most(&window, WINDOW_SECONDS_MAX);
    out.one_of_if_set(&rules.get("selectPolicy"), &["Disabled", "Max", "Min"]);
    if policies.is_empty() {
        out.required(&policies, "must specify at least one Policy");
    }
    for policy in policies.items() {
        out.one_of(&policy.get("type"), &["Percent", "Pods"]);
        for name in ["value", "periodSeconds"] {
            let number = policy.get(name);
            if number.number() <= 0 {
                out.invalid_value(&number, number.number(), "must be greater than zero");
            }
        }
        out.at_most(&policy.get("periodSeconds"), PERIOD_SECONDS_MAX);
    }
    resource_names::not_negative(out, &tolerance);
}
