//! Defaulting of pods, containers, volumes and resource quantities.
//!
//! Source: k8s.io/kubernetes `pkg/apis/core/v1/defaults.go`.

use keelson_schema::special::quantity;
use keelson_schema::{Object, Text, Value};

use super::image;
use crate::tree::{is_empty, items, object_at_mut};

/// A `latest` image can change under its name, so it is always pulled.
fn policy_of(image: &str) -> Value {
    Value::from(if image::is_latest(image) { "Always" } else { "IfNotPresent" })
}

pub(super) fn pull_policy(container: &mut Object) {
    if container.get("imagePullPolicy").is_none() {
        let policy = policy_of(container.str("image").unwrap_or_default());
        container.set(Text::fixed("imagePullPolicy"), policy);
    }
}

/// A volume without a source is an `emptyDir`.
pub(super) fn volume(volume: &mut Object) {
    if !volume.iter().any(|(name, _)| *name != "name") {
        volume.child("emptyDir");
    }
    if let Some(image) = object_at_mut(volume, &["image"])
        && image.get("pullPolicy").is_none()
    {
        let policy = policy_of(image.str("reference").unwrap_or_default());
        image.set(Text::fixed("pullPolicy"), policy);
    }
}

/// Keeps `serviceAccountName` and the deprecated `serviceAccount` in sync; the former wins.
pub(super) fn service_account(spec: &mut Object) {
    let (newer, older) = ("serviceAccountName", "serviceAccount");
    let known = spec.get(newer).or_else(|| spec.get(older)).cloned();
    if let Some(name) = known {
        spec.set(Text::fixed(newer), name.clone());
        spec.set(Text::fixed(older), name);
    }
}

/// Defaults that apply to pods but not to pod templates.
pub(super) fn pod(pod: &mut Object) {
    let Some(spec) = object_at_mut(pod, &["spec"]) else { return };
    if spec.get("terminationGracePeriodSeconds").and_then(Value::as_i64).is_some_and(|period| period < 0) {
        spec.set(Text::fixed("terminationGracePeriodSeconds"), Value::Int(1));
    }
    let on_host = spec.get("hostNetwork").and_then(Value::as_bool) == Some(true);
    for list in ["containers", "initContainers"] {
        for container in items(spec, list) {
            request_limits(container);
            for port in items(container, "ports").filter(|_| on_host) {
                if let (None, Some(number)) = (port.get("hostPort"), port.get("containerPort")) {
                    let number = number.clone();
                    port.set(Text::fixed("hostPort"), number);
                }
            }
        }
    }
}

/// A missing request defaults to the limit.
fn request_limits(container: &mut Object) {
    let Some(resources) = object_at_mut(container, &["resources"]) else { return };
    let Some(limits) = resources.object("limits").cloned() else { return };
    let requests = resources.child("requests");
    for (name, limit) in limits.iter() {
        if requests.get(name).is_none() {
            requests.set(name.clone(), limit.clone());
        }
    }
}

/// Keeps `podIP` and `podIPs[0]` in sync.
pub(super) fn addresses(status: &mut Object) {
    let first = status.list("podIPs").first().and_then(Value::as_object);
    let first = first.map(|address| address.get("ip").cloned().unwrap_or(Value::from("")));
    match (status.get("podIP").cloned(), first) {
        (Some(own), first) if first.as_ref() != Some(&own) => {
            let mut address = Object::new();
            address.set(Text::fixed("ip"), own);
            status.set(Text::fixed("podIPs"), Value::List(vec![Value::Object(address)]));
        }
        (None, Some(first)) if !is_empty(Some(&first)) => status.set(Text::fixed("podIP"), first),
        _ => {}
    }
}

/// Quantities of resources have at most three decimal places: what is smaller is rounded away from zero.
pub(super) fn round(quantities: &mut Object) {
    let names: Vec<Text> = quantities
        .iter()
        .filter(|(_, value)| value.as_str().is_some_and(|text| thousandths(text).is_some()))
        .map(|(name, _)| name.clone())
        .collect();
    for name in names {
        if let Some(value) = quantities.get_mut(&name)
            && let Some(rounded) = value.as_str().and_then(thousandths)
        {
            *value = Value::from(rounded.as_str());
        }
    }
}

/// A canonical quantity in millionths or billionths, rounded to thousandths.
fn thousandths(text: &str) -> Option<String> {
    const FORMS: [(&str, i128, &str); 4] =
        [("n", 1_000_000, "m"), ("u", 1000, "m"), ("e-9", 1_000_000, "e-3"), ("e-6", 1000, "e-3")];
    let (number, divisor, unit) = FORMS
        .into_iter()
        .find_map(|(suffix, divisor, unit)| Some((text.strip_suffix(suffix)?, divisor, unit)))?;
    let number: i128 = number.parse().ok()?;
    let away = (number.abs() + divisor - 1) / divisor * number.signum();
    quantity::canonical(&format!("{away}{unit}")).ok().map(std::borrow::Cow::into_owned)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn small_quantities_are_rounded_away_from_zero() {
        assert_eq!(thousandths("1u").as_deref(), Some("1m"));
        assert_eq!(thousandths("999999999n").as_deref(), Some("1"));
        assert_eq!(thousandths("-1500u").as_deref(), Some("-2m"));
        assert_eq!(thousandths("100m"), None);
        assert_eq!(thousandths("1Mi"), None);
    }
}
