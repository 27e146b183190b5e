//! Defaults that are computed from other fields: the `do=` steps of `rules.txt`.
//!
//! Source: k8s.io/kubernetes `pkg/apis/*/*/defaults.go`.

use keelson_schema::{Object, Text, Value};

use super::{pods, signer};
use crate::tree::{is_empty, items, object_at_mut, text};

/// Defaults an object; `now` is the time of decoding.
pub(super) type Step = fn(&mut Object, now: &str);

/// A step by the name it has in `rules.txt`.
pub(super) fn named(name: &str) -> Option<Step> {
    Some(match name {
        "addresses" => |object, _| pods::addresses(object),
        "allocatable" => |object, _| allocatable(object),
        "definition" => |object, _| definition(object),
        "labels-of-controller" => |object, _| labels_of_controller(object),
        "labels-of-job" => |object, _| labels_of_template(object, false),
        "labels-of-template" => |object, _| labels_of_template(object, true),
        "limits" => |object, _| limits(object),
        "name-label" => |object, _| name_label(object),
        "pod" => |object, _| pods::pod(object),
        "pull-policy" => |object, _| pods::pull_policy(object),
        "service" => |object, _| service(object),
        "service-account" => |object, _| pods::service_account(object),
        "shares" => |object, _| shares(object),
        "signer" => |object, _| signer::name(object),
        "time-added" => time_added,
        "versions" => |object, _| versions(object),
        "volume" => |object, _| pods::volume(object),
        _ => return None,
    })
}

/// An object without labels inherits those of its template.
fn inherit_labels(object: &mut Object) -> Option<Value> {
    let labels = object.at(&["spec", "template", "metadata", "labels"])?.clone();
    let own = object.object("metadata").and_then(|metadata| metadata.get("labels"));
    if is_empty(own) && !is_empty(Some(&labels)) {
        object.child("metadata").set(Text::fixed("labels"), labels.clone());
    }
    Some(labels)
}

fn labels_of_template(object: &mut Object, selects: bool) {
    let Some(labels) = inherit_labels(object) else { return };
    if selects && object.at(&["spec", "selector"]).is_none() {
        let mut selector = Object::new();
        selector.set(Text::fixed("matchLabels"), labels);
        object.child("spec").set(Text::fixed("selector"), Value::Object(selector));
    }
}

/// A replication controller selects by a plain map.
fn labels_of_controller(object: &mut Object) {
    let Some(labels) = inherit_labels(object) else { return };
    if is_empty(object.at(&["spec", "selector"])) && !is_empty(Some(&labels)) {
        object.child("spec").set(Text::fixed("selector"), labels);
    }
}

fn service(object: &mut Object) {
    let balanced = text(object, &["spec", "type"]) == "LoadBalancer";
    let Some(spec) = object_at_mut(object, &["spec"]) else { return };
    if spec.str("sessionAffinity") == Some("None") {
        spec.remove("sessionAffinityConfig");
    }
    for port in items(spec, "ports") {
        if port.get("protocol").is_none() {
            port.set(Text::fixed("protocol"), Value::from("TCP"));
        }
        let target = port.get("targetPort");
        if is_empty(target) || target == Some(&Value::Int(0)) {
            let own = port.get("port").cloned().unwrap_or(Value::Int(0));
            port.set(Text::fixed("targetPort"), own);
        }
    }
    if balanced && let Some(balancer) = object_at_mut(object, &["status", "loadBalancer"]) {
        for ingress in items(balancer, "ingress") {
            if ingress.get("ip").is_some() && ingress.get("ipMode").is_none() {
                ingress.set(Text::fixed("ipMode"), Value::from("VIP"));
            }
        }
    }
}

/// A namespace can be selected by its name.
fn name_label(object: &mut Object) {
    let Some(name) = object.at(&["metadata", "name"]).cloned() else { return };
    if !is_empty(Some(&name)) {
        object.child("metadata").child("labels").set(Text::fixed("kubernetes.io/metadata.name"), name);
    }
}

/// `allocatable` defaults to `capacity`.
fn allocatable(status: &mut Object) {
    if let (None, Some(capacity)) = (status.get("allocatable"), status.get("capacity")) {
        let capacity = capacity.clone();
        status.set(Text::fixed("allocatable"), capacity);
    }
}

/// The default limit of a container is the maximum, its default request that limit, else the minimum.
fn limits(item: &mut Object) {
    for (to, from) in [("default", "max"), ("defaultRequest", "default"), ("defaultRequest", "min")] {
        let from = item.object(from).cloned().unwrap_or_default();
        let to = item.child(to);
        for (name, value) in from.iter() {
            if to.get(name).is_none() {
                to.set(name.clone(), value.clone());
            }
        }
    }
}

/// Zero and unset look the same here, so an annotation marks an explicit zero.
fn shares(object: &mut Object) {
    let zero = object.object("metadata").and_then(|metadata| metadata.object("annotations"));
    let zero = zero.is_some_and(|annotations| annotations.get(super::ZERO_SHARES).is_some());
    if let Some(limited) = object_at_mut(object, &["spec", "limited"])
        && !zero
        && limited.get("nominalConcurrencyShares").is_none_or(|shares| *shares == Value::Int(0))
    {
        limited.set(Text::fixed("nominalConcurrencyShares"), Value::Int(30));
    }
}

fn time_added(taint: &mut Object, now: &str) {
    if taint.get("timeAdded").is_none() && !now.is_empty() {
        taint.set(Text::fixed("timeAdded"), Value::from(now));
    }
}

/// Keeps a CRD's legacy `spec.version` and `spec.versions` in sync.
fn versions(object: &mut Object) {
    let spec = object.child("spec");
    let first = spec.list("versions").first().and_then(Value::as_object);
    let first = first.and_then(|version| version.get("name")).cloned();
    match (spec.get("version").cloned(), first) {
        (Some(name), None) if spec.list("versions").is_empty() => {
            let mut version = Object::new();
            version.set(Text::fixed("name"), name);
            version.set(Text::fixed("served"), Value::Bool(true));
            version.set(Text::fixed("storage"), Value::Bool(true));
            spec.set(Text::fixed("versions"), Value::List(vec![Value::Object(version)]));
        }
        (None, Some(name)) => spec.set(Text::fixed("version"), name),
        _ => {}
    }
}

/// Defaults a CRD's names and `status.storedVersions`.
fn definition(object: &mut Object) {
    let kind = text(object, &["spec", "names", "kind"]).to_owned();
    if !kind.is_empty() {
        let names = object.child("spec").child("names");
        for (name, value) in [("singular", kind.to_lowercase()), ("listKind", format!("{kind}List"))] {
            if names.get(name).is_none() {
                names.set(Text::fixed(name), Value::from(value.as_str()));
            }
        }
    }
    if is_empty(object.at(&["status", "storedVersions"])) {
        let versions = object.object("spec").map(|spec| spec.list("versions")).unwrap_or_default();
        let storage = |version: &&Object| version.get("storage").and_then(Value::as_bool) == Some(true);
        let storage = versions.iter().filter_map(Value::as_object).find(storage);
        if let Some(name) = storage.map(|version| version.get("name").cloned().unwrap_or(Value::from(""))) {
            object.child("status").set(Text::fixed("storedVersions"), Value::List(vec![name]));
        }
    }
}
