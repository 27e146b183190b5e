//! Conversion of CustomResourceDefinition between v1 and v1beta1, the hub and storage version, which can express more.
//!
//! Source: k8s.io/apiextensions-apiserver `pkg/apis/apiextensions/v1/conversion.go`.

use keelson_schema::{Object, Text, Value};

use crate::strategy::semantic_equal;
use crate::tree::{is_empty, items, object_at_mut, put, rename};

/// Top-level fields of v1beta1, and their per-version names.
const SHARED: [(&str, &str); 4] = [
    ("subresources", "subresources"),
    ("validation", "schema"),
    ("additionalPrinterColumns", "additionalPrinterColumns"),
    ("selectableFields", "selectableFields"),
];

pub(super) fn down(object: &mut Object) -> Result<(), String> {
    let Some(spec) = object_at_mut(object, &["spec"]) else { return Ok(()) };
    if let Some(version) = spec.remove("version")
        && spec.list("versions").is_empty()
    {
        let mut only = Object::new();
        only.set(Text::fixed("name"), version);
        only.set(Text::fixed("served"), Value::Bool(true));
        only.set(Text::fixed("storage"), Value::Bool(true));
        spec.set(Text::fixed("versions"), Value::List(vec![Value::Object(only)]));
    }
    for (shared, own) in SHARED {
        if let Some(value) = spec.remove(shared) {
            items(spec, "versions").for_each(|version| version.set(Text::fixed(own), value.clone()));
        }
    }
    for version in items(spec, "versions") {
        items(version, "additionalPrinterColumns").for_each(|column| rename(column, "JSONPath", "jsonPath"));
    }
    if let Some(conversion) = object_at_mut(spec, &["conversion"]) {
        let (client, reviews) =
            (conversion.remove("webhookClientConfig"), conversion.remove("conversionReviewVersions"));
        if client.is_some() || reviews.is_some() {
            let webhook = conversion.child("webhook");
            put(webhook, "clientConfig", client);
            put(webhook, "conversionReviewVersions", reviews);
        }
    }
    Ok(())
}

pub(super) fn up(object: &mut Object) -> Result<(), String> {
    let Some(spec) = object_at_mut(object, &["spec"]) else { return Ok(()) };
    if let Some(conversion) = object_at_mut(spec, &["conversion"])
        && let Some(Value::Object(mut webhook)) = conversion.remove("webhook")
    {
        put(conversion, "webhookClientConfig", webhook.remove("clientConfig"));
        put(conversion, "conversionReviewVersions", webhook.remove("conversionReviewVersions"));
    }
    for version in items(spec, "versions") {
        items(version, "additionalPrinterColumns").for_each(|column| rename(column, "jsonPath", "JSONPath"));
    }
    let Some(first) = spec.list("versions").first().and_then(Value::as_object).cloned() else {
        return Ok(());
    };
    put(spec, "version", first.get("name").cloned());
    for (shared, own) in SHARED {
        let value = first.get(own);
        let versions = spec.list("versions").iter().filter_map(Value::as_object);
        if versions.clone().all(|version| semantic_equal(version.get(own), value)) {
            put(spec, shared, value.filter(|value| !is_list(value) || !is_empty(Some(value))).cloned());
            items(spec, "versions").for_each(|version| drop(version.remove(own)));
        }
    }
    Ok(())
}

fn is_list(value: &Value) -> bool {
    matches!(value, Value::List(_))
}
