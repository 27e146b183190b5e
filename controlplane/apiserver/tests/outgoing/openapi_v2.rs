//! The OpenAPI v2 document, merged with that of an extension server.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use keelson_apiserver::server::Ambient;
use serde_json::{Value, json};

use super::admission_webhooks::admin;
use super::extensions::{World, serve};
use crate::clock::settle;

const METADATA: &str = "io.k8s.apimachinery.pkg.apis.meta.v1.ObjectMeta";

/// What the extension server says: one path of its version and one beside it, and a type of a name that stands for another one here.
pub(crate) fn document() -> Value {
    let path = |name: &str, reference: &str| {
        let schema = json!({ "$ref": format!("#/definitions/{reference}") });
        let responses = json!({ "200": { "description": "OK", "schema": schema } });
        json!({ "get": { "operationId": name, "summary": "s", "deprecated": true, "responses": responses } })
    };
    let metadata = json!({ "$ref": format!("#/definitions/{METADATA}"), "default": {} });
    json!({
        "swagger": "2.0",
        "info": { "title": "things", "version": "v1" },
        "paths": {
            "/apis/example.org/v1/things": path("listThings", "org.example.v1.Thing"),
            "/apis/example.org/": path("getGroup", "org.example.Group"),
        },
        "definitions": {
            "org.example.v1.Thing": { "type": "object", "properties": { "metadata": metadata } },
            "org.example.Group": { "type": "object" },
            METADATA: { "type": "object", "description": "another one" },
        },
    })
}

/// Registers the extension server, and waits until it is available.
async fn register(world: &World) {
    world.create("/api/v1/namespaces", json!({ "metadata": { "name": "default" } })).await;
    let spec = json!({ "type": "ExternalName", "externalName": "somewhere.example" });
    let service = json!({ "metadata": { "name": "hook" }, "spec": spec });
    world.create("/api/v1/namespaces/default/services", service).await;
    let service = json!({ "namespace": "default", "name": "hook" });
    let spec = json!({
        "group": "example.org", "version": "v1", "service": service, "insecureSkipTLSVerify": true,
        "groupPriorityMinimum": 1000, "versionPriority": 10,
    });
    let services = "/apis/apiregistration.k8s.io/v1/apiservices";
    world.create(services, json!({ "metadata": { "name": "v1.example.org" }, "spec": spec })).await;
    world.until("Passed", "all checks passed").await;
}

#[tokio::test]
async fn one_document_has_what_all_servers_serve() {
    let world = World::new();
    register(&world).await;
    let mut found = Value::Null;
    for _ in 0..200 {
        let (code, text) = world.get("/openapi/v2", "application/json").await;
        assert_eq!(code, 200);
        found = serde_json::from_str(&text).unwrap();
        if found["paths"].get("/apis/example.org/v1/things").is_some() {
            break;
        }
        world.others.clock.advance(Duration::from_millis(50));
        settle().await;
    }
    assert_eq!(found["paths"]["/apis/example.org/v1/things"]["get"]["operationId"], "listThings");
    assert_eq!(found["paths"].get("/apis/example.org/"), None, "only its version is served by it");
    assert!(found["paths"].get("/api/v1/pods").is_some());
    let definitions = &found["definitions"];
    assert_eq!(definitions.get("org.example.Group"), None);
    let reference = &definitions["org.example.v1.Thing"]["properties"]["metadata"]["$ref"];
    assert_eq!(*reference, format!("#/definitions/{METADATA}_v2"));
    assert_eq!(definitions[format!("{METADATA}_v2")]["description"], "another one");
    assert!(definitions[METADATA]["properties"].get("ownerReferences").is_some());

    let form = "application/com.github.proto-openapi.spec.v2@v1.0+protobuf";
    let request = Request::get("/openapi/v2").header("Accept", form).extension(admin()).body(Bytes::new());
    let answer = world.server.handle(&request.unwrap()).await;
    assert_eq!(answer.status(), 200);
    let body = answer.into_body().collected().await;
    let has = |word: &[u8]| body.windows(word.len()).any(|window| window == word);
    assert!(has(b"listThings") && has(b"ObjectMeta_v2") && !has(b"getGroup"));
}

#[tokio::test]
async fn not_modified_is_not_retried_like_a_failure() {
    let (sender, mut revalidations) = tokio::sync::watch::channel(0);
    let world = World::with_handler(move |request| {
        if request.uri().path() != "/openapi/v2" {
            return serve(request);
        }
        let response = Response::builder().header("ETag", "\"1\"");
        if !request.headers().contains_key("If-None-Match") {
            return response.body(document().to_string().into()).unwrap();
        }
        sender.send_modify(|count| *count += 1);
        response.status(304).body(Bytes::new()).unwrap()
    });
    register(&world).await;
    let clock = &world.others.clock;
    // The first revalidation may come from a restart of the download task.
    clock.pass_until(revalidations.wait_for(|count| *count >= 2)).await.unwrap();
    let since = clock.uptime();
    clock.pass_until(revalidations.wait_for(|count| *count >= 3)).await.unwrap();
    assert!(clock.uptime() > since + Duration::from_secs(50), "the refresh interval is a minute");
}
