//! Custom resources with several versions and a conversion webhook.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{Request, Response};
use keelson_apiserver::crd::controller;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Options, Server};
use keelson_apiserver::store::Store;
use keelson_apiserver::store::memory::Memory;
use keelson_schema::Schema;
use serde_json::{Value, json};

use super::admission_webhooks::admin;
use super::world::{Others, Way};

/// Versions 1 say `size`, versions 2 `width`. A size of 13 cannot be turned.
fn turn(asked: &Request<Bytes>) -> Option<Response<Bytes>> {
    assert_eq!(asked.uri().path_and_query().unwrap(), "/turn?timeout=30s");
    let mut review: Value = serde_json::from_slice(asked.body()).unwrap();
    assert_eq!(
        (&review["kind"], &review["apiVersion"]),
        (&json!("ConversionReview"), &json!("apiextensions.k8s.io/v1"))
    );
    let wanted = review["request"]["desiredAPIVersion"].clone();
    let (from, to) = if wanted == "example.org/v1" { ("width", "size") } else { ("size", "width") };
    let mut objects = review["request"]["objects"].take();
    let mut result = json!({ "status": "Success" });
    for object in objects.as_array_mut().unwrap() {
        assert_ne!(object["apiVersion"], wanted, "nothing is asked for that is there");
        object["apiVersion"] = wanted.clone();
        let value = object["spec"].as_object_mut().unwrap().remove(from).unwrap();
        if value == 13 {
            result = json!({ "status": "Failed", "message": "no luck" });
        }
        object["spec"][to] = value;
        object["metadata"]["labels"] = json!({ "turned": "yes" });
        object["metadata"]["finalizers"] = json!(["example.org/not-taken"]);
    }
    let response = json!({ "uid": review["request"]["uid"], "result": result, "convertedObjects": objects });
    let answer =
        json!({ "apiVersion": "apiextensions.k8s.io/v1", "kind": "ConversionReview", "response": response });
    Some(Response::new(answer.to_string().into()))
}

#[tokio::test]
async fn a_webhook_converts_objects_to_the_requested_version() {
    let others = Others::new(turn);
    let store = Arc::new(Memory::default());
    let address = "192.0.2.1:6443".to_owned();
    let options =
        Options { served_versions: ServedVersions::default(), address, version: Bytes::from_static(b"{}") };
    let server = Server::new(Schema::current(), store.clone(), others.clock.clone(), options)
        .with_network(Arc::new(Way(Arc::clone(&others))));
    let send = async |method: &str, path: &str, body: Value| {
        let request = Request::builder().method(method).uri(path).header("Content-Type", "application/json");
        let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
        let (answer, body) =
            server.handle(&request.extension(admin()).body(body).unwrap()).await.into_parts();
        let body: Value = serde_json::from_slice(&body.collected().await).unwrap();
        (answer.status.as_u16(), body)
    };
    let version = |name: &str, field: &str, storage: bool| {
        let spec = json!({ "type": "object", "properties": { field: { "type": "integer" } } });
        let schema = json!({ "type": "object", "properties": { "spec": spec } });
        json!({ "name": name, "served": true, "storage": storage, "schema": { "openAPIV3Schema": schema } })
    };
    let client = json!({ "url": "https://127.0.0.1:9443/turn", "caBundle": BASE64_STANDARD.encode(&others.authority) });
    let definition = json!({
        "apiVersion": "apiextensions.k8s.io/v1", "kind": "CustomResourceDefinition", "metadata": { "name": "toys.example.org" },
        "spec": {
            "group": "example.org", "scope": "Cluster", "names": { "plural": "toys", "kind": "Toy" },
            "versions": [version("v1", "size", false), version("v2", "width", true)],
            "conversion": { "strategy": "Webhook", "webhook": { "clientConfig": client, "conversionReviewVersions": ["v1"] } },
        },
    });
    let (status, text) =
        send("POST", "/apis/apiextensions.k8s.io/v1/customresourcedefinitions", definition).await;
    assert_eq!(status, 201, "{text}");
    controller::reconcile(&server).await.unwrap();

    let toy = |name: &str, size: u64| json!({ "apiVersion": "example.org/v1", "kind": "Toy", "metadata": { "name": name }, "spec": { "size": size } });
    let (status, made) = send("POST", "/apis/example.org/v1/toys", toy("ball", 3)).await;
    assert_eq!((status, &made["spec"]), (201, &json!({ "size": 3 })), "{made}");
    let kept = store.get("/registry/example.org/toys/ball").await.unwrap().found.unwrap();
    let kept: Value = serde_json::from_slice(&kept.value).unwrap();
    assert_eq!((&kept["apiVersion"], &kept["spec"]), (&json!("example.org/v2"), &json!({ "width": 3 })));

    for (version, spec) in [("v1", json!({ "size": 3 })), ("v2", json!({ "width": 3 }))] {
        let toys = format!("/apis/example.org/{version}/toys");
        let (status, one) = send("GET", &format!("{toys}/ball"), Value::Null).await;
        assert_eq!((status, &one["spec"]), (200, &spec), "{one}");
        assert_eq!(one["apiVersion"], format!("example.org/{version}"));
        assert_eq!(one["metadata"]["labels"], json!({ "turned": "yes" }));
        assert_eq!(one["metadata"]["finalizers"], Value::Null, "{one}");
        let (status, all) = send("GET", &toys, Value::Null).await;
        assert_eq!((status, &all["items"][0]["spec"]), (200, &spec), "{all}");
    }

    let (status, refused) = send("POST", "/apis/example.org/v1/toys", toy("cube", 13)).await;
    let why = "conversion webhook for example.org/v1, Kind=Toy failed: no luck";
    assert_eq!((status, &refused["message"]), (500, &json!(why)), "{refused}");
}
