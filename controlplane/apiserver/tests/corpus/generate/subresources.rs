//! Subresources: `status` and `scale` of every kind that has them, and those that one kind alone has.

use serde_json::{Value, json};

use super::fields::{changed, places, plausible, wrong};
use super::{Request, Scene, claims};
use crate::corpus::exchange::Part;

/// Fields of a status that are set, each by an update or a patch.
const STATUS_MAX: usize = 24;

/// Asks for all subresources of an object that exists.
pub(super) fn of(scene: &mut Scene<'_>, path: &str) {
    let (group, version, name) = {
        let resource = scene.subject.resource;
        (resource.group, resource.version, resource.name)
    };
    let has = |below: &str| scene.schema.resource(group, version, &format!("{name}/{below}")).is_some();
    let (has_status, has_scale) = (has("status"), has("scale"));
    if has_status {
        status(scene, &format!("{path}/status"));
    }
    if has_scale {
        scale(scene, &format!("{path}/scale"));
    }
    for (what, request) in particular(name, path) {
        scene.one(Part::Below, what, request);
    }
}

fn status(scene: &mut Scene<'_>, path: &str) {
    scene.one(Part::Below, "the status", Request::get(path));
    let merge = |body: &Value| Request::patch(path, "merge-patch+json", body);
    scene.one(
        Part::Below,
        "a label by the status",
        merge(&json!({ "metadata": { "labels": { "status": "yes" } } })),
    );
    scene.one(Part::Below, "a spec by the status", merge(&json!({ "spec": {} })));
    let mut object = json!({
        "apiVersion": scene.subject.api_version, "kind": scene.subject.resource.kind,
        "metadata": { "name": path.rsplit('/').nth(1) }, "status": {},
    });
    let mut left = (STATUS_MAX as f64 * scene.thoroughness) as usize;
    for _ in 0..2 {
        let mut all = places(scene.schema, scene.subject.id, &object);
        all.retain(|place| place.pointer.starts_with("/status/"));
        scene.random.shuffle(&mut all);
        for place in all {
            if left == 0 {
                return;
            }
            left -= 1;
            let (how, value) = if place.present {
                let mut ways = wrong(scene.schema, &place, object.pointer(&place.pointer));
                ways.swap_remove(scene.random.below(ways.len()))
            } else {
                ("set", Some(plausible(scene.schema, &mut scene.random, &place)))
            };
            let tried = changed(&object, &place, value);
            let request = merge(&json!({ "status": tried["status"] }));
            let answer = scene.one(Part::Below, &format!("{} {how}", place.path()), request);
            if answer.status == 200 && how == "set" {
                object = tried;
            }
        }
    }
}

fn scale(scene: &mut Scene<'_>, path: &str) {
    let name = path.rsplit('/').nth(1).unwrap_or_default().to_owned();
    let scale = |spec: Value| json!({ "apiVersion": "autoscaling/v1", "kind": "Scale", "metadata": { "name": name }, "spec": spec });
    let merge = |body: Value| Request::patch(path, "merge-patch+json", &body);
    for (what, request) in [
        ("the scale", Request::get(path)),
        (
            "the scale as a table",
            Request::get(path).with("Accept", "application/json;as=Table;v=v1;g=meta.k8s.io"),
        ),
        ("five by an update", Request::put(path, &scale(json!({ "replicas": 5 })))),
        ("less than none", Request::put(path, &scale(json!({ "replicas": -1 })))),
        ("nothing said", Request::put(path, &scale(json!({})))),
        ("three by a patch", merge(json!({ "spec": { "replicas": 3 } }))),
        ("a word by a patch", merge(json!({ "spec": { "replicas": "x" } }))),
        (
            "another kind",
            Request::put(path, &json!({ "apiVersion": "v1", "kind": "Pod", "metadata": { "name": name } })),
        ),
    ] {
        scene.one(Part::Below, what, request);
    }
}

/// What only one resource has.
fn particular(resource: &str, path: &str) -> Vec<(&'static str, Request)> {
    let at = |below: &str| format!("{path}/{below}");
    let name = path.rsplit('/').next().unwrap_or_default();
    let metadata = json!({ "name": name });
    let strategic =
        |below: &str, body: Value| Request::patch(&at(below), "strategic-merge-patch+json", &body);
    match resource {
        "pods" => {
            let eviction = json!({ "apiVersion": "policy/v1", "kind": "Eviction", "metadata": metadata });
            let binding = |target: Value| json!({ "apiVersion": "v1", "kind": "Binding", "metadata": metadata, "target": target });
            let debugger =
                json!({ "spec": { "ephemeralContainers": [{ "name": "debug", "image": "tools" }] } });
            let larger = json!({ "spec": { "containers": [{ "name": "main", "resources": { "requests": { "cpu": "300m" } } }] } });
            vec![
                ("the log of a pod without a node", Request::get(&at("log"))),
                ("the log of no container", Request::get(&format!("{}?container=none", at("log")))),
                ("an eviction, tried", Request::post(&format!("{}?dryRun=All", at("eviction")), &eviction)),
                ("a debugger", strategic("ephemeralcontainers", debugger.clone())),
                ("the same debugger", strategic("ephemeralcontainers", debugger)),
                ("another size", strategic("resize", larger)),
                (
                    "another image by its size",
                    strategic(
                        "resize",
                        json!({ "spec": { "containers": [{ "name": "main", "image": "x" }] } }),
                    ),
                ),
                ("bound to nothing", Request::post(&at("binding"), &binding(json!({})))),
                (
                    "bound to a node",
                    Request::post(&at("binding"), &binding(json!({ "kind": "Node", "name": "node-a" }))),
                ),
                (
                    "bound again",
                    Request::post(&at("binding"), &binding(json!({ "kind": "Node", "name": "node-b" }))),
                ),
                ("when it is bound", Request::get(path)),
            ]
        }
        "serviceaccounts" => {
            let wanted = |seconds: i64| json!({ "apiVersion": "authentication.k8s.io/v1", "kind": "TokenRequest", "spec": { "audiences": ["a"], "expirationSeconds": seconds } });
            vec![("a token for seconds", Request::post(&at("token"), &wanted(5)))]
        }
        "certificatesigningrequests" => {
            let condition = |kind: &str| json!({ "status": { "conditions": [{ "type": kind, "status": "True", "reason": "Said", "message": "so" }] } });
            vec![
                ("approved", Request::patch(&at("approval"), "merge-patch+json", &condition("Approved"))),
                ("denied as well", Request::patch(&at("approval"), "merge-patch+json", &condition("Denied"))),
                (
                    "approved by its status",
                    Request::patch(&at("status"), "merge-patch+json", &condition("Approved")),
                ),
            ]
        }
        "namespaces" => {
            let object = |finalizers: Value| json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": metadata, "spec": { "finalizers": finalizers } });
            vec![
                (
                    "another finalizer",
                    Request::put(&at("finalize"), &object(json!(["kubernetes", "example.com/a"]))),
                ),
                ("a bad finalizer", Request::put(&at("finalize"), &object(json!(["nothing"])))),
            ]
        }
        "resourceclaims" => claims::shared(path.rsplit_once('/').expect("a name").0),
        _ => Vec::new(),
    }
}
