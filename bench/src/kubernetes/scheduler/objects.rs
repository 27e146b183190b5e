//! The objects that upstream's benchmark makes in code and not from a file, and the requests that write objects.

use bytes::Bytes;
use http::Method;
use serde_json::{Value, json};

use super::cases::AllocatableStrategy;

/// One request with its body.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) method: Method,
    pub(super) path: String,
    pub(super) body: Bytes,
}

impl Write {
    /// The creation of an object in a collection.
    pub(super) fn create(collection: &str, object: &Value) -> Write {
        Write { method: Method::POST, path: collection.to_owned(), body: object.to_string().into() }
    }

    /// The replacement of an object, or of the subresource in `suffix`, such as `/status`.
    pub(super) fn update(collection: &str, object: &Value, suffix: &str) -> Write {
        let path = format!("{collection}/{}{suffix}", name(object));
        Write { method: Method::PUT, path, body: object.to_string().into() }
    }

    /// The deletion of an object.
    pub(super) fn delete(collection: &str, name: &str) -> Write {
        Write { method: Method::DELETE, path: format!("{collection}/{name}"), body: Bytes::new() }
    }
}

pub(super) const NAMESPACES: &str = "/api/v1/namespaces";
pub(super) const NODES: &str = "/api/v1/nodes";
pub(super) const CSI_NODES: &str = "/apis/storage.k8s.io/v1/csinodes";

/// The path of a namespace's pods.
pub(super) fn pods(namespace: &str) -> String {
    format!("{NAMESPACES}/{namespace}/pods")
}

/// The path at which objects of this one's kind are created.
pub(super) fn collection(object: &Value, namespace: Option<&str>) -> Result<String, String> {
    match (object["kind"].as_str().unwrap_or_default(), namespace) {
        ("Node", _) => Ok(NODES.to_owned()),
        ("Pod", Some(namespace)) => Ok(pods(namespace)),
        ("Service", Some(namespace)) => Ok(format!("{NAMESPACES}/{namespace}/services")),
        (kind, _) => {
            Err(format!("cannot write a {kind}: supported are Node, and Pod and Service with a namespace"))
        }
    }
}

/// An object's name.
pub(super) fn name(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

/// Completes `generateName`, so that an object is known before it exists and equal in all runs.
pub(super) fn named(mut object: Value, op: usize, index: usize) -> Value {
    if name(&object).is_empty() {
        let prefix = object["metadata"]["generateName"].as_str().unwrap_or_default();
        object["metadata"]["name"] = format!("{prefix}{op}-{index:05}").into();
    }
    object
}

/// The node of a case without a template.
pub(super) fn node() -> Value {
    let room = json!({ "cpu": "4", "memory": "32Gi", "pods": "110" });
    let conditions = json!([{ "type": "Ready", "status": "True" }]);
    json!({
        "apiVersion": "v1",
        "kind": "Node",
        "metadata": { "generateName": "node-" },
        "status": { "capacity": room, "allocatable": room, "phase": "Running", "conditions": conditions },
    })
}

/// The pod of a case without a template.
pub(super) fn pod() -> Value {
    let size = json!({ "cpu": "100m", "memory": "500Mi" });
    let container = json!({
        "name": "pause",
        "image": "registry.k8s.io/pause:3.10.2",
        "ports": [{ "containerPort": 80 }],
        "resources": { "requests": size, "limits": size },
    });
    json!({
        "apiVersion": "v1",
        "kind": "Pod",
        "metadata": { "generateName": "pod-" },
        "spec": { "containers": [container] },
    })
}

/// A namespace without labels.
pub(super) fn namespace(name: &str) -> Value {
    json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": name } })
}

/// The drivers of a node with their limits.
pub(super) fn csi_node(node: &str, strategy: &AllocatableStrategy) -> Value {
    let driver = |(name, limit)| json!({ "name": name, "nodeID": node, "allocatable": limit });
    let drivers: Vec<Value> = strategy.csi_node_allocatable.iter().map(driver).collect();
    let migrated = strategy.migrated_plugins.join(",");
    json!({
        "apiVersion": "storage.k8s.io/v1",
        "kind": "CSINode",
        "metadata": { "name": node, "annotations": { "storage.alpha.kubernetes.io/migrated-plugins": migrated } },
        "spec": { "drivers": drivers },
    })
}

/// Gives a pod a claim of its own, and returns the requests that make the claim and its volume, bound to each other.
pub(super) fn bound_volume(
    pod: &mut Value,
    (mut volume, mut claim): (Value, Value),
    namespace: &str,
    index: usize,
) -> Vec<Write> {
    const VOLUMES: &str = "/api/v1/persistentvolumes";
    let (claim_name, volume_name) = (format!("pvc-{index}"), format!("{namespace}-vol-{index}"));
    pod["spec"]["volumes"] = json!([{ "name": "vol", "persistentVolumeClaim": { "claimName": claim_name } }]);
    if let Some(source) = volume["spec"].get_mut("csi") {
        source["volumeHandle"] = json!(volume_name);
    }
    if let Some(source) = volume["spec"].get_mut("awsElasticBlockStore") {
        source["volumeID"] = json!(format!("vol-{index}"));
    }
    volume["metadata"]["name"] = json!(volume_name);
    volume["spec"]["claimRef"] = json!({ "apiVersion": "v1", "kind": "PersistentVolumeClaim", "namespace": namespace, "name": claim_name });
    volume["status"]["phase"] = json!("Bound");
    claim["metadata"]["name"] = json!(claim_name);
    claim["spec"]["volumeName"] = json!(volume_name);
    claim["status"]["phase"] = json!("Bound");
    let claims = format!("{NAMESPACES}/{namespace}/persistentvolumeclaims");
    vec![
        Write::create(&claims, &claim),
        Write::update(&claims, &claim, "/status"),
        Write::create(VOLUMES, &volume),
        Write::update(VOLUMES, &volume, "/status"),
    ]
}
