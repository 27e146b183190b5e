//! Background loops that every API server runs without leader election, like upstream's post-start hooks.
//!
//! They recreate deleted system objects, repair Service IP and node port allocations, establish CRDs, check extension API
//! servers, and delete expired identity Leases.
//!
//! # Invariants
//! - Several servers may run them concurrently.
//! - An object that is up to date is not written.
//!
//! Source: k8s.io/kubernetes `pkg/controlplane/controller` (`systemnamespaces`, `defaultservicecidr`, `kubernetesservice`,
//! `apiserverleasegc`), `pkg/registry/core/rest` (`start-service-ip-repair-controllers`).

use std::time::Duration;

use http::Method;
use keelson_apiserver::addresses::repair::{Finding, Repair};
use keelson_apiserver::aggregation;
use keelson_apiserver::crd::controller;
use keelson_apiserver::server::{Ambient, Server};
use keelson_edge::timestamp;
use keelson_schema::special::time::{self, Precision};
use keelson_schema::{Value as Tree, json as text};
use serde_json::{Value, json};

use crate::ambient::SystemClock;
use crate::bootstrap::Bootstrap;
use crate::loopback::{self, LoopbackError};

const BOOTSTRAP_INTERVAL: Duration = Duration::from_secs(10);
const REPAIR_INTERVAL: Duration = Duration::from_secs(180);
const LEASE_GC_INTERVAL: Duration = Duration::from_secs(3600);

/// Runs all loops; never returns. `host` is the host name.
pub(crate) async fn run(server: &Server, boot: &Bootstrap, host: &str) {
    let first_objects = async {
        loop {
            SystemClock.sleep(BOOTSTRAP_INTERVAL).await;
            if let Err(error) = boot.restore(server).await {
                tracing::warn!(%error, "cannot recreate a bootstrap object");
            }
        }
    };
    let repair = async {
        let mut repair = Repair::default();
        loop {
            match repair.run(server).await {
                Ok(findings) => {
                    for finding in findings {
                        record_event(server, host, finding).await;
                    }
                }
                Err(refused) => {
                    tracing::warn!(error = %refused.message, "cannot check Service IP and node port allocations")
                }
            }
            SystemClock.sleep(REPAIR_INTERVAL).await;
        }
    };
    let leases = async {
        loop {
            SystemClock.sleep(LEASE_GC_INTERVAL).await;
            if let Err(error) = delete_expired_leases(server).await {
                tracing::warn!(%error, "cannot delete expired API server identity Leases");
            }
        }
    };
    futures::join!(first_objects, repair, leases, controller::run(server), aggregation::run(server));
}

/// Records a finding of the repair loop as an Event.
async fn record_event(server: &Server, host: &str, finding: Finding) {
    let Finding { controller, regarding: about, reason, action, note } = finding;
    tracing::warn!(controller, reason, note, "repairing a Service allocation");
    let Ok(about) = serde_json::from_slice::<Value>(&text::encode_any(&Tree::Object(about))) else { return };
    let metadata = &about["metadata"];
    let namespace = metadata["namespace"].as_str().unwrap_or("default");
    let mut random = [0; 8];
    SystemClock.random(&mut random);
    let name = format!("{}.{:x}", metadata["name"].as_str().unwrap_or_default(), u64::from_be_bytes(random));
    let event = json!({
        "apiVersion": "events.k8s.io/v1",
        "kind": "Event",
        "metadata": { "name": name, "namespace": namespace },
        "eventTime": timestamp::now().to_string(),
        "reportingController": controller,
        "reportingInstance": format!("{controller}-{host}"),
        "action": action,
        "reason": reason,
        "regarding": {
            "apiVersion": about["apiVersion"],
            "kind": about["kind"],
            "namespace": metadata["namespace"],
            "name": metadata["name"],
            "uid": metadata["uid"],
            "resourceVersion": metadata["resourceVersion"],
        },
        "note": note,
        "type": "Warning",
    });
    let path = format!("/apis/events.k8s.io/v1/namespaces/{namespace}/events");
    if let Err(error) = loopback::send(server, Method::POST, &path, Some(&event)).await {
        tracing::debug!(%error, "cannot create an Event");
    }
}

/// Deletes the expired identity Leases of servers that did not shut down gracefully.
async fn delete_expired_leases(server: &Server) -> Result<(), LoopbackError> {
    let all = "/apis/coordination.k8s.io/v1/namespaces/kube-system/leases";
    let selected = format!("{all}?labelSelector=apiserver.kubernetes.io/identity=kube-apiserver");
    let list = loopback::send(server, Method::GET, &selected, None).await?;
    let now = seconds(&SystemClock.now());
    for lease in list["items"].as_array().into_iter().flatten().filter(|lease| is_expired(lease, now)) {
        let name = lease["metadata"]["name"].as_str().unwrap_or_default();
        let version = &lease["metadata"]["resourceVersion"];
        let options = json!({ "kind": "DeleteOptions", "apiVersion": "v1", "preconditions": { "resourceVersion": version } });
        match loopback::send(server, Method::DELETE, &format!("{all}/{name}"), Some(&options)).await {
            // It was renewed, or another was faster.
            Err(error) if !matches!(error.status.as_u16(), 404 | 409) => return Err(error),
            _ => {}
        }
    }
    Ok(())
}

/// A Lease without a renew time or a duration counts as expired.
fn is_expired(lease: &Value, now: i64) -> bool {
    let renewed = lease["spec"]["renewTime"].as_str().map(seconds);
    let until =
        renewed.zip(lease["spec"]["leaseDurationSeconds"].as_i64()).map(|(since, lasts)| since + lasts);
    until.is_none_or(|until| until < now)
}

fn seconds(text: &str) -> i64 {
    time::parse(text, Precision::Second).map_or(0, |instant| instant.seconds)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_is_over_when_its_time_is_or_when_it_has_none() {
        let lease =
            json!({ "spec": { "renewTime": "2026-01-02T03:04:05.123456Z", "leaseDurationSeconds": 60 } });
        let renewed = seconds("2026-01-02T03:04:05Z");
        assert!(!is_expired(&lease, renewed + 60) && is_expired(&lease, renewed + 61));
        assert!(is_expired(&json!({ "spec": { "leaseDurationSeconds": 60 } }), renewed));
    }
}
