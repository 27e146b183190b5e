//! Objects as users and agents send them.
//!
//! # Invariants
//! - An object is a function of its number.

use bytes::Bytes;
use serde_json::{Value, json};

use crate::data::Random;

/// Where all of them live.
pub(super) const NAMESPACE: &str = "bench";
/// Their path.
pub(super) const PODS: &str = "/api/v1/namespaces/bench/pods";
/// Their path.
pub(super) const CONFIG_MAPS: &str = "/api/v1/namespaces/bench/configmaps";
/// Their path.
pub(super) const DEPLOYMENTS: &str = "/apis/apps/v1/namespaces/bench/deployments";
/// Their path.
pub(super) const LEASES: &str = "/apis/coordination.k8s.io/v1/namespaces/bench/leases";
/// Their path.
pub(super) const DEFINITIONS: &str = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";

fn encoded(object: &Value) -> Bytes {
    Bytes::from(object.to_string())
}

pub(super) fn namespace() -> Bytes {
    encoded(&json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": NAMESPACE } }))
}

pub(super) fn pod_name(number: u64) -> String {
    format!("web-{number:08x}")
}

/// A Pod as a Deployment's controller makes it: two containers with probes, limits and volumes, some 2 kB.
pub(super) fn pod(number: u64) -> Bytes {
    let mut random = Random::new(number);
    let (app, version) = (format!("web-{}", number % 50), random.hex(10));
    let container = |name: &str, port: u16, random: &mut Random| {
        let probe = json!({ "httpGet": { "path": "/healthz", "port": port }, "periodSeconds": 10 });
        json!({
            "name": name,
            "image": format!("registry.example.com/team/{name}@sha256:{}", random.hex(64)),
            "ports": [{ "name": "http", "containerPort": port, "protocol": "TCP" }],
            "env": [
                { "name": "POD_NAME", "valueFrom": { "fieldRef": { "fieldPath": "metadata.name" } } },
                { "name": "DATABASE_URL", "value": format!("postgres://db.example.com/{}", random.name(12)) },
                { "name": "LOG_LEVEL", "value": "info" },
            ],
            "resources": { "requests": { "cpu": "100m", "memory": "128Mi" }, "limits": { "memory": "256Mi" } },
            "readinessProbe": probe,
            "livenessProbe": probe,
            "volumeMounts": [{ "name": "config", "mountPath": "/etc/app", "readOnly": true }],
        })
    };
    encoded(&json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": {
            "name": pod_name(number),
            "labels": { "app": app, "pod-template-hash": version, "tier": "frontend" },
            "annotations": { "example.com/config-hash": random.hex(64) },
        },
        "spec": {
            "containers": [container("app", 8080, &mut random), container("proxy", 15001, &mut random)],
            "volumes": [{ "name": "config", "configMap": { "name": app } }],
            "terminationGracePeriodSeconds": 30,
        },
    }))
}

/// A Deployment as `kubectl create deployment web --image=nginx` makes it.
pub(super) fn deployment(replicas: u64) -> Bytes {
    let labels = json!({ "app": "web" });
    encoded(&json!({
        "apiVersion": "apps/v1",
        "kind": "Deployment",
        "metadata": { "name": "web", "labels": labels },
        "spec": {
            "replicas": replicas,
            "selector": { "matchLabels": labels },
            "template": {
                "metadata": { "labels": labels },
                "spec": { "containers": [{ "name": "nginx", "image": "nginx" }] },
            },
        },
    }))
}

/// The definitions of an operator share a group.
const DEFINITIONS_PER_GROUP: u64 = 10;

fn definition_group(number: u64) -> String {
    format!("operator{}.example.com", number / DEFINITIONS_PER_GROUP)
}

pub(super) fn definition_name(number: u64) -> String {
    format!("widget{number}s.{}", definition_group(number))
}

/// A CustomResourceDefinition as operators have them: some 20 kB, with 90 described fields, patterns, defaults and a rule.
pub(super) fn definition(number: u64) -> Bytes {
    let mut random = Random::new(number);
    let mut described = |mut schema: Value| {
        let words: Vec<String> = (0..20).map(|_| random.name(6)).collect();
        schema["description"] = words.join(" ").into();
        schema
    };
    let mut sections = serde_json::Map::new();
    for section in 0..9 {
        let fields = [
            (
                "name",
                json!({ "type": "string", "maxLength": 63, "pattern": "^[a-z0-9]([-a-z0-9]*[a-z0-9])?$" }),
            ),
            ("image", json!({ "type": "string" })),
            ("enabled", json!({ "type": "boolean", "default": true })),
            ("replicas", json!({ "type": "integer", "format": "int32", "minimum": 0 })),
            ("policy", json!({ "type": "string", "enum": ["Always", "IfNotPresent", "Never"] })),
            ("port", json!({ "x-kubernetes-int-or-string": true })),
            ("expires", json!({ "type": "string", "format": "date-time" })),
            ("arguments", json!({ "type": "array", "items": { "type": "string" } })),
            ("labels", json!({ "type": "object", "additionalProperties": { "type": "string" } })),
        ];
        let fields: serde_json::Map<String, Value> =
            fields.into_iter().map(|(name, schema)| (name.to_owned(), described(schema))).collect();
        let schema = json!({ "type": "object", "required": ["name"], "properties": fields });
        sections.insert(format!("section{section}"), described(schema));
    }
    let rule =
        json!({ "rule": "has(self.section0) || !has(self.section1)", "message": "section1 needs section0" });
    let spec = json!({ "type": "object", "properties": sections, "x-kubernetes-validations": [rule] });
    let status = json!({ "type": "object", "properties": { "phase": { "type": "string" } } });
    let schema = json!({ "type": "object", "properties": { "spec": spec, "status": status } });
    encoded(&json!({
        "apiVersion": "apiextensions.k8s.io/v1",
        "kind": "CustomResourceDefinition",
        "metadata": { "name": definition_name(number) },
        "spec": {
            "group": definition_group(number),
            "scope": "Namespaced",
            "names": { "plural": format!("widget{number}s"), "kind": format!("Widget{number}") },
            "versions": [{
                "name": "v1",
                "served": true,
                "storage": true,
                "subresources": { "status": {} },
                "additionalPrinterColumns": [{ "name": "Phase", "type": "string", "jsonPath": ".status.phase" }],
                "schema": { "openAPIV3Schema": schema },
            }],
        },
    }))
}

/// The one object that is watched, at a version: a small file.
pub(super) fn watched(version: u64) -> Bytes {
    encoded(&json!({
        "apiVersion": "v1",
        "kind": "ConfigMap",
        "metadata": { "name": "watched" },
        "data": { "settings.yaml": Random::new(version).hex(1000) },
    }))
}

/// What a node's agent sends every ten seconds; without a version it is new.
pub(super) fn lease(holder: u64, renewal: u64, version: Option<&str>) -> Bytes {
    let seconds = renewal % 60;
    encoded(&json!({
        "apiVersion": "coordination.k8s.io/v1",
        "kind": "Lease",
        "metadata": { "name": format!("node-{holder}"), "resourceVersion": version.unwrap_or_default() },
        "spec": {
            "holderIdentity": format!("node-{holder}"),
            "leaseDurationSeconds": 40,
            "renewTime": format!("2026-01-01T00:00:{seconds:02}.{:06}Z", renewal % 1_000_000),
        },
    }))
}
