//! The controller for the Available condition of a remote APIService; one runs per extension server.
//!
//! # Invariants
//! - Conditions have upstream's reasons and messages.
//! - A condition is written only when it changes.
//!
//! Source: k8s.io/kube-aggregator `pkg/controllers/status/remote`.

use std::time::Duration;

use futures::future;
use http::Method;
use keelson_schema::go::quoted;
use keelson_schema::{Object, Value};

use super::remote::ExtensionServer;
use super::{FOLDER, KIND, PATH, discovery, wait_for_change};
use crate::crd::controller::{Condition, set};
use crate::crd::is_condition_true;
use crate::loopback;
use crate::outgoing::{SERVICE, slices};
use crate::server::Server;
use crate::storage_codec;
use crate::store::Keys;

/// A network failure changes no object, so only polling notices it.
const CHECK_INTERVAL: Duration = Duration::from_secs(30);
/// The first delay after a failure; it doubles each time.
const BACKOFF_MIN: Duration = Duration::from_millis(100);
/// Upstream backs off to 30 seconds. A recovered server should not wait that long, and probes are cheap.
const BACKOFF_MAX: Duration = Duration::from_secs(10);
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// Several probes, since one of the endpoints may be terminating.
const ATTEMPTS: usize = 5;

/// Keeps the availability and discovery of an extension server up to date; never returns.
pub(super) async fn run(server: &Server, remote: &ExtensionServer) {
    let mut backoff = BACKOFF_MIN;
    loop {
        // Changes after this revision trigger another check.
        let revision = server.store.get(&service_key(remote)).await.map(|found| found.revision);
        let is_healthy = match available_condition(server, remote).await {
            Ok(condition) => {
                let is_available = condition.is_true();
                let is_updated = update_status(server, remote, &condition).await;
                discovery::refresh(server, remote, is_available).await && is_available && is_updated
            }
            Err(why) => {
                tracing::warn!(
                    name = remote.spec.name,
                    why,
                    "could not check the availability of an APIService"
                );
                false
            }
        };
        let next = if is_healthy { CHECK_INTERVAL } else { backoff };
        backoff = if is_healthy { BACKOFF_MIN } else { (backoff * 2).min(BACKOFF_MAX) };
        let moved = async {
            match revision {
                Ok(revision) => service_changed(server, remote, revision).await,
                Err(_) => future::pending().await,
            }
        };
        future::select(std::pin::pin!(moved), server.ambient.sleep(next)).await;
    }
}

fn service_key(remote: &ExtensionServer) -> String {
    let (namespace, name, _) = &remote.spec.service;
    format!("/registry/services/specs/{namespace}/{name}")
}

/// Completes when the Service or its endpoints have changed.
async fn service_changed(server: &Server, remote: &ExtensionServer, revision: u64) {
    let (namespace, name, _) = &remote.spec.service;
    let slices = Keys::Prefix(format!("/registry/endpointslices/{namespace}/"));
    let name = name.as_bytes();
    let names_it = |value: &bytes::Bytes| memchr::memmem::find(value, name).is_some();
    wait_for_change(server, [Keys::Single(service_key(remote)), slices], revision, names_it).await;
}

/// Computes the Available condition.
///
/// # Errors
/// The store failed, so availability is unknown.
async fn available_condition(server: &Server, remote: &ExtensionServer) -> Result<Condition, String> {
    let no = |reason, message| Ok(Condition::new("Available", false, reason, message));
    let (namespace, name, port) = &remote.spec.service;
    let place = format!("service/{name} in {}", quoted(namespace));
    let found = server.store.get(&service_key(remote)).await.map_err(|error| error.to_string())?.found;
    let Some(found) = found else { return no("ServiceNotFound", format!("{place} is not present")) };
    let schema = server.catalog.schema();
    let service = storage_codec::decode(schema, &found, SERVICE).map_err(|refusal| refusal.message)?;
    let spec = service.object("spec").cloned().unwrap_or_default();
    if spec.str("type") == Some("ClusterIP") {
        let ports = spec.list("ports").iter().filter_map(Value::as_object);
        let served =
            ports.into_iter().find(|held| held.get("port").and_then(Value::as_i64) == Some((*port).into()));
        let Some(served) = served else {
            return no("ServicePortError", format!("{place} is not listening on port {port}"));
        };
        let port = served.str("name").unwrap_or_default();
        let slices =
            slices(schema, &*server.store, namespace, name).await.map_err(|error| error.to_string())?;
        if slices.is_empty() {
            return no("EndpointsNotFound", format!("cannot find endpointslices for {place}"));
        }
        if !slices.iter().any(|slice| has_endpoint(slice, port)) {
            let why = format!("endpointslices for {place} have no addresses with port name {}", quoted(port));
            return no("MissingEndpoints", why);
        }
    }
    match probe(server, remote).await {
        Ok(()) => Ok(Condition::new("Available", true, "Passed", "all checks passed")),
        Err(why) => no("FailedDiscoveryCheck", why),
    }
}

fn has_endpoint(slice: &Object, port: &str) -> bool {
    let all = |name: &str| slice.list(name).iter().filter_map(Value::as_object).cloned().collect::<Vec<_>>();
    let is_ready =
        |endpoint: &Object| endpoint.at(&["conditions", "ready"]).and_then(Value::as_bool) != Some(false);
    all("endpoints").iter().any(is_ready)
        && all("ports")
            .iter()
            .any(|held| held.str("name").unwrap_or_default() == port && held.get("port").is_some())
}

/// Requests the discovery document, which every extension server has.
///
/// # Errors
/// The error of the last attempt.
async fn probe(server: &Server, remote: &ExtensionServer) -> Result<(), String> {
    let attempt = || async {
        let url = remote.url(server, &remote.root()).await?;
        let failed = |why: String| format!("failing or missing response from {url}: {why}");
        match remote.get(server, &url, &[], PROBE_TIMEOUT).await {
            Ok(response) if response.status().is_success() => Ok(()),
            Ok(response) => Err(failed(format!("bad status from {url}: {}", response.status().as_u16()))),
            Err(why) => Err(failed(why)),
        }
    };
    // Upstream sends all probes at once. The first is nearly always enough.
    let Err(mut last) = attempt().await else { return Ok(()) };
    for answered in future::join_all((1..ATTEMPTS).map(|_| attempt())).await {
        match answered {
            Ok(()) => return Ok(()),
            Err(why) => last = why,
        }
    }
    Err(last)
}

/// Writes the condition if it has changed. Returns whether the status is up to date.
async fn update_status(server: &Server, remote: &ExtensionServer, condition: &Condition) -> bool {
    let name = &remote.spec.name;
    let Ok(found) = server.store.get(&format!("{FOLDER}{name}")).await else { return false };
    let held =
        found.found.and_then(|stored| storage_codec::decode(server.catalog.schema(), &stored, KIND).ok());
    // The APIService was deleted, and this task is about to be stopped.
    let Some(held) = held else { return true };
    let mut updated = held.clone();
    set(&mut updated, condition, &server.ambient.now());
    if updated != held {
        tracing::info!(name, reason = condition.reason(), "changing APIService availability");
        let path = format!("{PATH}/{name}/status");
        if let Err(error) = loopback::write(server, Method::PUT, &path, KIND, &updated).await {
            if !error.lost_race() {
                tracing::warn!(name, error = %error, "could not update APIService status");
            }
            return false;
        }
    }
    if !condition.is_true() && is_condition_true(&held, "Available") {
        server.metrics().unavailable_total.with(&[name, condition.reason()]).inc();
    }
    remote.set_available(condition.is_true());
    true
}
