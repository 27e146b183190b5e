//! Conversions of the beta versions of Ingress and EndpointSlice.
//!
//! Source: k8s.io/kubernetes `pkg/apis/networking/v1beta1/conversion.go`, `pkg/apis/discovery/v1beta1/conversion.go`.

use keelson_schema::{Object, Text, Value};

use crate::tree::{is_empty, items, object_at_mut, put, rename};

const ZONE: &str = "topology.kubernetes.io/zone";
const HOST: &str = "kubernetes.io/hostname";

/// Applies `change` to every backend; `default` is the field of the default backend.
fn backends(object: &mut Object, default: &str, change: fn(&mut Object)) {
    let Some(spec) = object_at_mut(object, &["spec"]) else { return };
    if let Some(backend) = object_at_mut(spec, &[default]) {
        change(backend);
    }
    for rule in items(spec, "rules") {
        let Some(http) = object_at_mut(rule, &["http"]) else { continue };
        for path in items(http, "paths") {
            // A backend is no pointer: one without fields is missing.
            change(path.child("backend"));
        }
    }
}

pub(super) fn ingress_up(object: &mut Object) -> Result<(), String> {
    backends(object, "backend", |backend| {
        let (name, port) = (backend.remove("serviceName"), backend.remove("servicePort"));
        let says = name.is_some() || port.as_ref().is_some_and(|port| *port != Value::Int(0));
        if !says {
            return;
        }
        let service = backend.child("service");
        service.set(Text::fixed("name"), name.unwrap_or_else(|| Value::from("")));
        let field = if matches!(port, Some(Value::String(_))) { "name" } else { "number" };
        if let Some(port) = port.filter(|port| !is_empty(Some(port)) && *port != Value::Int(0)) {
            service.child("port").set(Text::fixed(field), port);
        }
    });
    if let Some(spec) = object_at_mut(object, &["spec"]) {
        rename(spec, "backend", "defaultBackend");
    }
    Ok(())
}

pub(super) fn ingress_down(object: &mut Object) -> Result<(), String> {
    backends(object, "defaultBackend", |backend| {
        let Some(Value::Object(mut service)) = backend.remove("service") else { return };
        put(backend, "serviceName", service.remove("name").filter(|name| !is_empty(Some(name))));
        let port = service.object("port");
        let port = port.and_then(|port| port.get("name").or_else(|| port.get("number")));
        put(backend, "servicePort", port.cloned());
    });
    if let Some(spec) = object_at_mut(object, &["spec"]) {
        rename(spec, "defaultBackend", "backend");
    }
    Ok(())
}

pub(super) fn slice_up(object: &mut Object) -> Result<(), String> {
    for endpoint in items(object, "endpoints") {
        let Some(Value::Object(mut places)) = endpoint.remove("topology") else { continue };
        if let Some(zone) = places.remove(ZONE) {
            endpoint.set(Text::fixed("zone"), zone);
        }
        if places.get(HOST).is_some() && places.get(HOST) == endpoint.get("nodeName") {
            places.remove(HOST);
        }
        if !places.is_empty() {
            endpoint.set(Text::fixed("deprecatedTopology"), Value::Object(places));
        }
    }
    Ok(())
}

pub(super) fn slice_down(object: &mut Object) -> Result<(), String> {
    for endpoint in items(object, "endpoints") {
        let places = endpoint.remove("deprecatedTopology");
        let (zone, node) = (endpoint.remove("zone"), endpoint.get("nodeName").cloned());
        if places.is_none() && zone.is_none() && node.is_none() {
            continue;
        }
        let places = match places {
            Some(Value::Object(places)) => places,
            _ => Object::new(),
        };
        let topology = endpoint.child("topology");
        *topology = places;
        if let Some(zone) = zone {
            topology.set(Text::fixed(ZONE), zone);
        }
        if let Some(node) = node.filter(|_| is_empty(topology.get(HOST))) {
            topology.set(Text::fixed(HOST), node);
        }
    }
    Ok(())
}
