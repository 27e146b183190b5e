//! An API server in memory, and its administrator.
//!
//! # Invariants
//! - A failed request of the administrator fails the test.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use bytes::Bytes;
use http::{Request, Response, StatusCode};
use keelson_apiserver::access::{Identity, MASTERS, boot};
use keelson_apiserver::server::{Options, Server};
use keelson_apiserver::store::memory::Memory;
use keelson_client::{Api, ApiError, Body, Clock};
use keelson_inprocess::InProcess;
use keelson_schema::Schema;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::World;

/// An API server over a store in memory, with the roles of every cluster.
#[derive(Clone)]
pub struct Cluster {
    pub world: Arc<World>,
    pub store: Memory,
    pub server: Arc<Server>,
    /// The messages of all 403 responses to clients.
    pub forbidden: Arc<Mutex<Vec<String>>>,
}

/// A transport that records 403 responses.
struct RecordingApi {
    server: InProcess,
    forbidden: Arc<Mutex<Vec<String>>>,
}

#[async_trait]
impl Api for RecordingApi {
    async fn round_trip(&self, request: Request<Bytes>) -> Result<Response<Body>, ApiError> {
        let response = self.server.round_trip(request).await?;
        if let (StatusCode::FORBIDDEN, Body::Full(body)) = (response.status(), response.body()) {
            let status: Value = serde_json::from_slice(body).expect("a Status is JSON");
            self.forbidden.lock().push(status["message"].as_str().unwrap_or_default().to_owned());
        }
        Ok(response)
    }
}

impl Cluster {
    /// Runs a scenario in a new cluster.
    ///
    /// # Panics
    /// On a deadlock.
    pub fn run<F: Future<Output = ()>>(scenario: impl FnOnce(Cluster) -> F) {
        Cluster::run_in(World::default(), scenario);
    }

    /// The same in a world of the test's own.
    ///
    /// # Panics
    /// As [`Cluster::run`].
    pub fn run_in<F: Future<Output = ()>>(world: World, scenario: impl FnOnce(Cluster) -> F) {
        let (world, store) = (Arc::new(world), Memory::default());
        let options = Options {
            served_versions: Default::default(),
            address: "192.0.2.1:6443".to_owned(),
            version: Bytes::from_static(b"{}"),
        };
        let server = Server::new(Schema::current(), Arc::new(store.clone()), world.clone(), options);
        let cluster =
            Cluster { world: world.clone(), store, server: Arc::new(server), forbidden: Arc::default() };
        world.run(async {
            for name in ["kube-system", "kube-public", "default"] {
                cluster.create("/api/v1/namespaces", object("v1", "Namespace", name)).await;
            }
            boot::run(&cluster.server).await.expect("the first roles are there");
            scenario(cluster.clone()).await;
        });
    }

    /// The API, for clients of the cluster.
    pub fn api(&self) -> Arc<dyn Api> {
        let server = InProcess(Arc::clone(&self.server));
        Arc::new(RecordingApi { server, forbidden: Arc::clone(&self.forbidden) })
    }

    /// Advances virtual time, running everything that is due.
    pub async fn advance(&self, seconds: u64) {
        Clock::sleep(&*self.world, Duration::from_secs(seconds)).await;
    }

    /// Sends a request as the administrator; returns the status and body of the response.
    ///
    /// # Panics
    /// The path is invalid or the response is not JSON. The methods below also panic on an error status.
    pub async fn send(&self, method: &str, path: &str, body: Value) -> (u16, Value) {
        let media_type = if method == "PATCH" { "application/merge-patch+json" } else { "application/json" };
        let body = if body.is_null() { Bytes::new() } else { body.to_string().into() };
        let request = Request::builder()
            .method(method)
            .uri(path)
            .header("Content-Type", media_type)
            .header("User-Agent", "fixture")
            .extension(Identity::new("admin", [MASTERS.to_owned()]))
            .body(body)
            .expect("a path");
        let response = self.server.handle(&request).await;
        let status = response.status().as_u16();
        (status, serde_json::from_slice(&response.into_body().collected().await).expect("an answer in JSON"))
    }

    /// Creates an object; returns the stored object.
    pub async fn create(&self, path: &str, object: Value) -> Value {
        let (status, created) = self.send("POST", path, object).await;
        assert_eq!(status, 201, "{path}: {created}");
        created
    }

    /// An object that is there.
    pub async fn get(&self, path: &str) -> Value {
        let (status, found) = self.send("GET", path, Value::Null).await;
        assert_eq!(status, 200, "{path}: {found}");
        found
    }

    /// Changes an object by a merge patch.
    pub async fn patch(&self, path: &str, patch: Value) -> Value {
        let (status, response) = self.send("PATCH", path, patch).await;
        assert_eq!(status, 200, "{path}: {response}");
        response
    }

    /// Deletes an object.
    pub async fn delete(&self, path: &str, policy: &str) {
        let options = json!({ "kind": "DeleteOptions", "apiVersion": "v1", "propagationPolicy": policy });
        let (status, response) = self.send("DELETE", path, options).await;
        assert_eq!(status, 200, "{path}: {response}");
    }

    pub async fn exists(&self, path: &str) -> bool {
        self.send("GET", path, Value::Null).await.0 == 200
    }
}

/// An object with a name.
pub fn object(api_version: &str, kind: &str, name: &str) -> Value {
    json!({ "apiVersion": api_version, "kind": kind, "metadata": { "name": name } })
}
