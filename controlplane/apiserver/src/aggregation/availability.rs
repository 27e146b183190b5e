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

use super::remote::Remote;
use super::{FOLDER, KIND, PATH, change, discovery};
use crate::definitions::is_true;
use crate::definitions::settle::{Condition, set};
use crate::kept;
use crate::outgoing::{SERVICE, slices};
use crate::own;
use crate::server::Server;
use crate::store::Keys;

/// A network failure changes no object, so only polling notices it.
const EVERY: Duration = Duration::from_secs(30);
/// The first delay after a failure; it doubles each time.
const PAUSE: Duration = Duration::from_millis(100);
/// Upstream backs off to 30 seconds. A recovered server should not wait that long, and probes are cheap.
const PAUSE_MAX: Duration = Duration::from_secs(10);
const PATIENCE: Duration = Duration::from_secs(5);
/// Several probes, since one of the endpoints may be terminating.
const ATTEMPTS: usize = 5;

/// Keeps the availability and discovery of an extension server up to date; never returns.
pub(super) async fn tend(server: &Server, remote: &Remote) {
    let mut pause = PAUSE;
    loop {
        // Changes after this revision trigger another check.
        let revision = server.store.get(&service_key(remote)).await.map(|found| found.revision);
        let is_well = match judged(server, remote).await {
            Ok(condition) => {
                let is_available = condition.is_true();
                let is_told = tell(server, remote, &condition).await;
                discovery::learn(server, remote, is_available).await && is_available && is_told
            }
            Err(why) => {
                tracing::warn!(name = remote.said.name, why, "could not check the availability of an APIService");
                false
            }
        };
        let next = if is_well { EVERY } else { pause };
        pause = if is_well { PAUSE } else { (pause * 2).min(PAUSE_MAX) };
        let moved = async {
            match revision {
                Ok(revision) => moved(server, remote, revision).await,
                Err(_) => future::pending().await,
            }
        };
        future::select(std::pin::pin!(moved), server.ambient.sleep(next)).await;
    }
}

fn service_key(remote: &Remote) -> String {
    let (namespace, name, _) = &remote.said.service;
    format!("/registry/services/specs/{namespace}/{name}")
}

/// Completes when the Service or its endpoints have changed.
async fn moved(server: &Server, remote: &Remote, revision: u64) {
    let (namespace, name, _) = &remote.said.service;
    let slices = Keys::Under(format!("/registry/endpointslices/{namespace}/"));
    let name = name.as_bytes();
    let names_it = |value: &bytes::Bytes| memchr::memmem::find(value, name).is_some();
    change(server, [Keys::Only(service_key(remote)), slices], revision, names_it).await;
}

/// Computes the Available condition.
///
/// # Errors
/// The store failed, so availability is unknown.
async fn judged(server: &Server, remote: &Remote) -> Result<Condition, String> {
    let no = |reason, message| Ok(Condition::new("Available", false, reason, message));
    let (namespace, name, port) = &remote.said.service;
    let place = format!("service/{name} in {}", quoted(namespace));
    let found = server.store.get(&service_key(remote)).await.map_err(|error| error.to_string())?.found;
    let Some(found) = found else { return no("ServiceNotFound", format!("{place} is not present")) };
    let schema = server.catalog.schema();
    let service = kept::open(schema, &found, SERVICE).map_err(|refusal| refusal.message)?;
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
async fn probe(server: &Server, remote: &Remote) -> Result<(), String> {
    let attempt = || async {
        let url = remote.url(server, &remote.root()).await?;
        let failed = |why: String| format!("failing or missing response from {url}: {why}");
        match remote.ask(server, &url, &[], PATIENCE).await {
            Ok(answer) if answer.status().is_success() => Ok(()),
            Ok(answer) => Err(failed(format!("bad status from {url}: {}", answer.status().as_u16()))),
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
async fn tell(server: &Server, remote: &Remote, condition: &Condition) -> bool {
    let name = &remote.said.name;
    let Ok(found) = server.store.get(&format!("{FOLDER}{name}")).await else { return false };
    let held = found.found.and_then(|kept| kept::open(server.catalog.schema(), &kept, KIND).ok());
    // The APIService was deleted, and this task is about to be stopped.
    let Some(held) = held else { return true };
    let mut judged = held.clone();
    set(&mut judged, condition, &server.ambient.now());
    if judged != held {
        tracing::info!(name, reason = condition.reason(), "changing APIService availability");
        let path = format!("{PATH}/{name}/status");
        if let Err(refused) = own::write(server, Method::PUT, &path, KIND, &judged).await {
            if !refused.is_overtaken() {
                tracing::warn!(name, error = %refused, "could not update APIService status");
            }
            return false;
        }
    }
    if !condition.is_true() && is_true(&held, "Available") {
        server.metrics().unavailable_total.with(&[name, condition.reason()]).inc();
    }
    remote.set_available(condition.is_true());
    true
}
