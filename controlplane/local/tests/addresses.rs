//! Cluster IP allocation on every store, including an external etcd.

use std::collections::HashMap;

use bytes::Bytes;
use futures::StreamExt;
use http::Request;
use keelson_apiserver::server::Server;
use keelson_apiserver::store::memory::folder;
use keelson_apiserver::store::{Keys, Store, StoreEvent};
use serde_json::{Value, json};

use crate::common::Kit;
use crate::server;

const SERVICES: &str = "/api/v1/namespaces/default/services";

async fn send(server: &Server, method: &str, path: &str, body: Value) -> Value {
    let media_type = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
    let request = Request::builder().method(method).uri(path).header("Content-Type", media_type);
    let request = request.extension(server::admin()).body(Bytes::from(body.to_string())).unwrap();
    let answer = server.handle(&request).await;
    let status = answer.status();
    let answer = serde_json::from_slice(&answer.into_body().collected().await).unwrap();
    assert!(status.is_success(), "{method} {path}: {answer}");
    answer
}

/// Every key that was written or deleted after a revision, by folder and revision.
async fn written(store: &dyn Store, after: u64) -> HashMap<(String, u64), Vec<String>> {
    let mut watch = store.watch(Keys::Prefix("/registry/".to_owned()), after).await.unwrap();
    let last = "/registry/last";
    let held = store.get(last).await.unwrap().found.map_or(0, |held| held.revision);
    store.put(last, held, Bytes::new()).await.unwrap();
    let mut written = HashMap::<_, Vec<String>>::new();
    loop {
        let StoreEvent::Change(change) = watch.changes.next().await.expect("the watch goes on").unwrap()
        else {
            continue;
        };
        let key = String::from_utf8(change.key().to_vec()).unwrap();
        if key == last {
            return written;
        }
        let folder = folder(&key).expect("objects are in folders").to_owned();
        written.entry((folder, change.revision)).or_default().push(key);
    }
}

/// A watch that breaks off between two events of one revision resumes behind both.
#[tokio::test]
async fn no_two_objects_of_one_resource_get_one_revision() {
    for kit in Kit::all().await {
        let (store, server) = (&*kit.store, server::server(kit.store.clone(), "{}"));
        let begun = store.get("/registry/").await.unwrap().revision;
        send(&server, "POST", "/api/v1/namespaces", json!({ "metadata": { "name": "default" } })).await;
        let ranges = json!({ "cidrs": ["10.96.0.0/16", "fd00::/112"] });
        let range = json!({ "metadata": { "name": "kubernetes" }, "spec": ranges });
        send(&server, "POST", "/apis/networking.k8s.io/v1/servicecidrs", range).await;
        for name in ["changed", "outside", "deleted"] {
            let spec = json!({ "type": "NodePort", "ipFamilyPolicy": "RequireDualStack", "ports": [{ "port": 80 }] });
            let service = json!({ "metadata": { "name": name }, "spec": spec });
            let made = send(&server, "POST", SERVICES, service).await;
            assert_eq!(made["spec"]["clusterIPs"].as_array().unwrap().len(), 2, "{}: {made}", kit.name);
        }
        let changed = format!("{SERVICES}/changed");
        for policy in ["SingleStack", "RequireDualStack"] {
            send(&server, "PATCH", &changed, json!({ "spec": { "ipFamilyPolicy": policy } })).await;
        }
        let outside = json!({ "spec": { "type": "ExternalName", "externalName": "db.example.com" } });
        send(&server, "PATCH", &format!("{SERVICES}/outside"), outside).await;
        send(&server, "DELETE", &format!("{SERVICES}/deleted"), Value::Null).await;

        let written = written(store, begun).await;
        let addresses = written.keys().filter(|(folder, _)| folder == "/registry/ipaddresses/").count();
        // Six are reserved, one of them again; five are released.
        assert_eq!(addresses, 7 + 5, "{}", kit.name);
        let shared: Vec<_> = written.values().filter(|keys| keys.len() > 1).collect();
        assert_eq!(shared, [&[""; 0]; 0], "{}", kit.name);
    }
}
