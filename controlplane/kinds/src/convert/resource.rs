//! Conversions of resource.k8s.io/v1beta1, which nests requests and devices differently.
//!
//! Source: k8s.io/kubernetes `pkg/apis/resource/v1beta1/conversion.go`.

use keelson_schema::{Object, Text, Value};

use crate::tree::{items, object_at_mut};

/// Fields of a request in v1beta1 that later versions have under `exactly`.
const EXACTLY: [&str; 8] = [
    "deviceClassName",
    "selectors",
    "allocationMode",
    "count",
    "adminAccess",
    "tolerations",
    "capacity",
    "derivedAttributes",
];

/// Moves fields that are there.
fn shift(from: &mut Object, to: &mut Object, fields: &[&'static str]) {
    for field in fields {
        if let Some(value) = from.remove(field) {
            to.set(Text::fixed(field), value);
        }
    }
}

/// Applies `change` to the requests of a claim or claim template.
fn requests(object: &mut Object, change: fn(&mut Object)) {
    let nested = object.kind() == "ResourceClaimTemplate";
    let path: &[&str] = if nested { &["spec", "spec", "devices"] } else { &["spec", "devices"] };
    if let Some(devices) = object_at_mut(object, path) {
        items(devices, "requests").for_each(change);
    }
}

pub(super) fn requests_up(object: &mut Object) -> Result<(), String> {
    requests(object, |request| {
        let mut exactly = Object::new();
        shift(request, &mut exactly, &EXACTLY);
        if !exactly.is_empty() {
            request.set(Text::fixed("exactly"), Value::Object(exactly));
        }
    });
    Ok(())
}

pub(super) fn requests_down(object: &mut Object) -> Result<(), String> {
    requests(object, |request| {
        if let Some(Value::Object(mut exactly)) = request.remove("exactly") {
            shift(&mut exactly, request, &EXACTLY);
        }
    });
    Ok(())
}

pub(super) fn slice_up(object: &mut Object) -> Result<(), String> {
    let Some(spec) = object_at_mut(object, &["spec"]) else { return Ok(()) };
    for device in items(spec, "devices") {
        if let Some(Value::Object(basic)) = device.remove("basic") {
            for (name, value) in basic.iter() {
                device.set(name.clone(), value.clone());
            }
        }
    }
    Ok(())
}

pub(super) fn slice_down(object: &mut Object) -> Result<(), String> {
    let Some(spec) = object_at_mut(object, &["spec"]) else { return Ok(()) };
    for device in items(spec, "devices") {
        let name = device.remove("name");
        let basic = std::mem::take(device);
        if let Some(name) = name {
            device.set(Text::fixed("name"), name);
        }
        device.set(Text::fixed("basic"), Value::Object(basic));
    }
    Ok(())
}
