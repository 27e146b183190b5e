//! List pagination, lists and watches at compacted revisions, and names in paths.

use std::sync::Arc;

use bytes::Bytes;
use http::Request;
use keelson_apiserver::response::Payload;
use keelson_apiserver::server::Server;
use keelson_apiserver::store::Store;
use keelson_apiserver::store::memory::Memory;
use keelson_schema::Schema;
use keelson_schema::codec::{self, Format};
use serde_json::{Value, json};

use crate::common;

struct Kit {
    server: Server,
    store: Arc<Memory>,
}

impl Kit {
    /// A server with ten ConfigMaps, every third of them marked.
    async fn new() -> Kit {
        let store = Arc::new(Memory::default());
        let kit = Kit { server: common::server(store.clone(), "{}"), store };
        let namespace = json!({ "apiVersion": "v1", "kind": "Namespace", "metadata": { "name": "n" } });
        assert_eq!(kit.ask("POST", "/api/v1/namespaces", Some(namespace)).await.0, 201);
        for number in 0..10 {
            let labels = if number % 3 == 0 { json!({ "third": "" }) } else { json!({}) };
            let metadata = json!({ "name": format!("c{number}"), "labels": labels });
            let object = json!({ "apiVersion": "v1", "kind": "ConfigMap", "metadata": metadata });
            assert_eq!(kit.ask("POST", "/api/v1/namespaces/n/configmaps", Some(object)).await.0, 201);
        }
        kit
    }

    async fn ask(&self, method: &str, path: &str, body: Option<Value>) -> (u16, Value) {
        let request = Request::builder().method(method).uri(path).header("Accept", "application/json");
        let request = request.header("Content-Type", "application/json").extension(common::admin());
        let body = body.map_or(Bytes::new(), |body| body.to_string().into());
        let (parts, payload) = self.server.handle(&request.body(body).unwrap()).await.into_parts();
        (parts.status.as_u16(), serde_json::from_slice(&payload.collected().await).unwrap())
    }

    async fn list(&self, query: &str) -> (u16, Value) {
        self.ask("GET", &format!("/api/v1/namespaces/n/configmaps?{query}"), None).await
    }
}

fn names(list: &Value) -> Vec<&str> {
    list["items"].as_array().unwrap().iter().map(|item| item["metadata"]["name"].as_str().unwrap()).collect()
}

#[tokio::test]
async fn pages_make_up_the_list_at_one_revision() {
    let kit = Kit::new().await;
    let (_, first) = kit.list("limit=4").await;
    assert_eq!(
        (names(&first), &first["metadata"]["remainingItemCount"]),
        (vec!["c0", "c1", "c2", "c3"], &json!(6))
    );
    kit.ask("DELETE", "/api/v1/namespaces/n/configmaps/c5", None).await;
    let token = first["metadata"]["continue"].as_str().unwrap();
    let (_, second) = kit.list(&format!("limit=4&continue={token}")).await;
    assert_eq!(names(&second), ["c4", "c5", "c6", "c7"]);
    assert_eq!(second["metadata"]["resourceVersion"], first["metadata"]["resourceVersion"]);
    let token = second["metadata"]["continue"].as_str().unwrap();
    let (_, third) = kit.list(&format!("limit=4&continue={token}")).await;
    assert_eq!((names(&third), third["metadata"].get("continue")), (vec!["c8", "c9"], None));
}

#[tokio::test]
async fn a_page_of_what_is_selected_is_full_and_no_fuller() {
    let kit = Kit::new().await;
    let (_, first) = kit.list("limit=3&labelSelector=third").await;
    assert_eq!((names(&first), first["metadata"].get("remainingItemCount")), (vec!["c0", "c3", "c6"], None));
    let token = first["metadata"]["continue"].as_str().unwrap();
    let (_, second) = kit.list(&format!("limit=3&labelSelector=third&continue={token}")).await;
    assert_eq!((names(&second), second["metadata"].get("continue")), (vec!["c9"], None));
}

#[tokio::test]
async fn a_list_whose_revision_is_gone_can_go_on_at_the_newest() {
    let kit = Kit::new().await;
    let (_, first) = kit.list("limit=4").await;
    let revision = first["metadata"]["resourceVersion"].as_str().unwrap();
    kit.ask("DELETE", "/api/v1/namespaces/n/configmaps/c5", None).await;
    kit.store.compact(revision.parse::<u64>().unwrap() + 1);
    let token = first["metadata"]["continue"].as_str().unwrap();
    let (code, refusal) = kit.list(&format!("limit=4&continue={token}")).await;
    assert_eq!((code, &refusal["reason"]), (410, &json!("Expired")));
    let token = refusal["metadata"]["continue"].as_str().unwrap();
    let (_, rest) = kit.list(&format!("limit=4&continue={token}")).await;
    assert_eq!(names(&rest), ["c4", "c6", "c7", "c8"]);
    let (code, refusal) = kit.list(&format!("resourceVersion={revision}&resourceVersionMatch=Exact")).await;
    assert_eq!((code, &refusal["reason"]), (410, &json!("Expired")));
}

#[tokio::test]
async fn a_watch_from_a_revision_that_is_gone_says_so() {
    let kit = Kit::new().await;
    kit.store.compact(9);
    let (code, event) = kit.list("watch=true&resourceVersion=3").await;
    assert_eq!((code, &event["type"]), (200, &json!("ERROR")));
    assert_eq!((&event["object"]["code"], &event["object"]["reason"]), (&json!(410), &json!("Expired")));
}

#[tokio::test]
async fn a_name_may_come_in_disguise() {
    let kit = Kit::new().await;
    let path = "/apis/rbac.authorization.k8s.io/v1/clusterroles";
    let kind = json!({ "apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole" });
    let role = |name: &str| {
        let mut role = kind.clone();
        role["metadata"] = json!({ "name": name });
        Some(role)
    };
    assert_eq!(kit.ask("POST", path, role("system:node")).await.0, 201);
    let (code, found) = kit.ask("GET", &format!("{path}/system%3Anode"), None).await;
    assert_eq!((code, &found["metadata"]["name"]), (200, &json!("system:node")));
}

#[tokio::test]
async fn a_page_says_the_same_in_protobuf_as_in_json() {
    let kit = Kit::new().await;
    let path = "/api/v1/namespaces/n/configmaps?limit=4";
    let (_, expected) = kit.ask("GET", path, None).await;
    let media = Format::Protobuf.media_type();
    let request = Request::get(path).header("Accept", media).extension(common::admin());
    let answer = kit.server.handle(&request.body(Bytes::new()).unwrap()).await;
    assert_eq!(answer.headers()["Content-Type"], media);
    let (schema, body) = (Schema::current(), answer.into_body().collected().await);
    let list = codec::decode(schema, Format::Protobuf, &body, None, true).unwrap();
    let found = codec::encode(schema, Format::Json, list.id, &list.object);
    assert_eq!(serde_json::from_slice::<Value>(&found).unwrap(), expected);
    assert_eq!(codec::encode(schema, Format::Protobuf, list.id, &list.object), body, "as by the tree");
}

#[tokio::test]
async fn watches_through_two_groups_select_by_their_own_fields() {
    let kit = Kit::new().await;
    let watch = async |path: &str| {
        let request = Request::get(format!("{path}&watch=true&resourceVersion=1"));
        let request = request.header("Accept", "application/json").extension(common::admin());
        kit.server.handle(&request.body(Bytes::new()).unwrap()).await.into_body()
    };
    let core = watch("/api/v1/events?fieldSelector=involvedObject.name=p").await;
    let newer = watch("/apis/events.k8s.io/v1/events?fieldSelector=regarding.name=p").await;
    // What is shared goes when one watch alone is left.
    let _other = watch("/api/v1/events?").await;
    // Kept as JSON, it has to be decoded before its fields are known, which both watches share.
    let event = json!({
        "apiVersion": "v1", "kind": "Event", "metadata": { "name": "e", "namespace": "n" },
        "involvedObject": { "kind": "Pod", "name": "p", "namespace": "n" },
    });
    kit.store.put("/registry/events/n/e", 0, event.to_string().into()).await.unwrap();
    for (events, field) in [(core, "involvedObject"), (newer, "regarding")] {
        let event: Value = serde_json::from_slice(&events.collected().await).expect("one event");
        assert_eq!(
            (&event["type"], &event["object"][field]["name"]),
            (&json!("ADDED"), &json!("p")),
            "{event}"
        );
    }
}

#[tokio::test]
async fn a_long_list_in_protobuf_is_sent_in_parts_that_show_one_revision() {
    let kit = Kit::new().await;
    for number in 0..20 {
        let data = json!({ "text": "x".repeat(1 << 20) });
        let object = json!({ "metadata": { "name": format!("long{number}") }, "data": data });
        assert_eq!(kit.ask("POST", "/api/v1/namespaces/n/configmaps", Some(object)).await.0, 201);
    }
    let request = Request::builder().uri("/api/v1/namespaces/n/configmaps").extension(common::admin());
    let request = request.header("Accept", Format::Protobuf.media_type()).body(Bytes::new()).unwrap();
    let payload = kit.server.handle(&request).await.into_body();
    assert!(matches!(payload, Payload::Chunks(_)));
    assert_eq!(kit.ask("DELETE", "/api/v1/namespaces/n/configmaps/c5", None).await.0, 200);
    let sent = payload.collected().await;
    let list = codec::decode(Schema::current(), Format::Protobuf, &sent, None, true).unwrap();
    assert_eq!(list.object.list("items").len(), 30);
    assert!(codec::encode(Schema::current(), Format::Protobuf, list.id, &list.object) == sent);
}
