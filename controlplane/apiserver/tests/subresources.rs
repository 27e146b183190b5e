//! Which fields each subresource may write: the strategies of k8s.io/kubernetes `pkg/registry`.

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use keelson_apiserver::server::Server;
use keelson_apiserver::store::memory::Memory;
use serde_json::{Value, json};

use crate::common;

/// Sends an object, and gives what the server answers.
async fn send(server: &Server, method: &str, path: &str, body: &Value) -> Value {
    let kind = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
    let request = Request::builder()
        .method(method)
        .uri(path)
        .header("Accept", "application/json")
        .header("Content-Type", kind)
        .extension(common::admin())
        .body(Bytes::from(body.to_string()))
        .unwrap();
    let answer = server.handle(&request).await.into_body().collected().await;
    serde_json::from_slice(&answer).unwrap()
}

/// A server with the namespace `default`.
async fn server() -> Server {
    let server = common::server(Arc::new(Memory::default()), "{}");
    send(&server, "POST", "/api/v1/namespaces", &json!({"metadata": {"name": "default"}})).await;
    server
}

/// A deployment made with a status, and the path of it.
async fn deployment(server: &Server) -> (String, Value) {
    let path = "/apis/apps/v1/namespaces/default/deployments";
    let made = json!({
        "metadata": {"name": "web", "labels": {"app": "web"}},
        "spec": {
            "replicas": 2,
            "selector": {"matchLabels": {"app": "web"}},
            "template": {
                "metadata": {"labels": {"app": "web"}},
                "spec": {"containers": [{"name": "web", "image": "i"}]},
            },
        },
        "status": {"replicas": 9},
    });
    let created = send(server, "POST", path, &made).await;
    assert_eq!(created["spec"]["replicas"], 2, "{created}");
    (format!("{path}/web"), created)
}

#[tokio::test]
async fn a_new_object_has_no_status() {
    let server = server().await;
    let (_, created) = deployment(&server).await;
    assert_eq!(created["status"]["replicas"], Value::Null, "{created}");
}

#[tokio::test]
async fn objects_with_a_phase_begin_in_the_first() {
    let server = server().await;
    let pod = json!({"containers": [{"name": "c", "image": "i"}]});
    let claim = json!({"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}});
    let volume = json!({
        "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/disk"},
    });
    for (path, phase, spec) in [
        ("/api/v1/namespaces", "Active", json!({})),
        ("/api/v1/namespaces/default/pods", "Pending", pod),
        ("/api/v1/namespaces/default/persistentvolumeclaims", "Pending", claim),
        ("/api/v1/persistentvolumes", "Pending", volume),
    ] {
        let made = json!({"metadata": {"name": "one"}, "spec": spec, "status": {"phase": "Failed"}});
        let created = send(&server, "POST", path, &made).await;
        assert_eq!(created["status"]["phase"], phase, "{path}: {created}");
    }
}

#[tokio::test]
async fn a_node_brings_its_status() {
    let server = server().await;
    let made = json!({"metadata": {"name": "n"}, "status": {"capacity": {"cpu": "2"}}});
    let created = send(&server, "POST", "/api/v1/nodes", &made).await;
    assert_eq!(created["status"]["capacity"]["cpu"], "2", "{created}");
}

#[tokio::test]
async fn the_status_alone_is_written_through_it() {
    let server = server().await;
    let (path, _) = deployment(&server).await;
    let change = json!({
        "metadata": {"labels": {"app": "other"}, "annotations": {"a": "b"}},
        "spec": {"replicas": 5},
        "status": {"replicas": 3},
    });
    let found = send(&server, "PATCH", &format!("{path}/status"), &change).await;
    assert_eq!(found["status"]["replicas"], 3, "{found}");
    assert_eq!(found["spec"]["replicas"], 2);
    assert_eq!(found["metadata"]["labels"]["app"], "web", "labels of a deployment stay");
    assert_eq!(found["metadata"]["annotations"]["a"], "b", "other metadata may change");
}

#[tokio::test]
async fn all_but_the_status_is_written_through_the_object() {
    let server = server().await;
    let (path, _) = deployment(&server).await;
    let mut object =
        send(&server, "PATCH", &format!("{path}/status"), &json!({"status": {"replicas": 3}})).await;
    object["status"]["replicas"] = json!(7);
    object["spec"]["replicas"] = json!(5);
    let found = send(&server, "PUT", &path, &object).await;
    assert_eq!(found["status"]["replicas"], 3, "{found}");
    assert_eq!(found["spec"]["replicas"], 5);
    let late = send(&server, "PUT", &format!("{path}/status"), &object).await;
    assert_eq!(late["reason"], "Conflict", "the version is checked here too: {late}");
    object["metadata"]["resourceVersion"] = json!("");
    let found = send(&server, "PUT", &format!("{path}/status"), &object).await;
    assert_eq!(found["status"]["replicas"], 7, "{found}");
}

#[tokio::test]
async fn a_status_makes_no_object() {
    let server = server().await;
    let path = "/api/v1/namespaces/default/services/web/status";
    let found = send(&server, "PUT", path, &json!({"metadata": {"name": "web"}})).await;
    assert_eq!(found["reason"], "NotFound", "{found}");
    assert_eq!(found["details"]["kind"], "services", "{found}");
}

/// A pod with two containers, and the path of it.
async fn pod(server: &Server) -> String {
    let path = "/api/v1/namespaces/default/pods";
    let some = json!({"requests": {"cpu": "1"}});
    let containers = json!([{"name": "a", "image": "i", "resources": some}, {"name": "b", "image": "i"}]);
    let made = json!({"metadata": {"name": "p", "labels": {"a": "b"}}, "spec": {"containers": containers}});
    send(server, "POST", path, &made).await;
    format!("{path}/p")
}

#[tokio::test]
async fn containers_join_through_a_part_of_their_own() {
    let server = server().await;
    let path = pod(&server).await;
    let change = json!({
        "metadata": {"labels": {"a": "other"}},
        "spec": {"nodeName": "n", "ephemeralContainers": [{"name": "e", "image": "i"}]},
        "status": {"phase": "Failed"},
    });
    let found = send(&server, "PATCH", &format!("{path}/ephemeralcontainers"), &change).await;
    assert_eq!(found["spec"]["ephemeralContainers"][0]["name"], "e", "{found}");
    assert_eq!(found["spec"]["containers"][1]["name"], "b");
    assert_eq!((&found["spec"]["nodeName"], &found["status"]["phase"]), (&Value::Null, &json!("Pending")));
    assert_eq!(found["metadata"]["labels"]["a"], "b");
}

#[tokio::test]
async fn a_resize_changes_what_containers_may_use_and_nothing_else() {
    let server = server().await;
    let path = pod(&server).await;
    let more = json!({"requests": {"cpu": "2"}});
    let containers = json!([{"name": "a", "image": "other", "resources": more}, {"name": "b", "image": "i"}]);
    let change = json!({"spec": {"hostNetwork": true, "containers": containers}});
    let found = send(&server, "PATCH", &format!("{path}/resize"), &change).await;
    let container = &found["spec"]["containers"][0];
    assert_eq!((&container["resources"], &container["image"]), (&more, &json!("i")), "{found}");
    assert_eq!(found["spec"]["hostNetwork"], Value::Null);
}

#[tokio::test]
async fn a_scale_is_a_view_of_what_it_scales() {
    let server = server().await;
    let (path, _) = deployment(&server).await;
    let scale = format!("{path}/scale");
    let found = send(&server, "GET", &scale, &Value::Null).await;
    let (spec, status) = (json!({"replicas": 2}), json!({"replicas": 0, "selector": "app=web"}));
    assert_eq!(
        (&found["kind"], &found["spec"], &found["status"]),
        (&json!("Scale"), &spec, &status),
        "{found}"
    );
    let found = send(&server, "PATCH", &scale, &json!({"spec": {"replicas": 7}})).await;
    assert_eq!((&found["kind"], &found["spec"]["replicas"]), (&json!("Scale"), &json!(7)), "{found}");
    let whole = send(&server, "GET", &path, &Value::Null).await;
    assert_eq!(
        (&whole["spec"]["replicas"], &whole["spec"]["template"]["spec"]["containers"][0]["name"]),
        (&json!(7), &json!("web"))
    );
    // The words of a real server (`a scale of a wrong form`).
    let found = send(&server, "PATCH", &scale, &json!({"spec": {"replicas": -1}})).await;
    let why = "Scale.autoscaling \"web\" is invalid: spec.replicas: Invalid value: -1: must be greater than or equal to 0";
    assert_eq!(found["message"], why);
}
