//! The rows of the controllers that bind, provision, expand and attach volumes.

use keelson_simulation::object;
use serde_json::{Value, json};

use super::{DEFAULT, Need, need, post, with};

const VOLUMES: &str = "/api/v1/persistentvolumes";
const CLASSES: &str = "/apis/storage.k8s.io/v1/storageclasses";

fn has_some(list: &Value) -> bool {
    list["items"].as_array().is_some_and(|items| !items.is_empty())
}

pub(super) fn all() -> Vec<Need> {
    let (claims, modes) = (format!("{DEFAULT}/persistentvolumeclaims"), json!(["ReadWriteOnce"]));
    let spec = |class: &str| json!({ "accessModes": modes, "storageClassName": class, "resources": { "requests": { "storage": "2Gi" } } });
    let claim = |annotations: Value, spec: Value| {
        let mut claim = with(object("v1", "PersistentVolumeClaim", "c"), "spec", spec);
        claim["metadata"]["annotations"] = annotations;
        post(&claims, claim)
    };
    let volume = |size: &str, source: &str, fields: Value| {
        let spec = json!({ "capacity": { "storage": size }, "accessModes": modes, source: fields });
        post(VOLUMES, with(object("v1", "PersistentVolume", "v"), "spec", spec))
    };
    let csi = || volume("2Gi", "csi", json!({ "driver": "example.com", "volumeHandle": "h" }));
    let pod = |volume: Value| {
        let spec =
            json!({ "nodeName": "n", "containers": [{ "name": "c", "image": "i" }], "volumes": [volume] });
        post(format!("{DEFAULT}/pods"), with(object("v1", "Pod", "p"), "spec", spec))
    };
    let node = |annotations: Value| {
        let mut node = object("v1", "Node", "n");
        node["metadata"]["annotations"] = annotations;
        post("/api/v1/nodes", node)
    };
    let class = with(
        object("storage.k8s.io/v1", "StorageClass", "folders"),
        "provisioner",
        json!("rancher.io/local-path"),
    );
    vec![
        need(
            ("persistentvolume-binder-controller", "clusterroles/system:controller:persistent-volume-binder"),
            ("persistentvolumeclaims/status", "update"),
            [csi(), claim(json!({}), spec(""))],
            format!("{claims}/c"),
            |claim| claim["status"]["phase"] == "Bound",
        ),
        need(
            ("ephemeral-volume-controller", "clusterroles/system:controller:ephemeral-volume-controller"),
            ("persistentvolumeclaims", "create"),
            [
                node(json!({})),
                pod(json!({ "name": "v", "ephemeral": { "volumeClaimTemplate": { "spec": spec("") } } })),
            ],
            format!("{claims}/p-v"),
            Value::is_object,
        ),
        need(
            ("persistentvolume-expander-controller", "clusterroles/system:controller:expand-controller"),
            ("persistentvolumeclaims/status", "patch"),
            [
                volume("1Gi", "awsElasticBlockStore", json!({ "volumeID": "vol-1" })),
                claim(
                    json!({ "pv.kubernetes.io/bind-completed": "yes" }),
                    with(spec(""), "volumeName", json!("v")),
                ),
            ],
            format!("{claims}/c"),
            |claim| claim["metadata"]["annotations"]["volume.kubernetes.io/storage-resizer"].is_string(),
        ),
        need(
            (
                "persistentvolume-attach-detach-controller",
                "clusterroles/system:controller:attachdetach-controller",
            ),
            ("volumeattachments", "create"),
            [
                node(json!({ "volumes.kubernetes.io/controller-managed-attach-detach": "true" })),
                csi(),
                claim(json!({}), spec("")),
                pod(json!({ "name": "v", "persistentVolumeClaim": { "claimName": "c" } })),
            ],
            "/apis/storage.k8s.io/v1/volumeattachments",
            has_some,
        ),
        need(
            ("local-path-provisioner", "clusterroles/keelson:local-path-provisioner"),
            ("persistentvolumes", "create"),
            [
                node(json!({ "local-path.keelson.dev/directory": "/storage" })),
                post(CLASSES, class),
                claim(json!({ "volume.kubernetes.io/selected-node": "n" }), spec("folders")),
            ],
            VOLUMES,
            has_some,
        ),
    ]
}
