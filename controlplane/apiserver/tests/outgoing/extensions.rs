//! API aggregation: availability, proxying and discovery.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{Request, Response};
use keelson_apiserver::access::Identity;
use keelson_apiserver::aggregation;
use keelson_apiserver::crd::controller;
use keelson_apiserver::served_versions::ServedVersions;
use keelson_apiserver::server::{Options, Server};
use keelson_apiserver::store::memory::Memory;
use keelson_schema::Schema;
use serde_json::{Value, json};

use super::admission_webhooks::admin;
use super::world::{Others, Way};
use crate::clock::settle;

const AGGREGATED: &str = "application/json;g=apidiscovery.k8s.io;v=v2;as=APIGroupDiscoveryList";

/// Serves `things`; what it is asked of one it answers with the headers it got.
pub(crate) fn serve(asked: &Request<Bytes>) -> Response<Bytes> {
    let (body, kind) = match asked.uri().path() {
        "/apis" => {
            let kind = json!({ "group": "example.org", "version": "v1", "kind": "Thing" });
            let thing = json!({ "resource": "things", "responseKind": kind, "scope": "Namespaced", "verbs": ["get"] });
            let version = json!({ "version": "v1", "resources": [thing], "freshness": "Current" });
            let group = json!({ "metadata": { "name": "example.org" }, "versions": [version] });
            (
                json!({ "kind": "APIGroupDiscoveryList", "apiVersion": "apidiscovery.k8s.io/v2", "items": [group] }),
                AGGREGATED,
            )
        }
        "/openapi/v3" => {
            let document = json!({ "serverRelativeURL": "/openapi/v3/apis/example.org/v1?hash=1" });
            (json!({ "paths": { "apis/example.org/v1": document, "version": document } }), "application/json")
        }
        "/openapi/v2" => (super::openapi_v2::document(), "application/json"),
        path => {
            let mut headers: Vec<String> = asked
                .headers()
                .iter()
                .map(|(name, value)| format!("{name}: {}", value.to_str().unwrap()))
                .collect();
            headers.sort();
            let body = String::from_utf8_lossy(asked.body()).into_owned();
            (
                json!({ "path": path, "query": asked.uri().query(), "headers": headers, "body": body }),
                "application/json",
            )
        }
    };
    let code = if asked.uri().path().ends_with("/moved") { 302 } else { 200 };
    Response::builder()
        .status(code)
        .header("Content-Type", kind)
        .header("Location", "https://elsewhere.example/")
        .body(body.to_string().into())
        .unwrap()
}

pub(crate) struct World {
    pub(crate) server: Arc<Server>,
    pub(crate) others: Arc<Others>,
    is_well: Arc<AtomicBool>,
}

impl World {
    pub(crate) fn new() -> World {
        World::with_handler(serve)
    }

    pub(crate) fn with_handler(
        serve: impl Fn(&Request<Bytes>) -> Response<Bytes> + Send + Sync + 'static,
    ) -> World {
        let is_well = Arc::new(AtomicBool::new(true));
        let well = Arc::clone(&is_well);
        let others = Others::new(move |asked| {
            let ill = || Response::builder().status(503).body(Bytes::new()).unwrap();
            Some(if well.load(Ordering::Relaxed) { serve(asked) } else { ill() })
        });
        let address = "192.0.2.1:6443".to_owned();
        let options = Options {
            served_versions: ServedVersions::default(),
            address,
            version: Bytes::from_static(b"{}"),
        };
        let store = Arc::new(Memory::default());
        let server = Server::new(Schema::current(), store, others.clock.clone(), options)
            .with_network(Arc::new(Way(Arc::clone(&others))));
        let server = Arc::new(server);
        let tended = Arc::clone(&server);
        tokio::spawn(async move { futures::join!(aggregation::run(&tended), controller::run(&tended)) });
        World { server, others, is_well }
    }

    async fn ask(&self, request: http::request::Builder, who: Identity, body: String) -> (u16, String) {
        let answer = self.server.handle(&request.extension(who).body(body.into()).unwrap()).await;
        let code = answer.status().as_u16();
        (code, String::from_utf8(answer.into_body().collected().await.to_vec()).unwrap())
    }

    pub(crate) async fn get(&self, path: &str, accept: &str) -> (u16, String) {
        self.ask(Request::get(path).header("Accept", accept), admin(), String::new()).await
    }

    pub(crate) async fn create(&self, path: &str, object: Value) {
        let request = Request::post(path).header("Content-Type", "application/json");
        let (code, answer) = self.ask(request, admin(), object.to_string()).await;
        assert_eq!(code, 201, "{answer}");
    }

    /// Lets time pass until the APIService says why it can be asked, or why not.
    pub(crate) async fn until(&self, reason: &str, message: &str) {
        let mut last = String::new();
        for _ in 0..2000 {
            let (_, found) = self
                .get("/apis/apiregistration.k8s.io/v1/apiservices/v1.example.org", "application/json")
                .await;
            let found: Value = serde_json::from_str(&found).unwrap();
            let said = &found["status"]["conditions"][0];
            if said["reason"] == reason && said["message"].as_str().unwrap().contains(message) {
                assert_eq!(said["status"], if reason == "Passed" { "True" } else { "False" });
                return;
            }
            last = said.to_string();
            self.others.clock.advance(Duration::from_millis(50));
            settle().await;
        }
        panic!("waited in vain for {reason}: {message}, but {last}");
    }
}

#[tokio::test]
async fn an_available_extension_server_gets_requests_with_the_user() {
    let world = World::new();
    world.create("/api/v1/namespaces", json!({ "metadata": { "name": "default" } })).await;
    let service = json!({ "namespace": "default", "name": "hook", "port": 444 });
    let bundle = BASE64_STANDARD.encode(&world.others.authority);
    let spec = json!({
        "group": "example.org", "version": "v1", "service": service, "caBundle": bundle,
        "groupPriorityMinimum": 17_000, "versionPriority": 10,
    });
    let services = "/apis/apiregistration.k8s.io/v1/apiservices";
    world.create(services, json!({ "metadata": { "name": "v1.example.org" }, "spec": spec })).await;
    world.until("ServiceNotFound", r#"service/hook in "default" is not present"#).await;
    let things = "/apis/example.org/v1/namespaces/default/things/a";
    assert_eq!(world.get(things, "*/*").await, (503, "service unavailable\n".to_owned()));

    let ports = json!([{ "name": "https", "port": 444 }]);
    let spec = json!({ "clusterIP": "None", "ports": ports });
    world
        .create(
            "/api/v1/namespaces/default/services",
            json!({ "metadata": { "name": "hook" }, "spec": spec }),
        )
        .await;
    world.until("EndpointsNotFound", r#"cannot find endpointslices for service/hook in "default""#).await;
    let slice = json!({
        "metadata": { "name": "hook-1", "labels": { "kubernetes.io/service-name": "hook" } },
        "addressType": "IPv4",
        "endpoints": [{ "addresses": ["192.0.2.9"] }],
        "ports": [{ "name": "https", "port": 9443 }],
    });
    world.create("/apis/discovery.k8s.io/v1/namespaces/default/endpointslices", slice).await;
    world.until("Passed", "all checks passed").await;

    // What a client says of itself does not get through, nor does what it is known by.
    let request = Request::put(format!("{things}?dryRun=All"))
        .header("X-Remote-User", "root")
        .header("X-Remote-Extra-Scope", "all")
        .header("Authorization", "Bearer secret")
        .header("Connection", "x-secret, x-remote-user, x-remote-extra-example.org%2fpod")
        .header("X-Secret", "1")
        .header("X-Other", "2");
    let mut who = Identity::new("jane", [keelson_apiserver::access::MASTERS.to_owned()]);
    who.uid = "7".to_owned();
    who.extra.insert("example.org/pod".to_owned(), vec!["x".to_owned()]);
    let (code, said) = world.ask(request, who, "a body".to_owned()).await;
    let said: Value = serde_json::from_str(&said).unwrap();
    assert_eq!(code, 200);
    let expected = json!({
        "path": things,
        "query": "dryRun=All",
        "headers": [
            "content-length: 6",
            "host: 192.0.2.9:9443",
            "x-other: 2",
            "x-remote-extra-example.org%2fpod: x",
            "x-remote-group: system:authenticated",
            "x-remote-group: system:masters",
            "x-remote-uid: 7",
            "x-remote-user: jane",
        ],
        "body": "a body",
    });
    assert_eq!(said, expected);
    let redirected = "the backend attempted to redirect this request, which is not permitted";
    assert_eq!(world.get("/apis/example.org/v1/moved", "*/*").await, (502, redirected.to_owned()));
}

#[tokio::test]
async fn aggregated_groups_stay_in_discovery_while_unavailable() {
    let world = World::new();
    world.create("/api/v1/namespaces", json!({ "metadata": { "name": "default" } })).await;
    let spec = json!({ "type": "ExternalName", "externalName": "somewhere.example" });
    world
        .create(
            "/api/v1/namespaces/default/services",
            json!({ "metadata": { "name": "hook" }, "spec": spec }),
        )
        .await;
    let service = json!({ "namespace": "default", "name": "hook" });
    let spec = json!({
        "group": "example.org", "version": "v1", "service": service, "insecureSkipTLSVerify": true,
        "groupPriorityMinimum": 17_850, "versionPriority": 10,
    });
    let services = "/apis/apiregistration.k8s.io/v1/apiservices";
    world.create(services, json!({ "metadata": { "name": "v1.example.org" }, "spec": spec })).await;
    let told = async || {
        let (_, found) = world.get("/apis", AGGREGATED).await;
        let found: Value = serde_json::from_str(&found).unwrap();
        let names: Vec<String> = found["items"]
            .as_array()
            .unwrap()
            .iter()
            .map(|group| group["metadata"]["name"].to_string())
            .collect();
        // Before `apps` with 17800, behind the group that says who serves what.
        let at = names.iter().position(|name| name == "\"example.org\"")?;
        assert_eq!((at, names[2].as_str()), (1, "\"apps\""));
        Some(found["items"][1]["versions"][0].clone())
    };
    world.until("Passed", "all checks passed").await;
    let until = async |freshness: &str| {
        for _ in 0..2000 {
            let version = told().await.unwrap();
            if version["freshness"] == freshness {
                return version;
            }
            world.others.clock.advance(Duration::from_millis(50));
            settle().await;
        }
        panic!("never {freshness}");
    };
    assert_eq!(until("Current").await["resources"][0]["resource"], "things");
    let (_, index) = world.get("/openapi/v3", "application/json").await;
    assert!(index.contains("/openapi/v3/apis/example.org/v1?hash=1"), "{index}");
    let (_, document) = world.get("/openapi/v3/apis/example.org/v1?hash=1", "application/json").await;
    assert!(document.contains("x-remote-user: admin"), "{document}");
    let (_, groups) = world.get("/apis", "application/json").await;
    assert!(groups.contains(r#"{"groupVersion":"example.org/v1","version":"v1"}"#), "{groups}");

    world.is_well.store(false, Ordering::Relaxed);
    world
        .until(
            "FailedDiscoveryCheck",
            "bad status from https://somewhere.example:443/apis/example.org/v1: 503",
        )
        .await;
    assert_eq!(until("Stale").await["resources"][0]["resource"], "things");
    world.is_well.store(true, Ordering::Relaxed);
    world.until("Passed", "all checks passed").await;

    let gone = world.ask(Request::delete(format!("{services}/v1.example.org")), admin(), String::new()).await;
    assert_eq!(gone.0, 200);
    for _ in 0..2000 {
        if told().await.is_none() {
            return;
        }
        world.others.clock.advance(Duration::from_millis(50));
        settle().await;
    }
    panic!("the group is told for ever");
}

#[tokio::test]
async fn local_apiservices_are_registered_and_follow_crds() {
    let world = World::new();
    let named = async |name: &str| {
        let path = format!("/apis/apiregistration.k8s.io/v1/apiservices/{name}");
        let (code, found) = world.get(&path, "application/json").await;
        (code == 200).then(|| serde_json::from_str::<Value>(&found).unwrap())
    };
    let until = async |name: &str, is_there: bool| {
        for _ in 0..2000 {
            let found = named(name).await;
            if found.is_some() == is_there {
                return found.unwrap_or_default();
            }
            world.others.clock.advance(Duration::from_millis(50));
            settle().await;
        }
        panic!("{name} is not as it should be");
    };
    let label = "kube-aggregator.kubernetes.io/automanaged";
    let own = until("v1.apps", true).await;
    assert_eq!(own["metadata"]["labels"][label], "onstart");
    assert_eq!(
        own["spec"],
        json!({ "group": "apps", "version": "v1", "groupPriorityMinimum": 17_800, "versionPriority": 15 })
    );
    assert_eq!(own["status"]["conditions"][0]["reason"], "Local");
    let names = json!({ "plural": "things", "singular": "thing", "kind": "Thing" });
    let schema = json!({ "openAPIV3Schema": { "type": "object" } });
    let version = json!({ "name": "v1", "served": true, "storage": true, "schema": schema });
    let spec = json!({ "group": "example.org", "scope": "Cluster", "names": names, "versions": [version] });
    let definitions = "/apis/apiextensions.k8s.io/v1/customresourcedefinitions";
    world.create(definitions, json!({ "metadata": { "name": "things.example.org" }, "spec": spec })).await;
    let defined = until("v1.example.org", true).await;
    assert_eq!(defined["metadata"]["labels"][label], "true");
    assert_eq!(defined["spec"]["groupPriorityMinimum"], 1000);
    world.ask(Request::delete(format!("{definitions}/things.example.org")), admin(), String::new()).await;
    until("v1.example.org", false).await;
}
